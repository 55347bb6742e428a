//! Asks DRBD about the resources that a ticket gates.
//!
//! The primary need not be the active node. So every deputy publishes its own answers as private node attributes, which
//! never reach the CIB, and so disturb no transition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sitegate_fence_client::replication::{Replication, Standby};
use sitegate_fence_client::wire::Name;
use tokio::sync::watch::Receiver;
use tokio::time::{Instant, sleep};

use crate::cached::Readings;
use crate::cib::Cib;
use crate::drbd::{self, PEER_OF_8, State};
use crate::error::ToolError;
use crate::gates::{GatedState, Gates};
use crate::reconcile::Known;
use crate::tools::Tools;

const PUBLISH_EVERY: Duration = Duration::from_secs(1);
/// How often a deputy reads the CIB for DRBD resources, and repeats its answers, which a restart of Pacemaker drops.
const RENEW_EVERY: Duration = Duration::from_secs(10);

/// A promotable primitive, and the name of its DRBD resource.
type Disk<'c> = (&'c str, &'c str);

/// The DRBD resources whose promotion is among `gates`, or else why there is nothing to ask.
fn disks<'c>(cib: &'c Cib, gates: &Gates) -> Result<Vec<Disk<'c>>, Replication> {
    let gated = cib.promotable.iter().filter_map(|(id, name)| Some((id, name, gates.of(id)?)));
    // A resource that is gated as a whole does not run at the standby, and so replicates nothing there.
    let disk = |(id, name, gate): (&'c String, &'c Option<String>, GatedState)| {
        name.as_deref().filter(|_| gate == GatedState::Promoted).map(|name| (id.as_str(), name))
    };
    let disks: Vec<Disk<'c>> = gated.map(disk).collect::<Option<_>>().ok_or(Replication::Opaque)?;
    if disks.is_empty() { Err(Replication::None) } else { Ok(disks) }
}

/// Whether two nodes of this cluster run the primitive `id`.
fn runs_twice(cib: &Cib, id: &str) -> bool {
    cib.nodes.iter().filter(|node| node.online && node.history_of(id).any(|it| it.state.is_some())).count()
        > 1
}

/// The names that DRBD has for the nodes of this cluster.
fn local_names(cib: &Cib, id: &str) -> Vec<String> {
    let names = cib.nodes.iter().map(|node| node.name.clone());
    names.chain(runs_twice(cib, id).then(|| PEER_OF_8.to_owned())).collect()
}

async fn events(tools: &Tools) -> Result<String, ToolError> {
    tools.stdout("drbdsetup", &["events2", "--now"]).await
}

/// Whether `gates` has DRBD resources, and no other promotable ones, and each replicates to another site.
pub(crate) async fn is_drbd_between_sites(tools: &Tools, cib: &Cib, gates: &Gates) -> bool {
    let Ok(disks) = disks(cib, gates) else { return false };
    for (id, name) in disks.into_iter().filter(|(id, _)| runs_twice(cib, id)) {
        let events = events(tools).await.unwrap_or_default();
        if !(State { name, events: &events, local: &local_names(cib, id) }).leaves_site() {
            return false;
        }
    }
    true
}

/// This node's answer. A node without DRBD's module or tools has none.
async fn here(tools: &Tools, cib: &Cib, (id, name): Disk<'_>) -> Option<Standby> {
    let events = events(tools).await.ok()?;
    let standby = State { name, events: &events, local: &local_names(cib, id) }.standby(0)?;
    if standby.behind.is_some() {
        return Some(standby);
    }
    let shown = tools.stdout("drbdsetup", &["show", "--show-defaults", name]).await;
    let age_ms = shown.ok().as_deref().and_then(drbd::notice_ms);
    Some(age_ms.map_or_else(
        || Standby::unknown(format!("`drbdsetup show {name}` does not give the timeouts")),
        |age_ms| Standby { age_ms, ..standby },
    ))
}

fn attribute((id, _): Disk<'_>) -> String {
    format!("sitegate-drbd-{id}")
}

/// A value of [`attribute`]. `attrd_updater` does not escape quotes.
fn written(Standby { behind, is_written, age_ms }: &Standby) -> String {
    let age_ms = age_ms + u64::try_from(2 * PUBLISH_EVERY.as_millis()).unwrap_or(u64::MAX);
    format!("{is_written} {age_ms} {}", behind.as_deref().unwrap_or("-"))
}

/// The node and the answer in a line such as `name="sitegate-drbd-r0" host="paris2" value="true 12500 -"`.
fn read(line: &str) -> Option<(&str, Standby)> {
    let quoted = |key: &str| Some(line.split_once(key)?.1.split_once('"')?.0);
    let mut words = quoted(" value=\"")?.splitn(3, ' ');
    let (is_written, age_ms) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    let behind = Some(words.next()?).filter(|it| *it != "-").map(str::to_owned);
    Some((quoted(" host=\"")?, Standby { behind, is_written, age_ms }))
}

/// The answers of all online nodes but `me`.
async fn elsewhere(tools: &Tools, cib: &Cib, disk: Disk<'_>, me: &str) -> Vec<Standby> {
    // The query fails if no node has the attribute.
    let listed = tools.stdout("attrd_updater", &["--name", &attribute(disk), "--query", "--all"]).await;
    let answers = listed.iter().flat_map(|it| it.lines()).filter_map(read);
    answers.filter(|(node, _)| *node != me && cib.is_online(node)).map(|(_, answer)| answer).collect()
}

/// The replication of `ticket`, at the active node. That is `me` if the cluster has deputies.
pub(crate) async fn of_ticket(tools: &Tools, cib: &Cib, ticket: &Name, me: Option<&str>) -> Replication {
    if cib.is_shielded(ticket) {
        return Replication::Shielded;
    }
    let disks = match disks(cib, &cib.gates_of(ticket)) {
        Ok(disks) => disks,
        Err(other) => return other,
    };
    let mut resources = Vec::new();
    for disk in disks {
        let mut answers = Vec::from_iter(here(tools, cib, disk).await);
        if let Some(me) = me.filter(|_| answers.iter().all(|it| !it.is_written)) {
            answers.extend(elsewhere(tools, cib, disk, me).await);
        }
        resources.push(drbd::of_nodes(disk.1, answers));
    }
    drbd::of_resources(resources).map_or(Replication::None, Replication::Drbd)
}

/// A deputy's task.
pub(crate) async fn publish(tools: Tools, readings: Arc<Readings>, mut known: Receiver<Known>) {
    while known.wait_for(|known| !known.tickets.is_empty()).await.is_ok() {
        let (until, mut published) = (Instant::now() + RENEW_EVERY, BTreeMap::new());
        let tickets = Vec::from_iter(known.borrow().tickets.values().cloned());
        let cib = readings.cib().await.unwrap_or_default();
        let all =
            Vec::from_iter(tickets.iter().flat_map(|it| disks(&cib, &cib.gates_of(it)).unwrap_or_default()));
        while Instant::now() < until {
            for disk in &all {
                let value = here(&tools, &cib, *disk).await.as_ref().map_or("-".to_owned(), written);
                let update = ["--private", "--name", &attribute(*disk), "--update", &value];
                if published.get(disk) != Some(&value) && tools.stdout("attrd_updater", &update).await.is_ok()
                {
                    published.insert(*disk, value);
                }
            }
            sleep(if all.is_empty() { RENEW_EVERY } else { PUBLISH_EVERY }).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_promotion_of_drbd_can_be_asked() {
        let promotable = [("disk".to_owned(), Some("r0".to_owned())), ("pg".to_owned(), None)].into();
        let cib = Cib { promotable, ..Cib::default() };
        let of = |gates| disks(&cib, &Gates::parse(gates));
        assert_eq!(of("disk:promoted web"), Ok(vec![("disk", "r0")]));
        assert_eq!(of("web"), Err(Replication::None));
        for gates in ["disk", "pg:promoted", "disk:promoted pg:promoted"] {
            assert_eq!(of(gates), Err(Replication::Opaque), "{gates}");
        }
    }

    #[test]
    fn an_answer_is_older_once_it_has_passed_through_pacemaker() {
        for behind in [None, Some("DRBD resource r0 is not connected".to_owned())] {
            let answer = Standby { behind, is_written: true, age_ms: 10_500 };
            let line = format!(r#"name="sitegate-drbd-disk" host="paris2" value="{}""#, written(&answer));
            assert_eq!(read(&line), Some(("paris2", Standby { age_ms: 12_500, ..answer })));
        }
        assert_eq!(read(r#"name="sitegate-drbd-disk" host="paris2" value="-""#), None);
    }
}
