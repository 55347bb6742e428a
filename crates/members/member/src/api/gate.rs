//! The one gate before a voluntary stop: which running tickets a change would stop, and whether each would
//! start again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sitegate_api::{Command, CommandRequest, Progress};
use sitegate_assess::{Change, Facts, Obstacle, Outcome, Outlook, Route, Start, Stop};
use sitegate_host::few::few;
use sitegate_protocol::{MemberId, NoReceipt, TicketName};

use super::state::Api;
use super::verdict::verdict_of;

/// For how long a refusal is reconsidered. Reports trail a repair or an attestation, after which the command
/// usually comes at once.
pub(super) const REPORTS_TRAIL: Duration = Duration::from_secs(2);
/// How many tickets one site is asked about. It would not run more checks anyway.
const ASKED_MAX: usize = 64;

/// The stops among `tickets` that lead from the facts `before` to those `after`. Each site that would get one
/// of them runs its `before-acquire` check now, unless `is_asked` shows that the caller does that.
pub(super) async fn stops(
    api: &Api,
    (before, after): (&Facts<'_>, &Facts<'_>),
    tickets: &BTreeSet<&TicketName>,
    is_asked: impl Fn(&TicketName) -> bool,
) -> Vec<Stop> {
    let mut asked = BTreeSet::new();
    let mut failed = BTreeSet::new();
    loop {
        let stops =
            before.stops(&after.clone().with(Change::Checked(failed.clone())), tickets.iter().copied());
        let mut open: BTreeMap<MemberId, Vec<String>> = BTreeMap::new();
        for stop in stops.iter().filter(|stop| !is_asked(&stop.ticket)) {
            // The check of a ticket that waits for another may need that one to have started.
            if let Outcome::Starts(Start { site, awaits: None, .. }) = stop.then
                && site != stop.holder
                && !asked.contains(&site)
            {
                open.entry(site).or_default().push(stop.ticket.to_string());
            }
        }
        let Some((site, mut tickets)) = open.pop_first() else { return confirmed(api, stops).await };
        asked.insert(site);
        tickets.truncate(ASKED_MAX);
        let request = CommandRequest {
            tickets,
            site: Some(api.shared.names.name(site)),
            ..CommandRequest::new(Command::Grant)
        };
        failed.extend(refused_by(api, site, &request).await.into_iter().map(|ticket| (site, ticket)));
    }
}

/// Updates `stops` by asking each holder whether it could give a receipt. Its report lags behind a reload,
/// and that of an older release lacks this fact.
async fn confirmed(api: &Api, mut stops: Vec<Stop>) -> Vec<Stop> {
    let gives_receipt =
        |stop: &Stop| matches!(stop.then, Outcome::Starts(Start { route: Route::Receipt(_), .. }));
    let holders: BTreeSet<MemberId> =
        stops.iter().filter(|it| gives_receipt(it)).map(|it| it.holder).collect();
    for holder in holders {
        let held = stops.iter().filter(|it| it.holder == holder && gives_receipt(it));
        let tickets = held.take(ASKED_MAX).map(|it| it.ticket.to_string()).collect();
        let refused =
            refused_by(api, holder, &CommandRequest { tickets, ..CommandRequest::new(Command::Move) }).await;
        for stop in stops.iter_mut().filter(|it| refused.contains(&it.ticket)) {
            stop.then = Outcome::Nowhere(Obstacle::NoReceipt(holder, NoReceipt::Unstated));
        }
    }
    stops
}

/// The tickets of `request` that `site` objects to. A site that does not answer is judged by its report.
async fn refused_by(api: &Api, site: MemberId, request: &CommandRequest) -> BTreeSet<TicketName> {
    let refusals = verdict_of(api, site, request).await.unwrap_or_default().refusals;
    let ticket = |line| {
        if let Progress::TicketRefused { ticket, .. } = line { TicketName::new(&ticket).ok() } else { None }
    };
    refusals.into_iter().filter_map(ticket).collect()
}

/// Lists the first few of `stops`, each with its outcome.
pub(super) fn describe<'s>(api: &Api, outlook: &Outlook, stops: impl Iterator<Item = &'s Stop>) -> String {
    few(stops.map(|stop| {
        format!(
            "{} at {} ({})",
            stop.ticket,
            api.shared.names.name(stop.holder),
            outlook.prospects.describe_outcome(&stop.then)
        )
    }))
}

/// The advice for clearing the obstacle that keeps the ticket of `stop` from starting again.
pub(super) fn remedy(api: &Api, stop: &Stop) -> String {
    let ticket = &stop.ticket;
    let holder = api.shared.names.name(stop.holder);
    let why = match stop.then {
        Outcome::Nowhere(Obstacle::NoReceipt(_, why)) => why,
        Outcome::Starts(Start { route: Route::Unproven(_), .. }) => NoReceipt::Nodes,
        Outcome::Nowhere(Obstacle::Paused) => return format!("run `sitegate resume {ticket}` first"),
        _ => return format!("clear the cause, or run `sitegate revoke {ticket}` first"),
    };
    match why {
        NoReceipt::NoFence => format!("start sitegate-fenced at {holder}"),
        NoReceipt::Disk => {
            format!("repair the disk at {holder}, or leave that site with `sitegate attest-dead {holder}`")
        }
        NoReceipt::VoidPlan => {
            format!("correct what `sitegate check` reports at {holder}, and run `sitegate reload` there")
        }
        NoReceipt::BrokenPlan => {
            format!(
                "repair what `sitegate fence test {ticket}` reports at {holder}, or see `sitegate reload --replace-plan {ticket}`"
            )
        }
        NoReceipt::StopFails => format!("see the problem `stop-fails` of {holder}"),
        NoReceipt::Unstated => format!("clear the problems of {holder}"),
        NoReceipt::Nodes => format!(
            "bring the node back, or make sure that it is off and run `sitegate fence attest-nodes` at {holder}"
        ),
    }
}
