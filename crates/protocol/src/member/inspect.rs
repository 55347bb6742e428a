//! What the checkers of invariants look at: read only, and of no use to the protocol itself.

use super::Member;
use super::ticket::{Stage, State};
use crate::ids::{Life, MemberId, TicketName, Token};
use crate::invariant::{Broken, supports_whom_it_promised};
use crate::key::Key;
use crate::membership::{Identities, Membership};
use crate::order::Tickets;
use crate::ownership::Tenancy;
use crate::register::Register;
use crate::view::LeaseView;
use sitegate_types::{Deadline, Now};

impl Member {
    /// The life of this very process.
    #[must_use]
    pub const fn life(&self) -> Life {
        self.cx.life
    }

    /// The newest life of `member` that this one knows.
    #[must_use]
    pub fn life_of(&self, member: MemberId) -> Option<Life> {
        self.cx.peers.life_of(member)
    }

    /// Whether it votes.
    #[must_use]
    pub const fn is_voting(&self) -> bool {
        self.cx.votes()
    }

    /// The formation that it lives in.
    #[must_use]
    pub const fn formation(&self) -> Option<&Identities> {
        self.cx.memory.own().formation.as_ref()
    }

    /// The members of its epoch, if they have changed since bootstrap.
    #[must_use]
    pub fn membership(&self) -> Option<&Membership> {
        self.cx.memory.durable().membership.as_deref()
    }

    /// A register as it stands in memory; what is on the disk may be older.
    #[must_use]
    pub fn register_of(&self, key: &Key) -> Option<&Register> {
        self.cx.memory.register(key)
    }

    /// The tickets of which the last event may have changed what this site does: of all others
    /// [`Member::holds`], [`Member::tenancy`] and [`Member::lease`] say what they said before it, but for the deadlines of
    /// [`Member::moved_cohorts`], and for leases of what is fenced to be given up, which follow every answer. A ticket may come more than once.
    pub fn touched(&self) -> impl Iterator<Item = &TicketName> {
        self.tickets.touched.one_by_one()
    }

    /// The cohorts whose deadlines the last event may have changed. Whoever has joined or left one in that event is [`Member::touched`].
    #[must_use]
    pub fn moved_cohorts(&self) -> &[Tickets] {
        self.cx.cohorts.touched.as_one()
    }

    /// For each member: when the newest heartbeat left that its present life has answered.
    pub fn newest_bases(&self) -> impl Iterator<Item = Option<Now>> {
        self.cx.peers.values().map(|peer| peer.current_mirror()?.newest_base())
    }

    /// The tenure that this site believes to hold, and until when.
    #[must_use]
    pub fn holds(&self, ticket: &TicketName) -> Option<(Token, Deadline)> {
        match &self.tickets.get(ticket)?.state {
            State::Held(tenure) => Some((tenure.terms.token, self.cx.countdown(tenure).acknowledged()?)),
            State::Leaving(tenure, _, stage) => {
                Some((tenure.terms.token, self.cx.leaving_until(ticket, tenure, *stage)))
            }
            _ => None,
        }
    }

    /// The value in force of the tenure that this site renews.
    #[must_use]
    pub fn tenancy(&self, ticket: &TicketName) -> Option<&Tenancy> {
        Some(&self.tickets.get(ticket)?.state.tenure()?.terms)
    }

    /// The lease of that tenure.
    #[must_use]
    pub fn lease(&self, ticket: &TicketName) -> Option<LeaseView> {
        let state = &self.tickets.get(ticket)?.state;
        let tenure = state.tenure()?;
        let fencing = matches!(state, State::Leaving(.., Stage::Fencing));
        Some(LeaseView {
            token: tenure.terms.token,
            ballot: tenure.ballot,
            expire: tenure.terms.expire,
            ordered: self.cx.countdown(tenure).ordered(),
            fencing_until: fencing.then(|| self.cx.leaving_until(ticket, tenure, Stage::Fencing)),
        })
    }

    /// All registers.
    pub fn registers(&self) -> impl Iterator<Item = (&Key, &Register)> {
        self.cx.memory.durable().registers.iter()
    }

    /// All that one member can check of itself.
    ///
    /// # Errors
    /// The first that is broken.
    pub fn check_invariants(&self) -> Result<(), Broken> {
        for (key, register) in self.registers() {
            if let Key::Ownership(ticket) = key {
                supports_whom_it_promised(self.acceptor.support(), ticket, register)?;
            }
        }
        self.tickets.names().iter().try_for_each(|ticket| self.check_ticket(ticket))
    }

    /// All that a site can check of what it does about one ticket.
    ///
    /// # Errors
    /// The first that is broken.
    pub fn check_ticket(&self, ticket: &TicketName) -> Result<(), Broken> {
        let tenure = self.tickets.get(ticket).and_then(|local| local.state.tenure());
        tenure.map_or(Ok(()), |tenure| self.cx.check_cohort(ticket, tenure))
    }
}
