//! Replication that the holder only watches, such as DRBD, from the attributes that it keeps.

use sitegate_api::Loss;
use sitegate_api::postgres::{Database, IN_SYNC, InSync, Mode, Server, ServerRole};
use sitegate_api::replication::{BEHIND, Behind, Source, WATCH, Watch, force_command};
use sitegate_protocol::{Attribute, Ballot, Hindrance, MemberId, Tenancy, TicketName};

use crate::prospects::Prospects;
use crate::settle::Obstacle;
use crate::snapshot::Ticket;
use crate::words::timestamp;

fn attribute<'t>(ticket: &'t Ticket, site: MemberId, name: &str) -> Option<&'t Attribute> {
    ticket.view.attributes_at(site)?.of.get(name)
}

/// The last holder, and what it knows. Other sites' attributes date from their own leases.
fn watch(ticket: &Ticket) -> Option<(MemberId, Watch)> {
    let site = MemberId::new(Ballot::of(ticket.view.ownership.token()).member())?;
    Some((site, Watch::of(&attribute(ticket, site, WATCH)?.value)))
}

impl Ticket {
    /// Whether the ticket gates replicated data that nothing watches.
    #[must_use]
    pub fn has_unwatched_data(&self) -> bool {
        watch(self).is_some_and(|(_, watch)| watch.limit_ms.is_none())
    }
}

/// Whether the ticket gates data that other software replicates.
pub(crate) fn has_data(ticket: &Ticket) -> bool {
    watch(ticket).is_some()
}

/// Whether only the product's own stop gets the last write to the standby.
pub(crate) fn is_unchecked_after_stop(ticket: &Ticket) -> bool {
    watch(ticket).is_some_and(|(_, watch)| watch.source != Source::Drbd)
}

/// The most that a failover from the holder of `tenancy` loses. A holder that is cut off cannot store the mark, and
/// accepts writes until it is fenced.
pub(crate) fn loss(ticket: &Ticket, tenancy: &Tenancy, successor: MemberId) -> Option<Loss> {
    attribute(ticket, successor, IN_SYNC).filter(|it| it.value == InSync::Yes.as_str())?;
    let at_most_ms = watch(ticket)?.1.limit_ms?.saturating_add(tenancy.lease().as_millis());
    Some(Loss { at_most_ms: Some(at_most_ms), at_most_bytes: None })
}

/// The two copies of a ticket that is watched.
pub(crate) fn database(name: &TicketName, ticket: &Ticket, prospects: &Prospects) -> Option<Database> {
    let (last, watch) = watch(ticket).filter(|(_, it)| it.limit_ms.is_some() && ticket.view.listed)?;
    let server = |site: MemberId| {
        let is_primary = site == last && ticket.view.ownership.held().is_some();
        let role = if is_primary { ServerRole::Primary } else { ServerRole::Standby };
        Some(Server {
            site: prospects.name(site).to_owned(),
            role: (!prospects.member(site)?.is_silent).then_some(role),
            in_sync: Some(attribute(ticket, site, IN_SYNC).map_or(InSync::No, |it| it.value.as_str().into())),
            problem: behind(ticket, site).map(|(it, _)| it.why),
            pending_restart: None,
            backlog_ms: None,
            copied: None,
        })
    };
    let sites = prospects.settings.sites().filter(|site| !prospects.settings.excludes(name, *site));
    let database =
        Database::new(name.to_string(), Some(Mode::Async), None, sites.filter_map(server).collect());
    Some(Database { recipe: Some(watch.source.to_string()), ..database })
}

/// Why the copy at `site` is out of sync, and when that was stored.
fn behind(ticket: &Ticket, site: MemberId) -> Option<(Behind, u64)> {
    attribute(ticket, site, IN_SYNC).filter(|it| it.value == InSync::No.as_str())?;
    attribute(ticket, site, BEHIND).map(|it| (Behind::of(&it.value), it.at.0))
}

/// The standby whose mark is the `obstacle`.
fn stale_standby(ticket: &Ticket, obstacle: &Obstacle) -> Option<(MemberId, (Behind, u64))> {
    let Obstacle::Hindered(sites) = obstacle else { return None };
    let is_mark = |why: &Hindrance| matches!(why, Hindrance::Unmet(it, _) if it.name == IN_SYNC);
    sites.iter().filter(|(_, why)| is_mark(why)).find_map(|(site, _)| Some((*site, behind(ticket, *site)?)))
}

/// The cause of `obstacle` while the holder runs. The text does not change with time.
pub(crate) fn why_out_of_sync(ticket: &Ticket, obstacle: &Obstacle, prospects: &Prospects) -> Option<String> {
    let (site, (Behind { current_at, why }, _)) = stale_standby(ticket, obstacle)?;
    let date =
        |seconds: u64| timestamp(seconds.saturating_mul(1000)).strftime(" since %Y-%m-%d %H:%M:%S UTC");
    let since = current_at.map(|at| date(at).to_string()).unwrap_or_default();
    Some(format!("the copy at {} is out of sync{since}: {why}", prospects.name(site)))
}

/// The cause of `obstacle` once the holder is gone, with the way out.
pub(crate) fn why_stranded(
    (name, ticket): (&TicketName, &Ticket),
    obstacle: &Obstacle,
    prospects: &Prospects,
) -> Option<String> {
    let (site, (behind, set_at)) = stale_standby(ticket, obstacle)?;
    let (site, now_ms) = (prospects.name(site), prospects.today.0);
    Some(format!(
        "the copy at {site} is {}; to accept the loss, run `{}`",
        behind.age(now_ms, now_ms.saturating_sub(set_at)),
        force_command(name.as_str(), site)
    ))
}
