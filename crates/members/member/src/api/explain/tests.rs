use sitegate_api::{LeasedStatus, RoundStatus};

use super::*;
use crate::example::{member_status, ticket_status};

/// As lyon sees it: paris holds db.
fn explainer() -> Explainer {
    let forecast = Forecast {
        holder_unreachable_ms: None,
        successor: Some("lyon".into()),
        within_ms: Some(91_000),
        ..Forecast::default()
    };
    Explainer {
        status: TicketStatus {
            service: Some(ServiceState::Running),
            forecast: Some(forecast),
            ..ticket_status("db")
        },
        me: "lyon".into(),
        members: ["paris", "lyon", "tiebreak"].map(member_status).to_vec(),
        quorum: 2,
        takeover_limit: Some(3),
        not_voting: None,
        suspension: None,
        fence_up: true,
        kept_away: Vec::new(),
        is_resting: false,
        destination: None,
        dependencies: Vec::new(),
        waits: Vec::new(),
        problems: Vec::new(),
    }
}

fn explained(change: impl FnOnce(&mut Explainer)) -> (String, String, Vec<NextStep>) {
    let mut explainer = explainer();
    change(&mut explainer);
    let explanation = explainer.explanation();
    (explanation.headline, explanation.reasons.join("\n"), explanation.next)
}

#[test]
fn a_healthy_ticket_has_a_forecast_and_no_alarm() {
    let (headline, reasons, next) = explained(|_| {});
    assert_eq!(headline, "Healthy: paris holds db, with token 257.");
    assert_eq!(reasons, "Granted. Preferred site: paris. Last changed by alice.");
    assert_eq!(
        next,
        [NextStep { what: "If paris fails now, lyon takes over within 91 s.".into(), in_ms: None }]
    );
}

#[test]
fn the_problems_of_the_ticket_come_first() {
    let problem = |id, ticket: Option<&str>, member: Option<&str>| Problem {
        handover_at: None,
        caused_by: None,
        id,
        severity: Severity::Critical,
        ticket: ticket.map(str::to_owned),
        member: member.map(str::to_owned),
        started_at: String::new(),
        text: "db is down at paris".into(),
        runbook: "docs/runbooks.md#service-down".into(),
        occurrence: String::new(),
    };
    for (id, ticket, member, expected) in [
        (ProblemId::ServiceDown, Some("db"), Some("paris"), true),
        (ProblemId::ServiceDown, Some("web"), Some("paris"), false),
        (ProblemId::ServiceDown, None, Some("paris"), false),
        (ProblemId::FenceDaemonDown, None, Some("paris"), true),
        (ProblemId::ClockDiffers, None, Some("tiebreak"), false),
        (ProblemId::QuorumLost, None, None, true),
    ] {
        let problem = problem(id, ticket, member);
        assert_eq!(affects(&problem, &explainer().status), expected, "{problem:?}");
    }
    let (headline, reasons, _) = explained(|explainer| {
        explainer.status.service = Some(ServiceState::Down);
        explainer.problems.push(problem(ProblemId::ServiceDown, Some("db"), Some("paris")));
    });
    assert_eq!(headline, "paris holds db, with token 257, but the service is DOWN.");
    assert!(
        reasons.starts_with("CRITICAL: db is down at paris. See docs/runbooks.md#service-down\n"),
        "{reasons}"
    );
}

#[test]
fn a_lost_holder_is_waited_for() {
    let lose = |explainer: &mut Explainer| {
        explainer.members[0].reachable = false;
        let forecast = explainer.status.forecast.as_mut().unwrap();
        forecast.holder_unreachable_ms = Some(62_000);
        forecast.within_ms = Some(27_000);
        explainer.status.round = Some(RoundStatus {
            aim: Aim::Acquire,
            ballot: "7.2".into(),
            accepting: false,
            agreed: vec!["lyon".into()],
            leased: vec![LeasedStatus { by: "tiebreak".into(), holder: "paris".into(), remaining_ms: 1500 }],
        });
    };
    let (headline, reasons, next) = explained(lose);
    assert_eq!(headline, "paris holds db, with token 257, but is UNREACHABLE.");
    for part in [
        "Unreachable from lyon: paris.",
        "Takeover of db waits 4.2 s for the lease of paris to expire.",
        "tiebreak waits 1.5 s for the lease of paris to expire before voting for lyon.",
        "lyon is asking a quorum to acquire db, and has 1 of 2 votes.",
    ] {
        assert!(reasons.contains(part), "{part} is not in\n{reasons}");
    }
    let what = "paris unreachable for 62 s; failover to lyon in 27 s.".into();
    assert_eq!(next, [NextStep { what, in_ms: Some(27_000) }]);
    let mut explainer = explainer();
    lose(&mut explainer);
    assert!(explainer.obstacle().unwrap().starts_with("tiebreak waits 1.5 s"));
}

#[test]
fn confirmed_takeover_names_the_way_out() {
    let (_, reasons, _) = explained(|explainer| {
        explainer.members[0].reachable = false;
        explainer.status.takeover = Takeover::Confirmed;
    });
    assert!(
        reasons.contains("without a fence receipt from paris or `sitegate attest-dead paris`"),
        "{reasons}"
    );
}

#[test]
fn nothing_waits_for_the_lease_of_a_holder_without_a_deadline() {
    let (_, reasons, next) = explained(|explainer| {
        explainer.members[0].reachable = false;
        let status = &mut explainer.status;
        status.takeover = Takeover::Confirmed;
        status.no_deadline = true;
        status.wanted = Wanted::Revoked;
        status.guard_remaining_ms = Some(5000);
    });
    assert!(reasons.contains("may still run it") && !reasons.contains("expire"), "{reasons}");
    assert_eq!(next[0].what, "paris may keep running db until it is reachable again.");
}

#[test]
fn lost_quorum_is_explained() {
    let (_, reasons, _) = explained(|explainer| {
        explainer.members[0].reachable = false;
        explainer.members[2].reachable = false;
    });
    let expected = "lyon has lost quorum: it reaches 1 of 3 members, and needs 2 that vote.\nUnreachable from lyon: paris, tiebreak.";
    assert!(reasons.contains(expected), "{reasons}");
}

#[test]
fn free_ticket_is_explained() {
    let (headline, reasons, next) = explained(|explainer| {
        explainer.status.holder = None;
        explainer.status.proof = Some(FreeReason::Receipt);
        explainer.status.paused = true;
        explainer.status.takeovers = 3;
        explainer.status.guard_remaining_ms = None;
        let local = explainer.status.local.as_mut().unwrap();
        local.refusal = Some("its fence daemon does not answer".into());
        local.check = CheckState::Failed;
        local.check_failed = Some("exited with code 1: no space left".into());
    });
    assert_eq!(headline, "db is paused, and NOT RUNNING anywhere.");
    for part in [
        "no site acquires db until `sitegate resume db`",
        "Failovers since the last command: 3. After 3, no site takes db over from one that is lost.",
        "the last holder has fenced it, and has a receipt",
        "lyon cannot take db: its fence daemon does not answer.",
        "The last before-acquire check at lyon failed (exited with code 1: no space left).",
    ] {
        assert!(reasons.contains(part), "{part} is not in\n{reasons}");
    }
    assert_eq!(next, [NextStep { what: "Nothing, until you run `sitegate resume db`.".into(), in_ms: None }]);
}

#[test]
fn failing_fencing_and_silence_are_loud() {
    let (_, reasons, _) = explained(|explainer| {
        explainer.not_voting = Some("its state may be stale".into());
        explainer.suspension = Some("it has lost quorum");
        let local = explainer.status.local.as_mut().unwrap();
        local.state = LocalState::Fencing;
        local.token = Some(257);
        local.fence_failing = true;
    });
    for part in [
        "This member (lyon) is not voting: its state may be stale.",
        "This site (lyon) has suspended renewals: it has lost quorum.",
        "FENCING FAILS at lyon",
        "lyon is still fencing db.",
    ] {
        assert!(reasons.contains(part), "{part} is not in\n{reasons}");
    }
}

#[test]
fn lost_lease_is_not_shown_as_held() {
    let headline = |state: &str, fence_up| {
        explained(|explainer| {
            explainer.me = "paris".into();
            explainer.fence_up = fence_up;
            explainer.status.local.as_mut().unwrap().state = state.into();
        })
        .0
    };
    assert_eq!(headline("held", true), "Healthy: paris holds db, with token 257.");
    assert_eq!(headline("fencing", true), "paris is fencing db (token 257).");
    assert_eq!(
        headline("fencing", false),
        "db (token 257) MAY STILL RUN at paris: it must be fenced, but the fence daemon does not answer."
    );
    assert_eq!(
        headline("stopped", true),
        "paris has fenced db (token 257); a quorum has yet to confirm the release."
    );
}

#[test]
fn who_does_not_vote_does_not_pretend_to_know() {
    let (headline, reasons, next) = explained(|explainer| {
        explainer.status.holder = None;
        explainer.status.wanted = Wanted::Unset;
        explainer.status.intent_version = 0;
        explainer.status.guard_remaining_ms = None;
        explainer.not_voting = Some("the others know another identity for this member".into());
    });
    assert_eq!(headline, "The state of db is unknown here, because lyon is not voting.");
    assert_eq!(
        reasons,
        "This member (lyon) is not voting: the others know another identity for this member."
    );
    assert_eq!(next, []);
}
