//! The resource that runs booth's daemon. Its grants stay in the CIB when it stops.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use sitegate_host::clock::unix_ms;

use super::edits::{Action, Edit};
use super::reading::Reading;
use super::store::Store;
use crate::index::children;
use crate::simulation::Simulation;
use crate::view::Resource;

mod ties;

/// How long Pacemaker may take to start booth, behind whatever else it is doing.
const START_WITHIN: &str = "300s";

/// The resources that run booth with the configuration `instance`.
fn resources(reading: &Reading<'_, '_>, instance: &str) -> Vec<String> {
    let all = reading.index.all("primitive").filter(|(_, it)| it.attribute("type") == Some("booth-site"));
    let own = all.filter(|(_, primitive)| {
        let mut named =
            children(*primitive, "instance_attributes").flat_map(|set| reading.index.values(set, "config"));
        let name =
            Path::new(named.next().unwrap_or("booth")).file_name().unwrap_or_default().to_string_lossy();
        name.trim_suffix(".conf") == instance
    });
    own.map(|(id, _)| id.to_owned()).collect()
}

/// The changes that replacing booth makes in a cluster.
#[derive(Debug, Default)]
pub struct Changes {
    /// The resources that are disabled.
    pub resources: Vec<String>,
    /// The orders and colocations from which booth is removed. Whatever they tie to it could never start again.
    pub constraints: Vec<String>,
}

fn switch(store: &Store, instance: &str, is_enabled: bool) -> io::Result<Changes> {
    let (changes, edits) = store.read(|reading| {
        let resources = resources(reading, instance);
        let role = (!is_enabled).then_some("Stopped");
        let roles = resources.iter().map(|id| Edit::from(Action::TargetRole { resource: id.clone(), role }));
        // No constraint may name booth while it is disabled.
        let (constraints, edits) = if is_enabled {
            (Vec::new(), Vec::from_iter(roles.chain(ties::restore(reading, &resources, "rsc_colocation"))))
        } else {
            let (constraints, edits) = ties::remove(reading, &resources);
            (constraints, Vec::from_iter(edits.into_iter().chain(roles)))
        };
        Ok((Changes { resources, constraints }, edits))
    })?;
    store.apply(&edits).map(|()| changes)
}

/// Tries [`set_enabled`] on a copy of the CIB.
///
/// # Errors
/// Pacemaker does not answer, or another resource would stop with booth, or could not start without it.
pub fn survey(instance: &str) -> io::Result<Changes> {
    let copy = Store::live().copy()?;
    let (before, cold_before) = (copy.simulate()?, copy.simulate_cold_start()?);
    let changes = switch(&copy, instance, false)?;
    let (after, cold_after) = (copy.simulate()?, copy.simulate_cold_start()?);
    let is_other = |id: &&str| !changes.resources.iter().any(|it| it == id);
    let has = |it: &Simulation, id: &str| (it.any(id, |it| it.active), it.any(id, Resource::is_promoted));
    let mut lost = cold_before
        .instances
        .keys()
        .map(String::as_str)
        .filter(|id| has(&cold_after, id) < has(&cold_before, id));
    let stopped = after.disturbed_since(&before).find(is_other).map(|id| {
        format!("{id} would stop or move without booth: take it out of booth's group, or give it stickiness")
    });
    match stopped.or_else(|| {
        lost.find(is_other)
            .map(|id| format!("{id} could not start without booth: take it out of booth's group"))
    }) {
        Some(why) => Err(io::Error::other(why)),
        None => Ok(changes),
    }
}

/// Disables the resources and removes their constraints, or enables them and restores their colocations. It does not wait.
///
/// # Errors
/// Pacemaker refuses a change.
pub fn set_enabled(instance: &str, is_enabled: bool) -> io::Result<()> {
    switch(&Store::live(), instance, is_enabled).map(drop)
}

/// Restores the orders once booth runs. An order after a resource that has yet to start would restart the service.
///
/// # Errors
/// Booth does not start, or Pacemaker refuses a change.
pub fn restore_orders(instance: &str) -> io::Result<()> {
    let store = Store::live();
    let (booth, edits) = store.read(|reading| {
        let booth = resources(reading, instance);
        let edits = ties::restore(reading, &booth, "rsc_order");
        Ok((booth, edits))
    })?;
    if edits.is_empty() {
        return Ok(());
    }
    store.run("crm_resource", &["--wait", "--timeout", START_WITHIN], "")?;
    let idle = store.simulate()?;
    match booth.iter().find(|id| !idle.any(id, |it| it.active)) {
        Some(id) => Err(io::Error::other(format!(
            "{id} does not start, so the orders that name it are not restored; its meta attributes have them"
        ))),
        None => store.apply(&edits),
    }
}

/// Extends each lease that the CIB knows of by its length in `leases`. Booth would revoke one that has ended while it was stopped.
///
/// # Errors
/// Pacemaker refuses the change.
pub fn extend_leases(leases: &BTreeMap<String, Duration>) -> io::Result<()> {
    let store = Store::live();
    store.apply(&store.read(|reading| {
        let has_owner =
            |ticket| reading.state(ticket).and_then(|it| it.attribute("owner")).is_some_and(|it| it != "-1");
        let extend = |(ticket, lease): (&String, &Duration)| {
            let xml =
                format!(r#"<ticket_state id="{ticket}" expires="{}"/>"#, unix_ms() / 1000 + lease.as_secs());
            Edit::from(Action::Merge { path: format!("//ticket_state[@id='{ticket}']"), xml })
        };
        Ok(Vec::from_iter(leases.iter().filter(|(ticket, _)| has_owner(ticket)).map(extend)))
    })?)
}

/// Whether the CIB has granted one of `tickets`.
///
/// # Errors
/// Pacemaker does not answer.
pub fn holds_any(tickets: &BTreeMap<String, Duration>) -> io::Result<bool> {
    Store::live().read(|reading| Ok(tickets.keys().any(|it| reading.is_granted(it))))
}
