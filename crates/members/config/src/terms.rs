//! The terms under which a site holds a ticket: `[ticket.NAME]` and `[ticket-defaults]` of `formation.toml`.

use std::fmt;
use std::num::NonZeroU32;
use std::ops::Range;
use std::time::Duration;

use serde::Deserialize;
use sitegate_host::diagnostic::{Diagnostic, Diagnostics, List, Period, Rejected, Source, Spanned, nearest};
use sitegate_protocol::{Needs, Prerequisite, TicketName};
use sitegate_types::recovery::Objectives;

use super::conditions::WrittenPrerequisite;
use super::dependencies::WrittenNeeds;
use super::drift::ClockDrift;
use super::lag;
use super::member::{MEMBERS_MAX, Member, Origin, Role};
use super::names::{MemberName, WrittenTicket};
use super::timing::{LOST_HEARTBEATS_MIN, RenewalBudget, WAKE_LATENESS_MAX};

/// The default of `expire`.
const EXPIRE_DEFAULT: Period = Period::from_secs(60);

/// The longest `expire` and `acquire-after`: a ticket that waits longer is better moved by people.
const LEASE_MAX: Period = Period::from_secs(24 * 3600);

/// The most prerequisites of one ticket. Every ticket gets a copy of those in `[ticket-defaults]`.
const PREREQUISITES_MAX: usize = 256;

const TAKEOVER_LIMIT_DEFAULT: NonZeroU32 = NonZeroU32::new(3).expect("3 is not 0");

/// The terms of one ticket, with defaults filled in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Terms {
    /// E: how long the holder may keep the ticket without a quorum.
    pub expire: Duration,
    /// A: how long the other members wait after E, so that the holder can fence.
    pub acquire_after: Duration,
    /// The condition for taking the ticket over from a holder that was lost.
    pub takeover: Takeover,
    /// The holder's behaviour without a quorum.
    pub without_quorum: WithoutQuorum,
    /// All sites in the order in which they take the ticket over. Those that the file does not name come
    /// last, by id.
    pub order: Vec<MemberName>,
    /// Whether a held ticket goes back to its preferred site, once that can have it.
    pub failback: bool,
    /// How many takeovers in a row, after a loss or failed checks, are allowed before the ticket is paused.
    pub takeover_limit: NonZeroU32,
    /// Sites that never hold the ticket. With `only`, these are all sites that it does not list.
    pub never: Vec<MemberName>,
    /// The one site that may hold it, whichever sites are added.
    pub only: Option<MemberName>,
    /// The conditions on the ticket's attributes at a site that would hold it.
    pub prerequisites: Vec<Prerequisite>,
    /// How old the standby's copy may be for a takeover, if the holder watches the replication.
    pub max_lag: Option<Duration>,
    /// The objectives of its group.
    pub objectives: Objectives,
    /// The tickets that it depends on.
    pub needs: Needs,
    /// Set for a manual ticket, with the reaction to two simultaneous holders. Such a ticket has no lease,
    /// and of the other terms only the prerequisites and objectives apply.
    pub manual: Option<GrantedTwice>,
}

/// The reaction when two sites hold a manual ticket at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GrantedTwice {
    /// The site that got it earlier fences it.
    #[default]
    Fence,
    /// All members raise a problem, and nothing is stopped.
    Alarm,
}

/// The condition for taking over a lost ticket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Takeover {
    /// E and A have passed.
    #[default]
    Timed,
    /// The lost site has given a receipt, or an operator has attested it dead.
    Confirmed,
}

impl fmt::Display for Takeover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Timed => "timed",
            Self::Confirmed => "confirmed",
        })
    }
}

/// A holder's behaviour without a quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WithoutQuorum {
    /// The holder fences when its lease expires.
    #[default]
    Stop,
    /// The holder keeps running if no other site could take over.
    RunIfAlone,
    /// The holder keeps running.
    Run,
}

impl fmt::Display for WithoutQuorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stop => "stop",
            Self::RunIfAlone => "run-if-alone",
            Self::Run => "run",
        })
    }
}

/// `[ticket.NAME]` or `[ticket-defaults]` as written.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct TermsEntry {
    expire: Option<Spanned<Period>>,
    acquire_after: Option<Spanned<Period>>,
    takeover: Option<Takeover>,
    without_quorum: Option<Spanned<WithoutQuorum>>,
    order: Option<List<MemberName>>,
    failback: Option<bool>,
    takeover_limit: Option<NonZeroU32>,
    never: Option<List<MemberName>>,
    only: Option<Spanned<MemberName>>,
    prerequisites: Option<List<WrittenPrerequisite>>,
    max_lag: Option<Spanned<Period>>,
    rto: Option<Spanned<Period>>,
    rpo: Option<Spanned<Period>>,
    manual: Option<Spanned<bool>>,
    granted_twice: Option<Spanned<GrantedTwice>>,
    with: Option<Spanned<WrittenTicket>>,
    after: Option<List<WrittenTicket>>,
    critical: Option<Spanned<bool>>,
}

/// The formation-wide settings that the terms of all tickets are checked against.
pub(super) struct Setting<'f> {
    pub(super) source: &'f Source,
    pub(super) members: &'f [Member],
    pub(super) origin: Origin,
    pub(super) heartbeat: Duration,
    pub(super) rtt_max: Duration,
    pub(super) drift: ClockDrift,
}

impl TermsEntry {
    /// The terms of ticket `name`, whose heading is at `heading`. Missing keys come from `defaults`.
    pub(super) fn resolve(
        &self,
        name: &TicketName,
        heading: Range<usize>,
        defaults: &Self,
        setting: &Setting<'_>,
        diagnostics: &mut Diagnostics,
    ) -> Option<Terms> {
        if self.is_manual(defaults) {
            return Some(self.manual_terms(defaults, setting, diagnostics));
        }
        self.refuse_granted_twice(setting.source, diagnostics);
        let expire = self.expire.as_ref().or(defaults.expire.as_ref());
        let expire_at = expire.map_or_else(|| heading.clone(), Spanned::span);
        let expire = expire.map_or(EXPIRE_DEFAULT, |expire| *expire.get_ref());
        setting.bounded(expire, expire_at.clone(), diagnostics);
        setting.renewable(expire.get(), expire_at, diagnostics);
        let acquire_after = self.acquire_after.as_ref().or(defaults.acquire_after.as_ref());
        match acquire_after {
            Some(written) => setting.bounded(*written.get_ref(), written.span(), diagnostics),
            None => diagnostics.add(no_acquire_after(setting.source, name, heading)),
        }
        let order = self.order.as_ref().or(defaults.order.as_ref());
        let order = order.map(|order| setting.order(order, diagnostics)).unwrap_or_default();
        let (never, only) = self.placement(defaults, setting, diagnostics);
        let order =
            only.clone().filter(|only| setting.sites().contains(only)).map_or(order, |only| vec![only]);
        let takeover = self.takeover.or(defaults.takeover).unwrap_or_default();
        let without_quorum = self.without_quorum.as_ref().or(defaults.without_quorum.as_ref());
        if let Some(run) =
            without_quorum.filter(|it| (*it.get_ref(), takeover) == (WithoutQuorum::Run, Takeover::Timed))
        {
            let cause = format!(
                "`{name}` would run at two sites: its holder keeps running without a quorum, and another takes over"
            );
            let hint = "add `takeover = \"confirmed\"`, or write `without-quorum = \"run-if-alone\"`";
            diagnostics.add(Diagnostic::at(setting.source, run.span(), cause).hint(hint));
        }
        let terms = Terms {
            expire: expire.get(),
            acquire_after: acquire_after?.get_ref().get(),
            takeover,
            without_quorum: without_quorum.map(|it| *it.get_ref()).unwrap_or_default(),
            order: setting.with_the_rest(order),
            failback: self.failback.or(defaults.failback).unwrap_or(false),
            takeover_limit: self.takeover_limit(defaults),
            never,
            only,
            prerequisites: self.prerequisites(defaults, setting.source, diagnostics),
            max_lag: None,
            objectives: self.objectives(defaults),
            needs: Needs::default(),
            manual: None,
        };
        Some(self.with_max_lag(terms, defaults, setting, diagnostics))
    }

    /// The terms of ticket `name`, which follows `leader`. Its fencing must end within the leader's lease,
    /// and the leader decides where it goes, so it has the leader's lease and order.
    pub(super) fn resolve_follower(
        &self,
        name: &TicketName,
        (leader, led): (&TicketName, &Terms),
        defaults: &Self,
        setting: &Setting<'_>,
        diagnostics: &mut Diagnostics,
    ) -> Terms {
        self.refuse_granted_twice(setting.source, diagnostics);
        let with = self.with.as_ref().map(Spanned::span).unwrap_or_default();
        let period = |own: Option<&Spanned<Period>>, led| {
            own.filter(|it| it.get_ref().get() != led).map(Spanned::span)
        };
        // A change of members can change the leader's order, and must not keep a member from starting.
        let order = self.order.as_ref().filter(|it| {
            setting.with_the_rest(setting.order(it, diagnostics)) != led.order
                && setting.origin != Origin::Stored
        });
        let objective =
            |own: Option<&Spanned<Period>>, led| own.filter(|it| Some(millis(it)) != led).map(Spanned::span);
        let differing = [
            ("rto", objective(self.rto.as_ref(), led.objectives.rto_ms)),
            ("rpo", objective(self.rpo.as_ref(), led.objectives.rpo_ms)),
            ("expire", period(self.expire.as_ref(), led.expire)),
            ("acquire-after", period(self.acquire_after.as_ref(), led.acquire_after)),
            ("takeover", self.takeover.filter(|own| *own != led.takeover).map(|_| with.clone())),
            (
                "without-quorum",
                self.without_quorum
                    .as_ref()
                    .filter(|own| *own.get_ref() != led.without_quorum)
                    .map(Spanned::span),
            ),
            ("order", order.map(|order| order.span())),
            ("failback", self.failback.filter(|own| *own != led.failback).map(|_| with.clone())),
        ];
        for (key, at) in differing.into_iter().filter_map(|(key, at)| Some((key, at?))) {
            let cause = format!("`{key}` of `{name}` differs from that of `{leader}`, which it is held with");
            let hint = format!(
                "remove `{key}` from [ticket.{name}]; the value in [ticket.{leader}] applies to both"
            );
            diagnostics.add(Diagnostic::at(setting.source, at, cause).hint(hint));
        }
        let (never, only) = self.placement(defaults, setting, diagnostics);
        let is_excluded = |site: &MemberName| never.contains(site) || led.never.contains(site);
        if setting.origin != Origin::Stored
            && !led.never.is_empty()
            && setting.sites().iter().all(is_excluded)
        {
            let cause = format!("by `never`, no site could hold both `{name}` and `{leader}`");
            diagnostics.add(Diagnostic::at(setting.source, with, cause).hint("remove a site from `never`"));
        }
        let terms = Terms {
            max_lag: None,
            takeover_limit: self.takeover_limit(defaults),
            never,
            only,
            prerequisites: self.prerequisites(defaults, setting.source, diagnostics),
            ..led.clone()
        };
        self.with_max_lag(terms, defaults, setting, diagnostics)
    }

    /// Adds `max-lag` and its prerequisites to `terms`. The holder's answer is about one standby.
    fn with_max_lag(
        &self,
        mut terms: Terms,
        defaults: &Self,
        setting: &Setting<'_>,
        diagnostics: &mut Diagnostics,
    ) -> Terms {
        let Some(written) = self.max_lag.as_ref().or(defaults.max_lag.as_ref()) else { return terms };
        let mut refuse = |rejected: Rejected| diagnostics.add(rejected.at(setting.source, written.span()));
        if let Err(rejected) = lag::checked_max_lag(*written.get_ref()) {
            refuse(rejected);
        }
        let sites = setting.sites().into_iter().filter(|site| !terms.never.contains(site));
        if sites.count() > 2 && setting.origin != Origin::Stored {
            refuse(Rejected::new(
                "`max-lag` needs a ticket with two sites",
                "list the other sites in the ticket's `never`",
            ));
        }
        let implied = lag::prerequisites();
        terms.prerequisites.retain(|it| !implied.contains(it));
        terms.prerequisites.extend(implied);
        Terms { max_lag: Some(written.get_ref().get()), ..terms }
    }

    /// `with`, `after` and `critical`.
    pub(super) fn needs(&self, defaults: &Self) -> WrittenNeeds<'_> {
        WrittenNeeds {
            with: self.with.as_ref(),
            after: self.after.as_ref(),
            critical: self.critical.as_ref(),
            is_manual: self.is_manual(defaults),
        }
    }

    fn refuse_granted_twice(&self, source: &Source, diagnostics: &mut Diagnostics) {
        if let Some(twice) = &self.granted_twice {
            let cause = "`granted-twice` applies only to manual tickets";
            let hint = "remove `granted-twice`, or add `manual = true`";
            diagnostics.add(Diagnostic::at(source, twice.span(), cause).hint(hint));
        }
    }

    fn objectives(&self, defaults: &Self) -> Objectives {
        Objectives {
            rpo_ms: self.rpo.as_ref().or(defaults.rpo.as_ref()).map(millis),
            rto_ms: self.rto.as_ref().or(defaults.rto.as_ref()).map(millis),
        }
    }

    fn takeover_limit(&self, defaults: &Self) -> NonZeroU32 {
        self.takeover_limit.or(defaults.takeover_limit).unwrap_or(TAKEOVER_LIMIT_DEFAULT)
    }

    /// `never` and `only`. A ticket that has either takes neither from the defaults.
    fn placement(
        &self,
        defaults: &Self,
        setting: &Setting<'_>,
        diagnostics: &mut Diagnostics,
    ) -> (Vec<MemberName>, Option<MemberName>) {
        let entry = if self.never.is_some() || self.only.is_some() { self } else { defaults };
        let Some(only) = &entry.only else {
            return (entry.never.as_ref().map(|it| setting.never(it, diagnostics)).unwrap_or_default(), None);
        };
        if let Some(never) = &entry.never {
            let cause = "`only` excludes every other site already";
            diagnostics.add(Diagnostic::at(setting.source, never.span(), cause).hint("remove `never`"));
        }
        // A recovery may have removed the site.
        if setting.origin != Origin::Stored {
            setting.sites_once(std::slice::from_ref(only), "only", diagnostics);
        }
        let others = setting.sites().into_iter().filter(|site| site != only.get_ref());
        (others.collect(), Some(only.get_ref().clone()))
    }

    fn prerequisites(
        &self,
        defaults: &Self,
        source: &Source,
        diagnostics: &mut Diagnostics,
    ) -> Vec<Prerequisite> {
        let Some(list) = self.prerequisites.as_ref().or(defaults.prerequisites.as_ref()) else {
            return Vec::new();
        };
        if list.get_ref().len() > PREREQUISITES_MAX {
            let cause = format!("more than {PREREQUISITES_MAX} prerequisites");
            let hint = "combine the conditions into one attribute with a script";
            diagnostics.add(Diagnostic::at(source, list.span(), cause).hint(hint));
        }
        list.get_ref().iter().take(PREREQUISITES_MAX).map(|written| written.get_ref().0.clone()).collect()
    }

    fn is_manual(&self, defaults: &Self) -> bool {
        self.manual.as_ref().or(defaults.manual.as_ref()).is_some_and(|manual| *manual.get_ref())
    }

    /// The terms of a manual ticket. Keys about the lease have no effect, so they are reported if they are
    /// written for this very ticket.
    fn manual_terms(&self, defaults: &Self, setting: &Setting<'_>, diagnostics: &mut Diagnostics) -> Terms {
        let written = [
            ("expire", self.expire.as_ref().map(Spanned::span)),
            ("acquire-after", self.acquire_after.as_ref().map(Spanned::span)),
            ("order", self.order.as_deref().map(Spanned::span)),
            ("without-quorum", self.without_quorum.as_ref().map(Spanned::span)),
            ("never", self.never.as_deref().map(Spanned::span)),
            ("only", self.only.as_ref().map(Spanned::span)),
            ("max-lag", self.max_lag.as_ref().map(Spanned::span)),
        ];
        for (key, at) in written.into_iter().filter_map(|(key, at)| Some((key, at?))) {
            let cause =
                format!("`{key}` does not apply to a manual ticket, which has no lease and never fails over");
            diagnostics.add(
                Diagnostic::at(setting.source, at, cause)
                    .hint(format!("remove `{key}`, or remove `manual` for automatic failover")),
            );
        }
        let twice = self.granted_twice.as_ref().or(defaults.granted_twice.as_ref());
        Terms {
            expire: EXPIRE_DEFAULT.get(),
            acquire_after: Duration::ZERO,
            takeover: Takeover::Confirmed,
            without_quorum: WithoutQuorum::Stop,
            order: setting.sites(),
            failback: false,
            takeover_limit: TAKEOVER_LIMIT_DEFAULT,
            never: Vec::new(),
            only: None,
            prerequisites: self.prerequisites(defaults, setting.source, diagnostics),
            max_lag: None,
            objectives: self.objectives(defaults),
            needs: Needs::default(),
            manual: Some(twice.map_or(GrantedTwice::default(), |twice| *twice.get_ref())),
        }
    }
}

fn millis(period: &Spanned<Period>) -> u64 {
    u64::try_from(period.get_ref().get().as_millis()).unwrap_or(u64::MAX)
}

fn no_acquire_after(source: &Source, name: &TicketName, heading: Range<usize>) -> Diagnostic {
    Diagnostic::at(source, heading, format!("ticket `{name}` has no acquire-after")).hint(
        "add `acquire-after = \"45s\"` here or in [ticket-defaults]: the time a site gets for fencing after its lease \
         expires; `sitegate check` then shows the minimum for the plans in fenced.toml",
    )
}

impl Setting<'_> {
    fn bounded(&self, period: Period, at: Range<usize>, diagnostics: &mut Diagnostics) {
        if period > LEASE_MAX {
            let cause = format!("{period} exceeds the limit of {LEASE_MAX}");
            diagnostics.add(Diagnostic::at(self.source, at, cause).hint("use a shorter duration"));
        }
    }

    /// Checks that the lease can be renewed in time: see [`RenewalBudget`].
    fn renewable(&self, expire: Duration, at: Range<usize>, diagnostics: &mut Diagnostics) {
        let budget = RenewalBudget::new(expire, self.heartbeat, self.rtt_max, self.drift);
        if budget.holds() {
            return;
        }
        let cause = format!(
            "expire is too short to survive {k} lost heartbeats: ({k}+1)·{:?} heartbeat + 2·{:?} rtt-max + {WAKE_LATENESS_MAX:?} \
             margin = {:?}, but expire·(1−drift) = {:?}",
            self.heartbeat,
            self.rtt_max,
            budget.needed,
            budget.available,
            k = LOST_HEARTBEATS_MIN,
        );
        let hint = format!("raise expire to {:?} or more, or lower heartbeat", budget.expire_min(self.drift));
        diagnostics.add(Diagnostic::at(self.source, at, cause).hint(hint));
    }

    fn sites(&self) -> Vec<MemberName> {
        let sites = self.members.iter().filter(|member| member.role == Role::Site);
        sites.map(|member| member.name.clone()).collect()
    }

    /// Validates `order`: only sites, each once.
    fn order(&self, written: &List<MemberName>, diagnostics: &mut Diagnostics) -> Vec<MemberName> {
        let names = written.get_ref();
        if names.is_empty() {
            diagnostics.add(
                Diagnostic::at(self.source, written.span(), "`order` is empty")
                    .hint("list sites in order of preference; unlisted sites follow, by id"),
            );
        }
        self.sites_once(names, "order", diagnostics)
    }

    /// Validates `never`: only sites, each once, and at least one must be left.
    fn never(&self, written: &List<MemberName>, diagnostics: &mut Diagnostics) -> Vec<MemberName> {
        let never = self.sites_once(written.get_ref(), "never", diagnostics);
        if self.origin != Origin::Stored && self.sites().iter().all(|site| never.contains(site)) {
            diagnostics.add(
                Diagnostic::at(
                    self.source,
                    written.span(),
                    "`never` excludes every site, so no site could hold the ticket",
                )
                .hint("remove at least one site from `never`"),
            );
        }
        never
    }

    fn sites_once(
        &self,
        names: &[Spanned<MemberName>],
        key: &str,
        diagnostics: &mut Diagnostics,
    ) -> Vec<MemberName> {
        // A longer list must have an error among its first entries.
        let names = &names[..names.len().min(MEMBERS_MAX + 1)];
        for (index, name) in names.iter().enumerate() {
            if let Some(problem) = self.wrong_site(name, &names[..index], key) {
                diagnostics.add(problem);
            }
        }
        names.iter().map(|name| name.get_ref().clone()).collect()
    }

    fn with_the_rest(&self, mut order: Vec<MemberName>) -> Vec<MemberName> {
        let rest: Vec<_> = self.sites().into_iter().filter(|site| !order.contains(site)).collect();
        order.extend(rest);
        order
    }

    fn wrong_site(
        &self,
        name: &Spanned<MemberName>,
        before: &[Spanned<MemberName>],
        key: &str,
    ) -> Option<Diagnostic> {
        let member = self.members.iter().find(|member| member.name == *name.get_ref());
        let at = |cause: String| Diagnostic::at(self.source, name.span(), cause);
        match member.map(|member| member.role) {
            None => Some(at(format!("no member is named `{name}`")).hint(self.meant(name.get_ref()))),
            Some(Role::Arbitrator) => Some(
                at(format!("`{name}` is an arbitrator and never holds tickets"))
                    .hint(format!("list only sites in `{key}`")),
            ),
            Some(Role::Site) => {
                let twice = before.iter().any(|earlier| earlier.get_ref() == name.get_ref());
                twice.then(|| at(format!("`{name}` is listed twice in `{key}`")).hint("list each site once"))
            }
        }
    }

    fn meant(&self, name: &MemberName) -> String {
        let sites = self.sites();
        match nearest(name.as_str(), sites.iter().map(MemberName::as_str)) {
            Some(near) => format!("did you mean `{near}`?"),
            None => {
                let sites: Vec<&str> = sites.iter().map(MemberName::as_str).collect();
                format!("the sites are {}", sites.join(", "))
            }
        }
    }
}
