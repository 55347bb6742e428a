//! The invariants on proposals: I4 (one value per ballot), I8, I10 and I24.

use sitegate_protocol::{Ballot, FreeReason, Key, Ownership, Takeover, TicketName, Token, Value};

use crate::world::World;

impl World {
    /// I4: every mention of `ballot` has the same value. True if this is the first mention.
    pub(crate) fn check_one_value(&mut self, key: &Key, ballot: Ballot, value: &Value) -> bool {
        let values = self.checks.proposals.values.or_default(key.clone());
        let Some(known) = values.get(&ballot) else {
            values.insert(ballot, value.clone());
            self.check_installation(key, ballot, value);
            return true;
        };
        if known != value {
            let what = format!("{key:?} has two values under {ballot}: {known:?} and {value:?}");
            self.checks.violate("I4", self.time, what);
        }
        false
    }

    /// I24: only the installation that holds a ticket without a deadline releases it, unless an operator has
    /// overruled it.
    fn check_installation(&mut self, key: &Key, ballot: Ballot, value: &Value) {
        let (Some(ticket), Some(node)) = (key.ticket(), self.nodes.iter().find(|node| ballot.is_of(node.id)))
        else {
            return;
        };
        let site = node.id;
        let identity = node.disk.durable.own.identity;
        let released = match value {
            Value::Ownership(Ownership::Free { last_token, proof: FreeReason::Receipt, .. }) => *last_token,
            Value::Claim(claim) if !claim.held => claim.token,
            Value::Claim(_) => {
                self.checks.proposals.hosts.insert((key.clone(), ballot), identity);
                return;
            }
            Value::Ownership(Ownership::Held(tenancy)) if !tenancy.has_deadline && tenancy.site == site => {
                if tenancy.incarnation.0 >> 32 == node.disk.durable.own.incarnation.0 >> 32 {
                    self.checks.proposals.hosts.insert((key.clone(), ballot), identity);
                }
                return;
            }
            _ => return,
        };
        let proposals = &self.checks.proposals;
        let is_settled =
            |at: &Ballot| matches!(key, Key::Claim(..)) || self.checks.choices.may_be_chosen(key, *at);
        let before = proposals.newest_first(key).map(|(at, _)| at).find(|at| *at < ballot && is_settled(at));
        let holder = before.and_then(|at| proposals.hosts.get(&(key.clone(), at)));
        let is_overruled = self.is_attested(ticket, released) || self.checks.unasked.contains(ticket);
        if Ballot::of(released).is_of(site) && holder.is_some_and(|it| *it != identity) && !is_overruled {
            let what = format!(
                "a new installation of {site:?} releases {ticket} of {released}, which the old one may run"
            );
            self.checks.violate("I24", self.time, what);
        }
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
                // `acquire-after` may change during a lease. The plan can only rely on the least that was
                // agreed.
                let key = (ticket.clone(), tenancy.token);
                let known = self.checks.proposals.terms.or_insert_with(key, || terms);
                *known = (known.0.min(terms.0), if terms.1 == Takeover::Timed { terms.1 } else { known.1 });
            }
            Ownership::Free { last_token, proof, .. } => {
                self.check_proof(i, ticket, *last_token, *proof);
            }
        }
    }

    /// I8: a release has a valid proof. One that was checked once may be committed again by any member.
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
