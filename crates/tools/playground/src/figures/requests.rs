//! Requests to members from within this process, so that no program's start-up time is measured.

use std::time::Duration;

use ring::rand::{SecureRandom, SystemRandom};
use sitegate_api::{Client, Command, CommandRequest, MetricsQuery, Progress};
use sitegate_host::clock::boot_ns;
use tokio::time::{sleep, timeout};

use crate::directory::HEARTBEAT;
use crate::harness::{Harness, ScenarioError};

/// The limit for a command: the longest lease that it may wait for, plus time for a loaded machine.
const COMMAND_MAX: Duration = Duration::from_secs(20);

/// A command that was carried out.
#[derive(Clone, Copy, Debug)]
pub(super) struct Given {
    /// When the command was sent, on `CLOCK_BOOTTIME`.
    pub(super) sent_ns: u64,
    /// When the member reported success.
    pub(super) done_ns: u64,
}

/// A command for a ticket, with a site if it needs one.
pub(super) fn request(command: Command, ticket: &str, site: Option<&str>) -> CommandRequest {
    CommandRequest {
        ticket: Some(ticket.to_owned()),
        site: site.map(str::to_owned),
        ..CommandRequest::new(command)
    }
}

/// Sends a command through a member, and waits until it has taken effect.
pub(super) async fn give(
    harness: &Harness,
    through: &str,
    request: &CommandRequest,
) -> Result<Given, ScenarioError> {
    give_to(&client(harness, through), request).await
}

/// As [`give`], through a client.
pub(super) async fn give_to(client: &Client, request: &CommandRequest) -> Result<Given, ScenarioError> {
    let sent_ns = boot_ns();
    let last = async {
        let mut lines = client.command(request).await?;
        let mut last = None;
        while let Some(line) = lines.next().await? {
            last = Some(line);
        }
        Ok::<_, sitegate_api::Error>(last)
    };
    match timeout(COMMAND_MAX, last)
        .await
        .map_err(|_| ScenarioError(format!("{} timed out", request.command)))??
    {
        Some(Progress::Done { .. }) => Ok(Given { sent_ns, done_ns: boot_ns() }),
        last => Err(ScenarioError(format!("{} ended with {last:?}", request.command))),
    }
}

/// A member's `/metrics`.
pub(super) struct Counts(String);

/// Fetches a member's metrics.
pub(super) async fn counts(harness: &Harness, member: &str) -> Result<Counts, ScenarioError> {
    Ok(Counts(client(harness, member).metrics(&MetricsQuery { tickets: Some(false) }).await?))
}

impl Counts {
    /// The sum of the samples of a family, whatever their labels.
    pub(super) fn sum(&self, family: &str) -> u64 {
        let samples = self.0.lines().filter_map(|line| line.strip_prefix(family));
        let values =
            samples.filter(|rest| rest.starts_with(['{', ' '])).filter_map(|rest| rest.rsplit(' ').next());
        values.filter_map(|value| value.parse::<u64>().ok()).sum()
    }
}

/// A client of a member.
pub(super) fn client(harness: &Harness, member: &str) -> Client {
    Client::unix(harness.root.socket(member))
}

/// Waits for up to a heartbeat, so that what follows falls anywhere between two.
pub(super) async fn any_phase() -> Result<(), ScenarioError> {
    let mut byte = [0; 1];
    SystemRandom::new()
        .fill(&mut byte)
        .map_err(|_| ScenarioError("the system provides no random numbers".to_owned()))?;
    sleep(HEARTBEAT * u32::from(byte[0]) / 256).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_summed_over_labels() {
        let page =
            "# HELP a_total x\na_total{lane=\"pulse\"} 3\na_total{lane=\"bulk\"} 4\na_total_more 9\nb 5\n";
        let counts = Counts(page.to_owned());
        assert_eq!((counts.sum("a_total"), counts.sum("b"), counts.sum("c")), (7, 5, 0));
    }
}
