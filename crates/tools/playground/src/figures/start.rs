//! Measures restarts with existing state: of all daemons at once, and of a holder's sitegated.

use std::time::Duration;

use sitegate_api::Standing;
use sitegate_config::ClockDrift;
use sitegate_host::clock::{boot_ns, duration_ns};
use tokio::time::{Instant, sleep};

use super::distribution::{Figure, ms};
use super::requests::any_phase;
use crate::daemon::Program;
use crate::directory::{EXPIRE, MEMBERS};
use crate::harness::{Harness, ScenarioError};

/// The limit for a daemon to answer, or to renew.
const ANSWER_MAX: Duration = Duration::from_secs(30);
/// Interval between polls.
const ASK_AGAIN: Duration = Duration::from_millis(1);

/// Restarts all daemons `runs` times, and then the holder's sitegated as often.
pub(super) async fn measure(harness: &mut Harness, runs: u16) -> Result<Vec<Figure>, ScenarioError> {
    harness.begin().await?;
    let mut answers = Vec::new();
    let mut votes = Vec::new();
    for _ in 0..runs {
        for (member, program) in harness.daemons() {
            harness.terminate(member, program).await?;
        }
        let began = boot_ns();
        harness.start_all()?;
        let (a, b, c) =
            tokio::try_join!(came(harness, "paris"), came(harness, "lyon"), came(harness, "tiebreak"))?;
        let last = |moment: fn(&Came) -> u64| [&a, &b, &c].map(moment).into_iter().max().unwrap_or(began);
        answers.push(ms(began, last(|came| came.answered_ns)));
        votes.push(ms(began, last(|came| came.voting_ns)));
        harness.ready(&MEMBERS).await?;
    }
    harness.grant("paris").await?;
    let mut from_start = Vec::new();
    let mut from_end = Vec::new();
    for _ in 0..runs {
        let renewal = restart_holder(harness).await?;
        from_start.push(ms(renewal.started_ns, renewal.renewed_ns));
        from_end.push(ms(renewal.told_ns, renewal.renewed_ns));
    }
    Ok(vec![
        Figure::new("start of three members: all answer", "ms", answers),
        Figure::new("start of three members: all answer that they vote", "ms", votes),
        Figure::new("restart of sitegated: start to its ticket renewed", "ms", from_start),
        Figure::new("restart of sitegated: SIGTERM to its ticket renewed", "ms", from_end),
    ])
}

/// When a member first answered, and when it first reported that it votes.
struct Came {
    answered_ns: u64,
    voting_ns: u64,
}

async fn came(harness: &Harness, member: &str) -> Result<Came, ScenarioError> {
    let until = Instant::now() + ANSWER_MAX;
    let mut answered_ns = None;
    while Instant::now() < until {
        if let Ok(status) = harness.status(member).await {
            let now = boot_ns();
            let answered_ns = *answered_ns.get_or_insert(now);
            if status.standing == Standing::Voting {
                return Ok(Came { answered_ns, voting_ns: now });
            }
        }
        sleep(ASK_AGAIN).await;
    }
    Err(ScenarioError(format!("{member} did not vote within {} s", ANSWER_MAX.as_secs())))
}

/// A restart of a holder's sitegated.
struct Renewal {
    told_ns: u64,
    started_ns: u64,
    renewed_ns: u64,
}

async fn restart_holder(harness: &mut Harness) -> Result<Renewal, ScenarioError> {
    harness.ready(&["paris"]).await?;
    any_phase().await?;
    let token = harness.newest_token();
    let told_ns = boot_ns();
    harness.terminate("paris", Program::Sitegated).await?;
    let started_ns = boot_ns();
    harness.daemon("paris", Program::Sitegated)?.start()?;
    // No heartbeat of the previous process gave a later deadline than this.
    let old_deadline = started_ns + duration_ns(ClockDrift::DEFAULT.shortened(EXPIRE));
    let until = Instant::now() + ANSWER_MAX;
    while Instant::now() < until {
        if deadline(harness).await.is_some_and(|deadline| deadline > old_deadline) {
            let renewed_ns = boot_ns();
            return if harness.newest_token() == token {
                Ok(Renewal { told_ns, started_ns, renewed_ns })
            } else {
                Err(ScenarioError("paris lost the ticket in a clean restart".to_owned()))
            };
        }
        sleep(ASK_AGAIN).await;
    }
    Err(ScenarioError(format!("paris did not renew its lease within {} s", ANSWER_MAX.as_secs())))
}

/// The deadline of the fence daemon of paris on `CLOCK_BOOTTIME`, as paris reports it. Errs on the early
/// side.
async fn deadline(harness: &Harness) -> Option<u64> {
    let asked_ns = boot_ns();
    let status = harness.status("paris").await.ok()?;
    let left_ms = status.tickets.first()?.local.as_ref()?.remaining_ms?;
    Some(asked_ns + left_ms * 1_000_000)
}
