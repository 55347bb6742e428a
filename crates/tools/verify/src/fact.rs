//! The facts in a journal's entries that a proof can use.

use std::collections::BTreeMap;
use std::ops::Range;

use sitegate_journal::content::{self, ChosenValue, Register, Until, Wanted};
use sitegate_journal::{Content, Entry};
use sitegate_protocol::{Ballot, FreeReason, Now, Token};

use crate::quorum::Epoch;

/// A point in time as one journal has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    /// The number of the clock that was read.
    pub(crate) clock: usize,
    /// The reading of the boot clock, in ns.
    pub(crate) boot_ns: i128,
    /// The reading of the raw clock, in ns.
    pub(crate) raw_ns: i128,
    /// The time of day, ns since 1970; none if it cannot be read.
    pub(crate) wall_ns: Option<i128>,
}

impl Stamp {
    /// The stamp `ns` earlier on the same clocks.
    fn earlier(self, ns: i128) -> Self {
        let wall_ns = self.wall_ns.map(|wall| wall - ns);
        Self { boot_ns: self.boot_ns - ns, raw_ns: self.raw_ns - ns, wall_ns, ..self }
    }
}

/// One parsed entry.
#[derive(Clone, Debug)]
pub(crate) struct Fact {
    pub(crate) seq: u64,
    pub(crate) at: Stamp,
    pub(crate) what: What,
}

/// The content of a fact.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum What {
    Vote(Vote),
    Acquired(Token),
    /// The site held the lease at this moment, which is no later than the deadline in force. The entry itself
    /// may be written after the deadline.
    Holds(Token),
    /// The site had the lease at some time: it has resumed it or given it up.
    Had(Token),
    Lost(Token),
    /// The member knows of a receipt that covers the token.
    Fenced(Token),
    /// The fence daemon's receipt, at the time of its proof.
    Receipt(Token),
    Released(Token),
    Intent(DesiredState),
    /// The member restarted. Events during its absence are not in this journal, and its last entries before
    /// may be lost.
    Began,
    /// A fence daemon has connected. Receipts that it gave before are not in this journal.
    FenceBegan,
}

/// A register as it was committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Vote {
    pub(crate) ownership: bool,
    pub(crate) promised: Ballot,
    /// Whether this entry is certainly the one that committed the promise. A vote repeats a promise whose own
    /// entry may have been rotated away or lost.
    pub(crate) is_promise: bool,
    /// A vote at that ballot.
    pub(crate) accepted: Option<(Ballot, Chosen)>,
    /// A value that was taken over from others, and its ballot.
    pub(crate) learnt: Option<Ballot>,
    /// With a promise: the lease that the member protects, and its last renewal on both clocks.
    pub(crate) renewed: Option<(Token, i128, i128)>,
    /// With a promise: the lease whose receipt the register has.
    pub(crate) freed: Option<Token>,
    /// The member's epochs in which the vote may have been given, as indices into [`Read::epochs`]. Empty if
    /// the journal does not show them.
    pub(crate) epochs: Range<usize>,
}

/// The value of a register.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Chosen {
    Held { token: Token, expire_ns: i128, acquire_after_ns: i128 },
    Free { token: Token, receipt: bool },
    Intent(DesiredState),
    Other,
}

/// A ticket's desired state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DesiredState {
    pub(crate) version: u64,
    /// Whether the desired state forbids new leases; none if the entry does not show that.
    pub(crate) forbids_leases: Option<bool>,
    pub(crate) attested: Option<Token>,
}

/// Numbers the clocks by their ids in the journals.
#[derive(Debug, Default)]
pub(crate) struct Clocks(BTreeMap<String, usize>);

impl Clocks {
    fn number(&mut self, name: String) -> usize {
        let next = self.0.len();
        *self.0.entry(name).or_insert(next)
    }
}

/// One member's parsed journal.
#[derive(Clone, Debug, Default)]
pub(crate) struct Read {
    /// The facts of each ticket. Facts about no ticket are listed with every ticket that is checked.
    pub(crate) facts: BTreeMap<String, Vec<Fact>>,
    /// Starts of the member and of its fence daemon.
    pub(crate) starts: Vec<Fact>,
    /// The first reading after each reboot.
    pub(crate) reboots: Vec<Stamp>,
    /// All members with their numbers, from the newest start.
    pub(crate) members: BTreeMap<String, u8>,
    /// The member's own number, if a start records it.
    pub(crate) id: Option<u8>,
    /// The member names in the journal's memberships, by number.
    pub(crate) listed: BTreeMap<u8, String>,
    /// The epochs that the member has lived in, in order.
    pub(crate) epochs: Vec<Epoch>,
    /// The entries at which a commit with votes begins, each with the time that all its entries share.
    commits: Vec<(u64, i128)>,
    pub(crate) max_clock_drift_ppm: Option<u64>,
    /// How many entries were never written.
    pub(crate) lost: u64,
    /// The entries that this version cannot read: their numbers, and their kinds with the reason.
    pub(crate) unread: Vec<(u64, String)>,
}

/// Reads the entries of `member`.
pub(crate) fn read(member: &str, entries: &[Entry], clocks: &mut Clocks) -> Read {
    let mut read = Read::default();
    let mut epoch = 0;
    let mut clock = clocks.number(format!("{member} 0"));
    let mut boot: Option<String> = None;
    let mut last_ns = 0;
    // The entries after which others may be missing.
    let mut gaps = Vec::new();
    for entry in entries {
        let content = entry.content();
        let start = match &content {
            Ok(Content::Started(start)) => Some(start),
            _ => None,
        };
        if start.is_some() || entry.boot_ns < last_ns {
            epoch += 1;
            let named = start.and_then(|start| start.clock.as_deref());
            // A start that does not name its clock may follow a reboot.
            clock = clocks.number(named.map_or_else(|| format!("{member} {epoch}"), str::to_owned));
            let next = named.and_then(|clock| clock.split('/').next()).map(str::to_owned);
            if boot.is_some() && next.is_some() && boot != next || entry.boot_ns < last_ns {
                read.reboots.push(stamp(entry, clock));
            }
            boot = next;
        }
        last_ns = entry.boot_ns;
        if matches!(content, Err(_) | Ok(Content::Started(_) | Content::EntriesLost(_))) {
            gaps.push(entry.seq);
        }
        match content {
            Ok(content) => read.take(entry, content, stamp(entry, clock)),
            Err(why) => read.unread.push((entry.seq, format!("{} ({why})", entry.kind))),
        }
    }
    read.facts.values_mut().for_each(|facts| mark_promises(facts, &gaps));
    read.mark_epochs();
    read
}

/// Sets [`Vote::is_promise`] in the facts of one ticket.
fn mark_promises(facts: &mut [Fact], gaps: &[u64]) {
    // For each register: its last promise, and how many gaps precede that.
    let mut last: [Option<(Ballot, usize)>; 2] = [None; 2];
    for fact in facts {
        let What::Vote(vote) = &mut fact.what else { continue };
        let stretch = gaps.partition_point(|gap| *gap < fact.seq);
        vote.is_promise = match last[usize::from(vote.ownership)].replace((vote.promised, stretch)) {
            Some((before, _)) if before == vote.promised => false,
            Some((_, same)) if same == stretch => true,
            _ => vote.accepted.is_none() && vote.learnt.is_none(),
        };
    }
}

impl Read {
    /// Whether no entry is missing or unreadable.
    pub(crate) const fn is_whole(&self) -> bool {
        self.lost == 0 && self.unread.is_empty()
    }

    /// The member's epochs, if it has ever voted or had a membership. A host that never joined knows only the
    /// members in its file.
    pub(crate) fn lived_in(&self) -> &[Epoch] {
        if self.commits.is_empty() && self.listed.is_empty() { &[] } else { &self.epochs }
    }

    /// Sets [`Vote::epochs`]. A membership is recorded after the votes of the commit that brought it, so it
    /// may apply to any vote of the last commit before its entry.
    fn mark_epochs(&mut self) {
        for fact in self.facts.values_mut().flatten() {
            let What::Vote(vote) = &mut fact.what else { continue };
            let next = self.commits.get(self.commits.partition_point(|(seq, _)| *seq <= fact.seq));
            let known = |until: u64| self.epochs.partition_point(|epoch| epoch.seq < until);
            if let Some(current) = known(fact.seq).checked_sub(1) {
                vote.epochs = current..known(next.map_or(u64::MAX, |(seq, _)| *seq));
            }
        }
    }

    fn started(&mut self, seq: u64, start: content::Process) {
        self.id = crate::source::id_of(&start).or(self.id);
        self.max_clock_drift_ppm = start.max_clock_drift_ppm.max(self.max_clock_drift_ppm);
        if !start.members.is_empty() {
            // With a membership, the list of a start has learners too, and the membership follows in the next
            // entry.
            if self.listed.is_empty() {
                self.epochs.push(Epoch::original(seq, start.members.values().copied()));
            }
            self.members = start.members;
        }
    }

    fn changed(&mut self, seq: u64, list: content::MemberList) {
        // A member that has not voted by then was not bootstrapped with the members of its file, or has that
        // behind it.
        let last_vote = self.commits.last().map(|(seq, _)| *seq);
        self.epochs.retain(|epoch| epoch.rank.is_some() || Some(epoch.seq) < last_vote);
        self.epochs.push(Epoch::of(seq, &list));
        self.listed.extend(list.members.into_iter().map(|member| (member.id, member.name)));
    }

    /// The match lists every kind of entry, so that a new one cannot be forgotten.
    fn take(&mut self, entry: &Entry, content: Content, at: Stamp) {
        let fact = |what| Fact { seq: entry.seq, at, what };
        let (at, what) = match content {
            Content::Started(start) => {
                self.started(entry.seq, start);
                return self.starts.push(fact(What::Began));
            }
            Content::Membership(list) => return self.changed(entry.seq, list),
            Content::FenceUp(_) => return self.starts.push(fact(What::FenceBegan)),
            Content::EntriesLost(lost) => return self.lost += lost.count,
            Content::Vote(vote) => {
                if self.commits.last().is_none_or(|(_, boot_ns)| *boot_ns != at.boot_ns) {
                    self.commits.push((entry.seq, at.boot_ns));
                }
                let Some(vote) = self::vote(vote) else { return };
                (at, What::Vote(vote))
            }
            Content::Intent(intent) => (at, What::Intent(DesiredState::of(&intent))),
            Content::Acquired(of) => (at, What::Acquired(of.token)),
            Content::Held(armed) => holds(at, armed.token, armed.until),
            Content::Relinquishing(giving_up) => holds(at, giving_up.token, giving_up.until),
            Content::Resumed(of) => (at, What::Had(of.token)),
            Content::Lost(of) => (at, What::Lost(of.token)),
            Content::Fenced(of) => (at, What::Fenced(of.token)),
            Content::Receipt(receipt) => (ended(at, receipt.ended), What::Receipt(receipt.token)),
            Content::Released(of) => (at, What::Released(of.token)),
            // No proof uses these: attempts, desired states that are not chosen yet, failures, and entries
            // about members.
            Content::Stopped(_)
            | Content::Reloaded(_)
            | Content::ClockLeap(_)
            | Content::Command(_)
            | Content::CommandRefused(_)
            | Content::CheckFailed(_)
            | Content::Candidate(_)
            | Content::Flapping(_)
            | Content::Parked(_)
            | Content::GrantedTwice(_)
            | Content::FenceFailing(_)
            | Content::StartFailed(_)
            | Content::Unhealthy(_)
            | Content::CheckFailedTooOften(_)
            | Content::RestartsHere(_)
            | Content::FenceReloaded(_)
            | Content::HostReset(_)
            | Content::CaughtUp(_)
            | Content::Drained(_)
            | Content::Running(_)
            | Content::FenceDown(_)
            | Content::Fencing(_)
            | Content::FenceLevelFailed(_)
            | Content::Bootstrapped(_)
            | Content::Recovering(_)
            | Content::Recovered(_)
            | Content::TrustsDisk(_)
            | Content::Voting(_)
            | Content::Quarantined(_)
            | Content::Epoch(_)
            | Content::RolledBack(_)
            | Content::UnknownIdentity(_)
            | Content::PeerStarted(_)
            | Content::PeerRolledBack(_)
            | Content::ClockOff(_)
            | Content::Standby(_)
            | Content::RenewalsSuspended(_)
            | Content::Retired(_)
            | Content::Configured(_)
            | Content::ProblemBegan(_)
            | Content::ProblemEnded(_)
            | Content::RenewalGap(_)
            | Content::DrillBegan(_)
            | Content::DrillCancelled(_)
            | Content::Drilled(_)
            | Content::Drill(_)
            | Content::Plans(_)
            | Content::Groups(_)
            | Content::Unbarred(_) => return,
        };
        if let Some(ticket) = &entry.ticket {
            self.facts.entry(ticket.clone()).or_default().push(Fact { at, ..fact(what) });
        }
    }
}

fn stamp(entry: &Entry, clock: usize) -> Stamp {
    let wall = entry.at.parse::<jiff::Timestamp>().ok();
    Stamp {
        clock,
        boot_ns: entry.boot_ns.into(),
        raw_ns: entry.raw_ns.into(),
        wall_ns: wall.map(jiff::Timestamp::as_nanosecond),
    }
}

/// The time of the fence daemon's proof, which precedes the member's entry for it.
fn ended(at: Stamp, ended: Option<Now>) -> Stamp {
    match ended.map(|ended| i128::from(ended.boot.0)) {
        // Later readings are of an earlier boot.
        Some(boot_ns) if boot_ns <= at.boot_ns => at.earlier(at.boot_ns - boot_ns),
        _ => at,
    }
}

/// The last moment at which the lease was certainly held: that of the entry, or the deadline in force if that
/// came first.
fn holds(at: Stamp, token: Token, until: Option<Until>) -> (Stamp, What) {
    let Some(until) = until else { return (at, What::Had(token)) };
    let over =
        (at.boot_ns - i128::from(until.deadline_boot_ns)).max(at.raw_ns - i128::from(until.deadline_raw_ns));
    (at.earlier(over.max(0)), What::Holds(token))
}

/// Parses a vote about a ticket; `None` for votes about members.
fn vote(vote: content::Vote) -> Option<Vote> {
    let ownership = match vote.register {
        Register::Ownership(_) => true,
        Register::Intent(_) => false,
        Register::Standby(_) | Register::Identities => return None,
    };
    Some(Vote {
        ownership,
        promised: vote.promised.0,
        is_promise: false,
        accepted: vote.accepted.map(|accepted| (accepted.ballot.0, Chosen::of(&accepted.value))),
        learnt: vote.learnt.map(|learnt| learnt.ballot.0),
        renewed: vote.renewed.map(|at| (at.token, at.boot_ns.into(), at.raw_ns.into())),
        freed: vote.freed,
        epochs: 0..0,
    })
}

impl Chosen {
    fn of(value: &ChosenValue) -> Self {
        let ns = |ms: u64| i128::from(ms) * 1_000_000;
        match *value {
            ChosenValue::Held { token, expire_ms, acquire_after_ms, .. } => {
                Self::Held { token, expire_ns: ns(expire_ms), acquire_after_ns: ns(acquire_after_ms) }
            }
            ChosenValue::Free { token, proof, .. } => {
                Self::Free { token, receipt: proof == FreeReason::Receipt }
            }
            ChosenValue::Intent { version, wanted, paused, attested } => Self::Intent(DesiredState {
                version,
                forbids_leases: Some(wanted == Wanted::Revoked || paused),
                attested,
            }),
            ChosenValue::Version { version } => {
                Self::Intent(DesiredState { version, forbids_leases: None, attested: None })
            }
            ChosenValue::Identities { .. } => Self::Other,
        }
    }
}

impl DesiredState {
    fn of(intent: &content::Intent) -> Self {
        Self {
            version: intent.version,
            forbids_leases: intent.wanted.map(|wanted| wanted == Wanted::Revoked || intent.paused),
            attested: intent.attested,
        }
    }
}

/// Whether the turn that `facts` begin with also votes for a desired state after `version` that allows a
/// lease. A turn's votes are listed in the order of their registers, ownership first, whichever was given
/// first.
pub(crate) fn is_lifted(version: u64, facts: &[Fact]) -> bool {
    facts.iter().take_while(|fact| fact.at.boot_ns == facts[0].at.boot_ns).any(|fact| match &fact.what {
        What::Vote(Vote { accepted: Some((_, Chosen::Intent(desired))), .. }) => {
            desired.version > version && desired.forbids_leases != Some(true)
        }
        _ => false,
    })
}
