//! The idle cost of one and of a thousand held tickets, and the time to grant that many.

use std::sync::Arc;
use std::time::Duration;

use sitegate_api::{Client, Command};
use sitegate_host::clock::boot_ns;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::distribution::{Figure, count, ms};
use super::proc::{Memory, looked_at, processor_ns};
use super::requests::{Counts, client, counts, give_to, request};
use crate::directory::{HEARTBEAT, MEMBERS};
use crate::harness::{Harness, SETTLED, ScenarioError};

/// The number of further tickets, which have no resources.
const OTHERS: u16 = 999;
/// Concurrent commands: a quarter of the connections that a member accepts on its socket.
const AT_ONCE: u16 = 16;
/// Heartbeat numbers below this are a byte shorter on the wire than the next 16 000, which would skew the
/// comparison.
const NUMBERS_GROW: u32 = 128;
/// How long traffic is counted: thirty heartbeats and more.
const WINDOW: Duration = Duration::from_secs(15);

/// Measures the formation while paris holds `db`, grants it the other tickets, and measures again.
pub(super) async fn measure(harness: &mut Harness) -> Result<Vec<Figure>, ScenarioError> {
    harness.root.add_tickets(&(0..OTHERS).map(name).collect::<Vec<_>>())?;
    harness.begin().await?;
    harness.grant("paris").await?;
    sleep(HEARTBEAT * NUMBERS_GROW).await;
    let mut figures = idle(harness, "1 idle ticket").await?;
    figures.extend(grant_others(harness).await?);
    figures.extend(idle(harness, "1000 idle tickets").await?);
    all_held(harness).await?;
    for (name, process) in looked_at(harness)? {
        figures.push(Figure::once(
            format!("1000 idle tickets: {name}, resident"),
            "KiB",
            count(Memory::of(process)?.resident),
        ));
    }
    Ok(figures)
}

fn name(number: u16) -> String {
    format!("idle-{number}")
}

/// Grants the further tickets, keeping [`AT_ONCE`] commands in flight.
async fn grant_others(harness: &Harness) -> Result<Vec<Figure>, ScenarioError> {
    let client = Arc::new(client(harness, "paris"));
    let began = boot_ns();
    let mut lanes = JoinSet::new();
    for first in 0..AT_ONCE {
        let client = Arc::clone(&client);
        lanes.spawn(async move { grant_every(&client, first).await });
    }
    let mut took = Vec::new();
    while let Some(lane) = lanes.join_next().await {
        took.extend(lane.map_err(|error| ScenarioError(error.to_string()))??);
    }
    let in_all = ms(began, boot_ns());
    Ok(vec![
        Figure::once(format!("granting {OTHERS} tickets, {AT_ONCE} at once: in all"), "ms", in_all),
        Figure::once("granting them: in all, divided by their number", "ms", in_all / f64::from(OTHERS)),
        Figure::new("granting them: command to done, each", "ms", took),
    ])
}

/// Grants every [`AT_ONCE`]th further ticket, starting at `first`, and returns each duration in ms.
async fn grant_every(client: &Client, first: u16) -> Result<Vec<f64>, ScenarioError> {
    let mut took = Vec::new();
    for number in (first..OTHERS).step_by(AT_ONCE.into()) {
        let given = give_to(client, &request(Command::Grant, &name(number), Some("paris"))).await?;
        took.push(ms(given.sent_ns, given.done_ns));
    }
    Ok(took)
}

/// A sample of the counters.
struct Look {
    at_ns: u64,
    members: Vec<Counts>,
    processors: Vec<(&'static str, u64)>,
}

impl Look {
    async fn now(harness: &mut Harness) -> Result<Self, ScenarioError> {
        let mut members = Vec::new();
        for member in MEMBERS {
            members.push(counts(harness, member).await?);
        }
        let processors = looked_at(harness)?.into_iter();
        let processors = processors.map(|(name, process)| Ok((name, processor_ns(process)?)));
        let processors = processors.collect::<Result<Vec<_>, ScenarioError>>()?;
        Ok(Self { at_ns: boot_ns(), members, processors })
    }

    /// The sum of a metric over all members.
    fn sum(&self, family: &str) -> u64 {
        self.members.iter().map(|counts| counts.sum(family)).sum()
    }
}

/// Measures the traffic between members, their commits, and each daemon's CPU use.
async fn idle(harness: &mut Harness, with: &str) -> Result<Vec<Figure>, ScenarioError> {
    // Let the effects of the last command die down.
    sleep(SETTLED).await;
    let before = Look::now(harness).await?;
    sleep(WINDOW).await;
    let after = Look::now(harness).await?;
    let span_ms = ms(before.at_ns, after.at_ns);
    let rate = |what: &str, family: &str| {
        let more = after.sum(family).saturating_sub(before.sum(family));
        Figure::once(format!("{with}: {what}"), "/s", count(more) * 1000.0 / span_ms)
    };
    let mut figures = vec![
        rate("frames of all members", "sitegate_messages_sent_total"),
        rate("bytes of all members", "sitegate_bytes_sent_total"),
        rate("commits of all members", "sitegate_commit_seconds_count"),
    ];
    for ((name, before), (_, after)) in before.processors.iter().zip(&after.processors) {
        let share = ms(*before, *after) * 100.0 / span_ms;
        figures.push(Figure::once(format!("{with}: {name} on a processor"), "%", share));
    }
    Ok(figures)
}

/// Fails unless paris holds every ticket.
async fn all_held(harness: &Harness) -> Result<(), ScenarioError> {
    let status = harness.status("paris").await?;
    match status.summary.held.get("paris").copied().unwrap_or_default() {
        1000 => Ok(()),
        n => Err(ScenarioError(format!("paris holds {n} of 1000 tickets"))),
    }
}
