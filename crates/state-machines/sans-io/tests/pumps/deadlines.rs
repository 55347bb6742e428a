//! The cost of setting the deadlines of many resources, in the fence daemon's loop alone.

use sitegate_deadman::{Deadman, Lease, Record, Schedule};
use sitegate_sans_io::FencePump;
use sitegate_sans_io::fence::{Asker, ClientId, FenceAction, FenceReply};
use sitegate_types::{
    Activity, Boot, CohortId, Deadline, Extension, Incarnation, Name, Now, Raw, Span, Token, Whose,
};

/// As many as a site renews together (docs/dev/protocol.md, "Cohorts").
const COHORT: usize = 256;
const TIMES: u64 = 10;
const TENURE: Token = Token(5);
const CLIENT: Incarnation = Incarnation(1);

#[derive(Clone, Debug)]
struct Site;

impl Asker for Site {
    fn client(&self) -> ClientId {
        ClientId(0)
    }
}

#[test]
fn deadlines_take_steps_for_each_cohort_and_none_for_each_resource() {
    let one = renewal(1);
    let many = renewal(10_000);
    assert!(one > 0);
    let cohorts = 10_000 / COHORT as u64 + 1;
    assert!(many < one + 8 * cohorts * TIMES, "{one} allocations for one, {many} for ten thousand");
}

/// Allocations while the deadlines of so many resources are set some times.
fn renewal(resources: usize) -> u64 {
    let names: Vec<Name> = (0..resources).map(|i| Name::new(&format!("t{i}")).unwrap()).collect();
    let mut pump = armed(&names);
    let together = names
        .chunks(COHORT)
        .map(|names| Whose::Together(names.iter().map(|n| (n.clone(), TENURE)).collect()));
    let cohorts = extend(&mut pump, 1, together.collect());
    assert_eq!(cohorts.len(), names.chunks(COHORT).len());
    let measured = allocation_counter::measure(|| {
        for second in 2..2 + TIMES {
            extend(&mut pump, second, cohorts.iter().map(|id| Whose::Cohort(*id)).collect());
        }
    });
    assert_eq!(pump.next_timeout(), Some(until(1 + TIMES)));
    measured.count_total
}

/// A fence daemon that has found all of them armed.
fn armed(names: &[Name]) -> FencePump<Site> {
    let schedule = || Schedule { kill_within_ns: 1, level_within_ns: vec![] };
    let schedules = names.iter().map(|name| (name.clone(), schedule())).collect();
    let records = names.iter().map(|name| (name.clone(), Record { open: Some(TENURE), receipt: None }));
    let lease = || Lease {
        token: TENURE,
        incarnation: CLIENT,
        deadline: until(0),
        cohort: None,
        activity: Activity::Started,
    };
    let leases = names.iter().map(|name| (name.clone(), lease())).collect();
    FencePump::new(Deadman::recover(at(0), 1, schedules, records.collect(), &leases))
}

/// Sets deadlines, and does what the loop wants done; gives the numbers of new cohorts.
fn extend(pump: &mut FencePump<Site>, second: u64, whose: Vec<Whose>) -> Vec<CohortId> {
    let set: Vec<_> = whose.into_iter().map(|whose| Extension { deadline: until(second), whose }).collect();
    pump.extend(at(second), Site, CLIENT, &set);
    let mut cohorts = Vec::new();
    while let Some(action) = pump.next() {
        match action {
            FenceAction::Publish(_) => pump.published(Ok(())),
            FenceAction::Reply(Site, FenceReply::Extended(extended)) => {
                assert!(extended.refused.is_empty() && extended.unknown.is_empty());
                cohorts = extended.cohorts;
            }
            _ => {}
        }
    }
    cohorts
}

fn at(second: u64) -> Now {
    let since = Span::from_secs(second);
    Now { boot: Boot(1).plus(since), raw: Raw(1).plus(since) }
}

fn until(second: u64) -> Deadline {
    at(second).after(Span::from_secs(20))
}
