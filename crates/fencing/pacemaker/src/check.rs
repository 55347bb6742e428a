//! Finds settings of a cluster that would keep a ticket from gating or a fence from succeeding, and suggests
//! the fixes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use sitegate_backend::drivers::pacemaker::Pacemaker;
use sitegate_backend::{CheckContext, Roster, Usage};
use sitegate_fence_client::wire::Name;
use sitegate_host::few::few;

use crate::agents::Agent;
use crate::cib::Cib;
use crate::constraints::{Constraint, Gated, READY};
use crate::error::ToolError;
use crate::service::{Chain, Scheduler};
use crate::started::NONE_READY;
use crate::timeouts::slow_start;
use crate::tools::{Tools, blocking};
use crate::version;

const UNCHECKED: &str = "Pacemaker tickets were not checked";
const UNENFORCED: &str = "no fence daemon is known to enforce deadlines";
const UNGATED: &str = "gates nothing: no constraint in the cluster names it";

/// No further ticket is simulated after this time.
const SIMULATE_FOR: Duration = Duration::from_secs(5);

/// How long Pacemaker may take, by ticket.
#[derive(Debug, Default)]
struct Times {
    stop: BTreeMap<Name, (Duration, String)>,
    start: BTreeMap<Name, (Duration, String)>,
    slow_start: Chain,
    /// Why some tickets are missing.
    gap: Option<String>,
}

impl Times {
    /// Asks for the stops of all `tickets`, and for the starts of those that are `impatient`.
    async fn ask(
        &mut self,
        tools: &Tools,
        text: String,
        tickets: &[&Name],
        impatient: &BTreeSet<&Name>,
    ) -> Result<(), ToolError> {
        let until = Instant::now() + SIMULATE_FOR;
        let scheduler = Scheduler::new(tools, text).await?;
        for (done, &ticket) in tickets.iter().enumerate() {
            if done > 0 && Instant::now() > until {
                self.gap = Some(format!("there was time for only {done} of {} tickets", tickets.len()));
                break;
            }
            self.stop
                .extend(scheduler.service(&[ticket.as_str()]).await?.stop.map(|it| (ticket.clone(), it)));
            if impatient.contains(ticket) {
                self.start.extend(scheduler.start(ticket.as_str()).await?.map(|it| (ticket.clone(), it)));
            }
        }
        Ok(())
    }
}

/// Whether a warning of the check means that a new site should not start: its fence would reset the node, or
/// miss other nodes.
#[must_use]
pub fn forbids_start(warning: &str) -> bool {
    [UNCHECKED, UNENFORCED, UNGATED].iter().any(|phrase| warning.contains(phrase))
}

/// Checks all tickets of a configuration against the cluster. Does
/// nothing without tickets.
pub(crate) fn warnings(usages: &[Usage<'_, Pacemaker>], context: CheckContext<'_>) -> Vec<String> {
    let CheckContext { roster, choose_active, .. } = context;
    let tickets: BTreeMap<Name, Name> =
        usages.iter().map(|usage| (usage.resource.clone(), usage.settings.ticket.clone())).collect();
    if tickets.is_empty() {
        return Vec::new();
    }
    let mut unsupported = None;
    let has_limit =
        |it: &&Usage<'_, Pacemaker>| it.start_within.is_some_and(|it| it != Pacemaker::START_WITHIN_MAX);
    let limited = BTreeSet::from_iter(usages.iter().filter(has_limit).map(|it| &it.settings.ticket));
    let ask = async |tools: Tools| {
        let (version, text) =
            tokio::join!(tools.stdout("cibadmin", &["--version"]), tools.stdout("cibadmin", &["-Q"]));
        // The version is known even while the cluster is down.
        unsupported = version.ok().and_then(|version| version::warning_of(&version));
        let text = text?;
        let (cib, slow_start) = Cib::parse_with(&text, slow_start)?;
        let mut times = Times { slow_start, ..Times::default() };
        let gating = Vec::from_iter(tickets.values().filter(|it| cib.gated.contains_key(it.as_str())));
        if !gating.is_empty()
            && let Err(why) = times.ask(&tools, text, &gating, &limited).await
        {
            times.gap = Some(why.to_string());
        }
        Ok((cib, times))
    };
    let (cib, times) = match blocking(ask) {
        Ok(read) => read,
        Err(why) => {
            return unsupported.into_iter().chain([format!("{UNCHECKED}: {why}")]).collect();
        }
    };
    // Reversed, so that the map keeps the first level of each resource.
    let limits: BTreeMap<&Name, Duration> =
        usages.iter().rev().filter_map(|usage| Some((usage.resource, usage.level_within?))).collect();
    let level_of =
        |resource: &Name| limits.get(resource).copied().filter(|it| *it < Pacemaker::WITHIN_ENOUGH);
    let starts: BTreeMap<&Name, Duration> =
        usages.iter().filter_map(|usage| Some((usage.resource, usage.start_within?))).collect();
    let may_be_empty =
        BTreeSet::from_iter(usages.iter().filter(|it| it.settings.allow_empty).map(|it| it.resource));
    let of_one = |(resource, ticket): (&Name, &Name)| {
        let mut found = of_ticket(&cib, ticket);
        // Keep the warning, since a misspelt constraint looks the same, but do not let it forbid a start.
        for what in found.iter_mut().filter(|what| what.contains(UNGATED) && may_be_empty.contains(resource))
        {
            *what = format!(
                "ticket {ticket} gates nothing, which `allow-empty` permits. If it should gate a resource, look for a missing or \
                 misspelt constraint: `pcs constraint ticket` or `crm configure show type:rsc_ticket`"
            );
        }
        found.extend(level_of(resource).and_then(|level| too_slow(&times, ticket, level)));
        found.extend(level_of(resource).and_then(|level| delayed(&times, ticket, level)));
        found.extend(starts.get(resource).and_then(|within| impatient(&times, ticket, *within)));
        found.extend(unready(&cib, ticket).filter(|_| roster.is_shared()));
        found.into_iter().map(|what| format!("resource {resource}: {what}")).collect::<Vec<_>>()
    };
    let levels =
        tickets.iter().filter_map(|(resource, ticket)| Some((resource, ticket, level_of(resource)?)));
    unsupported
        .into_iter()
        .chain(of_cluster(&cib))
        .chain(without_probes(&cib))
        .chain(unseen_remotes(&cib))
        .chain(nodes(&cib, roster))
        .chain(site_agent(&cib, choose_active))
        .chain(tickets.iter().flat_map(of_one))
        .chain(together(&times, levels))
        .chain(
            times
                .gap
                .iter()
                .map(|why| format!("Pacemaker's timeouts were not compared with the plans: {why}")),
        )
        .collect()
}

pub(crate) fn of_cluster(cib: &Cib) -> Option<String> {
    cib.fencing_disabled_by.map(|property| {
        format!("stonith is off in this cluster: a node that fails or is cut off is never known to be down, so the level `pacemaker` fails \
         and the next level runs: configure fence devices, then `pcs property set {property}=true` or \
         `crm configure property {property}=true`")
    })
}

/// The nodes of a cluster of several that have no fence daemon, and so keep no deadline.
pub(crate) fn without_daemon<'c>(cib: &'c Cib, roster: &Roster) -> Vec<&'c str> {
    let names = || cib.nodes.iter().filter(|node| !node.remote).map(|node| &node.name);
    let is_several = names().count() > 1;
    names().filter(|name| is_several && !roster.nodes.contains(name)).map(String::as_str).collect()
}

fn nodes(cib: &Cib, roster: &Roster) -> Option<String> {
    let without = without_daemon(cib, roster);
    (!without.is_empty()).then(|| {
        format!(
            "{UNENFORCED} on {}: if the active node dies, gated resources keep running on the other nodes \
             while another site starts them too (split brain): see docs/pacemaker-by-hand.md, `Clusters of several nodes`",
            without.join(", ")
        )
    })
}

/// Warns of the clone that runs `sitegated`.
fn site_agent(cib: &Cib, choose_active: bool) -> Option<String> {
    let cure = if choose_active {
        "When all nodes have `choose-active`, delete the clone"
    } else {
        "Set `choose-active = true` in [pacemaker] on all nodes, and then delete the clone"
    };
    cib.has_site_agent.then(|| {
        format!(
            "a clone of ocf:sitegate:site runs sitegated. Its promotion waits behind any slow action, so maintenance of the active node \
             can cost the tickets and reset the nodes. {cure}: see docs/pacemaker-by-hand.md, `Replace the clone`"
        )
    })
}

/// Warns if gated resources may start on a node that has just joined the cluster, and keeps no deadline yet.
fn unready(cib: &Cib, ticket: &Name) -> Option<String> {
    let gates = &cib.gated.get(ticket.as_str())?.gates;
    let free = gates.primitives.keys().filter(|id| cib.waiting.of(id).is_none());
    let free: Vec<&str> = free.map(String::as_str).collect();
    let first = free.first()?;
    if !cib.has_ready_node() {
        return Some(format!(
            "Pacemaker may start {} on a node that does not enforce deadlines yet, and no node reports that it does: {NONE_READY}, \
             then run the check again",
            free.join(", ")
        ));
    }
    Some(format!(
        "Pacemaker may start {} on a node that does not enforce deadlines yet: `pcs constraint location {first} rule score=-INFINITY not_defined {READY}` \
         or `crm configure location {first}-ready {first} rule -inf: not_defined {READY}`; for a member of a group or clone, name the group or \
         clone; add `role=Promoted` or `$role=Promoted` before the score if only that role needs the ticket",
        free.join(", ")
    ))
}

/// The settings that would keep the ticket from gating its resources, or a fence from proving that they are
/// stopped.
pub(crate) fn of_ticket(cib: &Cib, ticket: &Name) -> Vec<String> {
    if cib.is_shielded(ticket) {
        return Vec::new();
    }
    let Some(Gated { gates, constraints }) = cib.gated.get(ticket.as_str()) else {
        return vec![format!(
            "ticket {ticket} {UNGATED}: `pcs constraint ticket add {ticket} RESOURCE loss-policy=stop` \
             or `crm configure rsc_ticket {ticket}-req {ticket}: RESOURCE loss-policy=stop`. Until then the level `pacemaker` fails, \
             unless it has `allow-empty = true`"
        )];
    };
    let mut warnings = Vec::new();
    for constraint @ Constraint { id, unresolved, .. } in constraints {
        warnings.extend(unresolved.iter().map(|why| {
            format!("cannot tell what constraint {id} gates: {why}. The level `pacemaker` fails until you correct or delete the constraint")
        }));
        warnings.extend(unenforced(ticket, constraint));
    }
    warnings.extend(gates.primitives.keys().filter_map(|id| {
        let why = match cib.agents.get(id)? {
            Agent::Unsupported(class) => format!("it is of class {class}"),
            Agent::Bundled(bundle) if !gates.bundles.contains(bundle) => {
                format!("the containers of bundle {bundle} keep running without the ticket")
            }
            _ => return None,
        };
        Some(format!("{id} cannot be probed: {why}. The level `pacemaker` fails with `probe = true`, in maintenance mode, and while {id} is unmanaged"))
    }));
    warnings
}

/// Why a constraint may leave its resources running without the ticket.
pub(crate) fn unenforced(ticket: &Name, constraint: &Constraint) -> impl Iterator<Item = String> {
    let Constraint { id, loss_policy, ineffective, .. } = constraint;
    let ineffective = ineffective.map(|why| {
        format!("constraint {id} may leave resources running without ticket {ticket}: {why}. Correct it with `pcs cluster edit` or `crm configure edit {id}`")
    });
    (loss_policy == "freeze").then(|| freezes(ticket, constraint)).into_iter().chain(ineffective)
}

/// Warns if `start` gives up after `within`, while Pacemaker would still wait.
fn impatient(times: &Times, ticket: &Name, within: Duration) -> Option<String> {
    let (time, id) = times.start.get(ticket).filter(|(time, _)| *time > within)?;
    Some(format!(
        "{id} may take {} s to start, counting its promotion and the resources that must start first, but `start` gives the ticket up after {} s. \
         Delete `within` from `start`, so that Pacemaker's own timeouts count",
        time.as_secs(),
        within.as_secs()
    ))
}

/// Warns if the ticket's stop fits into `level` only while no slow start is under way.
fn delayed(times: &Times, ticket: &Name, level: Duration) -> Option<String> {
    let (stop, _) = times.stop.get(ticket).filter(|(stop, _)| *stop <= level)?;
    let (start, id) = times.slow_start.as_ref().filter(|(start, _)| *start + *stop > level)?;
    Some(format!(
        "{id} may take {} s to start, and Pacemaker begins no stop meanwhile. If the lease ends just then, the level `pacemaker` needs {} s, \
         but allows only {} s before the next level runs. Raise the level's limit with `sitegate ticket set --fence-within`, or lower the timeout: `pcs resource update {id} op start timeout=…`",
        start.as_secs(),
        (*start + *stop).as_secs(),
        level.as_secs()
    ))
}

/// Warns if stopping the ticket's resources may take longer than `level`, the limit of the level that waits
/// for it.
fn too_slow(times: &Times, ticket: &Name, level: Duration) -> Option<String> {
    let (time, id) = times.stop.get(ticket).filter(|(time, _)| *time > level)?;
    let stop = time.as_millis().div_ceil(1000);
    let level = level.as_secs();
    Some(format!(
        "{id} may take {stop} s to stop, counting its demotion and the resources that must stop first, but the level `pacemaker` allows only {level} s \
         before the next level runs. Raise the level's limit with `sitegate ticket set --fence-within`, or lower the timeouts: `pcs resource update {id} op stop timeout=…` or `crm configure edit {id}`"
    ))
}

fn unseen_remotes(cib: &Cib) -> Option<String> {
    let remotes =
        cib.agents.iter().filter(|(_, agent)| **agent == Agent::Remote).map(|(name, _)| name.as_str());
    let unseen: Vec<&str> = remotes.filter(|name| !cib.nodes.iter().any(|node| node.name == *name)).collect();
    (!unseen.is_empty()).then(|| {
        format!(
            "the cluster has no record of the remote nodes {}: while `crm_mon` shows one as unclean, the level `pacemaker` fails. Connect or delete them",
            unseen.join(", ")
        )
    })
}

fn without_probes(cib: &Cib) -> Option<String> {
    cib.skips_probes.then(|| {
        "enable-startup-probes is off in this cluster: Pacemaker shows a running resource as stopped once its history is lost, and the level \
         `pacemaker` can probe only its own node. Turn it on: `pcs property set enable-startup-probes=true`"
            .to_owned()
    })
}

/// Warns of tickets that delay each other. Pacemaker is idle only after it has stopped the resources of all
/// lost tickets, so each proof waits for the slowest. `levels` are the resources, with their tickets and the
/// limits of their `pacemaker` levels.
fn together<'t>(
    times: &Times,
    levels: impl Iterator<Item = (&'t Name, &'t Name, Duration)>,
) -> Option<String> {
    let slowest @ (timeout, id) = times.stop.values().max()?;
    // A ticket that is too slow by itself has its own warning.
    let short =
        levels.filter(|(_, ticket, level)| level < timeout && times.stop.get(*ticket) != Some(slowest));
    let short: Vec<&Name> = short.map(|(resource, ..)| resource).collect();
    let stop = timeout.as_secs();
    (!short.is_empty()).then(|| {
        format!(
            "{id} may take {stop} s to stop. Pacemaker does nothing else meanwhile, which delays the proof for other tickets that are lost at the same \
             time: the level `pacemaker` of {} is shorter, so the next level would run. Raise its `within` to {stop}s or more, or lower the stop timeout of {id}",
            few(short.iter())
        )
    })
}

fn freezes(ticket: &Name, Constraint { id, .. }: &Constraint) -> String {
    format!(
        "constraint {id} leaves its resources running when ticket {ticket} is lost (loss-policy freeze), so the level `pacemaker` fails: \
         `pcs constraint ticket remove {ticket} RESOURCE` and add it again with loss-policy=stop, or `crm configure edit {id}`"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::CIB;

    fn chain(seconds: u64, id: &str) -> (Duration, String) {
        (Duration::from_secs(seconds), id.to_owned())
    }

    #[test]
    fn ineffective_constraints_are_reported() {
        let (cib, [t, u]) = (Cib::parse(CIB).unwrap(), ["T", "U"].map(|name| Name::new(name).unwrap()));
        let times = Times {
            stop: [(t.clone(), chain(40, "r_a")), (u.clone(), chain(20, "r_tag"))].into(),
            ..Times::default()
        };
        let found = |ticket: &str| of_ticket(&cib, &Name::new(ticket).unwrap());
        let slow = |level| too_slow(&times, &u, Duration::from_secs(level));
        assert!(of_cluster(&cib).unwrap().contains("stonith-enabled=true"));
        assert!(found("none")[0].contains("pcs constraint ticket add none"));
        assert!(found("T")[0].contains("constraint s2"));
        assert_eq!((found("U"), slow(20)), (Vec::new(), None));
        assert!(slow(19).unwrap().contains("r_tag may take 20 s"));
        let with = |level| together(&times, [(&u, &u, level), (&t, &t, Duration::from_secs(40))].into_iter());
        assert_eq!(with(Duration::from_secs(40)), None);
        assert!(with(Duration::from_secs(39)).unwrap().contains("`pacemaker` of U is shorter"));
        assert!(unready(&cib, &Name::new("U").unwrap()).unwrap().contains("choose-active"));
        assert_eq!(site_agent(&cib, false), None);
        let mut ready = cib;
        ready.nodes[0].online = true;
        ready.nodes[0].ready = true;
        assert!(unready(&ready, &Name::new("U").unwrap()).unwrap().contains("location r_tag rule"));
        ready.waiting = ready.gated["U"].gates.clone();
        assert_eq!(unready(&ready, &Name::new("U").unwrap()), None);
    }

    #[test]
    fn slow_starts_are_compared_with_the_hook_and_the_level() {
        let ticket = crate::fixture::ticket();
        let own = BTreeMap::from([(ticket.clone(), chain(40, "db"))]);
        let times = Times { stop: own.clone(), start: own, slow_start: Some(chain(80, "other")), gap: None };
        let start = |seconds| impatient(&times, &ticket, Duration::from_secs(seconds));
        assert!(start(39).unwrap().starts_with("db may take 40 s") && start(40).is_none());
        let level = |seconds| delayed(&times, &ticket, Duration::from_secs(seconds));
        assert!(level(119).unwrap().starts_with("other may take 80 s") && level(120).is_none());
    }

    #[test]
    fn settings_that_would_fail_a_fence_are_reported() {
        for (from, to, warning) in [
            ("rsc=\"mytag\"", "rsc=\"gone\"", "cannot tell what constraint s3 gates"),
            ("rsc=\"mytag\"", "rsc=\"mytag\" rsc-role=\"Promoted\"", "not promotable"),
            ("id=\"r_tag\" class=\"ocf\"", "id=\"r_tag\" class=\"nagios\"", "r_tag cannot be probed"),
        ] {
            let cib = Cib::parse(&CIB.replace(from, to)).unwrap();
            assert!(of_ticket(&cib, &Name::new("U").unwrap())[0].contains(warning), "{warning}");
        }
        let renamed = Cib::parse(&CIB.replace("stonith-enabled", "fencing-enabled")).unwrap();
        assert!(of_cluster(&renamed).unwrap().contains("set fencing-enabled=true"));
        let clone =
            CIB.replace("<resources>", "<resources><primitive id='s' provider='sitegate' type='site'/>");
        assert!(site_agent(&Cib::parse(&clone).unwrap(), false).unwrap().contains("choose-active = true"));
        let mut cib = Cib::parse(CIB).unwrap();
        assert_eq!(unseen_remotes(&cib), None);
        cib.agents.insert("far".to_owned(), Agent::Remote);
        assert!(unseen_remotes(&cib).unwrap().contains("remote nodes far"));
        assert_eq!(without_probes(&Cib::parse(CIB).unwrap()), None);
        assert!(
            without_probes(&Cib::parse(&CIB.replace("stonith-enabled", "enable-startup-probes")).unwrap())
                .is_some()
        );
    }
}
