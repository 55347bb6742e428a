//! The configuration as the protocol takes it: numbers for names, spans for durations.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sitegate_config::{Configuration, Formation, MemberName, Terms, timing};
use sitegate_protocol::{
    Conditions, Drift, LocalTicket, MemberId, Membership, Plans, Role, Settings, Span, Table, Takeover,
    TicketName, TicketSettings, Timing, Twice, WithoutQuorum,
};

use crate::state::live::Live;

/// How long a site declines a ticket after its health check has failed, if member.toml has no setting for the
/// ticket.
const CHECK_HOLD_DEFAULT: Duration = Duration::from_secs(600);

/// Maps member numbers to names and roles. It follows the membership as soon as the protocol reports one.
#[derive(Debug)]
pub struct Names {
    me: MemberId,
    by_id: Live<BTreeMap<MemberId, Named>>,
}

#[derive(Clone, Debug)]
struct Named {
    name: MemberName,
    role: Role,
    is_current: bool,
}

impl Names {
    /// The members of `configuration`.
    #[must_use]
    pub fn of(configuration: &Configuration) -> Self {
        let named = |member: &sitegate_config::Member| {
            (
                member.member_id(),
                Named { name: member.name.clone(), role: member.role.into(), is_current: true },
            )
        };
        let members = configuration.formation.members.iter().chain([configuration.me()]);
        let names =
            Self { me: configuration.me().member_id(), by_id: Live::new(members.map(named).collect()) };
        configuration.committed().membership.iter().for_each(|membership| names.follow(membership));
        names
    }

    /// From now on the members are those of `membership`.
    pub(crate) fn follow(&self, membership: &Membership) {
        let mut by_id = BTreeMap::clone(&self.by_id.get());
        by_id.values_mut().for_each(|named| named.is_current = false);
        let current = membership.members.iter().map(|(id, entry)| (id, &entry.profile));
        by_id.extend(current.chain(&membership.retired).filter_map(|(id, profile)| {
            let is_current = membership.members.contains_key(id);
            Some((*id, Named { name: profile.name.parse().ok()?, role: profile.role, is_current }))
        }));
        self.by_id.swap(by_id);
    }

    /// This member's number.
    #[must_use]
    pub const fn me(&self) -> MemberId {
        self.me
    }

    /// The name of member `id`, also of a retired one; or `member 7` for a number that the formation never
    /// had.
    #[must_use]
    pub fn name(&self, id: MemberId) -> String {
        self.by_id.get().get(&id).map_or_else(|| format!("member {id}"), |named| named.name.to_string())
    }

    /// The number of the current member of that name.
    #[must_use]
    pub fn id(&self, name: &str) -> Option<MemberId> {
        self.all().find(|(_, known)| known.as_str() == name).map(|(id, _)| id)
    }

    /// The role of member `id`, also of a retired one.
    #[must_use]
    pub fn role(&self, id: MemberId) -> Option<Role> {
        self.by_id.get().get(&id).map(|named| named.role)
    }

    /// The current members, by number.
    pub fn all(&self) -> impl Iterator<Item = (MemberId, MemberName)> + use<> {
        let by_id = BTreeMap::clone(&self.by_id.get());
        by_id.into_iter().filter(|(_, named)| named.is_current).map(|(id, named)| (id, named.name))
    }

    /// The current members but this one.
    pub fn others(&self) -> impl Iterator<Item = (MemberId, MemberName)> {
        self.all().filter(|(id, _)| *id != self.me)
    }

    /// Names instead of numbers, in the same order.
    pub fn list<'n>(&self, ids: impl IntoIterator<Item = &'n MemberId>) -> Vec<String> {
        ids.into_iter().map(|id| self.name(*id)).collect()
    }
}

/// A ticket's fence plans as they are in force at this site, whatever the files contain by now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fencing {
    /// The longest that the plans take.
    pub within: Duration,
    /// Whether another node of the site may use a longer plan.
    pub unconfirmed: bool,
    /// Whether the fence plans concern only this host.
    pub is_local: bool,
    /// Whether an error of the configuration voids their receipts.
    pub is_void: bool,
    /// The resource's `failover-after`.
    pub failover_after: Option<Duration>,
}

impl Fencing {
    /// How the fence plans fit a ticket's `acquire-after`; `None` if its takeover does not depend on that.
    #[must_use]
    pub fn budget(self, terms: &Terms, formation: &Formation) -> Option<timing::FencingBudget> {
        (terms.takeover == sitegate_config::Takeover::Timed)
            .then(|| timing::FencingBudget::new(terms.acquire_after, self.within, formation.max_clock_drift))
    }
}

/// The tickets that the fence daemon, with the plans `in_force`, might still be fencing here when another
/// site takes them over, each with a sentence about it.
#[must_use]
pub fn late_plans(
    formation: &Formation,
    in_force: &BTreeMap<TicketName, Fencing>,
) -> BTreeMap<TicketName, String> {
    let late = formation.tickets.iter().filter_map(
        |(name, terms)| {
            let budget = in_force.get(name)?.budget(terms, formation)?;
            let text = || format!(
                "ticket {name}: the fence plan loaded in sitegate-fenced takes up to {} ms with its margin, but \
                 acquire-after allows {} ms: this site will not acquire the ticket, and a lease that it already holds keeps a longer acquire-after; reload \
                 sitegate-fenced with a shorter plan on every node, or raise acquire-after to {} ms or more on every member",
                budget.needed.as_millis(),
                budget.available.as_millis(),
                budget.acquire_after_min.as_millis()
            );
            (!budget.holds()).then(|| (name.clone(), text()))
        },
    );
    late.collect()
}

/// The protocol's settings. `runnable` are the tickets that this site's fence daemon knows, once it has
/// reported them: only those can be armed here.
#[must_use]
pub fn settings(configuration: &Configuration, runnable: Option<&BTreeMap<TicketName, Fencing>>) -> Settings {
    let formation = &configuration.formation;
    Settings {
        me: configuration.me().member_id(),
        members: roles(formation),
        membership: configuration.committed().membership.clone(),
        version: configuration.version(),
        timing: timing(formation),
        trust_disk: formation.trust_disk,
        tickets: tickets(formation),
        dependencies: Arc::clone(&formation.dependencies),
        local: local_tickets(configuration, runnable),
    }
}

/// The members, by number.
#[must_use]
pub fn roles(formation: &Formation) -> BTreeMap<MemberId, Role> {
    formation.members.iter().map(|member| (member.member_id(), member.role.into())).collect()
}

/// The timers that must be equal on all members.
#[must_use]
pub fn timing(formation: &Formation) -> Timing {
    Timing {
        heartbeat: span(formation.heartbeat),
        drift: Drift::from_ppm(formation.max_clock_drift.ppm())
            .expect("the configuration allows far less drift than the protocol"),
        rtt_max: span(formation.rtt_max),
        commit_max: span(timing::COMMIT_MAX),
        recovery_wait: span(formation.recovery_wait),
    }
}

/// [`Timing::failover_max`] for a ticket of `formation` with these terms.
#[must_use]
pub fn failover_max(formation: &Formation, terms: &Terms, still_sends: bool, rank: usize) -> Duration {
    let expire = span(terms.expire);
    let acquire_after = span(terms.acquire_after);
    let worst =
        timing(formation).failover_max(expire, acquire_after, still_sends, rank, formation.tickets.len());
    Duration::from_nanos(worst.as_nanos())
}

/// The settings of all tickets.
#[must_use]
pub fn tickets(formation: &Formation) -> Table<TicketName, Arc<TicketSettings>> {
    let mut last: Option<(&Arc<Terms>, Arc<TicketSettings>)> = None;
    let tickets = formation.tickets.iter().map(|(name, terms)| {
        last.take_if(|(before, _)| *before != terms);
        let (_, settings) = last.get_or_insert_with(|| (terms, Arc::new(ticket_settings(terms, formation))));
        (name.clone(), Arc::clone(settings))
    });
    tickets.collect()
}

/// Converts a duration for the protocol. It saturates at 584 years.
#[must_use]
pub fn span(duration: Duration) -> Span {
    Span::from_nanos(sitegate_host::clock::duration_ns(duration))
}

fn ticket_settings(terms: &Terms, formation: &Formation) -> TicketSettings {
    TicketSettings {
        expire: span(terms.expire),
        acquire_after: span(terms.acquire_after),
        takeover: match terms.takeover {
            sitegate_config::Takeover::Timed => Takeover::Timed,
            sitegate_config::Takeover::Confirmed => Takeover::Confirmed,
        },
        order: terms
            .order
            .iter()
            .filter_map(|site| formation.member(site))
            .map(sitegate_config::Member::member_id)
            .collect(),
        without_quorum: match terms.without_quorum {
            sitegate_config::WithoutQuorum::Stop => WithoutQuorum::Stop,
            sitegate_config::WithoutQuorum::RunIfAlone => WithoutQuorum::RunIfAlone,
            sitegate_config::WithoutQuorum::Run => WithoutQuorum::Run,
        },
        failback: terms.failback,
        takeover_limit: terms.takeover_limit.get(),
        conditions: conditions(terms, formation),
        manual: terms.manual.map(|twice| match twice {
            sitegate_config::GrantedTwice::Fence => Twice::Fence,
            sitegate_config::GrantedTwice::Alarm => Twice::Alarm,
        }),
    }
}

fn conditions(terms: &Terms, formation: &Formation) -> Option<Arc<Conditions>> {
    let never = terms
        .never
        .iter()
        .filter_map(|site| formation.member(site))
        .map(sitegate_config::Member::member_id)
        .collect();
    let conditions = Conditions { never, prerequisites: terms.prerequisites.clone() };
    (conditions != Conditions::default()).then(|| Arc::new(conditions))
}

fn local_tickets(
    configuration: &Configuration,
    runnable: Option<&BTreeMap<TicketName, Fencing>>,
) -> Table<TicketName, LocalTicket> {
    if configuration.me().role == sitegate_config::Role::Arbitrator {
        return Table::new();
    }
    let of = |name: &TicketName, terms: &Terms| {
        let written = configuration.local.tickets.get(name);
        let check = written.and_then(|ticket| ticket.before_acquire.as_ref()).map(|hook| span(hook.within));
        // A ticket that could not be fenced in time, or with proof, gets a check that always fails.
        let fencing = runnable.and_then(|runnable| runnable.get(name));
        let budget = fencing.and_then(|fencing| fencing.budget(terms, &configuration.formation));
        let need = budget.filter(|budget| !budget.holds()).map(|budget| span(budget.acquire_after_min));
        let is_void = fencing.is_some_and(|fencing| fencing.is_void);
        LocalTicket {
            check: check.or((need.is_some() || is_void).then_some(Span::ZERO)),
            check_repeats: written.is_some_and(sitegate_config::LocalTicket::repeats_before_acquire),
            plans: Plans {
                need: need.unwrap_or_default(),
                unconfirmed: fencing.is_none_or(|fencing| fencing.unconfirmed),
                is_local: fencing.is_some_and(|fencing| fencing.is_local),
                is_void,
            },
            failover_after: fencing.and_then(|fencing| fencing.failover_after).map(span),
            check_hold: span(written.map_or(CHECK_HOLD_DEFAULT, |ticket| ticket.check_hold)),
        }
    };
    let known = configuration.formation.tickets.iter().map(|(name, terms)| (name.clone(), of(name, terms)));
    let mut local: Table<TicketName, LocalTicket> =
        known.filter(|(name, _)| runnable.is_none_or(|runnable| runnable.contains_key(name))).collect();
    // A follower is fenced within its leaders' `acquire-after`, so they need as much time as it does.
    let late = local.unordered().filter(|(_, ticket)| ticket.plans.need > Span::ZERO);
    for (name, need) in late.map(|(name, ticket)| (name.clone(), ticket.plans.need)).collect::<Vec<_>>() {
        for leader in configuration.formation.dependencies.leaders(&name) {
            local.get_mut(leader).into_iter().for_each(|led| led.plans.need = led.plans.need.max(need));
        }
    }
    local
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::example::configuration;

    #[test]
    fn site_takes_only_tickets_that_its_fence_daemon_knows() {
        let hooks = "[ticket.db]\nbefore-acquire = { command = [\"/ready\"], within = \"5s\" }\n";
        let configuration = configuration("paris", hooks);
        let db = TicketName::new("db").unwrap();
        let all = settings(&configuration, None);
        assert_eq!(all.local.len(), 2);
        let web = all.local.keys().find(|name| **name != db).unwrap();
        assert_eq!((all.local[&db].check, all.local[web].check), (Some(Span::from_secs(5)), None));
        let some = settings(
            &configuration,
            Some(&BTreeMap::from([(
                db.clone(),
                Fencing {
                    within: Duration::ZERO,
                    unconfirmed: false,
                    is_local: true,
                    is_void: false,
                    failover_after: None,
                },
            )])),
        );
        assert_eq!(some.local.keys().collect::<Vec<_>>(), [&db]);
        assert_eq!(some.tickets, all.tickets);
        assert_eq!(all.tickets[&db].order, [MemberId::new(2).unwrap(), MemberId::new(1).unwrap()]);
    }

    #[test]
    fn ticket_with_too_slow_a_plan_fails_its_check() {
        let db = TicketName::new("db").unwrap();
        let late = BTreeMap::from([(
            db.clone(),
            Fencing {
                within: Duration::from_secs(3600),
                unconfirmed: false,
                is_local: true,
                is_void: false,
                failover_after: None,
            },
        )]);
        let settings = settings(&configuration("paris", ""), Some(&late));
        assert_eq!(settings.local[&db].check, Some(Span::ZERO));
        assert!(settings.local[&db].plans.need > Span::from_secs(3600));
    }

    #[test]
    fn an_arbitrator_runs_nothing() {
        let arbitrator = settings(&configuration("tiebreak", ""), None);
        assert!(arbitrator.local.is_empty() && arbitrator.tickets.len() == 2);
        assert_eq!(arbitrator.majority(), 2);
    }
}
