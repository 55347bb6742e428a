//! The one gate before a voluntary stop: which running tickets a change would stop, and whether each would start again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sitegate_api::{Command, CommandRequest, Progress};
use sitegate_assess::{Change, Facts, Obstacle, Outcome, Outlook, Route, Start, Stop};
use sitegate_host::few::few;
use sitegate_protocol::{MemberId, NoReceipt, TicketName};

use super::state::Api;
use super::verdict::verdict_of;

/// For how long a refusal is reconsidered. Reports trail a repair or an attestation, after which the command usually comes at once.
pub(super) const REPORTS_TRAIL: Duration = Duration::from_secs(2);
/// How many tickets one site is asked about. It would not run more checks anyway.
const ASKED_MAX: usize = 64;

/// The stops among `tickets` that lead from the facts `before` to those `after`. Each site that would get one of them runs its
/// `before-acquire` check now, unless `is_asked` says that the caller takes care of that.
pub(super) async fn stops(
    api: &Api,
    (before, after): (&Facts<'_>, &Facts<'_>),
    tickets: &BTreeSet<&TicketName>,
    is_asked: impl Fn(&TicketName) -> bool,
) -> Vec<Stop> {
    let (mut asked, mut failed) = (BTreeSet::new(), BTreeSet::new());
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
        let Some((site, mut tickets)) = open.pop_first() else { return stops };
        asked.insert(site);
        tickets.truncate(ASKED_MAX);
        let request = CommandRequest {
            tickets,
            site: Some(api.shared.names.name(site)),
            ..CommandRequest::new(Command::Grant)
        };
        for refusal in verdict_of(api, site, &request).await.unwrap_or_default().refusals {
            let Progress::TicketRefused { ticket, .. } = refusal else { continue };
            failed.extend(TicketName::new(&ticket).map(|ticket| (site, ticket)));
        }
    }
}

/// The first few of `stops`, each with what becomes of it.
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

/// How to clear what keeps the ticket of `stop` from starting again.
pub(super) fn remedy(api: &Api, stop: &Stop) -> String {
    let (ticket, holder) = (&stop.ticket, api.shared.names.name(stop.holder));
    let why = match stop.then {
        Outcome::Nowhere(Obstacle::NoReceipt(_, why)) => why,
        Outcome::Starts(Start { route: Route::Unproven(_), .. }) => NoReceipt::Nodes,
        Outcome::Nowhere(Obstacle::Paused) => return format!("run `sitegate resume {ticket}` first"),
        _ => return format!("clear the cause, or run `sitegate revoke {ticket}` first"),
    };
    match why {
        NoReceipt::NoFence => format!("start sitegate-fenced at {holder}"),
        NoReceipt::Disk => {
            format!(
                "repair the disk at {holder}, or leave that site with `sitegate attest-dead {holder} --reason TEXT`"
            )
        }
        NoReceipt::VoidPlan => {
            format!("correct what `sitegate check` reports at {holder}, and run `sitegate reload` there")
        }
        NoReceipt::BrokenPlan => {
            format!("put the old programs back, or run `sitegate reload --replace-plan {ticket}` at {holder}")
        }
        NoReceipt::Nodes => format!(
            "bring the node back, or make sure that it is off and run `sitegate fence attest-nodes` at {holder}"
        ),
    }
}
