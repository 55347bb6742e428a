//! Waits until the member votes, and names what keeps it from voting.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sitegate_api::{Client, FenceDaemon, LinkFault, MemberStatus, Standing, Status, StatusQuery, Vote};
use sitegate_host::errln;
use sitegate_host::text::one_line;
use tokio::time::{Instant, sleep};

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

const POLL_EVERY: Duration = Duration::from_millis(200);
/// How long an obstacle must last to be shown: members that have just started need a moment to connect.
const QUIET_FOR: Duration = Duration::from_secs(2);

/// Waits up to `timeout`, and returns the remaining obstacles. There are none if the member votes.
///
/// # Errors
/// The member was removed, so waiting is pointless.
pub(super) async fn until_voting(
    member: &Client,
    timeout: Duration,
    is_quiet: bool,
) -> Result<Vec<String>, Failure> {
    let began = Instant::now();
    let mut seen_since = BTreeMap::new();
    let mut shown = BTreeSet::new();
    // Texts that differ only in a count or a duration are one obstacle.
    let key = |obstacle: &String| obstacle.replace(|c: char| c.is_ascii_digit(), "");
    loop {
        let obstacles = match member.status(&StatusQuery::first(1)).await {
            Ok(status) if status.standing == Standing::Retired => {
                return Err(Failure::new(
                    Exit::Refused,
                    format!("{}: {}", status.member, status.standing_detail),
                ));
            }
            Ok(status) => obstacles(&status),
            Err(error) => vec![format!("the daemon on this host does not answer, see its log: {error}")],
        };
        if obstacles.is_empty() || began.elapsed() >= timeout {
            return Ok(obstacles);
        }
        let keys: BTreeSet<String> = obstacles.iter().map(key).collect();
        seen_since.retain(|seen: &String, _: &mut Instant| keys.contains(seen));
        for obstacle in obstacles.iter().filter(|_| !is_quiet) {
            if seen_since.entry(key(obstacle)).or_insert_with(Instant::now).elapsed() < QUIET_FOR {
                continue;
            }
            if shown.is_empty() {
                errln!("waiting for the other members; Ctrl-C ends the wait and leaves the daemons running");
            }
            if shown.insert(key(obstacle)) {
                errln!("  {}", one_line(obstacle));
            }
        }
        sleep(POLL_EVERY).await;
    }
}

fn obstacles(status: &Status) -> Vec<String> {
    let (me, others): (Vec<_>, Vec<_>) =
        status.members.iter().partition(|member| member.name == status.member);
    if status.fence == FenceDaemon::Down {
        return vec!["sitegate-fenced does not answer on this host, see its log".to_owned()];
    }
    if status.standing == Standing::Voting && me.iter().all(|me| me.membership == Vote::Voter) {
        return Vec::new();
    }
    let own_address = me.first().and_then(|me| me.addresses.first()).map_or("this host", String::as_str);
    let mut found: Vec<String> = others.iter().filter_map(|other| obstacle(other, own_address)).collect();
    let differing = status.config_differs.iter();
    found.extend(differing.map(|other| format!("{other} has a different formation.toml")));
    found.extend(status.change_waits_for.clone());
    if found.is_empty() || status.standing != Standing::Unborn {
        found.push(format!("{}: {}", status.member, status.standing_detail));
    }
    found
}

fn obstacle(other: &MemberStatus, own_address: &str) -> Option<String> {
    let name = &other.name;
    match &other.problem {
        Some(problem) => Some(format!("{name}: {problem}{}", advice(other))),
        None if other.reachable => None,
        None => Some(format!(
            "{name} has not connected to this host; check that it can resolve {own_address}, and that the firewall here admits that TCP port"
        )),
    }
}

/// Advice for a failed connection.
fn advice(other: &MemberStatus) -> String {
    let name = &other.name;
    let port = other.addresses.first().and_then(|address| address.rsplit(':').next()).unwrap_or_default();
    match other.problem_kind {
        Some(LinkFault::Unresolved) => "; add the name to DNS or /etc/hosts".to_owned(),
        Some(LinkFault::Rejected) => format!(
            "; run `sitegate join {name}.bundle` there, and check that no firewall rejects TCP port {port}"
        ),
        Some(LinkFault::Silent) => {
            format!("; check that the host is up, and that the firewalls admit TCP port {port}")
        }
        Some(LinkFault::Mismatch) => {
            format!("; check that the host at this address has joined with this formation's {name}.bundle")
        }
        Some(LinkFault::Other(_)) | None => String::new(),
    }
}
