//! Reads from DRBD whether the other site has this site's writes (docs/drbd.md). No I/O.
//!
//! The promotion score does not tell: a secondary that is cut off calls itself up to date, in DRBD 9 the score falls when
//! any node is down, and `adjust_master_score` changes the numbers.

use std::collections::BTreeMap;

use roxmltree::Node;
use sitegate_backend::cluster::node_of;
use sitegate_fence_client::replication::Standby;

use crate::index::Index;

/// The name of the only connection in DRBD 8.4.
pub(crate) const PEER_OF_8: &str = "peer";
/// The states of replication in which the peer gets every write. In `Ahead`, it stays connected and does not.
const REPLICATING: [&str; 3] = ["Established", "VerifyS", "VerifyT"];

/// The promotable primitives, each with the name of its DRBD resource if `ocf:linbit:drbd` runs it.
pub(crate) fn promotable<'a, 'input>(index: &Index<'a, 'input>) -> BTreeMap<String, Option<String>> {
    let resource = |primitive: Node<'a, 'input>| {
        let definition = index.template(primitive).unwrap_or(primitive);
        let agent = ["provider", "type"].map(|name| definition.attribute(name).unwrap_or_default());
        let sets =
            [primitive, definition].into_iter().flat_map(|it| index.resolved(it, "instance_attributes"));
        let name = sets.flat_map(|set| index.values(set, "drbd_resource")).next();
        name.filter(|_| agent == ["linbit", "drbd"]).map(str::to_owned)
    };
    let promotable = index.all("primitive").filter(|(_, it)| index.is_promotable(*it));
    promotable.map(|(id, primitive)| (id.to_owned(), resource(primitive))).collect()
}

/// One line of `drbdsetup events2`, such as `exists peer-device name:r0 conn-name:lyon1 volume:0 peer-disk:UpToDate`.
#[derive(Clone, Copy)]
struct Object<'t>(&'t str);

impl<'t> Object<'t> {
    /// The value of `key`; empty if there is none.
    fn get(self, key: &str) -> &'t str {
        self.0.split(' ').find_map(|word| word.strip_prefix(key)?.strip_prefix(':')).unwrap_or_default()
    }
}

/// One resource on one node, from `drbdsetup events2 --now`.
pub(crate) struct State<'t> {
    pub(crate) name: &'t str,
    pub(crate) events: &'t str,
    /// The names of connections that stay within this site.
    pub(crate) local: &'t [String],
}

impl<'t> State<'t> {
    fn all(&self, kind: &'static str) -> impl Iterator<Item = Object<'t>> {
        let rest = |line: &'t str| line.strip_prefix("exists ")?.strip_prefix(kind)?.strip_prefix(' ');
        Vec::from_iter(
            self.events.lines().filter_map(rest).map(Object).filter(|it| it.get("name") == self.name),
        )
        .into_iter()
    }

    /// The connections to the other site.
    fn remote(&self) -> impl Iterator<Item = Object<'t>> {
        self.all("connection").filter(|it| node_of(self.local, it.get("conn-name")).is_none())
    }

    pub(crate) fn leaves_site(&self) -> bool {
        self.remote().next().is_some()
    }

    /// The standby as this node sees it; `None` if the node lacks the resource, or is the secondary of a primary.
    pub(crate) fn standby(&self, age_ms: u64) -> Option<Standby> {
        let is_written = self.all("resource").next()?.get("role") == "Primary";
        if !is_written && self.all("connection").any(|it| it.get("role") == "Primary") {
            return None;
        }
        // One current node at the other site is enough, and sorts first.
        let behind = self.remote().map(|it| self.flaw(it)).min();
        let behind = behind.unwrap_or_else(|| Some("has no peer at another site".to_owned()));
        Some(Standby {
            behind: behind.map(|flaw| format!("DRBD resource {} {flaw}", self.name)),
            is_written,
            age_ms,
        })
    }

    /// Why the peer of `connection` is not current.
    fn flaw(&self, connection: Object<'t>) -> Option<String> {
        match connection.get("connection") {
            "Connected" => {}
            "StandAlone" => {
                return Some("does not try to connect (StandAlone), as after a split brain".to_owned());
            }
            _ => return Some("is not connected".to_owned()),
        }
        let of_volume = |device: Object<'t>| {
            let is_same = |it: &Object<'_>| {
                it.get("conn-name") == connection.get("conn-name") && it.get("volume") == device.get("volume")
            };
            let Some(peer) = self.all("peer-device").find(is_same) else {
                return Some("has a volume that its peer lacks".to_owned());
            };
            let (replication, disk) = (peer.get("replication"), peer.get("peer-disk"));
            let is_current = REPLICATING.contains(&replication) && disk == "UpToDate";
            (!is_current).then(|| format!("is {replication}, and the peer's disk is {disk}"))
        };
        self.all("device").map(of_volume).max().unwrap_or_else(|| Some("has no volume".to_owned()))
    }
}

/// How long a broken link may still count as connected, from the output of `drbdsetup show --show-defaults`.
pub(crate) fn notice_ms(shown: &str) -> Option<u64> {
    let greatest = |key: &str| {
        let value = |line: &str| line.trim().strip_prefix(key)?.split(';').next()?.trim().parse::<u64>().ok();
        shown.lines().filter_map(value).max()
    };
    // In seconds, and in tenths.
    Some(greatest("ping-int")? * 1000 + greatest("ping-timeout")? * 100)
}

/// The standby of one resource, from the `answers` of a site's nodes. The primary knows best. Without one, DRBD keeps the
/// site's nodes alike, so one link between the sites is enough.
pub(crate) fn of_nodes(name: &str, answers: Vec<Standby>) -> Standby {
    let best = answers.into_iter().max_by_key(|it| (it.is_written, it.behind.is_none()));
    best.unwrap_or_else(|| {
        Standby::unknown(format!("no node of this site reports DRBD resource {name} as its own"))
    })
}

/// The standby of a ticket, which needs all of its `resources`.
pub(crate) fn of_resources(resources: Vec<Standby>) -> Option<Standby> {
    resources.into_iter().reduce(|one, other| Standby {
        behind: one.behind.or(other.behind),
        is_written: one.is_written || other.is_written,
        age_ms: one.age_ms.max(other.age_ms),
    })
}

#[cfg(test)]
mod tests;
