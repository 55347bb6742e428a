//! Passes the previous holder of a ticket on to its `start` hook.

use std::collections::BTreeMap;

use sitegate_fence_client::Client;
use sitegate_fence_client::site::{Predecessor, Request};
use sitegate_member::state::settings::Names;
use sitegate_protocol::{Ballot, FreeReason, MemberId, TicketName, Token};

/// For each ticket that this site has proposed to acquire and has not started: the token of the previous
/// lease, and how it ended.
#[derive(Debug, Default)]
pub(crate) struct Predecessors(BTreeMap<TicketName, (Token, FreeReason)>);

impl Predecessors {
    pub(crate) fn set(&mut self, ticket: TicketName, token: Token, proof: FreeReason) {
        self.0.insert(ticket, (token, proof));
    }

    pub(crate) fn has(&self, ticket: &TicketName) -> bool {
        self.0.contains_key(ticket)
    }

    /// Sends the previous holder to the fence daemon. Call it before the start is requested. A fence daemon
    /// of 0.2.0 answers with an error, which changes nothing.
    pub(crate) fn send(&mut self, client: &Client, ticket: &TicketName, token: Token, names: &Names) {
        let Some((previous, proof)) = self.0.remove(ticket) else { return };
        let site = MemberId::new(Ballot::of(previous).member()).map(|id| names.name(id)).unwrap_or_default();
        let proof = match proof {
            FreeReason::Never => "first",
            FreeReason::Receipt => "receipt",
            FreeReason::Waited => "expired",
            FreeReason::Attested => "attested",
        };
        let predecessor = Predecessor { site, proof: proof.to_owned() };
        drop(client.run(Request::SetPredecessor { resource: ticket.clone(), token, predecessor }));
    }
}
