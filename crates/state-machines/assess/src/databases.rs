//! The pairs of PostgreSQL and of recipes, from the attributes that their agents keep.

use std::sync::Arc;

use sitegate_api::postgres::{
    DATA_CHECK, DATA_REPLACED, Database, IN_SYNC, InSync, KEPT_ADVICE, LAG, Mode, Names, RECIPE, REPLAY_LAG,
    Server, ServerRole, WRITES_FAIL, size,
};
use sitegate_api::{Loss, ProblemId};
use sitegate_protocol::{Attribute, Attributes, Hindrance, MemberId, Tenancy, TicketName};

use crate::prospects::Prospects;
use crate::replication;
use crate::settle::Obstacle;
use crate::snapshot::Ticket;
use crate::symptom::{Folded, Symptom};

/// The most databases in a status. Problems are found in all of them.
const LISTED_MAX: usize = 100;
/// How long after a promotion the former primary's mark may still be written, in ms. It writes one itself when it has rejoined.
const MARKED_WITHIN_MS: u64 = 10_000;

/// Adds the ticket's database, if it has one, and its agents' problems.
pub(crate) fn survey(
    name: &TicketName,
    ticket: &Ticket,
    prospects: &Prospects,
    listed: &mut Vec<Database>,
    [of_postgres, of_recipes]: &mut [Folded; 2],
) {
    let sites = || {
        ticket
            .view
            .attributes
            .iter()
            .filter(|(site, attributes)| names(attributes).is_some() && prospects.member(*site).is_some())
    };
    if !ticket.view.listed || sites().next().is_none() {
        let has_room = listed.len() < LISTED_MAX;
        return listed.extend(has_room.then(|| replication::database(name, ticket, prospects)).flatten());
    }
    for (site, attributes) in sites() {
        let (problems, id, product) = match value(attributes, RECIPE) {
            Some(_) => (&mut *of_recipes, ProblemId::ReplicaDegraded, "the replica"),
            None => (&mut *of_postgres, ProblemId::PostgresDegraded, "PostgreSQL"),
        };
        let symptom = |what: &str, found: &Attribute| {
            let text = format!("{product} of {name} at {}: {what}", prospects.name(*site));
            Symptom::new(id.clone(), text).of_ticket(name).of_member(*site).common(Some(found.at.0))
        };
        if let Some(fault) = fault(attributes) {
            let is_holder = ticket.view.ownership.held().is_some_and(|it| it.site == *site);
            problems.add(|| {
                symptom(&fault.value, fault).critical_if(is_holder && failing_writes(ticket).is_some())
            });
        }
        if let Some((what, found)) = kept(attributes) {
            problems.add(|| Symptom { id: ProblemId::DataKept, ..symptom(&what, found) });
        }
    }
    if listed.len() < LISTED_MAX {
        let servers = sites().filter_map(|(site, attributes)| {
            let is_reachable = prospects.member(*site).is_some_and(|member| !member.is_silent);
            Server::of(prospects.name(*site), is_reachable, |name| value(attributes, name))
        });
        let holder = ticket.view.ownership.held().map(|tenancy| tenancy.site);
        let last_primary = (sites().find(|(site, _)| Some(*site) == holder)).or_else(|| {
            sites().find(|(_, attributes)| value(attributes, IN_SYNC) == Some(InSync::Yes.as_str()))
        });
        let of_primary = |name| value(&last_primary?.1, name);
        let lag_bytes = of_primary(LAG).and_then(|lag| lag.parse().ok());
        let mode = last_primary.and_then(|(_, attributes)| mode(attributes));
        let database = Database::new(name.to_string(), mode, lag_bytes, servers.collect())
            .with_replay_lag(of_primary(REPLAY_LAG).and_then(|lag| lag.parse().ok()));
        let recipe = sites().find_map(|(_, attributes)| value(attributes, RECIPE)).map(str::to_owned);
        listed.push(Database { recipe, ..database });
    }
}

/// Whether an agent replicates the ticket's data.
pub(crate) fn has_data(ticket: &Ticket) -> bool {
    ticket.view.attributes.iter().any(|(_, attributes)| names(attributes).is_some())
}

/// The data that a failover from the holder of `tenancy` to `successor` loses; `None` if no agent vouches for
/// a bound.
pub(crate) fn loss(ticket: &Ticket, tenancy: &Tenancy, successor: MemberId) -> Option<Loss> {
    let at = |site| ticket.view.attributes.iter().find(|(own, _)| *own == site).map(|(_, it)| &**it);
    let primary = at(tenancy.site)?;
    let names = names(primary)?;
    if value(at(successor)?, IN_SYNC) != Some(InSync::Yes.as_str()) {
        return None;
    }
    if matches!(mode(primary)?, Mode::Sync | Mode::Strict) {
        return Some(Loss::default());
    }
    // The primary's agent enforces the limit, so the limit may not hold while that agent has a problem.
    let limit = value(primary, names.max_lag).filter(|_| fault(primary).is_none());
    let limit: u64 = limit?.parse().ok()?;
    Some(match value(primary, RECIPE) {
        // A primary that is cut off cannot store the mark, and accepts writes until it is fenced.
        Some(_) => {
            Loss { at_most_ms: Some(limit.saturating_add(tenancy.lease().as_millis())), at_most_bytes: None }
        }
        None => Loss { at_most_ms: None, at_most_bytes: Some(limit) },
    })
}

/// Whether a reachable standby of `ticket` has not been in sync since the holder became the primary. After a move, the former
/// primary needs a moment for that.
pub(crate) fn is_rejoining(ticket: &Ticket, prospects: &Prospects) -> bool {
    let Some(holder) = ticket.view.ownership.held().map(|it| it.site) else { return false };
    let Some(role) = ticket.view.attributes_at(holder).and_then(|it| it.of.get(names(it)?.role)) else {
        return false;
    };
    let is_primary = *role.value == *ServerRole::Primary.as_str();
    ticket.view.attributes.iter().any(|(site, attributes)| {
        let mark = attributes.of.get(IN_SYNC).filter(|it| *it.value == *InSync::No.as_str());
        *site != holder
            && prospects.is_reachable(*site)
            && mark.is_some_and(|it| !is_primary || it.at.0 <= role.at.0.saturating_add(MARKED_WITHIN_MS))
    })
}

/// The site that replicated `ticket` asynchronously as its primary when it fell silent, if another site has taken over.
pub fn lost_primary(ticket: &Ticket, prospects: &Prospects) -> Option<MemberId> {
    let holder = ticket.view.ownership.held()?.site;
    let was_primary = |(site, attributes): &&(MemberId, Arc<Attributes>)| {
        let server = Server::of("", true, |name| value(attributes, name));
        *site != holder
            && prospects.member(*site).is_some_and(|it| !it.is_reachable)
            && server.is_some_and(|it| it.role == Some(ServerRole::Primary))
            && !matches!(mode(attributes), Some(Mode::Sync | Mode::Strict))
    };
    ticket.view.attributes.iter().find(was_primary).map(|(site, _)| *site)
}

impl Ticket {
    /// Whether another site than `me` was last known as the ticket's synchronous primary.
    #[must_use]
    pub fn was_synchronous_elsewhere(&self, me: MemberId) -> bool {
        let mut others = self.view.attributes.iter().filter(|(site, _)| *site != me);
        others.any(|(_, attributes)| matches!(mode(attributes), Some(Mode::Sync | Mode::Strict)))
    }
}

/// How long the standby at `site` would need to apply what it has received, in milliseconds.
pub(crate) fn backlog_ms(ticket: &Ticket, site: MemberId) -> u64 {
    let reported = ticket.view.attributes_at(site).and_then(|it| value(it, names(it)?.backlog));
    reported.and_then(|ms| ms.parse().ok()).unwrap_or_default()
}

/// Why `ticket` could not fail over. Where an agent knows the cause of `obstacle`, this names the cause.
pub(crate) fn why_no_failover(ticket: &Ticket, obstacle: &Obstacle, prospects: &Prospects) -> String {
    let cause = || {
        let Obstacle::Hindered(sites) = obstacle else { return None };
        let (standby, _) = sites.iter().find(|(_, why)| match why {
            Hindrance::Unmet(prerequisite, _) => prerequisite.name == IN_SYNC,
            why => *why == Hindrance::NotReady,
        })?;
        let holder = ticket.view.ownership.held()?.site;
        let problem = |site| {
            Some(format!(
                "{} reports: {}",
                prospects.name(site),
                fault(ticket.view.attributes_at(site)?)?.value
            ))
        };
        let lag = || {
            let lag = value(ticket.view.attributes_at(holder)?, LAG)?.parse().ok().filter(|lag| *lag > 0)?;
            Some(format!("{}'s standby is {} behind", prospects.name(*standby), size(lag)))
        };
        let is_behind =
            || value(ticket.view.attributes_at(*standby)?, IN_SYNC).filter(|it| *it == InSync::No.as_str());
        problem(*standby).or_else(|| is_behind().and(problem(holder).or_else(lag)))
    };
    (replication::why_out_of_sync(ticket, obstacle, prospects).or_else(cause))
        .unwrap_or_else(|| prospects.describe(obstacle))
}

/// Why writes fail at the primary, if they do. Such a primary keeps running if no standby could take over.
pub(crate) fn failing_writes(ticket: &Ticket) -> Option<&str> {
    let fault = fault(ticket.view.attributes_at(ticket.view.ownership.held()?.site)?)?;
    fault.value.contains(WRITES_FAIL).then_some(&fault.value)
}

/// Whether the holder's problem is about its own data or disk, and so says nothing of its standby.
pub(crate) fn has_own_fault(ticket: &Ticket) -> bool {
    let attributes = ticket.view.ownership.held().and_then(|it| ticket.view.attributes_at(it.site));
    attributes.is_some_and(|it| value(it, DATA_CHECK) == Some(DATA_REPLACED))
        || failing_writes(ticket).is_some()
}

/// The problem of a server, unless it is only about kept data.
fn fault(attributes: &Attributes) -> Option<&Attribute> {
    attributes.of.get(names(attributes)?.problem).filter(|it| !it.value.ends_with(KEPT_ADVICE))
}

/// The problem about a server's kept data, and the attribute that dates it. The agent has room for the whole text only
/// while it has no other problem.
fn kept(attributes: &Attributes) -> Option<(String, &Attribute)> {
    let names = names(attributes)?;
    let whole = attributes.of.get(names.problem).filter(|it| it.value.ends_with(KEPT_ADVICE));
    let found = attributes.of.get(names.kept).or(whole)?;
    let brief = || format!("{} has data that the primary may lack; save what {KEPT_ADVICE}", found.value);
    Some((whole.map_or_else(brief, |it| it.value.clone()), found))
}

fn names(attributes: &Attributes) -> Option<&'static Names> {
    Names::of(|name| value(attributes, name))
}

fn mode(attributes: &Attributes) -> Option<Mode> {
    value(attributes, names(attributes)?.mode).map(Mode::from)
}

fn value<'a>(attributes: &'a Attributes, name: &str) -> Option<&'a str> {
    attributes.of.get(name).map(|attribute| &*attribute.value)
}
