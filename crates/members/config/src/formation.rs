//! `formation.toml`: the configuration that all members share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use sitegate_host::diagnostic::{ConfigError, Diagnostic, Diagnostics, Period, Source, Spanned};
use sitegate_protocol::{Dependencies, MemberId, Profile, TicketName};

use super::dependencies;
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
/// The default `recovery-wait` of a formation without tickets.
const RECOVERY_WAIT_WITHOUT_TICKETS: Duration = Duration::from_secs(120);
/// The default `recovery-wait` if all tickets are manual, so that there is no lease to wait for.
const RECOVERY_WAIT_MANUAL: Duration = Duration::from_secs(10);

/// A formation: its members, its timers and its tickets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Formation {
    /// The formation's name, which certificates carry too.
    pub name: FormationName,
    /// P: the interval of a site's heartbeats to every member.
    pub heartbeat: Duration,
    /// ρ: the bound on clock drift.
    pub max_clock_drift: ClockDrift,
    /// The longest round trip between two members that counts as healthy.
    pub rtt_max: Duration,
    /// How long a member whose disk may be stale waits for peers before it trusts its disk. It is at least
    /// the longest lease plus `acquire-after`.
    pub recovery_wait: Duration,
    /// Whether a member whose state may be stale ever trusts its disk.
    pub trust_disk: bool,
    /// The members, at most 15, by ascending id. A file has at least two, and at least one site.
    pub members: Vec<Member>,
    /// The tickets. Most have the same terms as the one before, and share them.
    pub tickets: BTreeMap<TicketName, Arc<Terms>>,
    /// The [`Terms::needs`] of all tickets.
    pub dependencies: Arc<Dependencies>,
}

impl Formation {
    /// Reads and checks a formation file. The error lists all its faults.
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
        let mut diagnostics = Diagnostics::new();
        let members = resolve_members(&self.member, origin, source, &mut diagnostics);
        let setting = Setting {
            source,
            members: &members,
            origin,
            heartbeat: in_range(self.heartbeat, HEARTBEAT_DEFAULT, HEARTBEAT_RANGE, source, &mut diagnostics),
            rtt_max: in_range(self.rtt_max, RTT_MAX_DEFAULT, RTT_MAX_RANGE, source, &mut diagnostics),
            drift: self.max_clock_drift.unwrap_or(ClockDrift::DEFAULT),
        };
        if self.ticket.len() > TICKETS_MAX {
            let cause = format!("{} tickets exceed the limit of {TICKETS_MAX}", self.ticket.len());
            let hint = "use one ticket for resources that always move together";
            diagnostics.add(Diagnostic::of_file(source.file(), cause).hint(hint));
        }
        let defaults = &self.ticket_defaults;
        let needs =
            self.ticket.iter().map(|(name, entry)| (&name.get_ref().0, entry.needs(defaults))).collect();
        let dependencies = dependencies::resolve(&needs, defaults.needs(defaults), source, &mut diagnostics);
        let dependencies = dependencies.unwrap_or_default();
        let tickets = resolve_tickets(&self.ticket, defaults, &dependencies, &setting, &mut diagnostics);
        let recovery_wait =
            resolve_recovery_wait(self.recovery_wait.as_ref(), &tickets, &setting, &mut diagnostics);
        let Setting { heartbeat, rtt_max, drift, .. } = setting;
        diagnostics.finish(Some(Formation {
            name: self.formation,
            heartbeat,
            max_clock_drift: drift,
            rtt_max,
            recovery_wait,
            trust_disk: self.trust_disk.unwrap_or(true),
            members,
            tickets,
            dependencies: Arc::new(dependencies),
        }))
    }
}

/// The terms of all tickets but those that have errors, or follow one that has.
fn resolve_tickets(
    written: &BTreeMap<Spanned<WrittenTicket>, TermsEntry>,
    defaults: &TermsEntry,
    dependencies: &Dependencies,
    setting: &Setting<'_>,
    diagnostics: &mut Diagnostics,
) -> BTreeMap<TicketName, Arc<Terms>> {
    let mut before: Option<Arc<Terms>> = None;
    let mut share = |name: &TicketName, terms: Terms| {
        let terms = Terms { needs: dependencies.needs(name).clone(), ..terms };
        before.take_if(|before| **before != terms);
        (name.clone(), Arc::clone(before.get_or_insert_with(|| Arc::new(terms))))
    };
    let (followers, others): (Vec<_>, Vec<_>) =
        written.iter().partition(|(_, entry)| entry.needs(defaults).with.is_some());
    let others = others.into_iter().filter_map(|(heading, entry)| {
        let name = &heading.get_ref().0;
        Some(share(name, entry.resolve(name, heading.span(), defaults, setting, diagnostics)?))
    });
    // A map that is collected in one go has full nodes, and so takes less memory.
    let mut tickets: BTreeMap<TicketName, Arc<Terms>> = others.collect();
    let followers = followers.into_iter().filter_map(|(heading, entry)| {
        let name = &heading.get_ref().0;
        let (leader, led) = tickets.get_key_value(dependencies.leaders(name).last()?)?;
        Some(share(name, entry.resolve_follower(name, (leader, &**led), defaults, setting, diagnostics)))
    });
    let mut followers = followers.collect();
    tickets.append(&mut followers);
    tickets
}

fn in_range(
    written: Option<Spanned<Period>>,
    default: Period,
    (least, most): (Period, Period),
    source: &Source,
    diagnostics: &mut Diagnostics,
) -> Duration {
    let Some(written) = written else { return default.get() };
    let period = *written.get_ref();
    if period < least || period > most {
        let cause = format!("{period} is out of range");
        let hint = format!("write {least} to {most}; the default is {default}");
        diagnostics.add(Diagnostic::at(source, written.span(), cause).hint(hint));
    }
    period.get()
}

/// `recovery-wait` must cover the longest lease plus `acquire-after`: until then, a recovering member's
/// earlier promises may still be in force.
fn resolve_recovery_wait(
    written: Option<&Spanned<Period>>,
    tickets: &BTreeMap<TicketName, Arc<Terms>>,
    setting: &Setting<'_>,
    diagnostics: &mut Diagnostics,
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
        diagnostics.add(Diagnostic::at(setting.source, written.span(), cause).hint(hint));
    }
    wait
}

fn whole_seconds(length: Duration) -> Duration {
    Duration::from_secs(length.as_secs() + u64::from(length.subsec_nanos() > 0))
}
