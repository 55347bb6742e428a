//! Puts running resources under a ticket, and takes them out again, without stopping them (docs/dev/internals.md,
//! "Adopting a cluster").
//!
//! While a ticket is *shielded*, its constraints name an interim ticket that is granted by hand. Sitegate can then grant,
//! revoke and fence its own ticket without any effect. The CIB holds all that an undo needs, and each step can be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use sitegate_backend::cluster::host_name;

pub mod booth;
mod edits;
mod reading;
mod store;

pub use reading::Subject;
use reading::{Reading, interim};
use store::Store;

use crate::check::of_cluster;
use crate::gates::GatedState;
use crate::replication::is_drbd_between_sites;
use crate::service::{Chain, Scheduler};
use crate::timeouts::slow_start;
use crate::tools::blocking;
use crate::view::Resource;

/// How long the nodes may take to report that they keep the deadlines.
const READY_WITHIN: Duration = Duration::from_secs(60);
const POLL_EVERY: Duration = Duration::from_millis(300);

/// A cluster, as one of its nodes sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Description {
    /// The name of that node.
    pub here: String,
    /// The name of its host.
    #[serde(default)]
    pub host: String,
    /// The tickets that no constraint names.
    #[serde(default)]
    pub ungated: BTreeSet<String>,
    /// The tickets that gate the promotion of DRBD resources with a peer at another site, and of no others.
    #[serde(default)]
    pub with_drbd: BTreeSet<String>,
    /// All nodes, each with its address in Corosync. Remote nodes are left out.
    pub nodes: BTreeMap<String, Option<String>>,
    /// The nodes that Pacemaker has fenced, or that have left cleanly.
    #[serde(default)]
    pub down: BTreeSet<String>,
    /// The longest stop of the tickets' services in seconds, and the resource that stops last.
    pub slowest_stop: Option<(u64, String)>,
    /// The longest start that exceeds the default timeout, in seconds, and its resource. No stop begins while it runs.
    pub slow_start: Option<(u64, String)>,
}

/// The effect that adopting one ticket would have on this cluster.
#[derive(Debug, Default)]
pub struct Findings {
    /// Whether the resources run here, or the ticket is granted here.
    pub is_active: bool,
    /// Whether an earlier command has left the ticket shielded.
    pub is_shielded: bool,
    /// How many nodes the cluster has.
    pub nodes: usize,
    /// The changes, each worded to follow "will".
    pub steps: Vec<String>,
    /// The faults that would keep a failover from working.
    pub warnings: Vec<String>,
    /// The faults that the user has to correct first.
    pub obstacles: Vec<String>,
}

/// Describes this host's cluster.
///
/// # Errors
/// Pacemaker does not answer, or lacks one of the resources.
pub fn describe(subjects: &[Subject]) -> io::Result<Description> {
    let store = Store::live();
    let here = store.run("crm_node", &["-n"], "")?.trim().to_owned();
    let addresses =
        ring_addresses(&store.run("corosync-cmapctl", &["nodelist.node."], "").unwrap_or_default());
    let stop = slowest_stop(subjects)?;
    store.read(|reading| {
        let seconds =
            |(time, id): (Duration, String)| (time.as_secs() + u64::from(time.subsec_nanos() > 0), id);
        let is_ungated =
            |it: &String| [it, &interim(it)].iter().all(|it| !reading.cib.gated.contains_key(*it));
        Ok(Description {
            here,
            host: host_name(),
            ungated: BTreeSet::from_iter(subjects.iter().map(|it| it.ticket.clone()).filter(is_ungated)),
            with_drbd: with_drbd(reading, subjects)?,
            nodes: reading.nodes().map(|(_, name)| (name.to_owned(), addresses.get(name).cloned())).collect(),
            down: reading.nodes().map(|(_, name)| name.to_owned()).filter(|it| reading.is_down(it)).collect(),
            slowest_stop: stop.map(seconds),
            slow_start: slow_start(&reading.index).map(seconds),
        })
    })
}

fn with_drbd(reading: &Reading<'_, '_>, subjects: &[Subject]) -> io::Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    for subject in subjects {
        let gates = reading.gated(subject)?.gates;
        let asked = blocking(async |tools| Ok(is_drbd_between_sites(&tools, &reading.cib, &gates).await));
        found.extend(asked.map_err(io::Error::other)?.then(|| subject.ticket.clone()));
    }
    Ok(found)
}

/// How long the cluster may take if it loses all of these tickets at once, after their adoption.
fn slowest_stop(subjects: &[Subject]) -> io::Result<Chain> {
    if subjects.is_empty() {
        return Ok(None);
    }
    let copy = Store::live().copy()?;
    let ties = copy.read(|reading| {
        subjects.iter().map(|it| edits::as_if_tied(reading, it)).collect::<io::Result<Vec<_>>>()
    })?;
    copy.apply(&Vec::from_iter(ties.into_iter().filter(|it| !it.steps.is_empty())))?;
    let (text, tickets) = (
        copy.text()?,
        Vec::from_iter(subjects.iter().flat_map(|it| [it.ticket.clone(), interim(&it.ticket)])),
    );
    let lost = Vec::from_iter(tickets.iter().map(String::as_str));
    blocking(async |tools| Ok(Scheduler::new(&tools, text).await?.service(&lost).await?.stop))
        .map_err(io::Error::other)
}

/// The first address of each node, from lines such as `nodelist.node.0.name (str) = paris1`.
fn ring_addresses(listed: &str) -> BTreeMap<String, String> {
    let value = |key: &str| listed.lines().find_map(|line| Some(line.strip_prefix(key)?.split_once("= ")?.1));
    let node = |index: usize| {
        let address = value(&format!("nodelist.node.{index}.ring0_addr "))?;
        Some((
            value(&format!("nodelist.node.{index}.name ")).unwrap_or(address).to_owned(),
            address.to_owned(),
        ))
    };
    (0..).map_while(node).collect()
}

/// Tries the adoption on a copy of the CIB. The ticket's plan may be `in_force` here already.
///
/// # Errors
/// Pacemaker does not answer, or lacks the resource.
pub fn survey(subject: &Subject, in_force: bool) -> io::Result<Findings> {
    let (mut found, gates, ready, edits) = Store::live().read(|reading| {
        let Reading { cib, .. } = reading;
        let edits = edits::gate(reading, subject, in_force)?;
        let mut found = Findings {
            is_active: reading.is_active(subject)?,
            is_shielded: cib.shielded.contains(&subject.ticket),
            nodes: reading.nodes().count(),
            steps: edits.iter().flat_map(|it| it.steps.clone()).collect(),
            warnings: Vec::from_iter(of_cluster(cib)),
            ..Findings::default()
        };
        // The workstation decides whether it can do without a node that is known to be down.
        let offline = reading.nodes().filter(|(_, name)| !cib.is_online(name) && !reading.is_down(name));
        found
            .obstacles
            .extend(offline.map(|(_, name)| format!("node {name} is offline: start the cluster there")));
        found.obstacles.extend((!cib.has_quorum).then(|| "the cluster has no quorum".to_owned()));
        found
            .obstacles
            .extend(cib.has_maintenance_mode.then(|| "the cluster is in maintenance-mode".to_owned()));
        Ok((found, reading.gated(subject)?.gates, edits::as_if_ready(reading), edits))
    })?;
    let copy = Store::live().copy()?;
    let before = copy.simulate()?;
    let granted = [edits::as_if_granted(&subject.ticket)];
    copy.apply(&[ready])?;
    found.is_active.then(|| copy.apply(&granted)).transpose()?;
    let after = copy.apply(&edits).and_then(|()| copy.simulate())?;
    found.obstacles.extend(after.disturbed_since(&before).map(|id| {
        format!(
            "the constraints would stop or move {id}; set this cluster up by hand (docs/pacemaker-by-hand.md)"
        )
    }));
    if !found.is_active {
        let after = copy.apply(&granted).and_then(|()| copy.simulate())?;
        found.warnings.extend(gates.primitives.iter().filter_map(|(id, state)| after.why_not(id, *state)));
    }
    Ok(found)
}

/// Makes the resources run without `ticket`. Unless its plan is `in_force`, the earlier grant is cleared.
///
/// # Errors
/// Pacemaker refuses a change.
pub fn shield(ticket: &str, in_force: bool) -> io::Result<()> {
    let store = Store::live();
    store.apply(&store.read(|reading| Ok(edits::shield(reading, ticket, in_force)))?)
}

/// Ties the resources to their ticket. A shielded ticket must be granted by sitegate.
///
/// # Errors
/// The resources would stop, or Pacemaker refuses a change.
pub fn gate(subject: &Subject, in_force: bool) -> io::Result<()> {
    let store = Store::live();
    let decide = |reading: &Reading<'_, '_>| {
        let edits = edits::gate(reading, subject, in_force)?;
        let is_at_risk = edits.iter().any(|it| !it.steps.is_empty()) && reading.is_active(subject)?;
        Ok((edits, reading.unready_node().filter(|_| is_at_risk)))
    };
    let until = Instant::now() + READY_WITHIN;
    loop {
        match store.read(decide)? {
            (edits, None) => return store.apply(&edits),
            (_, Some(node)) if Instant::now() > until => {
                let text =
                    format!("{node} does not keep the deadlines: see `journalctl -u sitegate-deputy` there");
                return Err(io::Error::other(text));
            }
            _ => std::thread::sleep(POLL_EVERY),
        }
    }
}

/// Tests that the cluster runs all that it would run without sitegate.
///
/// # Errors
/// The constraints keep a resource from running, or Pacemaker does not answer.
pub fn prove(ticket: &str) -> io::Result<()> {
    let copy = Store::live().copy()?;
    let gated = copy.simulate()?;
    copy.apply(&copy.read(|reading| Ok(edits::shield(reading, ticket, true)))?)?;
    copy.apply(&copy.read(|reading| edits::ungate(reading, ticket))?)?;
    let free = copy.simulate()?;
    let is_lost = |id: &str, state| free.any(id, state) && !gated.any(id, state);
    let lost =
        free.instances.keys().find(|id| is_lost(id, |it| it.active) || is_lost(id, Resource::is_promoted));
    lost.map_or(Ok(()), |id| {
        Err(io::Error::other(format!("{id} cannot run under the ticket {ticket}; see `crm_mon -1r`")))
    })
}

/// Removes what [`gate`] has added. Shielded resources keep running, and others cannot start.
///
/// # Errors
/// A resource would start or stop, or Pacemaker refuses a change.
pub fn ungate(ticket: &str) -> io::Result<()> {
    try_ungate(ticket)?;
    let store = Store::live();
    store.apply(&store.read(|reading| edits::ungate(reading, ticket))?)
}

/// Like [`ungate`], for a shielded ticket that stays so. A node that returns with the plan in force then stops nothing.
///
/// # Errors
/// As [`ungate`].
pub fn untie(ticket: &str) -> io::Result<()> {
    let store = Store::live();
    let untie = |reading: &Reading<'_, '_>| {
        Ok(reading.cib.shielded.contains(ticket).then(|| edits::delete_added(reading, ticket, &edits::ADDED)))
    };
    store.read(untie)?.map_or_else(|| ungate(ticket), |edits| store.apply(&edits))
}

/// Tries [`ungate`] on a copy of the CIB, unless the ticket is shielded.
///
/// # Errors
/// A resource would start or stop, now or once a node is available.
pub fn try_ungate(ticket: &str) -> io::Result<()> {
    let copy = Store::live().copy()?;
    let (placements, edits, tied) = copy.read(|reading| {
        let tied = edits::tied(reading, ticket).into_iter().map(|(id, state)| (id.to_owned(), state));
        let placements = edits::delete_added(reading, ticket, &["rsc_location"]);
        Ok((placements, edits::ungate(reading, ticket)?, Vec::from_iter(tied)))
    })?;
    if tied.is_empty() {
        return Ok(());
    }
    // The rules for nodes also hold back members of a group that need no ticket, so they are no part of the comparison.
    let before = copy.apply(&placements).and_then(|()| copy.simulate())?;
    let after = copy.apply(&edits).and_then(|()| copy.simulate())?;
    let stopped = tied.iter().filter(|(_, state)| *state == GatedState::Running);
    let members = stopped.filter_map(|(id, _)| after.members.get(id)).flatten().map(String::as_str);
    let enabled = members.filter(|id| after.any(id, |it| !it.disabled && it.bundle.is_none()));
    if let Some(id) = enabled.chain(before.disturbed_since(&after)).next() {
        return Err(io::Error::other(format!(
            "{id} would start here without its ticket: give it a target-role of its own, in place of a template's or a shared one"
        )));
    }
    after.disturbed_since(&before).next().map_or(Ok(()), |id| {
        Err(io::Error::other(format!(
            "{id} would stop here: it shares its target-role with a gated resource"
        )))
    })
}

/// The attributes that `ticket` had in the CIB before sitegate came, such as those of booth's `geostore`.
///
/// # Errors
/// Pacemaker does not answer.
pub fn attributes(ticket: &str) -> io::Result<BTreeMap<String, String>> {
    Store::live().read(|reading| {
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        Ok(reading.foreign_state(ticket).into_iter().map(owned).collect())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_a_name_is_known_by_its_address() {
        let listed = "nodelist.node.0.name (str) = a\nnodelist.node.0.ring0_addr (str) = 10.0.0.1\nnodelist.node.1.ring0_addr (str) = b\n";
        let expected =
            [("a", "10.0.0.1"), ("b", "b")].map(|(name, address)| (name.to_owned(), address.to_owned()));
        assert_eq!(ring_addresses(listed), expected.into());
    }
}
