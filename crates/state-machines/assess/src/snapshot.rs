//! The member's state for readers. The event loop publishes it, and neither readers nor the loop wait for
//! each other.

use std::collections::BTreeMap;
use std::sync::Arc;

use immutable_chunkmap::map::Map;
use sitegate_protocol::{
    Ballot, FreeReason, Intent, LocalState, LocalView, MemberId, Now, Ownership, TicketName, TicketView, View,
};

/// The member's durable state at one moment. Clones share their memory, so a new snapshot costs only as much
/// as has changed.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// When the snapshot was published.
    pub at: Now,
    /// The protocol's state, apart from tickets.
    pub view: View,
    /// All tickets that are configured here or have a register.
    pub tickets: Tickets,
    /// Counts of the tickets by state.
    pub counts: Counts,
    /// Counts the publications that changed a ticket. Each ticket records the position of its last change.
    pub position: u64,
    /// How often leased tickets have changed sites since this process started.
    pub transfers: Transfers,
    /// The ticket that was stored last. Tickets that change together are mostly equal, and then share this
    /// allocation.
    last: Option<Arc<Ticket>>,
}

/// Tickets by name, in chunks. A change copies one chunk.
pub type Tickets = Map<TicketName, Arc<Ticket>, 32>;

/// One ticket's state in a snapshot.
#[derive(Clone, Debug, PartialEq)]
pub struct Ticket {
    /// The protocol's view of the ticket. The `request` of its intent is kept only with an attestation.
    pub view: TicketView,
    /// Whether fencing the ticket fails here.
    pub failing: bool,
    /// The snapshot position of the ticket's last change.
    pub position: u64,
    /// The snapshot position of the last change of its holder or token.
    pub lease_position: u64,
    /// Why the ticket's last lease ended, while it is free and granted.
    ended: Option<Transfer>,
}

/// Why a ticket leaves a site for another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transfer {
    Failover,
    Move,
}

/// Changes of holders, counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transfers {
    /// Because the holder, or the service there, has failed.
    pub failovers: u64,
    /// Planned transfers: by a command, a standby, a shutdown or a failback.
    pub moves: u64,
}

/// Counts of the tickets by state. They are updated with each change, so that readers need not visit every
/// ticket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The number of tickets for each holder. Free tickets count under `None`.
    pub holders: BTreeMap<Option<MemberId>, usize>,
    /// The tickets that may run here: armed, or not yet fenced.
    pub here: usize,
    /// The tickets that this site holds with its fence daemon armed.
    pub armed: usize,
    /// The tickets that should be held, and are not.
    pub not_running: usize,
    /// The paused tickets.
    pub paused: usize,
    /// The tickets whose fencing fails here.
    pub failing: usize,
    /// The manual tickets that several sites hold at once.
    pub twice: usize,
}

impl Snapshot {
    /// The snapshot of a member that has no tickets yet.
    #[must_use]
    pub fn new(view: View, at: Now) -> Self {
        Self {
            at,
            view,
            tickets: Tickets::new(),
            counts: Counts::default(),
            position: 0,
            transfers: Transfers::default(),
            last: None,
        }
    }

    /// The protocol's view of `ticket`.
    #[must_use]
    pub fn ticket(&self, ticket: &TicketName) -> Option<&TicketView> {
        self.tickets.get(ticket).map(|ticket| &ticket.view)
    }

    /// The current member that holds `ticket`.
    #[must_use]
    pub fn holder(&self, ticket: &Ticket) -> Option<MemberId> {
        ticket.view.ownership.held().map(|tenancy| tenancy.site).filter(|site| !self.is_retired(*site))
    }

    /// The removed member that the register of `ticket` still names. After a recovery it does so until
    /// another site takes the ticket.
    #[must_use]
    pub fn lost_holder(&self, ticket: &Ticket) -> Option<MemberId> {
        ticket.view.ownership.held().map(|tenancy| tenancy.site).filter(|site| self.is_retired(*site))
    }

    /// Whether `member` was removed from the formation.
    #[must_use]
    pub fn is_retired(&self, member: MemberId) -> bool {
        self.view.membership.as_ref().is_some_and(|membership| membership.retired.contains_key(&member))
    }

    /// How many tickets should be held, and are not. Visits single tickets only while some have a lost
    /// holder.
    #[must_use]
    pub fn not_running(&self) -> usize {
        let is_lost = |(site, count): (&Option<MemberId>, &usize)| {
            *count > 0 && site.is_some_and(|site| self.is_retired(site))
        };
        if !self.counts.holders.iter().any(is_lost) {
            return self.counts.not_running;
        }
        self.tickets
            .into_iter()
            .filter(|(_, ticket)| {
                !ticket.is_forgotten() && ticket.is_wanted() && self.holder(ticket).is_none()
            })
            .count()
    }

    /// Stores the current state of `name`. Returns whether anything other than deadlines has changed.
    pub fn put(&mut self, name: &TicketName, mut view: TicketView, failing: bool) -> bool {
        let before = self.tickets.get(name);
        let mut shown = before.into_iter().chain(&self.last).filter_map(|shown| shown.view.intent.as_ref());
        if let Some(intent) = &mut view.intent
            && let Some(alike) = shown.find(|shown| reads_alike(shown, intent))
        {
            intent.clone_from(alike);
        }
        let same = before.filter(|before| before.failing == failing && before.stands_as(&view));
        if same.is_some_and(|same| same.view == view) {
            return false;
        }
        let position = same.map_or(self.position, |same| same.position);
        let news = same.is_none();
        if let Some(before) = before {
            self.counts.count(before, false);
        }
        let mut ticket = Ticket { failing, position, lease_position: self.position, ..Ticket::new(view) };
        if let Some(before) = before {
            match ticket.follow(before) {
                Some(Transfer::Failover) => self.transfers.failovers += 1,
                Some(Transfer::Move) => self.transfers.moves += 1,
                None => {}
            }
        }
        self.counts.count(&ticket, true);
        let ticket = self.last.take().filter(|last| **last == ticket).unwrap_or_else(|| Arc::new(ticket));
        self.tickets.insert_cow(name.clone(), Arc::clone(&ticket));
        self.last = Some(ticket);
        news
    }
}

/// The view of a ticket whose registers are empty.
#[must_use]
pub fn nothing_known() -> TicketView {
    TicketView {
        listed: false,
        ownership: Ownership::NEVER,
        chosen: false,
        intent: None,
        attributes: Vec::new(),
        guard: None,
        parked: Vec::new(),
        local: None,
        round: None,
        claims: Vec::new(),
    }
}

/// Whether two desired states look the same to readers. Tickets can then share memory even if each had its
/// own command.
fn reads_alike(one: &Intent, other: &Intent) -> bool {
    let Intent { version, wanted, vacate, attested, paused, author, reason, request } = one;
    (*version, *wanted, *vacate, *attested, *paused)
        == (other.version, other.wanted, other.vacate, other.attested, other.paused)
        && (author, reason) == (&other.author, &other.reason)
        && (attested.is_none() || *request == other.request)
}

impl Ticket {
    /// A ticket without a past.
    #[must_use]
    pub const fn new(view: TicketView) -> Self {
        Self { view, failing: false, position: 0, lease_position: 0, ended: None }
    }

    /// Carries over the history of the ticket from `before`. Returns the transfer that this change completes,
    /// if any.
    fn follow(&mut self, before: &Self) -> Option<Transfer> {
        let old = &before.view.ownership;
        let new = &self.view.ownership;
        if old.token() == new.token() && old.held().is_some() == new.held().is_some() {
            self.lease_position = before.lease_position;
        }
        let has_failed =
            matches!(new, Ownership::Free { proof: FreeReason::Waited | FreeReason::Attested, .. })
                || new.takeovers().count > old.takeovers().under(new.takeovers().under).count;
        let ended = match old {
            Ownership::Held(_) => Some(if has_failed { Transfer::Failover } else { Transfer::Move }),
            Ownership::Free { .. } => before.ended,
        };
        let Some(tenancy) = new.held() else {
            self.ended = ended.filter(|_| self.is_granted());
            return None;
        };
        let has_changed_sites = Ballot::of(old.token()).member() != tenancy.site.get();
        ended.filter(|_| tenancy.token > old.token() && has_changed_sites && self.view.claims.is_empty())
    }

    /// Whether the desired state is that some site holds it.
    #[must_use]
    pub fn is_granted(&self) -> bool {
        self.view.intent.as_ref().is_some_and(|intent| intent.version > 0 && !intent.wanted.forbids_leases())
    }

    /// Whether some site should acquire the ticket if it is free.
    fn is_wanted(&self) -> bool {
        self.is_granted() && !self.is_paused()
    }

    /// The version of the ticket's desired state.
    #[must_use]
    pub fn intent_version(&self) -> u64 {
        self.view.intent.as_ref().map_or(0, |intent| intent.version)
    }

    /// The ticket's takeovers since the last command.
    #[must_use]
    pub fn takeovers(&self) -> u32 {
        self.view.ownership.takeovers().under(self.intent_version()).count
    }

    /// Why the protocol has paused a granted ticket, if it has. Its changes belong to no request.
    #[must_use]
    pub fn auto_pause(&self) -> Option<&str> {
        let intent = self.view.intent.as_ref().filter(|_| self.is_granted())?;
        (intent.paused && intent.author.who == "sitegate" && intent.request == 0).then_some(&intent.reason)
    }

    /// Whether a takeover would wait for a receipt or an attestation.
    #[must_use]
    pub fn needs_confirmation(&self) -> bool {
        self.view.ownership.held().is_some_and(|it| it.needs_confirmation(self.view.intent.as_deref()))
    }

    /// The sites that may keep running it without a quorum, however long they are silent.
    pub fn holders_without_deadline(&self) -> impl Iterator<Item = MemberId> {
        let claims = self.view.claims.iter().map(|(site, claim)| claim.tenancy(*site));
        let lease = self.view.ownership.held().filter(|_| self.view.claims.is_empty()).cloned();
        let intent = self.view.intent.as_deref();
        claims.chain(lease).filter(move |it| it.may_outlast_silence(intent)).map(|it| it.site)
    }

    /// Whether a site may keep running the ticket without a quorum.
    #[must_use]
    pub fn has_no_deadline(&self) -> bool {
        self.holders_without_deadline().next().is_some()
    }

    /// The ticket's hand-back, if it has one.
    #[must_use]
    pub fn handed_back(&self) -> Option<sitegate_protocol::HandedBack> {
        self.view.intent.as_ref()?.handed_back()
    }

    /// Whether acquisition of the ticket is paused.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.view.intent.as_ref().is_some_and(|intent| intent.paused)
    }

    /// Whether the ticket's holder leaves the service to the operator.
    #[must_use]
    pub fn is_unmanaged(&self) -> bool {
        let lease = self.view.ownership.held();
        lease.is_some_and(|it| {
            sitegate_protocol::is_unmanaged(self.is_paused(), it.token, self.view.attributes_at(it.site))
        })
    }

    /// Whether the ticket should be held, and is not.
    #[must_use]
    pub fn is_not_running(&self) -> bool {
        self.is_wanted() && self.view.ownership.held().is_none()
    }

    /// Whether the ticket may be running here: it is armed, or not yet fenced.
    #[must_use]
    pub fn may_run_here(&self) -> bool {
        self.view
            .local
            .as_ref()
            .is_some_and(|local| !matches!(local.state, LocalState::Idle | LocalState::Stopped))
    }

    /// Whether several sites hold the ticket at once, after a manual grant that did not ask the others.
    #[must_use]
    pub fn is_held_twice(&self) -> bool {
        self.view.claims.len() > 1
    }

    /// Whether this site holds the ticket with its fence daemon armed.
    fn is_armed(&self) -> bool {
        self.view.local.as_ref().is_some_and(|local| local.state == LocalState::Held)
    }

    /// Whether the ticket needs no more attention: it is not in this member's formation.toml, has no holder,
    /// and does not run here. Its registers stay, so that its tokens are never used again.
    #[must_use]
    pub fn is_forgotten(&self) -> bool {
        !self.view.listed && self.view.ownership.held().is_none() && !self.may_run_here()
    }

    /// Whether an operator should look at the ticket: it is not running anywhere, paused, or about to be
    /// fenced.
    #[must_use]
    pub fn needs_attention(&self) -> bool {
        let fencing = self.view.local.as_ref().is_some_and(|local| local.state == LocalState::Fencing);
        self.is_not_running() || self.is_paused() || self.failing || fencing || self.is_held_twice()
    }

    /// Whether `view` equals this ticket's view, apart from the deadlines, which move with every heartbeat.
    fn stands_as(&self, view: &TicketView) -> bool {
        let still = |local: &LocalView| LocalView { deadline: None, cohort: None, ..local.clone() };
        let TicketView {
            listed,
            ownership,
            chosen,
            intent,
            attributes,
            guard: _,
            parked,
            local,
            round,
            claims,
        } = &self.view;
        (listed, ownership, chosen, intent, attributes, parked, round, claims)
            == (
                &view.listed,
                &view.ownership,
                &view.chosen,
                &view.intent,
                &view.attributes,
                &view.parked,
                &view.round,
                &view.claims,
            )
            && local.as_deref().map(still) == view.local.as_deref().map(still)
    }
}

impl Counts {
    /// Adds `ticket` to the counts, or subtracts it.
    fn count(&mut self, ticket: &Ticket, add: bool) {
        if ticket.is_forgotten() {
            return;
        }
        let step = |count: &mut usize| *count = if add { *count + 1 } else { *count - 1 };
        let held = ticket.view.ownership.held();
        step(self.holders.entry(held.map(|tenancy| tenancy.site)).or_default());
        for (stands, count) in [
            (ticket.is_not_running(), &mut self.not_running),
            (ticket.is_paused(), &mut self.paused),
            (ticket.failing, &mut self.failing),
            (ticket.may_run_here(), &mut self.here),
            (ticket.is_held_twice(), &mut self.twice),
            (ticket.is_armed(), &mut self.armed),
        ] {
            if stands {
                step(count);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use sitegate_protocol::{Ownership, Token};

    use super::*;
    use crate::example;

    #[test]
    fn counts_follow_every_change() {
        let mut snapshot = Snapshot::new(example::view(), example::now(0));
        let name = TicketName::new("db").unwrap();
        let free = example::ticket_view();
        assert!(snapshot.put(&name, free.clone(), false));
        assert!(!snapshot.put(&name, free.clone(), false), "nothing has changed");
        assert_eq!((snapshot.counts.holders[&None], snapshot.counts.not_running), (1, 0));

        let wanted = sitegate_protocol::Wanted::Managed { preferred: None };
        let wanted = Arc::new(Intent { version: 1, wanted, ..Intent::initial() });
        assert!(snapshot.put(&name, TicketView { intent: Some(wanted.clone()), ..free.clone() }, true));
        assert_eq!((snapshot.counts.not_running, snapshot.counts.failing), (1, 1));

        let tenancy = example::tenancy();
        let site = tenancy.site;
        let held = TicketView { intent: Some(wanted), ownership: Ownership::Held(tenancy), ..free };
        assert!(snapshot.put(&name, held.clone(), false));
        let counts = &snapshot.counts;
        assert_eq!((counts.holders[&None], counts.holders[&Some(site)]), (0, 1));
        assert_eq!((counts.not_running, counts.failing), (0, 0));

        let local = LocalView {
            takes_back: false,
            stops_after_failure: false,
            renews_itself: false,
            drill: false,
            state: LocalState::Arming,
            token: None,
            starting: false,
            stalled: false,
            deadline: None,
            cohort: None,
            evicted: false,
            resting: false,
            check: sitegate_protocol::CheckState::None,
        };
        for (state, armed) in [(LocalState::Arming, 0), (LocalState::Held, 1), (LocalState::Resuming, 0)] {
            let local = Some(Box::new(LocalView { state, ..local.clone() }));
            assert!(snapshot.put(&name, TicketView { local, ..held.clone() }, false));
            assert_eq!((snapshot.counts.armed, snapshot.counts.here), (armed, 1), "{state:?}");
        }
    }

    #[test]
    fn tickets_share_memory_as_long_as_they_stand_alike() {
        let mut snapshot = Snapshot::new(example::view(), example::now(0));
        let [db, web] = ["db", "web"].map(|name| TicketName::new(name).unwrap());
        snapshot.put(&db, example::ticket_view(), false);
        snapshot.put(&web, example::ticket_view(), false);
        assert!(Arc::ptr_eq(&snapshot.tickets[&db], &snapshot.tickets[&web]));
        snapshot.put(&web, example::ticket_view(), true);
        assert_eq!((snapshot.tickets[&db].failing, snapshot.tickets[&web].failing), (false, true));
    }

    #[test]
    fn only_attestations_differ_by_request() {
        for (attested, shared) in [(None, true), (Some(Token(257)), false)] {
            let mut snapshot = Snapshot::new(example::view(), example::now(0));
            let [db, web] = ["db", "web"].map(|name| TicketName::new(name).unwrap());
            for (name, request, news) in [(&db, 1, true), (&web, 2, true), (&web, 2, false)] {
                let intent = Some(Arc::new(Intent { request, attested, ..Intent::initial() }));
                assert_eq!(snapshot.put(name, TicketView { intent, ..example::ticket_view() }, false), news);
            }
            assert_eq!(Arc::ptr_eq(&snapshot.tickets[&db], &snapshot.tickets[&web]), shared);
        }
    }
}
