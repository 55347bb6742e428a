//! Read-only views of a member, for status and for the invariant checkers.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_types::{Boot, Deadline, Now, Span};

use super::membership::recovery;
use crate::ids::{Life, MemberId, TicketName, Token};
use crate::invariant::{Broken, supports_whom_it_promised};
use crate::key::Key;
use crate::member::leases::deadlines;
use crate::member::leases::heartbeats::{self};
use crate::member::leases::ticket::{Stage, State};
use crate::member::{Member, lost_hosts, status};
use crate::membership::{Identities, Membership};
use crate::order::Tickets;
use crate::ownership::Tenancy;
use crate::register::Register;
use crate::settings::Settings;
use crate::touched::Touched;
use crate::view::{LeaseView, TicketView, View};

impl Member {
    /// The member's status. Its cost does not depend on the number of tickets.
    #[must_use]
    pub fn view(&self) -> View {
        let standby = self.cx.settings.sites().map(|site| (site, self.cx.standby_mode(site))).collect();
        View {
            me: self.cx.me(),
            life: self.cx.life,
            lsn: self.cx.memory.lsn(),
            epoch: self.cx.epoch(),
            standing: status::standing(&self.cx, &self.tickets),
            is_stale: !recovery::has_newest_disk(&self.cx),
            may_trust_disk: recovery::may_trust_disk(&self.cx),
            suspension: self.heartbeats.suspension(),
            fence_up: self.fence.is_up(),
            reviews: Arc::clone(&self.cx.reviews),
            peers: status::peers(&self.cx),
            standby,
            registers: self.cx.memory.durable().registers.len(),
            membership: self.cx.memory.durable().membership.clone(),
            obstacle: self.changes.obstacle.clone(),
            revisions: status::revisions(&self.cx),
            departing: self.cx.departs(),
            heartbeats: self.acceptor.support().heartbeats().collect(),
            cohorts: self
                .cx
                .cohorts
                .iter()
                .filter_map(|(id, c)| Some((id, c.countdown.acknowledged()?)))
                .collect(),
        }
    }

    /// All tickets that are configured here or have a register.
    #[must_use]
    pub fn tickets(&self) -> Vec<TicketName> {
        self.cx.known_tickets()
    }

    /// The tickets whose view the last event may have changed. A ticket may appear more than once.
    pub fn changed(&self) -> impl Iterator<Item = &TicketName> {
        let parts =
            [&self.cx.memory.touched, &self.proposer.touched, &self.acceptor.touched, &self.tickets.touched];
        parts.into_iter().chain([&self.acceptor.support().touched]).flat_map(Touched::one_by_one)
    }

    /// The status of one ticket.
    #[must_use]
    pub fn ticket_view(&self, ticket: &TicketName) -> TicketView {
        if self.cx.settings.is_manual(ticket) {
            return status::manual_ticket(&self.cx, &self.tickets, ticket);
        }
        TicketView {
            listed: self.cx.settings.tickets.contains_key(ticket),
            ownership: self.cx.ownership(ticket).clone(),
            chosen: self.cx.is_chosen(&Key::Ownership(ticket.clone())),
            intent: self.cx.shared_intent(ticket),
            attributes: status::all_attributes(&self.cx, ticket),
            guard: self.acceptor.support().guard_view(ticket),
            parked: self.acceptor.parked(ticket).collect(),
            local: self.cx.is_site().then(|| Box::new(status::local(&self.cx, &self.tickets, ticket))),
            round: status::round(&self.proposer, ticket).map(Box::new),
            claims: Vec::new(),
        }
    }

    /// A ticket that the host of `site` may be running however long it is silent. Such a ticket blocks a
    /// readmission.
    #[must_use]
    pub fn outlasting_silence(&self, site: MemberId) -> Option<TicketName> {
        lost_hosts::ticket_at(&self.cx, site)
    }

    /// For the journal: the token of the lease of `ticket` that this member guards or guarded last, and the
    /// time of its last renewal.
    #[must_use]
    pub fn last_renewal(&self, ticket: &TicketName) -> Option<(Token, Now)> {
        self.acceptor.last_renewal(ticket)
    }

    /// For the journal: when the newest heartbeat or ping that a majority has answered was sent, and the
    /// heartbeat period.
    #[must_use]
    pub fn last_quorum(&self) -> Option<(Boot, Span)> {
        Some((heartbeats::majority_answered(&self.cx)?.boot, self.heartbeats.period()))
    }

    // Accessors for the invariant checkers. The protocol itself uses none of them.

    /// The settings in force.
    #[must_use]
    pub const fn settings(&self) -> &Arc<Settings> {
        &self.cx.settings
    }

    /// The life of this process.
    #[must_use]
    pub const fn life(&self) -> Life {
        self.cx.life
    }

    /// The newest life of `member` that this one knows.
    #[must_use]
    pub fn life_of(&self, member: MemberId) -> Option<Life> {
        self.cx.peers.life_of(member)
    }

    /// Whether this member votes.
    #[must_use]
    pub const fn is_voting(&self) -> bool {
        self.cx.votes()
    }

    /// The identities of the formation that this member belongs to.
    #[must_use]
    pub const fn formation(&self) -> Option<&Identities> {
        self.cx.memory.own().formation.as_ref()
    }

    /// The members of the current epoch, if they have changed since bootstrap.
    #[must_use]
    pub fn membership(&self) -> Option<&Membership> {
        self.cx.memory.durable().membership.as_deref()
    }

    /// A register in memory. Its copy on disk may be older.
    #[must_use]
    pub fn register_of(&self, key: &Key) -> Option<&Register> {
        self.cx.memory.register(key)
    }

    /// The tickets whose local state the last event may have changed. A ticket may appear more than once.
    ///
    /// For all other tickets, [`Member::holds`], [`Member::tenancy`] and [`Member::lease`] return the same as
    /// before, with two exceptions: the deadlines of [`Member::moved_cohorts`], and leases that are being
    /// fenced for a release, which change with every ack.
    pub fn touched(&self) -> impl Iterator<Item = &TicketName> {
        self.tickets.touched.one_by_one()
    }

    /// The cohorts whose deadlines the last event may have changed. Tickets that joined or left one are in
    /// [`Member::touched`].
    #[must_use]
    pub fn moved_cohorts(&self) -> &[Tickets] {
        self.cx.cohorts.touched.as_one()
    }

    /// For each member, the send time of the newest heartbeat that its current life has acked.
    pub fn newest_bases(&self) -> impl Iterator<Item = Option<Now>> {
        self.cx.peers.values().map(|peer| peer.current_mirror()?.newest_base())
    }

    /// The token and deadline of the lease that this site believes it holds.
    #[must_use]
    pub fn holds(&self, ticket: &TicketName) -> Option<(Token, Deadline)> {
        match &self.tickets.get(ticket)?.state {
            State::Held(tenure) => {
                Some((tenure.terms.token, self.cx.cohorts.countdown(tenure).acknowledged()?))
            }
            State::Leaving(tenure, _, stage) => {
                Some((tenure.terms.token, deadlines::leaving_until(&self.cx, ticket, tenure, *stage)))
            }
            _ => None,
        }
    }

    /// The latest end of the leases that depend on this member, if it commits nothing from `now` on. A lease
    /// that this site renews without a quorum never ends.
    #[must_use]
    pub fn leases_end(&self, now: Now) -> Boot {
        let end = |ticket: &TicketName| {
            let own = self.tickets.get(ticket).and_then(|local| local.state.tenure());
            let held = self.cx.ownership(ticket).held()?;
            Some(if own.is_some_and(|it| it.renews_itself) {
                Boot(u64::MAX)
            } else {
                now.boot.plus(held.expire)
            })
        };
        self.cx.settings.tickets.keys().filter_map(end).max().unwrap_or(now.boot)
    }

    /// The terms in force of the lease that this site renews.
    #[must_use]
    pub fn tenancy(&self, ticket: &TicketName) -> Option<&Tenancy> {
        Some(&self.tickets.get(ticket)?.state.tenure()?.terms)
    }

    /// The state of the lease that this site renews.
    #[must_use]
    pub fn lease(&self, ticket: &TicketName) -> Option<LeaseView> {
        let state = &self.tickets.get(ticket)?.state;
        let tenure = state.tenure()?;
        let fencing = matches!(state, State::Leaving(.., Stage::Fencing));
        Some(LeaseView {
            token: tenure.terms.token,
            ballot: tenure.ballot,
            expire: tenure.terms.expire,
            ordered: self.cx.cohorts.countdown(tenure).ordered(),
            fencing_until: fencing
                .then(|| deadlines::leaving_until(&self.cx, ticket, tenure, Stage::Fencing)),
        })
    }

    /// All registers.
    pub fn registers(&self) -> impl Iterator<Item = (&Key, &Register)> {
        self.cx.memory.durable().registers.iter()
    }

    /// Checks all invariants that a single member can check.
    ///
    /// # Errors
    /// The first broken invariant.
    pub fn check_invariants(&self) -> Result<(), Broken> {
        for (key, register) in self.registers() {
            if let Key::Ownership(ticket) = key {
                supports_whom_it_promised(self.acceptor.support(), ticket, register)?;
            }
        }
        self.tickets.names().iter().try_for_each(|ticket| self.check_ticket(ticket))
    }

    /// Checks the invariants of this site's state for one ticket.
    ///
    /// # Errors
    /// The first broken invariant.
    pub fn check_ticket(&self, ticket: &TicketName) -> Result<(), Broken> {
        let tenure = self.tickets.get(ticket).and_then(|local| local.state.tenure());
        tenure.map_or(Ok(()), |tenure| deadlines::check_cohort(&self.cx, ticket, tenure))
    }
}
