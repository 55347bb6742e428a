//! The PostgreSQL pairs, from the attributes that their agents keep.

use sitegate_api::ProblemId;
use sitegate_api::postgres::{Database, IN_SYNC, InSync, LAG, MODE, Mode, PROBLEM, REPLAY_LAG, ROLE, Server};
use sitegate_protocol::{Attributes, TicketName};

use crate::prospects::Prospects;
use crate::snapshot::Ticket;
use crate::symptom::{Folded, Symptom};

/// How many a status lists. Problems are found in all of them.
const LISTED_MAX: usize = 100;

/// Adds the ticket's database, if it has one, and its agents' problems.
pub(crate) fn survey(
    name: &TicketName,
    ticket: &Ticket,
    prospects: &Prospects,
    listed: &mut Vec<Database>,
    problems: &mut Folded,
) {
    let sites = || {
        ticket.view.attributes.iter().filter(|(site, attributes)| {
            attributes.of.contains_key(ROLE) && prospects.member(*site).is_some()
        })
    };
    if !ticket.view.listed || sites().next().is_none() {
        return;
    }
    for (site, attributes) in sites() {
        if let Some(problem) = attributes.of.get(PROBLEM) {
            problems.add(|| {
                let text = format!("PostgreSQL of {name} at {}: {}", prospects.name(*site), problem.value);
                Symptom::new(ProblemId::PostgresDegraded, text)
                    .of_ticket(name)
                    .of_member(*site)
                    .common(Some(problem.at.0))
            });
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
        listed.push(
            Database::new(name.to_string(), of_primary(MODE).map(Mode::from), lag_bytes, servers.collect())
                .with_replay_lag(of_primary(REPLAY_LAG).and_then(|lag| lag.parse().ok())),
        );
    }
}

fn value<'a>(attributes: &'a Attributes, name: &str) -> Option<&'a str> {
    attributes.of.get(name).map(|attribute| &*attribute.value)
}
