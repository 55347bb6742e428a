//! Compares the tickets in the CIB with the resources that are armed here.

use std::collections::BTreeMap;

use sitegate_fence_client::wire::{Name, Token};
use sitegate_mutant::planted;

use crate::change::{Change, What};
use crate::cib::Tickets;

/// The fence daemon's state, as far as the comparison needs it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Known {
    /// The site's name, for people.
    pub(crate) site: Option<Name>,
    /// Each resource with its ticket.
    pub(crate) tickets: BTreeMap<Name, Name>,
    /// Under which token resources are armed, or being fenced.
    pub(crate) open: BTreeMap<Name, Token>,
    /// For each ticket, the last token that this node has revoked in the CIB. The CIB can lose that record: after a
    /// split, the half with more writes wins.
    pub(crate) revoked: BTreeMap<Name, Token>,
    /// Counts the changes of the other fields.
    pub(crate) changes: u64,
}

/// The leases that are open here, and were revoked in the CIB under the same token. That is expected while
/// they are being stopped or fenced here.
pub(crate) fn taken(known: &Known, states: &Tickets) -> Vec<(Name, Token)> {
    let is_taken = |(resource, token): &(&Name, &Token)| {
        let state = known.tickets.get(*resource).and_then(|ticket| states.get(ticket.as_str()));
        state.is_some_and(|state| !state.granted && state.revoked.is_some_and(|up_to| up_to >= token.0))
    };
    known.open.iter().filter(is_taken).map(|(resource, token)| (resource.clone(), *token)).collect()
}

/// The resources that are open here while the CIB has no trace of their leases, each with its ticket.
pub(crate) fn forgotten(known: &Known, states: &Tickets) -> Vec<(Name, Name, Token)> {
    let open = known.open.iter().filter_map(|(resource, token)| {
        let is_lost = |ticket: &&Name| states.get(ticket.as_str()).is_none_or(|state| state.lacks(token.0));
        let ticket = known.tickets.get(resource).filter(is_lost)?;
        Some((resource.clone(), ticket.clone(), *token))
    });
    open.collect()
}

/// A grant in the CIB whose lease is not open here.
#[derive(Debug)]
pub(crate) struct Stray {
    pub(crate) resource: Name,
    pub(crate) change: Change,
    /// Whether the ticket was granted by hand: sitegate has revoked it, or never granted it.
    pub(crate) by_hand: bool,
    /// Whether this node has revoked the same grant before. It keeps no deadline for it any more.
    pub(crate) is_back: bool,
}

/// Returns the grants to revoke, and the grants that are open here, each with its lease's end in the CIB.
pub(crate) fn judge(known: &Known, states: &Tickets) -> (Vec<Stray>, Vec<(Name, Change, u64)>) {
    let mut strays = Vec::new();
    let mut held = Vec::new();
    for (resource, ticket) in &known.tickets {
        let Some(state) = states.get(ticket.as_str()).filter(|state| state.granted) else { continue };
        // A grant without a token counts as older than any of ours.
        let token = Token(state.token.unwrap_or(0));
        let change = Change { ticket: ticket.clone(), token, what: What::Revoke };
        let by_hand = state.token.is_none() || state.revoked >= state.token;
        if known.open.get(resource) == Some(&token) && !by_hand {
            held.push((resource.clone(), change, state.expires));
        } else if !planted!(CibBelieved) {
            let is_back = known.revoked.get(ticket) == Some(&token);
            strays.push(Stray { resource: resource.clone(), change, by_hand, is_back });
        }
    }
    (strays, held)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cib::TicketState;

    fn name(name: &str) -> Name {
        Name::new(name).unwrap()
    }

    #[test]
    fn grant_without_a_lease_is_revoked() {
        let state = |token, revoked| TicketState { granted: true, token, revoked, ..TicketState::default() };
        let states = Tickets::from([
            ("held".to_owned(), state(Some(7), Some(5))),
            ("older".to_owned(), state(Some(6), None)),
            ("by-hand".to_owned(), state(None, None)),
            ("again".to_owned(), state(Some(7), Some(7))),
            ("others".to_owned(), state(None, None)),
            ("revoked".to_owned(), TicketState { granted: false, ..state(Some(7), None) }),
        ]);
        let tickets =
            ["held", "older", "by-hand", "again", "revoked"].map(|ticket| (name(ticket), name(ticket)));
        let open = ["held", "older", "again"].map(|resource| (name(resource), Token(7)));
        let (strays, held) =
            judge(&Known { tickets: tickets.into(), open: open.into(), ..Known::default() }, &states);
        let strays: Vec<_> =
            strays.iter().map(|s| (s.change.ticket.as_str(), s.change.token.0, s.by_hand)).collect();
        assert_eq!(strays, [("again", 7, true), ("by-hand", 0, true), ("older", 6, false)]);
        assert_eq!(held.len(), 1);
        let revoked = TicketState { revoked: Some(7), ..TicketState::default() };
        let known = Known {
            tickets: [(name("db"), name("T"))].into(),
            open: [(name("db"), Token(7))].into(),
            ..Known::default()
        };
        assert_eq!(
            taken(&known, &Tickets::from([("T".to_owned(), revoked.clone())])),
            [(name("db"), Token(7))]
        );
        let older = TicketState { revoked: Some(5), ..revoked };
        assert_eq!(taken(&known, &Tickets::from([("T".to_owned(), older)])), []);
    }
    #[test]
    fn grant_lost_by_the_cib_is_detected() {
        let known = Known {
            tickets: ["gone", "blank", "held", "by-hand", "restored"]
                .map(|ticket| (name(ticket), name(ticket)))
                .into(),
            open: ["gone", "blank", "held", "by-hand", "restored"]
                .map(|resource| (name(resource), Token(7)))
                .into(),
            ..Known::default()
        };
        let states = Tickets::from([
            (
                "blank".to_owned(),
                TicketState { armed: [("b".to_owned(), 7)].into(), ..TicketState::default() },
            ),
            ("held".to_owned(), TicketState { granted: true, token: Some(7), ..TicketState::default() }),
            ("by-hand".to_owned(), TicketState { token: Some(7), ..TicketState::default() }),
            (
                "restored".to_owned(),
                TicketState { token: Some(5), revoked: Some(5), ..TicketState::default() },
            ),
        ]);
        let names: Vec<_> = forgotten(&known, &states).into_iter().map(|(resource, ..)| resource).collect();
        assert_eq!(names, [name("blank"), name("gone"), name("restored")]);
    }

    #[test]
    fn a_grant_is_back_only_under_the_token_that_this_node_has_revoked() {
        let (states, ticket) = (crate::fixture::running().0.cib.tickets, Name::new("T").unwrap());
        let is_back = |revoked| {
            let tickets = [(ticket.clone(), ticket.clone())].into();
            let revoked = [(ticket.clone(), Token(revoked))].into();
            judge(&Known { tickets, revoked, ..Known::default() }, &states).0[0].is_back
        };
        assert_eq!([6, 7, 8].map(is_back), [false, true, false]);
    }
}
