//! Condenses one member's journal into its account.

use std::collections::BTreeMap;

use sitegate_api::{Event, EventKind};
use sitegate_host::few::few;
use sitegate_host::text::one_line;
use sitegate_protocol::{StandbyMode, Suspension};

use super::account::{Account, Cause, Note, author};
use super::merge::Selection;
use super::{problems, time};
use crate::journal::content::{ChosenValue, Command, MemberList, MemberState, Process, Register, Vote};
use crate::journal::{Content, Entry};

mod ticket;

use ticket::{Context, Ticket};

/// The most frequent kinds of entries that add nothing to the story.
const IGNORED: [&str; 6] = ["candidate", "parked", "held", "fencing", "receipt", "groups"];
/// Entries this soon after a process's start, in ns, may only repeat the content of its store.
const REPEATS_WITHIN_NS: u64 = 5_000_000_000;

/// Reads the entries of one journal, oldest first, as any release wrote them.
#[derive(Debug)]
pub struct Reader {
    selection: Selection,
    context: Context,
    tickets: BTreeMap<String, Ticket>,
    notes: Vec<Note>,
    /// The boot of the last process, and whether that process recorded its end.
    process: Option<(Option<String>, bool)>,
    /// By site: the version of its standby mode, and who last asked this member to change the mode.
    standby: BTreeMap<String, (u64, Option<String>)>,
    /// By kind: the id of the last event that every process repeats.
    repeated: BTreeMap<String, String>,
}

impl Reader {
    /// A reader for the journal of the member with this name and id.
    #[must_use]
    pub fn new(name: String, id: u8, selection: Selection) -> Self {
        Self {
            selection,
            context: Context::new(name, id),
            tickets: BTreeMap::new(),
            notes: Vec::new(),
            process: None,
            standby: BTreeMap::new(),
            repeated: BTreeMap::new(),
        }
    }

    /// Takes the next line, as it is stored. Parses only what the story needs.
    pub fn take_line(&mut self, line: &str) {
        let is_ignored = |kind| match kind {
            "vote" => line.contains(r#""register":"intent/"#),
            kind => IGNORED.contains(&kind),
        };
        if Entry::ticket_in(line).is_none_or(|ticket| self.selection.has(Some(ticket)))
            && Entry::kind_in(line).is_some_and(|kind| !is_ignored(kind))
            && let Ok(entry) = serde_json::from_str(line)
        {
            self.take(&entry);
        }
    }

    /// Takes the next entry.
    pub fn take(&mut self, entry: &Entry) {
        let (Ok(content), Some(at_ms)) = (entry.content(), time::parse(&entry.at)) else { return };
        self.context.at_ms = at_ms;
        self.context.boot_ns = entry.boot_ns;
        self.context.is_from_start |= entry.seq == 1;
        match (content, &entry.ticket) {
            (Content::ProblemBegan(detail), _) => {
                self.note(problems::event(problems::read(entry, detail), false, entry.at.clone()), false);
            }
            (Content::ProblemEnded(detail), _) => {
                self.note(problems::event(problems::read(entry, detail), true, entry.at.clone()), false);
            }
            (content, Some(name)) => {
                let ticket = self.tickets.entry(name.clone()).or_insert_with(|| Ticket::new(name));
                ticket.take(entry, content, &self.context);
            }
            (content, None) => self.take_general(entry, content),
        }
    }

    /// The account of all entries.
    #[must_use]
    pub fn finish(self) -> Account {
        let mut account = Account { leases: Vec::new(), notes: self.notes };
        self.tickets.into_values().for_each(|ticket| ticket.finish(&mut account));
        account
    }

    fn note(&mut self, event: Event, has_author: bool) {
        if self.selection.has(event.ticket.as_deref()) {
            self.notes.push(Note { event: event.into(), has_author });
        }
    }

    /// Notes an event that only this member records.
    fn note_own(&mut self, entry: &Entry, kind: EventKind, what: &str) {
        let Context { name, id, .. } = &self.context;
        let id = format!("member:{id}:{:012}:{}", entry.seq, self.context.at_ms);
        let event = Event::new(id, entry.at.clone(), kind, format!("{name} {}", one_line(what)));
        self.note(Event { member: Some(name.clone()), ..event }, false);
    }

    /// Notes an event that all members record, and that each of their processes may repeat.
    fn note_shared(&mut self, entry: &Entry, event: Event, has_author: bool) {
        let subject = format!("{} {}", entry.kind, event.member.as_deref().unwrap_or_default());
        let is_new = match self.repeated.insert(subject, event.id.clone()) {
            Some(before) => before != event.id,
            None => {
                let is_early = |started_ns| entry.boot_ns < started_ns + REPEATS_WITHIN_NS;
                has_author || self.context.is_from_start || !self.context.started_ns.is_some_and(is_early)
            }
        };
        if is_new {
            self.note(event, has_author);
        }
    }

    fn take_general(&mut self, entry: &Entry, content: Content) {
        let shared = |id, kind, text| Event::new(id, entry.at.clone(), kind, text);
        match content {
            Content::Started(process) => self.started(entry, &process),
            Content::Stopped(stop) => self.stopped(entry, stop.failed),
            Content::RenewalsSuspended(silence) => {
                self.context.suspension = Some((cause_of(silence.bar), entry.boot_ns));
            }
            Content::Unbarred(_) => self.context.suspension = None,
            Content::FenceDown(_) => self.context.has_lost_fence_daemon = true,
            Content::FenceUp(_) => self.context.has_lost_fence_daemon = false,
            Content::Command(command) => self.command(entry, &command),
            Content::Vote(Vote { register: Register::Standby(site), accepted, learnt, .. }) => {
                if let Some(ChosenValue::Version { version }) = accepted.or(learnt).map(|vote| vote.value) {
                    self.standby.entry(site).or_default().0 = version;
                }
            }
            Content::Standby(mode) => self.standby(entry, mode.standby),
            Content::Bootstrapped(_) => {
                let text = "the formation was bootstrapped".to_owned();
                self.note(shared("bootstrapped".to_owned(), EventKind::MembersChanged, text), false);
            }
            Content::Membership(list) => self.members(entry, &list),
            Content::Configured(applied) => {
                let version = applied.version;
                let author = author(&applied.by, &applied.reason);
                let text = format!("configuration version {version} applied{author}");
                self.note_shared(
                    entry,
                    shared(format!("config:{version}"), EventKind::ConfigChanged, text),
                    false,
                );
            }
            Content::Reloaded(changes) => {
                let what = format!("reloaded its configuration: {}", few(changes.changed.iter()));
                self.note_own(entry, EventKind::ConfigChanged, &what);
            }
            Content::FenceReloaded(_) => {
                self.note_own(entry, EventKind::ConfigChanged, "reloaded fenced.toml");
            }
            other => {
                if let Some(what) = fault(&other) {
                    self.note_own(entry, EventKind::MemberFault, &what);
                }
            }
        }
    }

    fn started(&mut self, entry: &Entry, process: &Process) {
        let boot = process.clock.as_deref().and_then(|clock| clock.split('/').next()).map(str::to_owned);
        let before = self.process.replace((boot.clone(), false));
        let is_reboot = before.as_ref().is_some_and(|(before, _)| *before != boot);
        let after = match (is_reboot, before.is_none_or(|(_, has_stopped)| has_stopped)) {
            (true, true) => " after a reboot",
            (true, false) => " after its host crashed or was reset",
            (false, true) => "",
            (false, false) => " after its daemon crashed or was killed",
        };
        // The text begins with the program and its version.
        let program = entry.text.split(' ').take(2).collect::<Vec<_>>().join(" ");
        self.note_own(entry, EventKind::Started, &format!("started{after} ({program})"));
        self.context.started_ns = Some(entry.boot_ns);
        self.context.suspension = None;
        self.context.has_lost_fence_daemon = false;
        self.tickets.values_mut().for_each(|ticket| ticket.restarted(is_reboot));
    }

    fn stopped(&mut self, entry: &Entry, has_failed: Option<bool>) {
        self.process.get_or_insert_default().1 = true;
        // Releases up to 0.3.0 distinguish a failure from a request to stop only by these words.
        let is_old_failure =
            || ["fail", "again", "restart", "has ended"].iter().any(|word| entry.text.contains(word));
        let is_failure = has_failed.unwrap_or_else(is_old_failure);
        let what = if is_failure { format!("stopped: {}", entry.text) } else { "stopped".to_owned() };
        self.note_own(entry, EventKind::Stopped, &what);
        self.tickets.values_mut().for_each(Ticket::daemon_stopped);
    }

    fn command(&mut self, entry: &Entry, command: &Command) {
        let (Some(member), author) = (&entry.member, author(&command.by, &command.reason)) else { return };
        match command.command.as_str() {
            "standby" | "online" => self.standby.entry(member.clone()).or_default().1 = Some(author),
            "readmit" => {
                let text = format!("readmission of {member} requested{author}");
                let id = format!("readmit:{}", command.request);
                let event = Event::new(id, entry.at.clone(), EventKind::MembersChanged, text);
                self.note(Event { member: Some(member.clone()), ..event }, true);
            }
            _ => {}
        }
    }

    fn standby(&mut self, entry: &Entry, mode: StandbyMode) {
        let Some(site) = &entry.member else { return };
        if *site == self.context.name {
            self.context.is_vacating = mode == StandbyMode::Vacate;
        }
        let (version, author) = self.standby.entry(site.clone()).or_default();
        let id = format!("standby:{site}:{version}");
        let author = author.take();
        if *version == 0 {
            return;
        }
        let by = author.as_deref().unwrap_or_default();
        let text = match mode {
            StandbyMode::Online => format!("{site} put back online{by}"),
            StandbyMode::Keep => format!("{site} put on standby{by}; it keeps its tickets"),
            StandbyMode::Vacate => format!("{site} put on standby{by}"),
        };
        let event = Event {
            member: Some(site.clone()),
            ..Event::new(id, entry.at.clone(), EventKind::Standby, text)
        };
        self.note_shared(entry, event, author.is_some());
    }

    fn members(&mut self, entry: &Entry, list: &MemberList) {
        let own = list.members.iter().find(|member| member.id == self.context.id);
        self.context.is_leaving = own.is_some_and(|own| own.state == MemberState::Leaving);
        if list.settled {
            let text = format!(
                "members changed{}: {}",
                author(&list.by, &list.reason),
                crate::journal::formation::names(list)
            );
            let id = format!("members:{}", list.epoch);
            self.note_shared(entry, Event::new(id, entry.at.clone(), EventKind::MembersChanged, text), false);
        }
    }
}

const fn cause_of(suspension: Suspension) -> Cause {
    match suspension {
        Suspension::Disk => Cause::DiskStalled,
        Suspension::Fence => Cause::FenceDaemonLost,
        Suspension::Unheard => Cause::NoQuorum,
    }
}

/// The fault that `content` records, as a clause that follows the member's name.
fn fault(content: &Content) -> Option<String> {
    Some(match content {
        Content::Quarantined(_) => "was quarantined: the other members know it under another identity".into(),
        Content::RolledBack(_) => "found that its stored state is stale".into(),
        Content::TrustsDisk(_) => {
            "resumed voting without recovering its state from peers (trust-disk)".into()
        }
        Content::ClockLeap(leap) => {
            format!(
                "was paused or restored from a snapshot, and lost {}",
                time::downtime(leap.leap_ns / 1_000_000)
            )
        }
        Content::EntriesLost(lost) => {
            format!("dropped {} journal entries: its disk was too slow", lost.count)
        }
        _ => return None,
    })
}
