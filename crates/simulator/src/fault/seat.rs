//! A site whose member runs on one node of a cluster, its *seat*: that node dies, and the member starts on another one, which has a disk of its
//! own, an older one, and a fence daemon that has kept the same deadlines, or earlier ones (docs/dev/protocol.md, "Sites of several nodes").

use std::collections::BTreeMap;

use sitegate_deadman::{Lease, Leases, Record};
use sitegate_mutant::planted;
use sitegate_protocol::{Durable, Duty, Incarnation};
use sitegate_sans_io::deputy::deadline;
use sitegate_types::{Activity, Boot, Name, Now, Raw};

use crate::clock::{SECOND, Time};
use crate::fenced::FenceHost;
use crate::node::{Disk, Found, Node};
use crate::world::{Happening, World};

impl World {
    /// One at a time, as with disks: else nobody may vote until the node that was the seat is back.
    pub(super) fn lose_seat(&mut self, i: usize) -> bool {
        let mut found = *self.rng.pick(&[Found::Older, Found::Marked, Found::Given]);
        if found == Found::Given && !has_newest(&self.nodes[i]) {
            found = Found::Marked;
        }
        let others_vote = (0..self.nodes.len()).all(|j| j == i || self.votes_for_good(j));
        let may = self.plan.faults.disks && self.may_lose_power(i) && (others_vote || found == Found::Given);
        let node = &self.nodes[i];
        // Other nodes would have heard nothing of a seat that is suspended, and their deadlines may have passed.
        let stands = !node.up || node.is_asleep(self.time);
        if !may || !node.is_site() || stands || node.disk.image.is_none() {
            return false;
        }
        let behind = self.rng.range(0, SECOND);
        self.move_seat(i, behind, found);
        let at = self.time + self.a_while();
        self.schedule(at, Happening::StartMember { node: i });
        true
    }

    /// The other node's deadlines are earlier by `behind`: it has asked a while ago.
    pub(crate) fn move_seat(&mut self, i: usize, behind: Time, found: Found) {
        let (node, drift) = (&self.nodes[i], self.plan.settings.timing.drift);
        let host = &node.fence;
        let (running, before) = (host.running.clone(), host.leases.clone());
        let told = node.clocks.now(self.time);
        let asked = earlier(told, behind);
        let kept = host.leases.iter().map(|(name, lease)| {
            let since = if planted!(DeputyCountsFromAnswer) { told } else { asked };
            let deadline = deadline(since, lease.deadline.remaining(asked), drift);
            // A deputy only arms its fence daemon, which has therefore started nothing.
            (name.clone(), Lease { deadline, cohort: None, activity: Activity::Idle, ..lease.clone() })
        });
        let mut leases: Leases = kept.collect();
        self.power_off(i);
        self.trace(i, || "the seat moves to another node".into());
        // What the cluster ran on the old node may run on this one; also what was just being fenced.
        let armed = leases
            .iter()
            .map(|(name, lease)| (name, lease.token))
            .chain(running.iter().map(|(n, t)| (n, *t)));
        let mut records: BTreeMap<Name, Record> =
            armed.map(|(name, token)| (name.clone(), Record { open: Some(token), receipt: None })).collect();
        if planted!(GrantedUnarmed) {
            (leases, records) = (Leases::new(), BTreeMap::new());
        }
        let node = &mut self.nodes[i];
        let generation = node.fence.generation;
        let fence = &mut node.fence;
        *fence = FenceHost::default();
        (fence.records, fence.leases, fence.running, fence.generation) =
            (records, leases, running, generation);
        (node.up, node.boot, node.proof) = (true, node.boot + 1, None);
        find_disk(node, found);
        self.checks_moved(i, &before);
        self.start_fenced(i);
    }
}

fn earlier(Now { boot: Boot(boot), raw: Raw(raw) }: Now, by: Time) -> Now {
    Now { boot: Boot(boot.saturating_sub(by)), raw: Raw(raw.saturating_sub(by)) }
}

/// Whether its store would let the member vote at once: else it is not handed over.
fn has_newest(node: &Node) -> bool {
    let proven = node.proof.is_some_and(|(boot, lsn)| boot == node.boot && node.disk.lsn >= lsn);
    proven && node.disk.durable.own.duty == Duty::None
}

fn find_disk(node: &mut Node, found: Found) {
    let Disk { durable, lsn, image, suspect } = &mut node.disk;
    let Some(other) = image else { return };
    if found != Found::Given || planted!(GivenTooEarly) {
        std::mem::swap(durable, &mut other.0);
        std::mem::swap(lsn, &mut other.1);
        *suspect = true;
    }
    match found {
        Found::Older => {}
        Found::Marked => outlive(durable, other.0.own.incarnation),
        Found::Given => {
            node.proof = Some((node.boot, *lsn));
            **other = (durable.clone(), *lsn);
            outlive(&mut other.0, durable.own.incarnation);
        }
    }
}

/// The mark that the member has lived elsewhere since it wrote this, up to `incarnation`.
fn outlive(durable: &mut Durable, incarnation: Incarnation) {
    let own = &mut durable.own;
    own.incarnation = own.incarnation.max(incarnation);
    own.duty = if own.duty == Duty::Settle { Duty::Settle } else { Duty::Recover };
}
