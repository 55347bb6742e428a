//! Follows one ticket through one member's journal.

use sitegate_api::{Event, EventKind};
use sitegate_host::text::{one_line, shortened};
use sitegate_protocol::{Ballot, GiveUp, Token};

use crate::events::account::{Account, Begin, Cause, Evidence, Gap, Lease, Note, Request, author};
use crate::events::transfer::is_revoked;
use crate::journal::content::{ChosenValue, Command, Intent, Register, Vote, Wanted};
use crate::journal::{Content, Entry};

const NS_PER_MS: u64 = 1_000_000;
/// A process that wakes from a freeze suspends its renewals and loses its leases within this time, in ns. The
/// first is no cause of the second.
const SAME_MOMENT_NS: u64 = 100_000_000;
/// The two phases of one round of votes lie within this time, in ns.
const SAME_ROUND_NS: u64 = 1_000_000_000;
/// A stop that begins within this time after its lease was resumed, in ms, continues an earlier one.
const RESUMED_STOP_MS: u64 = 5000;
/// How much of a failed check's output the story quotes.
const FAILURE_CHARS_MAX: usize = 160;

/// The member whose journal is read, as of the current entry.
#[derive(Debug, Default)]
pub(super) struct Context {
    pub(super) name: String,
    pub(super) id: u8,
    pub(super) at_ms: u64,
    pub(super) boot_ns: u64,
    /// The journal was read from its very first entry.
    pub(super) is_from_start: bool,
    /// When the current process started.
    pub(super) started_ns: Option<u64>,
    /// Why renewals are suspended, and since when.
    pub(super) suspension: Option<(Cause, u64)>,
    pub(super) has_lost_fence_daemon: bool,
    pub(super) is_vacating: bool,
    pub(super) is_leaving: bool,
}

impl Context {
    pub(super) fn new(name: String, id: u8) -> Self {
        Self { name, id, ..Self::default() }
    }

    const fn owns(&self, token: Token) -> bool {
        Ballot::of(token).member() == self.id
    }

    /// The time since `mark` in ms, if that is about the lease `token`.
    fn since(&self, mark: Option<Mark>, token: Token) -> Option<u64> {
        mark.filter(|(of, _)| *of == token)
            .map(|(_, boot_ns)| self.boot_ns.saturating_sub(boot_ns) / NS_PER_MS)
    }

    /// The time since `mark`, if that is about a lease before `token`.
    fn gap(&self, mark: Option<Mark>, token: Token) -> Option<Gap> {
        let (after, boot_ns) = mark.filter(|(after, _)| *after < token)?;
        Some(Gap { after, ms: self.boot_ns.checked_sub(boot_ns)? / NS_PER_MS })
    }
}

/// A lease, and when something happened to it in the current boot, in ns.
type Mark = (Token, u64);

/// The parts of a ticket's desired state that show what its next version changes.
#[derive(Clone, Copy, Debug, Default)]
struct Desired {
    version: u64,
    is_granted: bool,
    is_paused: bool,
    vacate: Option<Token>,
    attested: Option<Token>,
}

/// A ticket's history up to the current entry.
#[derive(Debug, Default)]
pub(super) struct Ticket {
    name: String,
    /// The leases, sorted by token.
    leases: Vec<Lease>,
    notes: Vec<Note>,
    desired: Option<Desired>,
    /// A grant that no lease has fulfilled yet.
    grant: Option<Request>,
    /// Whether the ticket is leased. Manual tickets have no votes and no desired state, so only their
    /// commands show who asked.
    has_votes: bool,
    commands: Vec<Note>,
    takeovers: u32,
    /// The time of the last entry about a vote on the holder.
    voted_ns: Option<u64>,
    renewed: Option<Mark>,
    freed: Option<Mark>,
    requested: Option<Mark>,
    resumed: Option<Mark>,
    stopping: Option<Mark>,
    starting: Option<Mark>,
    /// The lease that the current process holds.
    held: Option<Token>,
    /// The lease whose loss is rehearsed.
    drilled: Option<Token>,
    /// The last failure of the resources here.
    failure: Option<String>,
    /// When the resources were last seen running before the failure, and when they first failed their check.
    running_at_ns: Option<(u64, Option<u64>)>,
    has_failed_to_start: bool,
}

impl Ticket {
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    pub(super) fn take(&mut self, entry: &Entry, content: Content, cx: &Context) {
        match content {
            Content::Vote(vote) => self.vote(vote, cx),
            Content::Intent(intent) => self.intent(entry, &intent, cx),
            Content::Command(command) => self.command(entry, &command),
            Content::CommandRefused(command) => {
                let id = self.id_of(&command);
                self.commands.retain(|note| note.event.id != id);
            }
            Content::Acquired(of) => {
                self.held = Some(of.token);
                self.failure = None;
                self.has_failed_to_start = false;
                self.starting = Some((of.token, cx.boot_ns));
                self.begin(of.token, Evidence::Acquired, cx);
            }
            Content::Running(of) => {
                let measured = cx.since(self.starting.take(), of.token);
                // Another thread writes this entry, so it may even precede that of the acquisition.
                if let Some(begin) = &mut self.lease(of.token).begin {
                    begin.was_synchronous |= of.was_synchronous;
                    begin.starting_ms.get_or_insert(measured.unwrap_or(cx.at_ms.saturating_sub(begin.at_ms)));
                }
            }
            Content::Drained(of) => self.lease(of.token).end.draining_ms = cx.since(self.stopping, of.token),
            Content::Resumed(of) => {
                self.resumed = Some((of.token, cx.boot_ns));
                self.held = Some(of.token);
                self.lease(of.token).end.cause = None;
            }
            Content::Relinquishing(of) => {
                let why = of
                    .follows
                    .then_some(GiveUp::Follows)
                    .or(of.before_reset.then_some(GiveUp::Reset))
                    .or(of.why);
                let cause = self.cause_of(why.or_else(|| why_in(&entry.text)), cx);
                self.stop(of.token, cause, cx);
            }
            Content::CaughtUp(of) if self.stopping.is_some_and(|(token, _)| token == of.token) => {
                self.stopping = Some((of.token, cx.boot_ns));
            }
            Content::Lost(of) => self.lost(of.token, cx),
            Content::Fenced(of)
                if !self.has_votes && self.stopping.is_some_and(|(token, _)| token == of.token) =>
            {
                self.free(of.token, cx);
            }
            Content::Released(of) => self.free(of.token, cx),
            Content::CheckFailedTooOften(failed) => {
                // Up to 0.2.0, only the text had the cause.
                let in_text = || entry.text.split_once(": ").map_or(&*entry.text, |(_, output)| output);
                let output = failed.why.as_deref().unwrap_or_else(in_text);
                self.running_at_ns = failed.running_at_ns.map(|ns| (ns, failed.failed_at_ns));
                self.failure = Some(shortened(&one_line(output), FAILURE_CHARS_MAX).into_owned());
            }
            Content::StartFailed(of) => {
                self.has_failed_to_start = true;
                self.note_once(entry, of.token, EventKind::ServiceFailed, "failed to start", cx);
            }
            Content::Unhealthy(_) => self.has_failed_to_start = false,
            Content::RestartsHere(of) => {
                self.note_once(entry, of.token, EventKind::ServiceFailed, "restarted after a failure", cx);
            }
            Content::HostReset(of) => {
                let id = format!("{}:{}:{}", entry.kind, self.name, of.token);
                if self.notes.iter().all(|note| note.event.id != id) {
                    let what = format!("was fenced at {}: {}", cx.name, one_line(&entry.text));
                    let event = self.event(entry, id, EventKind::MemberFault, &what);
                    let event = Event { member: Some(cx.name.clone()), ..event }.into();
                    self.notes.push(Note { event, has_author: false });
                }
            }
            Content::DrillBegan(of) => self.drilled = Some(of.token),
            Content::DrillCancelled(_) => self.drilled = None,
            Content::Drilled(of) => {
                let id = format!("drill:{}:{}:{}", self.name, of.token, entry.seq);
                let event =
                    self.event(entry, id, EventKind::Drill, &format!("drill {}", one_line(&entry.text)));
                let event = Event { member: Some(cx.name.clone()), ..event }.into();
                self.notes.push(Note { event, has_author: false });
            }
            Content::FenceFailing(of) => {
                self.note_once(entry, of.token, EventKind::FencingFailed, "could not be fenced", cx);
            }
            _ => {}
        }
    }

    /// Handles the start of another process.
    pub(super) fn restarted(&mut self, is_reboot: bool) {
        if let Some(token) = self.held.take() {
            self.lease(token).end.cause.get_or_insert(Cause::Restarted);
        }
        if is_reboot {
            self.renewed = None;
            self.freed = None;
            self.requested = None;
            self.resumed = None;
            self.stopping = None;
            self.starting = None;
        }
    }

    pub(super) fn daemon_stopped(&mut self) {
        if let Some(token) = self.held {
            self.lease(token).end.cause.get_or_insert(Cause::DaemonStopped);
        }
    }

    pub(super) fn finish(mut self, account: &mut Account) {
        let grants = self.leases.iter().filter_map(|lease| lease.begin.as_ref()?.grant.as_ref());
        let fulfilled: Vec<String> = grants.map(|grant| grant.id(&self.name)).collect();
        account.notes.extend(self.notes.into_iter().filter(|note| !fulfilled.contains(&note.event.id)));
        if !self.has_votes && self.desired.is_none() {
            account.notes.append(&mut self.commands);
        }
        account.leases.append(&mut self.leases);
    }

    fn lease(&mut self, token: Token) -> &mut Lease {
        let index = self.leases.binary_search_by_key(&token, |lease| lease.token).unwrap_or_else(|index| {
            self.leases.reserve_exact(self.leases.len().max(1) / 2 + 1);
            self.leases.insert(index, Lease::new(&self.name, token));
            index
        });
        &mut self.leases[index]
    }

    fn vote(&mut self, vote: Vote, cx: &Context) {
        if !matches!(vote.register, Register::Ownership(_)) {
            return;
        }
        self.has_votes = true;
        if let Some(renewal) = vote.renewed {
            let cause = self.lease(renewal.token).end.cause;
            // A holder counts its own heartbeats, whether they reached anybody or not. A new process assumes
            // a renewal at its start.
            let is_heard = !cx.owns(renewal.token)
                || matches!(cause, Some(Cause::FenceDaemonLost | Cause::DiskStalled | Cause::Drill));
            if is_heard && cx.started_ns.is_none_or(|started_ns| renewal.boot_ns > started_ns) {
                self.renewed = Some((renewal.token, renewal.boot_ns));
            }
        }
        // This member's vote for a release has no entry if the successor's round has followed at once.
        let last_ns = self.voted_ns.replace(cx.boot_ns);
        let has_just_voted =
            last_ns.and_then(|ns| cx.boot_ns.checked_sub(ns)).is_some_and(|ns| ns < SAME_ROUND_NS);
        if let Some(token) = vote.freed {
            self.see_release(token, has_just_voted, cx);
        }
        let evidence = if vote.accepted.is_some() { Evidence::Voted } else { Evidence::Learnt };
        let Some(proposal) = vote.accepted.or(vote.learnt) else { return };
        match proposal.value {
            ChosenValue::Held { token, expire_ms, takeovers, .. } => {
                self.lease(token).end.expire_ms = Some(expire_ms);
                let is_takeover =
                    std::mem::replace(&mut self.takeovers, takeovers) != takeovers && takeovers > 0;
                // Later rounds repeat the lease under higher ballots.
                if proposal.ballot.0.token() == token {
                    self.begin(token, evidence, cx).is_takeover |= is_takeover;
                } else {
                    self.settle_grant();
                }
            }
            ChosenValue::Free { token, .. } if token.0 > 0 => {
                self.see_release(token, evidence == Evidence::Voted, cx);
            }
            _ => {}
        }
    }

    /// Only the voters and the holder, which proposes a release, know its time. The others may learn of it
    /// much later.
    fn see_release(&mut self, token: Token, has_voted: bool, cx: &Context) {
        let is_holder = self.stopping.is_some_and(|(stopped, _)| stopped == token);
        if has_voted || is_holder {
            self.free(token, cx);
        } else {
            self.lease(token).end.freed_at_ms.get_or_insert(cx.at_ms);
        }
    }

    fn begin(&mut self, token: Token, evidence: Evidence, cx: &Context) -> &mut Begin {
        let silent = cx.gap(self.renewed, token);
        let free = cx.gap(self.freed, token);
        let requested = cx.gap(self.requested, token);
        // A vote of this site for itself may find no quorum, and the grant then applies to the next attempt.
        let is_attempt = evidence == Evidence::Voted && cx.owns(token);
        let grant = if is_attempt { self.grant.clone() } else { self.grant.take() };
        let begin =
            self.lease(token).begin.get_or_insert_with(|| Begin { at_ms: cx.at_ms, ..Begin::default() });
        if evidence > begin.evidence {
            begin.at_ms = cx.at_ms;
            begin.evidence = evidence;
            begin.silent = silent;
            begin.free = free;
            begin.requested = requested;
        }
        begin.grant = begin.grant.take().or(grant);
        begin
    }

    /// Gives the open grant to the newest lease, unless that was revoked or has ended. Only the member that
    /// took a grant records it before the lease that fulfils it; the others learn of it afterwards.
    fn settle_grant(&mut self) {
        let is_running = |lease: &&mut Lease| lease.end.freed_at_ms.is_none() && !is_revoked(lease);
        if let Some(lease) = self.leases.last_mut().filter(is_running)
            && let (Some(grant), Some(begin)) = (self.grant.take(), &mut lease.begin)
        {
            begin.grant.get_or_insert(grant);
        }
    }

    fn free(&mut self, token: Token, cx: &Context) {
        let stopping_ms = cx.since(self.stopping, token);
        let end = &mut self.lease(token).end;
        if end.freed_at_ms.is_none() {
            end.freed_at_ms = Some(cx.at_ms);
            end.stopping_ms = stopping_ms;
            self.freed = Some((token, cx.boot_ns));
        }
    }

    fn stop(&mut self, token: Token, cause: Cause, cx: &Context) {
        let failure = self.failure.take().filter(|_| cause == Cause::Unhealthy);
        let (down_since_ns, failed_at_ns) =
            self.running_at_ns.take().filter(|_| failure.is_some()).unwrap_or((cx.boot_ns, None));
        let is_resumed = cx.since(self.resumed, token).is_some_and(|ms| ms < RESUMED_STOP_MS);
        let earlier = self.stopping.filter(|(stopped, _)| is_resumed && *stopped == token);
        let end = &mut self.lease(token).end;
        end.cause = Some(cause);
        end.failure = failure;
        end.unchecked_ms = failed_at_ns.map(|ns| ns.saturating_sub(down_since_ns) / NS_PER_MS);
        end.is_stop_resumed |= is_resumed && earlier.is_none();
        self.held = None;
        self.stopping = earlier.or(Some((token, down_since_ns)));
    }

    fn lost(&mut self, token: Token, cx: &Context) {
        if self.held != Some(token) && self.lease(token).end.cause.is_some() {
            return;
        }
        match cx.suspension.filter(|(_, since_ns)| since_ns + SAME_MOMENT_NS < cx.boot_ns) {
            Some((cause, _)) => self.stop(token, cause, cx),
            None if self.drilled == Some(token) => self.stop(token, Cause::Drill, cx),
            None if cx.has_lost_fence_daemon => self.stop(token, Cause::FenceDaemonLost, cx),
            // The lease may have ended long before this process noticed.
            None => (self.lease(token).end.cause, self.held) = (Some(Cause::Lost), None),
        }
    }

    const fn cause_of(&self, why: Option<GiveUp>, cx: &Context) -> Cause {
        match why {
            Some(GiveUp::Revoked) => Cause::Revoked,
            Some(GiveUp::Vacate) => Cause::Moved,
            Some(GiveUp::Standby) if cx.is_leaving => Cause::Removed,
            Some(GiveUp::Standby) if cx.is_vacating => Cause::Standby,
            // Without the earlier entries, a standby looks like a shutdown.
            Some(GiveUp::Standby) if cx.started_ns.is_none() => Cause::Standby,
            Some(GiveUp::Standby) => Cause::Shutdown,
            Some(GiveUp::Unhealthy) if self.has_failed_to_start => Cause::StartFailed,
            Some(GiveUp::Unhealthy) => Cause::Unhealthy,
            Some(GiveUp::Unconfigured) => Cause::Unconfigured,
            Some(GiveUp::GrantedTwice) => Cause::GrantedTwice,
            Some(GiveUp::Unmet) => Cause::Prerequisite,
            Some(GiveUp::Follows) => Cause::Followed,
            Some(GiveUp::Reset) => Cause::Reset,
            None => Cause::Lost,
        }
    }

    fn intent(&mut self, entry: &Entry, intent: &Intent, cx: &Context) {
        let Intent { version, paused: is_paused, vacate, attested, .. } = *intent;
        let is_granted = intent.wanted != Some(Wanted::Revoked);
        if self.desired.is_some_and(|before| before.version >= version) {
            return;
        }
        let before = self.desired.replace(Desired { version, is_granted, is_paused, vacate, attested });
        let is_commanded = !std::mem::take(&mut self.commands).is_empty();
        let is_held = self.leases.last().is_some_and(|lease| lease.end.freed_at_ms.is_none());
        let before = match before {
            Some(before) => before,
            None if version == 1 || cx.is_from_start => Desired::default(),
            // The previous version is no longer in the journal, but the ticket's state leaves few commands
            // that it would accept.
            None if is_commanded => {
                Desired { version: version - 1, is_granted: is_held, attested, ..Desired::default() }
            }
            None => return,
        };
        let request = Request {
            version,
            is_revoke: !is_granted,
            author: author(&intent.by, &intent.reason),
            by: intent.by.clone(),
        };
        let site = intent.preferred.as_deref().unwrap_or("any site");
        let (kind, what) = if is_paused != before.is_paused && (is_paused || is_granted == before.is_granted)
        {
            if is_paused {
                (EventKind::Paused, "paused".into())
            } else {
                (EventKind::Resumed, "resumed".into())
            }
        } else if let Some(token) = attested.filter(|_| attested != before.attested) {
            self.lease(token).end.attestation = Some(request.clone());
            (EventKind::Attested, "released for takeover: holder attested dead".into())
        } else if !is_granted {
            if let Some(lease) = self.leases.last_mut().filter(|lease| is_held || lease.end.is_unexplained())
            {
                lease.end.request = Some(request.clone());
            }
            self.grant = None;
            (EventKind::Requested, "to be revoked: requested".into())
        } else if let Some(token) = vacate.filter(|_| before.is_granted && vacate != before.vacate) {
            self.lease(token).end.request = Some(request.clone());
            self.requested = Some((token, cx.boot_ns));
            (EventKind::Requested, format!("to be moved to {site}: requested"))
        } else if intent.reason == sitegate_protocol::Intent::GROUP_SETTLED {
            return;
        } else if before.is_granted && is_held {
            (EventKind::Requested, format!("stays granted, with {site} preferred: requested"))
        } else {
            if !before.is_granted {
                self.grant = Some(request.clone());
                self.settle_grant();
            }
            (EventKind::Requested, format!("to be granted to {site}: requested"))
        };
        // After a gap in the versions, the difference may belong to another command than the author's.
        if before.version + 1 == version {
            let event = self.event(entry, request.id(&self.name), kind, &(what + &request.author));
            self.notes.push(Note { event: event.into(), has_author: false });
        }
    }

    fn command(&mut self, entry: &Entry, command: &Command) {
        let site = entry.member.as_deref().unwrap_or("every site");
        let what = match command.command.as_str() {
            "grant" => format!("granted to {site}"),
            "move" => format!("moved to {site}"),
            "revoke" => format!("revoked at {site}"),
            "pause" => "paused".to_owned(),
            _ => return,
        };
        let what = format!("to be {what}: requested{}", author(&command.by, &command.reason));
        let event = self.event(entry, self.id_of(command), EventKind::Requested, &what);
        // Clients repeat a command while the member does not vote.
        if self.commands.last().is_none_or(|last| last.event.text != event.text) {
            self.commands.push(Note { event: event.into(), has_author: true });
        }
    }

    fn id_of(&self, command: &Command) -> String {
        format!("command:{}:{}", self.name, command.request)
    }

    /// Notes something about the lease `token` at this site, unless it only repeats the last note.
    fn note_once(&mut self, entry: &Entry, token: Token, kind: EventKind, what: &str, cx: &Context) {
        let id = format!("{}:{}:{token}", entry.kind, self.name);
        if !self.notes.iter().rev().take(2).any(|note| note.event.id == id) {
            let event = self.event(entry, id, kind, &format!("{what} at {}", cx.name));
            self.notes.push(Note {
                event: Event { member: Some(cx.name.clone()), ..event }.into(),
                has_author: false,
            });
        }
    }

    /// The text begins with the ticket, so that it can be folded.
    fn event(&self, entry: &Entry, id: String, kind: EventKind, what: &str) -> Event {
        let event = Event::new(id, entry.at.clone(), kind, format!("{} {what}", self.name));
        Event { ticket: Some(self.name.clone()), ..event }
    }
}

/// Why a ticket was given up, from the text of a release that did not record the reason as a field.
fn why_in(text: &str) -> Option<GiveUp> {
    let endings = [
        ("was revoked", GiveUp::Revoked),
        ("to be moved", GiveUp::Vacate),
        ("on standby", GiveUp::Standby),
        ("unhealthy here", GiveUp::Unhealthy),
        ("here any more", GiveUp::Unconfigured),
        ("got it later", GiveUp::GrantedTwice),
        ("forbids it", GiveUp::Unmet),
    ];
    endings.into_iter().find_map(|(ending, why)| text.ends_with(ending).then_some(why))
}
