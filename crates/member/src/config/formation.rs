//! `formation.toml`: what all members share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use sitegate_host::diagnostic::{ConfigError, Diagnostic, Period, Problems, Source, Spanned};
use sitegate_protocol::{MemberId, Profile, TicketName};

use super::drift::ClockDrift;
use super::member::{Member, MemberEntry, Origin, Role, resolve_members};
use super::names::{FormationName, MemberName, WrittenTicket};
use super::terms::{Setting, Terms, TermsEntry};
use super::timing;

/// The most tickets: as many as failover was measured with.
pub const TICKETS_MAX: usize = 10_000;

const HEARTBEAT_DEFAULT: Period = Period::from_secs(1);
const HEARTBEAT_RANGE: (Period, Period) = (Period::from_millis(50), Period::from_secs(60));
const RTT_MAX_DEFAULT: Period = Period::from_millis(250);
const RTT_MAX_RANGE: (Period, Period) = (Period::from_millis(1), Period::from_secs(10));
/// Where no ticket says how long recovery must wait at least.
const RECOVERY_WAIT_WITHOUT_TICKETS: Duration = Duration::from_secs(120);
/// The same where all tickets are manual: nothing is guarded.
const RECOVERY_WAIT_MANUAL: Duration = Duration::from_secs(10);

/// The whole: the members, how they keep time, and the tickets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Formation {
    /// Its name, which certificates carry too.
    pub name: FormationName,
    /// P: how often a site tells every member that it lives.
    pub heartbeat: Duration,
    /// ρ: how wrong clocks may run.
    pub max_clock_drift: ClockDrift,
    /// The longest round trip between two members that counts as healthy.
    pub rtt_max: Duration,
    /// How long a member whose disk may be old waits for witnesses before it trusts its disk; at least the longest guard.
    pub recovery_wait: Duration,
    /// Whether it ever trusts its disk.
    pub trust_disk: bool,
    /// The members, at most 15, by ascending id. A file has at least two, and at least one site.
    pub members: Vec<Member>,
    /// The tickets. Most have the same terms as the one before, and share them.
    pub tickets: BTreeMap<TicketName, Arc<Terms>>,
}

impl Formation {
    /// Reads and checks a formation file, of which the error says everything that is wrong.
    pub fn parse(source: &Source) -> Result<Self, ConfigError> {
        Self::parse_from(source, Origin::File)
    }

    /// Reads and checks a text for a running formation, which may have a single member after a recovery.
    pub fn parse_candidate(source: &Source) -> Result<Self, ConfigError> {
        Self::parse_from(source, Origin::Candidate)
    }

    pub(super) fn parse_from(source: &Source, origin: Origin) -> Result<Self, ConfigError> {
        source.parse::<FormationFile>()?.resolve(source, origin)
    }

    /// The member of that name.
    pub fn member(&self, name: &MemberName) -> Option<&Member> {
        self.members.iter().find(|member| member.name == *name)
    }

    /// The members that may hold tickets.
    pub fn sites(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.role == Role::Site)
    }

    /// How many members are a majority.
    pub fn majority(&self) -> usize {
        self.members.len() / 2 + 1
    }
}

/// The members of `formation`, as the protocol stores them.
pub fn profiles(formation: &Formation) -> BTreeMap<MemberId, Profile> {
    formation.members.iter().map(|member| (member.member_id(), member.profile())).collect()
}

/// The file as written.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct FormationFile {
    formation: FormationName,
    heartbeat: Option<Spanned<Period>>,
    max_clock_drift: Option<ClockDrift>,
    rtt_max: Option<Spanned<Period>>,
    recovery_wait: Option<Spanned<Period>>,
    trust_disk: Option<bool>,
    #[serde(default)]
    member: Vec<MemberEntry>,
    #[serde(default)]
    ticket_defaults: TermsEntry,
    #[serde(default)]
    ticket: BTreeMap<Spanned<WrittenTicket>, TermsEntry>,
}

impl FormationFile {
    fn resolve(self, source: &Source, origin: Origin) -> Result<Formation, ConfigError> {
        let mut problems = Problems::new();
        let members = resolve_members(&self.member, origin, source, &mut problems);
        let setting = Setting {
            source,
            members: &members,
            origin,
            heartbeat: in_range(self.heartbeat, HEARTBEAT_DEFAULT, HEARTBEAT_RANGE, source, &mut problems),
            rtt_max: in_range(self.rtt_max, RTT_MAX_DEFAULT, RTT_MAX_RANGE, source, &mut problems),
            drift: self.max_clock_drift.unwrap_or(ClockDrift::DEFAULT),
        };
        if self.ticket.len() > TICKETS_MAX {
            let cause = format!("{} tickets exceed the limit of {TICKETS_MAX}", self.ticket.len());
            let hint = "use one ticket for resources that always move together";
            problems.add(Diagnostic::of_file(source.file(), cause).hint(hint));
        }
        let mut tickets = Vec::new();
        let mut before: Option<Arc<Terms>> = None;
        for (name, entry) in &self.ticket {
            let (at, WrittenTicket(name)) = (name.span(), name.get_ref());
            let terms = entry.resolve(name, at, &self.ticket_defaults, &setting, &mut problems);
            let Some(terms) = terms else { continue };
            let terms = before.take().filter(|before| **before == terms).unwrap_or_else(|| Arc::new(terms));
            tickets.push((name.clone(), Arc::clone(&terms)));
            before = Some(terms);
        }
        // Built at one go its nodes are full.
        let tickets = BTreeMap::from_iter(tickets);
        let recovery_wait =
            resolve_recovery_wait(self.recovery_wait.as_ref(), &tickets, &setting, &mut problems);
        let Setting { heartbeat, rtt_max, drift, .. } = setting;
        problems.finish(Some(Formation {
            name: self.formation,
            heartbeat,
            max_clock_drift: drift,
            rtt_max,
            recovery_wait,
            trust_disk: self.trust_disk.unwrap_or(true),
            members,
            tickets,
        }))
    }
}

fn in_range(
    written: Option<Spanned<Period>>,
    default: Period,
    (least, most): (Period, Period),
    source: &Source,
    problems: &mut Problems,
) -> Duration {
    let Some(written) = written else { return default.get() };
    let period = *written.get_ref();
    if period < least || period > most {
        let cause = format!("{period} is out of range");
        let hint = format!("write {least} to {most}; the default is {default}");
        problems.add(Diagnostic::at(source, written.span(), cause).hint(hint));
    }
    period.get()
}

/// At least the longest guard: until then, what a recovering member promised before may still be in force.
fn resolve_recovery_wait(
    written: Option<&Spanned<Period>>,
    tickets: &BTreeMap<TicketName, Arc<Terms>>,
    setting: &Setting<'_>,
    problems: &mut Problems,
) -> Duration {
    let guards = tickets
        .values()
        .filter(|terms| terms.manual.is_none())
        .map(|terms| timing::guard(terms.expire, terms.acquire_after, setting.drift));
    let longest_guard = guards.max().map(whole_seconds);
    let Some(written) = written else {
        let unguarded = if tickets.is_empty() { RECOVERY_WAIT_WITHOUT_TICKETS } else { RECOVERY_WAIT_MANUAL };
        return longest_guard.unwrap_or(unguarded);
    };
    let wait = written.get_ref().get();
    if let Some(least) = longest_guard.filter(|least| wait < *least) {
        let cause = format!(
            "recovery-wait is shorter than the longest takeover delay of any ticket: (expire + acquire-after)·(1+drift) = {least:?}"
        );
        let hint = format!("write \"{}s\" or more, or remove the key", least.as_secs());
        problems.add(Diagnostic::at(setting.source, written.span(), cause).hint(hint));
    }
    wait
}

fn whole_seconds(length: Duration) -> Duration {
    Duration::from_secs(length.as_secs() + u64::from(length.subsec_nanos() > 0))
}
