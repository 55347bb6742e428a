//! The state that all parts of a member share.

use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Arming, Deadline, Now, Span, Timers};

use super::leases::absences::Absences;
use super::leases::cohort::Cohorts;
use super::memory::Memory;
use super::outbox::Outbox;
use super::peers::{Peer, Peers};
use super::standing::Standing;
use crate::attributes::{Attributes, Date, Occasion};
use crate::durable::{Own, Record};
use crate::frame::Header;
use crate::ids::{Ballot, Epoch, Life, Lsn, MemberId, Nonce, TicketName};
use crate::key::Key;
use crate::message::{Body, RequestId};
use crate::note::Note;
use crate::order::Order;
use crate::ownership::Ownership;
use crate::review::Reviews;
use crate::revision::Revision;
use crate::rng::Rng;
use crate::rules::{Hindrance, Registers, Rules, SiteState};
use crate::settings::Settings;
use crate::step::{Address, Send, Urgency};
use crate::timer::Timer;
use crate::value::{Claim, Intent, StandbyMode, Value};

/// The most registers that a member keeps. It protects memory and disk against a faulty peer.
pub const REGISTERS_MAX: usize = 200_000;

/// From this many registers on, none is created for attributes, which leaves room for tickets.
pub const ATTRIBUTE_REGISTERS_MAX: usize = REGISTERS_MAX / 2;

/// This member's settings, registers, peers, timers and outbox. Every part gets this context, and only the
/// other state that it needs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Context {
    pub(super) settings: Arc<Settings>,
    /// The life of this process.
    pub(super) life: Life,
    pub(super) standing: Standing,
    /// Whether this process has recovered its state from peers.
    pub(super) is_recovered: bool,
    pub(super) memory: Memory,
    pub(super) peers: Peers,
    pub(super) cohorts: Cohorts,
    pub(super) absences: Absences,
    /// The time from which leases that renew without a quorum count; `None` while there are none.
    pub(super) pulse: Option<Now>,
    pub(super) timers: Timers<Timer>,
    pub(super) rng: Rng,
    pub(super) out: Outbox,
    /// The wall-clock time at which the boot clock was zero.
    pub(super) boot_began: Option<Date>,
    /// Whether this site is about to shut down cleanly.
    pub(super) departing: bool,
    pub(super) reviews: Arc<Reviews>,
}

impl Registers for Context {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn ownership(&self, ticket: &TicketName) -> &Ownership {
        self.ownership(ticket)
    }

    fn intent(&self, ticket: &TicketName) -> Option<&Intent> {
        self.intent(ticket)
    }

    fn attributes_at(&self, ticket: &TicketName, site: MemberId) -> Option<&Attributes> {
        self.attributes(ticket, site).map(Arc::as_ref)
    }

    fn standby_mode(&self, site: MemberId) -> StandbyMode {
        self.standby_mode(site)
    }
}

impl Context {
    /// Whether another member has been silent for longer than `patience`.
    pub(super) fn is_unheard(&self, now: Now, member: MemberId, patience: Span) -> bool {
        let heard = self.peers.get(member).and_then(|peer| peer.heard);
        member != self.me() && heard.is_none_or(|at| now.boot.since(at.boot) > patience)
    }

    /// Whether another member has missed two heartbeats.
    pub(super) fn is_lately_unheard(&self, now: Now, member: MemberId) -> bool {
        let timing = self.settings.timing;
        self.is_unheard(now, member, timing.heartbeat.times(2).plus(timing.retry()))
    }

    /// Whether this site hands its tickets over before its host goes down.
    pub(super) fn departs(&self) -> bool {
        self.departing || self.reviews.is_reset_due
    }

    pub(super) fn me(&self) -> MemberId {
        self.settings.me
    }

    /// Whether this member is a site.
    pub(super) fn is_site(&self) -> bool {
        self.settings.is_site(self.settings.me)
    }

    pub(super) const fn votes(&self) -> bool {
        matches!(self.standing, Standing::Voting)
    }

    /// Whether this process must exit, and so takes no further part.
    pub(super) const fn is_over(&self) -> bool {
        matches!(self.standing, Standing::Over)
    }

    /// Ends this process. The next one starts from the records written so far.
    pub(super) fn start_again(&mut self) {
        self.standing = Standing::Over;
        self.timers = Timers::default();
        self.out.start_again();
    }

    pub(super) fn epoch(&self) -> Epoch {
        self.memory.own().formation.as_ref().map_or(Epoch(0), |formation| formation.epoch)
    }

    /// Whether `value` has the members of a later epoch than this one.
    pub(super) fn is_next_epoch(&self, value: &Value) -> bool {
        let ours = self.memory.durable().membership.as_ref();
        match value {
            Value::Membership(theirs) => {
                theirs.rank() > (ours.map_or(0, |ours| ours.recoveries), self.epoch())
            }
            _ => ours.is_none() && value.identities().is_some_and(|theirs| theirs.epoch > self.epoch()),
        }
    }

    /// The members that count towards a quorum.
    pub(super) fn voting_peers(&self) -> impl Iterator<Item = (MemberId, &Peer)> {
        self.peers.iter().filter(|(id, _)| self.settings.counts(*id))
    }

    /// Whether the stored membership shows that this member was removed.
    pub(super) fn is_retired(&self) -> bool {
        self.memory
            .durable()
            .membership
            .as_ref()
            .is_some_and(|membership| membership.status(self.me()).is_none())
    }

    /// Whether this site is neither about to go down, nor kept from tickets by the membership.
    pub(super) fn takes_tickets(&self) -> bool {
        !self.departs() && self.settings.lets_acquire(self.me())
    }

    /// The configuration in force, if this member knows which that is.
    pub(super) fn revision(&self) -> Option<&Arc<Revision>> {
        self.value(&Revision::CURRENT).filter(|_| self.is_chosen(&Revision::CURRENT))?.revision()
    }

    /// Whether this member's settings come from an older configuration than `revision`.
    pub(super) fn is_older_than(&self, revision: &Revision) -> bool {
        self.settings.version < revision.version && !planted!(StaleConfigurationAcquires)
    }

    /// Whether this member knows a committed configuration that its settings do not reflect yet.
    pub(super) fn awaits_settings(&self) -> bool {
        self.revision().is_some_and(|revision| self.is_older_than(revision))
    }

    /// Whether the settings come from formation.toml although the store has a text, because the copy of that
    /// was lost. Such settings are no reason to give a ticket up.
    pub(super) fn lacks_settings(&self) -> bool {
        self.settings.version == 0 && self.value(&Revision::CURRENT).and_then(Value::revision).is_some()
    }

    /// The value that this member last accepted or learnt.
    fn value(&self, key: &Key) -> Option<&Value> {
        self.memory.accepted(key).map(|accepted| &accepted.value)
    }

    /// The ownership of `ticket` as this member knows it.
    pub(super) fn ownership(&self, ticket: &TicketName) -> &Ownership {
        self.value(&Key::Ownership(ticket.clone())).and_then(Value::ownership).unwrap_or(&Ownership::NEVER)
    }

    /// The intent for `ticket` as this member knows it.
    pub(super) fn intent(&self, ticket: &TicketName) -> Option<&Intent> {
        self.value(&Key::Intent(ticket.clone())).and_then(Value::intent)
    }

    /// The intent for `ticket`, as a shared pointer.
    pub(super) fn shared_intent(&self, ticket: &TicketName) -> Option<Arc<Intent>> {
        match self.value(&Key::Intent(ticket.clone()))? {
            Value::Intent(intent) => Some(Arc::clone(intent)),
            _ => None,
        }
    }

    /// The standby mode of `site` as this member knows it.
    pub(super) fn standby_mode(&self, site: MemberId) -> StandbyMode {
        self.value(&Key::Standby(site))
            .and_then(Value::standby)
            .map_or(StandbyMode::Online, |standby| standby.mode)
    }

    pub(super) fn is_chosen(&self, key: &Key) -> bool {
        self.memory.chosen_at(key).is_some()
    }

    /// All tickets that are configured here or have a register.
    pub(super) fn known_tickets(&self) -> Vec<TicketName> {
        let mut tickets: Vec<TicketName> = self.settings.tickets.keys().cloned().collect();
        for (key, _) in self.memory.durable().registers.unordered() {
            if let Key::Ownership(ticket) | Key::Intent(ticket) | Key::Claim(ticket, _) = key
                && !self.settings.tickets.contains_key(ticket)
            {
                tickets.push(ticket.clone());
            }
        }
        tickets.sort_unstable();
        tickets.dedup();
        tickets
    }

    pub(super) fn knows_ticket(&self, ticket: &TicketName) -> bool {
        self.settings.tickets.contains_key(ticket)
            || self.memory.register(&Key::Intent(ticket.clone())).is_some()
            || self.memory.register(&Key::Ownership(ticket.clone())).is_some()
    }

    /// Whether any site has attributes or a claim of `ticket`.
    pub(super) fn has_site_registers(&self, ticket: &TicketName) -> bool {
        let keys = |site| [Key::Attributes(ticket.clone(), site), Key::Claim(ticket.clone(), site)];
        self.settings.sites().flat_map(keys).any(|key| self.memory.register(&key).is_some())
    }

    /// The longest (E+A)(1+ρ) of any ticket, configured or running.
    pub(super) fn longest_guard(&self) -> Span {
        let running = self.memory.durable().registers.values().filter_map(|register| {
            let held = register.accepted().and_then(|a| a.value.ownership()).and_then(Ownership::held)?;
            Some(self.settings.guard_span(held))
        });
        running.max().unwrap_or(Span::ZERO).max(self.settings.longest_guard())
    }

    /// The time limit of the `before-acquire` check of `ticket`, if it has one.
    pub(super) fn check(&self, ticket: &TicketName) -> Option<Span> {
        self.settings.local.get(ticket).and_then(|local| local.check)
    }

    /// The time limit of the `before-acquire` check of `ticket`, or zero.
    pub(super) fn check_within(&self, ticket: &TicketName) -> Span {
        self.check(ticket).unwrap_or_default()
    }

    /// The rules, applied to this member's registers and wall clock.
    pub(super) fn rules(&self, now: Now) -> Rules<'_> {
        let today = self.boot_began.map(|Date(began)| Date(began.saturating_add(now.boot.0 / 1_000_000)));
        Rules { registers: self, today }
    }

    /// The state of this site, as far as it matters for `ticket`. The `before-acquire` check is run
    /// separately.
    pub(super) fn own_state(&self, ticket: &TicketName, fence_up: bool) -> SiteState {
        let state = SiteState {
            lacks_vote: !self.votes(),
            has_departed: self.departs(),
            lacks_fence: !fence_up,
            ..SiteState::reviewed(&self.settings, &self.reviews, ticket)
        };
        state.with_attributes(self.attributes_at(ticket, self.me()))
    }

    /// Why this site could not start `ticket` now.
    pub(super) fn hindrance(
        &self,
        now: Now,
        ticket: &TicketName,
        fence_up: bool,
        occasion: Occasion,
    ) -> Option<Hindrance> {
        self.rules(now).hindrance(ticket, self.me(), self.own_state(ticket, fence_up), occasion)
    }

    /// Why this site would not even try to start `ticket`. A site that is not ready still tries, after all
    /// others: its self-test may be wrong, and a failed start is no worse than none.
    pub(super) fn firm_hindrance(
        &self,
        now: Now,
        ticket: &TicketName,
        fence_up: bool,
        occasion: Occasion,
    ) -> Option<Hindrance> {
        self.hindrance(now, ticket, fence_up, occasion).filter(Hindrance::is_firm)
    }

    /// Whether `ballot` is so far above this register's promise that its proposer must be faulty.
    pub(super) fn leaps(&self, key: &Key, ballot: Ballot) -> bool {
        let highest =
            self.memory.promised(key).round().max(self.settings.floor()).saturating_add(Ballot::ROUND_LEAP);
        ballot.round() > highest && !planted!(LeapNotChecked)
    }

    /// Whether this register exists, or may be created within the limits.
    pub(super) fn may_open(&self, key: &Key) -> bool {
        self.limit_against(key).is_none()
    }

    /// The limit that prevents the creation of this register, if any.
    pub(super) fn limit_against(&self, key: &Key) -> Option<usize> {
        let registers = &self.memory.durable().registers;
        let most = if matches!(key, Key::Attributes(..)) { ATTRIBUTE_REGISTERS_MAX } else { REGISTERS_MAX };
        (registers.len() >= most && !registers.contains_key(key)).then_some(most)
    }

    /// Schedules `ticket` to be driven after this event.
    pub(super) fn drive_soon(&mut self, now: Now, ticket: &TicketName) {
        if self.is_site() {
            self.timers.set_boot(Timer::Ticket(ticket.clone()), now.boot);
        }
    }

    /// Schedules all tickets that have conditions to be driven after this event.
    pub(super) fn drive_conditioned_soon(&mut self, now: Now) {
        for (ticket, _) in
            Arc::clone(&self.settings).tickets.iter().filter(|(_, terms)| terms.conditions.is_some())
        {
            self.drive_soon(now, ticket);
        }
    }

    pub(super) fn drive_all_soon(&mut self, now: Now) {
        for ticket in self.known_tickets() {
            self.drive_soon(now, &ticket);
        }
    }

    /// The time after which an unanswered request is repeated.
    pub(super) fn asks_again(&self) -> Span {
        /// The delay, in round trips.
        const ASK_AGAIN: u64 = 4;
        self.settings.timing.retry().times(ASK_AGAIN)
    }

    /// Whether this member has received a frame from `site` since that time.
    pub(super) fn is_heard_since(&self, site: MemberId, since: Now) -> bool {
        if planted!(AttestedUnheard) {
            return false;
        }
        site == self.me() || self.peers.get(site).is_some_and(|peer| peer.heard >= Some(since))
    }

    /// How long a member may answer without supporting a lease before the lease is proposed again.
    pub(super) fn support_within(&self) -> Span {
        let timing = self.settings.timing;
        timing.heartbeat.times(3).plus(timing.retry())
    }

    /// The attributes of `ticket` at `site`.
    pub(super) fn attributes(&self, ticket: &TicketName, site: MemberId) -> Option<&Arc<Attributes>> {
        if !self.memory.has_attributes() {
            return None;
        }
        self.memory.accepted(&Key::Attributes(ticket.clone(), site))?.value.attributes()
    }

    /// The latest claim of `site` that this member knows.
    pub(super) fn claim(&self, ticket: &TicketName, site: MemberId) -> Option<&Claim> {
        if !self.memory.has_claims() {
            return None;
        }
        match &self.memory.accepted(&Key::Claim(ticket.clone(), site))?.value {
            Value::Claim(claim) => Some(claim),
            _ => None,
        }
    }

    /// The sites that claim to hold `ticket`.
    pub(super) fn claimants<'c>(
        &'c self,
        ticket: &'c TicketName,
    ) -> impl Iterator<Item = (MemberId, &'c Claim)> {
        let some = self.memory.has_claims();
        let held = |site| self.claim(ticket, site).filter(|claim| claim.held).map(|claim| (site, claim));
        self.settings.sites().filter(move |_| some).filter_map(held)
    }

    /// The newest ballot of any claim or ownership of `ticket`. A ballot above it yields a token above all
    /// earlier ones.
    pub(super) fn newest_claim(&self, ticket: &TicketName) -> Ballot {
        let retired =
            self.settings.membership.iter().flat_map(|membership| membership.retired.keys().copied());
        let claims = self.settings.sites().chain(retired).map(|site| Key::Claim(ticket.clone(), site));
        let keys = claims.chain([Key::Ownership(ticket.clone())]);
        keys.filter_map(|key| Some(self.memory.accepted(&key)?.ballot)).max().unwrap_or(Ballot::ZERO)
    }

    // Sending and writing.

    /// The header of a frame for `to`. `answers` is the nonce of the process that a reply is for.
    pub(super) fn header(&self, to: MemberId, answers: Option<Nonce>) -> Header {
        let me = self.me();
        let others = self.peers.iter().filter(|(id, _)| *id != me);
        let own = self.memory.own();
        Header {
            epoch: self.epoch(),
            from: me,
            identity: own.identity,
            life: self.life,
            lsn: Lsn(own.lsn_base.saturating_add(self.memory.lsn().0)),
            to: answers.or_else(|| self.peers.nonce_of(to)),
            known: others.filter_map(|(id, peer)| peer.life.map(|life| (id, life))).collect(),
        }
    }

    pub(super) fn send(&mut self, to: MemberId, body: Body) {
        if to == self.me() {
            return self.out.send_to_self(body);
        }
        let early = match &body {
            Body::Prepare { .. } => true,
            // If this member's own promise is not durable, its next life could reuse the ballot for another
            // value.
            Body::Accept { key, .. } => self.memory.is_saved(key) || planted!(AcceptBeforeOwnPromise),
            _ => false,
        };
        let urgency = if early { Urgency::Proposal } else { Urgency::AfterCommit };
        self.out.send(Send { to, urgency, address: Address::Whoever, body });
    }

    pub(super) fn send_to_all(&mut self, body: &Body) {
        for to in Arc::clone(&self.settings).members.keys() {
            self.send(*to, body.clone());
        }
    }

    pub(super) fn send_to_others(&mut self, body: &Body) {
        for to in Arc::clone(&self.settings).others() {
            self.send(to, body.clone());
        }
    }

    /// Sends a reply that only the process `nonce` of `to` will accept.
    pub(super) fn reply(&mut self, to: MemberId, nonce: Nonce, body: Body) {
        if to == self.me() {
            return self.out.send_to_self(body);
        }
        let urgency = match body {
            Body::Accepted { .. } if planted!(VoteBeforeCommit) => Urgency::Proposal,
            Body::Promise { .. } if planted!(PromiseBeforeCommit) => Urgency::Proposal,
            _ => Urgency::AfterCommit,
        };
        self.out.send(Send { to, urgency, address: Address::Process(nonce), body });
    }

    /// Announces the register's value to the other members, if it is chosen.
    pub(super) fn announce(&mut self, key: &Key) {
        if let Some(accepted) = self.memory.accepted(key).cloned()
            && self.memory.chosen_at(key) == Some(accepted.ballot)
        {
            let ballot = accepted.ballot;
            let value = accepted.value;
            self.send_to_others(&Body::Chosen { key: key.clone(), ballot, value });
        }
    }

    pub(super) fn request_id(&mut self) -> RequestId {
        RequestId(self.rng.next())
    }

    pub(super) fn note(&mut self, note: Note) {
        self.out.note(note);
    }

    pub(super) fn order(&mut self, order: Order, not_after: Option<Deadline>) {
        self.out.order(order, not_after);
    }

    /// Orders an arming. The order is withheld if its deadline passes during the commit.
    pub(super) fn arm(&mut self, arming: Arming) {
        let deadline = arming.deadline;
        self.order(Order::Arm(arming), Some(deadline));
    }

    pub(super) fn write(&mut self, record: Record) {
        self.memory.apply(&record);
        self.out.write(record);
    }

    /// Changes and writes the member's own record.
    pub(super) fn write_own(&mut self, change: impl FnOnce(&mut Own)) {
        let mut own = self.memory.own().clone();
        change(&mut own);
        self.write(Record::Own(own));
    }

    /// Forgets the life of `member`, in memory and on disk.
    pub(super) fn forget_life(&mut self, member: MemberId) {
        if let Some(peer) = self.peers.get_mut(member) {
            *peer = Peer::default();
        }
        self.write(Record::Life(member, None));
    }
}
