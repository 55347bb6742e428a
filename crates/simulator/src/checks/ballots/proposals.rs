//! I4 (one value per ballot), I8, I10: what is proposed.

use sitegate_protocol::{Ballot, FreeReason, Key, Ownership, Takeover, TicketName, Token, Value};

use crate::world::World;

impl World {
    /// I4: whoever speaks of `ballot` means the same value. True if nobody had spoken of it.
    pub(crate) fn check_one_value(&mut self, key: &Key, ballot: Ballot, value: &Value) -> bool {
        let values = self.checks.proposals.values.or_default(key.clone());
        let Some(known) = values.get(&ballot) else {
            values.insert(ballot, value.clone());
            return true;
        };
        if known != value {
            let what = format!("{key:?} has two values under {ballot}: {known:?} and {value:?}");
            self.checks.violate("I4", self.time, what);
        }
        false
    }

    pub(crate) fn check_proposed(&mut self, i: usize, key: &Key, ballot: Ballot, value: &Value) {
        let new = self.check_one_value(key, ballot, value);
        if let (Key::Ownership(ticket), Value::Ownership(ownership), true) = (key, value, new) {
            self.check_proposal(i, ticket, ownership);
            if ownership.held().is_some_and(|tenancy| tenancy.token == ballot.token()) {
                self.check_version(i, ticket, ballot);
            }
        }
    }

    fn check_proposal(&mut self, i: usize, ticket: &TicketName, ownership: &Ownership) {
        match ownership {
            Ownership::Held(tenancy) => {
                if !self.nodes[i].is_site() {
                    self.checks.violate("I10", self.time, format!("an arbitrator proposes {tenancy:?}"));
                }
                let terms = (tenancy.acquire_after.as_nanos(), tenancy.takeover);
                // A may change under way; the least that was agreed is what the plan was given.
                let key = (ticket.clone(), tenancy.token);
                let known = self.checks.proposals.terms.or_insert_with(key, || terms);
                *known = (known.0.min(terms.0), if terms.1 == Takeover::Timed { terms.1 } else { known.1 });
            }
            Ownership::Free { last_token, proof, .. } => {
                self.check_proof(i, ticket, *last_token, *proof);
            }
        }
    }

    /// I8. What was freed once may be committed again by anybody.
    fn check_proof(&mut self, i: usize, ticket: &TicketName, token: Token, proof: FreeReason) {
        if !self.checks.proposals.freed.insert((ticket.clone(), token, format!("{proof:?}"))) {
            return;
        }
        let name = ticket.clone();
        let takeover = self.checks.proposals.terms(ticket, token).map(|(_, takeover)| takeover);
        let holder = self.nodes.iter().position(|n| n.id.get() == Ballot::of(token).member());
        let wrong = match proof {
            FreeReason::Receipt => {
                let receipted = |j: usize| {
                    let record = self.nodes[j].fence.records.get(&name);
                    record.and_then(|r| r.receipt.as_ref()).is_some_and(|r| r.token >= token)
                };
                holder.is_some_and(|j| !receipted(j))
            }
            FreeReason::Waited => takeover == Some(Takeover::Confirmed) || holder == Some(i),
            FreeReason::Attested => !self.is_attested(ticket, token),
            FreeReason::Never => {
                let newest = self.checks.newest.get(ticket);
                newest.is_some_and(|(newest, _)| token != Token(0) && *newest == token)
            }
        };
        if wrong {
            let what = format!("{:?} frees {ticket} of {token} with {proof:?}", self.nodes[i].id);
            self.checks.violate("I8", self.time, what);
        }
    }
}
