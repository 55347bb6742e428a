//! `sitegate tune`: which lease the outages in a site's journal would have allowed. It changes nothing.

use std::collections::BTreeSet;

use clap::Args;
use serde::Serialize;
use serde_json::Value;
use sitegate_api::{StatusQuery, TicketStatus};
use sitegate_config::parse_ticket;
use sitegate_host::clock::length;
use sitegate_host::text::one_line;
use sitegate_protocol::TicketName;

use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json};
use sitegate_terminal::table::Table;

/// The leases that are always compared, in seconds.
const LEASES_S: [u64; 4] = [5, 10, 30, 60];
/// The time that a renewal needs after a gap: a round trip, and the fence daemon's reply.
const RENEWAL_MS: u64 = 500;
/// The time that voting adds to a failover with the default timers, used if there is no forecast.
const VOTES_MS: u64 = 1200;
/// The fewest recorded fences that allow an estimate of the next.
const FENCES_MIN: usize = 5;

/// `sitegate tune`.
#[derive(Debug, Args)]
pub(crate) struct TuneArgs {
    /// The ticket
    #[arg(value_parser = parse_ticket)]
    ticket: TicketName,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    place: PlaceArgs,
}

/// The figures from a site's journal.
#[derive(Debug, Default, Serialize)]
struct Record {
    /// The time of the journal's first entry.
    since: Option<String>,
    gaps_ms: Vec<u64>,
    /// How long fencing took after each lost lease. After a hand-over, nothing is left to fence.
    fences_ms: Vec<u64>,
    /// How often the site has lost the lease, for any cause but a drill.
    losses: usize,
    /// Whether the last lease has neither been handed over nor drilled.
    #[serde(skip)]
    is_open: bool,
    /// The last token that was handed over.
    #[serde(skip)]
    given_up: Option<u64>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Lease {
    expire_ms: u64,
    failover_ms: u64,
    stops: usize,
    current: bool,
}

/// # Errors
/// No site holds the ticket under a lease, or its journal cannot be read.
pub(super) async fn run(args: &TuneArgs) -> Result<(), Failure> {
    let client = client_of(args.place.resolve()?);
    let name = args.ticket.as_str();
    let ticket = client.status(&StatusQuery::matching(&[name.to_owned()])).await?.tickets.pop();
    let Some(TicketStatus {
        holder: Some(site),
        expire_ms,
        acquire_after_ms: fencing_ms,
        forecast: Some(forecast),
        ..
    }) = ticket
    else {
        return Err(Failure::new(Exit::Refused, format!("no site holds {name} under a lease"))
            .hint("this command reads the holder's journal"));
    };
    let mut record = Record::default();
    let mut entries = client.journal_of(&site).await?;
    while let Some(entry) = entries.next().await? {
        record.add(name, &entry);
    }
    let healthy_ms = forecast.within_ms.filter(|_| forecast.holder_unreachable_ms.is_none());
    let leases =
        record.leases(expire_ms, healthy_ms.map_or(fencing_ms + VOTES_MS, |ms| ms.saturating_sub(expire_ms)));
    if args.json {
        return print_json(
            &serde_json::json!({ "ticket": name, "site": site, "record": record, "leases": leases }),
        );
    }
    let mut table = Table::new(&["LEASE", "FAILOVER", "STOPS"]);
    for Lease { expire_ms, failover_ms, stops, current } in leases {
        let now = if current { " (now)" } else { "" };
        table.row([
            format!("{}s", expire_ms.div_ceil(1000)),
            format!("{}s", failover_ms.div_ceil(1000)),
            format!("{stops}{now}"),
        ]);
    }
    let others = match record.other_losses(expire_ms) {
        0 => String::new(),
        count => format!("Leases lost for other causes, such as a restart: {count}. Each row counts them.\n"),
    };
    print(&format!("{}\n{others}{table}{}\n", one_line(&record.outages(&site)), record.fences(fencing_ms)))
}

impl Record {
    fn add(&mut self, ticket: &str, entry: &Value) {
        if self.since.is_none() {
            self.since = entry["at"].as_str().map(str::to_owned);
        }
        let token = entry["detail"]["token"].as_u64();
        let detail = &entry["detail"];
        match entry["kind"].as_str() {
            Some("renewal-gap") => self.gaps_ms.extend(detail["gap_ns"].as_u64().map(|ns| ns / 1_000_000)),
            _ if entry["ticket"] != ticket => {}
            Some("acquired") => self.losses += usize::from(std::mem::replace(&mut self.is_open, true)),
            Some(kind @ ("drill-began" | "drill-cancelled")) => self.is_open = kind == "drill-cancelled",
            Some("relinquishing") => (self.given_up, self.is_open) = (token, false),
            // A receipt may be journalled again after a restart. A receipt without a level gives no
            // information about the plan.
            Some("receipt") if self.given_up < token && detail["level"].as_u64() > Some(0) => {
                let at = |moment: &str| detail[moment]["boot_ns"].as_u64();
                self.fences_ms.extend(
                    at("ended")
                        .zip(at("began"))
                        .and_then(|(ended, began)| ended.checked_sub(began))
                        .map(|ns| ns / 1_000_000),
                );
                self.given_up = token;
            }
            _ => {}
        }
    }

    /// The usual leases, the current one, and the shortest that avoids every stop. A failover takes `rest_ms`
    /// more.
    fn leases(&self, current_ms: u64, rest_ms: u64) -> Vec<Lease> {
        let enough_ms = self.gaps_ms.iter().max().map(|gap| (gap + RENEWAL_MS + 1).next_multiple_of(1000));
        let usual = LEASES_S.map(|seconds| seconds * 1000);
        let all: BTreeSet<u64> =
            usual.into_iter().chain(enough_ms.filter(|ms| *ms > usual[0])).chain([current_ms]).collect();
        let lease = |expire_ms| Lease {
            expire_ms,
            failover_ms: expire_ms + rest_ms,
            stops: self.outlasting(expire_ms) + self.other_losses(current_ms),
            current: expire_ms == current_ms,
        };
        all.into_iter().map(lease).collect()
    }

    /// How many gaps would have outlasted a lease of `expire_ms`.
    fn outlasting(&self, expire_ms: u64) -> usize {
        self.gaps_ms.iter().filter(|gap| **gap + RENEWAL_MS >= expire_ms).count()
    }

    /// The losses that no gap explains. Nothing shows how long a lease would have outlasted them.
    fn other_losses(&self, current_ms: u64) -> usize {
        self.losses.saturating_sub(self.outlasting(current_ms))
    }

    fn outages(&self, site: &str) -> String {
        let since = self.since.as_deref().unwrap_or("its start");
        match (self.gaps_ms.len(), self.gaps_ms.iter().max()) {
            (_, None) => format!("Since {since}, {site} has never lacked quorum."),
            (1, Some(ms)) => format!("Since {since}, {site} lacked quorum once, for {}.", length(*ms)),
            (count, Some(ms)) => {
                format!("Since {since}, {site} lacked quorum {count} times, for at most {}.", length(*ms))
            }
        }
    }

    fn fences(&self, acquire_after_ms: u64) -> String {
        let count = self.fences_ms.len();
        let longest = self.fences_ms.iter().copied().max().unwrap_or_default();
        if count < FENCES_MIN {
            return format!("Fences after a lost lease: {count}. Advice on the plan needs {FENCES_MIN}.");
        }
        let advice = if longest * 6 < acquire_after_ms {
            let within_s = (longest * 3).div_ceil(1000).max(1);
            format!(
                "A first level with `within = \"{within_s}s\"` would do; if yours has more, shorten it and acquire-after"
            )
        } else {
            "Keep the plan".to_owned()
        };
        format!("Fences after a lost lease: {count}, of at most {}. {advice}.", length(longest))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_lease_that_an_outage_outlasts_is_a_stop() {
        let record = Record { gaps_ms: vec![3000, 6200, 4700], ..Record::default() };
        let stops: Vec<_> = record
            .leases(19_000, 11_000)
            .iter()
            .map(|it| (it.expire_ms / 1000, it.stops, it.current))
            .collect();
        assert_eq!(
            stops,
            [(5, 2, false), (7, 0, false), (10, 0, false), (19, 0, true), (30, 0, false), (60, 0, false)]
        );
    }

    #[test]
    fn a_loss_without_a_gap_is_a_stop_and_an_empty_plan_is_no_fence() {
        let mut record = Record::default();
        for kind in
            ["acquired", "receipt", "acquired", "relinquishing", "acquired", "drill-began", "acquired"]
        {
            let detail = json!({"token": 1, "level": 0, "began": {"boot_ns": 0}, "ended": {"boot_ns": 1}});
            record.add("db", &json!({"kind": kind, "ticket": "db", "detail": detail}));
        }
        assert!(record.leases(6000, 0).iter().all(|lease| lease.stops == 1) && record.fences_ms.is_empty());
    }

    #[test]
    fn only_five_fences_after_a_loss_lead_to_advice() {
        let mut record = Record::default();
        for token in 1..=10 {
            assert!(record.fences(9000).contains("needs 5"));
            let kind = if token % 2 == 0 { "lost" } else { "relinquishing" };
            record.add("db", &json!({"kind": kind, "ticket": "db", "detail": {"token": token}}));
            let detail = json!({"token": token, "level": 1, "began": {"boot_ns": 0}, "ended": {"boot_ns": 400_000_000}});
            record.add("db", &json!({"kind": "receipt", "ticket": "db", "detail": detail}));
        }
        assert!(record.fences(9000).contains("within = \"2s\"") && record.fences(2000).contains("Keep"));
    }
}
