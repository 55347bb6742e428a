//! Faults of a site with several nodes. The *seat* is the node that runs the member. When it dies, the member
//! starts on another node, which has an older disk and a fence daemon with the same or earlier deadlines
//! (docs/dev/protocol.md, "Sites of several nodes").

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
    /// Kills the seat of site `i`. As with disks, only one is lost at a time, or no member could vote until
    /// an old seat returned.
    pub(super) fn lose_seat(&mut self, i: usize) -> bool {
        let mut found = *self.rng.pick(&[Found::Older, Found::Marked, Found::Given]);
        if found == Found::Given && !has_newest(&self.nodes[i]) {
            found = Found::Marked;
        }
        let others_vote = (0..self.nodes.len()).all(|j| j == i || self.votes_for_good(j));
        let may = self.plan.faults.disks && self.may_lose_power(i) && (others_vote || found == Found::Given);
        let node = &self.nodes[i];
        // A suspended seat has not renewed its deputies, so their deadlines may have passed.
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

    /// Moves the member to another node, whose deadlines are earlier by `behind` because its last poll was a
    /// while ago.
    pub fn move_seat(&mut self, i: usize, behind: Time, found: Found) {
        let node = &self.nodes[i];
        let drift = self.plan.settings.timing.drift;
        let host = &node.fence;
        let running = host.running.clone();
        let before = host.leases.clone();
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
        // Resources that the cluster ran on the old node may run on the new one, even if they were being
        // fenced.
        let armed = leases
            .iter()
            .map(|(name, lease)| (name, lease.token))
            .chain(running.iter().map(|(n, t)| (n, *t)));
        let mut records: BTreeMap<Name, Record> =
            armed.map(|(name, token)| (name.clone(), Record { open: Some(token), receipt: None })).collect();
        if planted!(GrantedUnarmed) {
            leases = Leases::new();
            records = BTreeMap::new();
        }
        let node = &mut self.nodes[i];
        let generation = node.fence.generation;
        let fence = &mut node.fence;
        *fence = FenceHost::default();
        fence.records = records;
        fence.leases = leases;
        fence.running = running;
        fence.generation = generation;
        node.up = true;
        node.boot += 1;
        node.proof = None;
        find_disk(node, found);
        self.checks_moved(i, &before);
        self.start_fenced(i);
    }
}

fn earlier(Now { boot: Boot(boot), raw: Raw(raw) }: Now, by: Time) -> Now {
    Now { boot: Boot(boot.saturating_sub(by)), raw: Raw(raw.saturating_sub(by)) }
}

/// Whether the node's store lets the member vote at once. Only such a store is handed over.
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

/// Marks the store as outdated: the member has since run elsewhere, up to `incarnation`.
fn outlive(durable: &mut Durable, incarnation: Incarnation) {
    let own = &mut durable.own;
    own.incarnation = own.incarnation.max(incarnation);
    own.duty = if own.duty == Duty::Settle { Duty::Settle } else { Duty::Recover };
}
