use alloc::vec;

use sitegate_protocol::FenceReason;

use super::*;

const DELAY: Span = Span::from_secs(2);

fn lease(name: &str) -> Lease {
    (TicketName::new(name).unwrap(), Token(1))
}

fn stop() -> Order {
    Order::Stop(lease("web").0, Token(1))
}

/// web, with a delay, follows the replica db.
#[derive(Clone, Default)]
struct Site {
    stops: PlannedStops,
    now: Boot,
}

impl Site {
    const STEPS: [&str; 10] =
        ["prepare", "leave", "stop", "done", "behind", "spare", "fails", "needless", "wait", "unlink"];

    /// Returns the outputs of the last step.
    fn play(&mut self, steps: &str) -> Vec<Output> {
        let (db, web) = (|| lease("db"), || lease("web"));
        for step in steps.split(' ') {
            let Self { stops, now } = self;
            stops.outputs.clear();
            match step {
                "prepare" => {
                    stops.handle(*now, StopEvent::Prepare { lease: db(), within: DELAY, request: Some(7) });
                }
                "leave" | "other-leave" => {
                    let request = Some(if step == "leave" { 7 } else { 8 });
                    stops.leave(
                        *now,
                        Leaving { services: vec![(web(), Some(DELAY))], replicas: vec![db()], request },
                    );
                }
                "stop" => stops.order(stop()),
                "done" => stops.handle(*now, StopEvent::CaughtUp(db(), CatchUp::Done)),
                "behind" => stops.handle(*now, StopEvent::CaughtUp(db(), CatchUp::Failed("slow".into()))),
                "spare" => stops.handle(*now, StopEvent::Spare(web(), None)),
                "fails" => stops.handle(*now, StopEvent::Tried(web(), PlanTry::Failed("stuck".into()))),
                "needless" => stops.handle(*now, StopEvent::Tried(web(), PlanTry::Needless)),
                "maintain" => stops.set_maintenance([web().0].into()),
                "manage" => stops.set_maintenance(BTreeSet::new()),
                "unlink" => stops.unlinked(),
                _ => {
                    *now = stops.next_timeout().unwrap_or(*now);
                    stops.handle(*now, StopEvent::Tick);
                }
            }
        }
        self.stops.outputs.drain(..).collect()
    }

    /// Calls `check` with every state that `depth` steps can reach.
    fn explore(&self, depth: usize, check: &impl Fn(Self)) {
        check(self.clone());
        for step in Self::STEPS.iter().filter(|_| depth > 0) {
            let mut next = self.clone();
            next.play(step);
            if next.stops != self.stops {
                next.explore(depth - 1, check);
            }
        }
    }
}

#[test]
fn no_state_delays_a_fence_and_no_stop_follows_it() {
    let fence = Order::Fence(lease("web").0, Token(1), FenceReason::Lost);
    Site::default().explore(7, &|mut site| {
        site.stops.order(fence.clone());
        assert_eq!(site.stops.next(), Some(Output::Order(fence.clone())));
        for step in ["done", "wait", "needless"] {
            assert_eq!(site.play(step), []);
        }
    });
}

#[test]
fn stop_waits_for_a_bounded_time_whatever_has_happened() {
    Site::default().explore(7, &|mut site| {
        let began = site.now;
        let outputs = ["stop", "wait", "wait"].map(|step| site.play(step)).concat();
        assert_eq!(outputs.iter().filter(|it| **it == Output::Order(stop())).count(), 1);
        assert!(site.now.since(began) <= CATCH_UP_WITHIN.plus(DELAY));
    });
}

#[test]
fn clients_are_served_until_the_catch_up_ends_and_then_drained() {
    let mut site = Site::default();
    assert_eq!(site.play("leave"), [Output::Act(StopAction::CatchUp(lease("db"), CATCH_UP_WITHIN))]);
    assert_eq!(site.play("stop"), []);
    assert_eq!(
        site.play("behind"),
        [StopAction::MayStop(lease("web")), StopAction::Drain(lease("web").0)].map(Output::Act)
    );
    assert_eq!(
        (site.play("wait"), site.now),
        (
            vec![Output::Act(StopAction::Drained(lease("web"))), Output::Order(stop())],
            Boot::default().plus(DELAY)
        )
    );
}

#[test]
fn only_the_command_that_has_prepared_its_move_skips_the_catch_up() {
    for (steps, catches_up) in [
        ("prepare done leave", false),
        ("prepare other-leave", false),
        ("prepare done other-leave", true),
        ("prepare behind leave", true),
        ("prepare done prepare", true),
    ] {
        let outputs = Site::default().play(steps);
        assert_eq!(matches!(outputs[..], [Output::Act(StopAction::CatchUp(..))]), catches_up, "{steps}");
    }
}

#[test]
fn spared_host_tries_again_until_a_reset_would_buy_a_failover() {
    let mut site = Site::default();
    assert_eq!(site.play("spare fails"), []);
    assert_eq!(
        site.play("wait"),
        [Output::Act(StopAction::TryPlan { lease: lease("web"), has_stopped: false })]
    );
    assert_eq!(site.play("needless"), [Output::Stopped(lease("web"), Some("stuck".into()))]);
}

#[test]
fn maintenance_defers_every_stop_but_no_fence() {
    let fence = Order::Fence(lease("web").0, Token(1), FenceReason::Lost);
    Site::default().explore(5, &|mut site| {
        let outputs =
            ["maintain", "leave", "stop", "done", "wait", "wait"].map(|step| site.play(step)).concat();
        assert!(!outputs.contains(&Output::Order(stop())));
        assert_eq!(site.clone().play("manage"), [Output::Order(stop())]);
        site.stops.order(fence.clone());
        assert_eq!(site.stops.next(), Some(Output::Order(fence.clone())));
        assert_eq!(site.play("manage"), []);
    });
}
