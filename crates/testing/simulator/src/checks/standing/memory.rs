//! I11: a member that has lost state votes again only once it has recovered it, or has waited for all leases.

use sitegate_protocol::{Duty, Note};

use crate::clock::Time;
use crate::world::World;

impl World {
    /// Called when a process starts. Returns whether its disk has lost anything since the last process.
    pub(crate) fn checks_memory(&mut self, i: usize) -> bool {
        let disk = &self.nodes[i].disk;
        let identity = disk.durable.own.identity;
        let memory = &mut self.checks.standings.memory[i];
        let replaced = memory.identity.is_some_and(|known| known != identity);
        let forgot = replaced || disk.lsn < memory.committed;
        memory.identity = Some(identity);
        memory.committed = disk.lsn;
        memory.forgot |= forgot;
        memory.replaced |= replaced;
        if replaced {
            memory.recovered = None;
        }
        forgot
    }

    /// Called when a process has died. It may have recovered, or waited for all leases, and been killed
    /// before it could report that. A disk that has replaced its own is no evidence either way.
    pub(crate) fn checks_memory_lost(&mut self, i: usize) {
        let disk = &self.nodes[i].disk;
        let own = &disk.durable.own;
        let memory = &mut self.checks.standings.memory[i];
        let is_its_own = memory.identity == Some(own.identity) && disk.lsn >= memory.committed;
        // A store that has not joined yet owes nothing, and has made up for nothing.
        let is_done = is_its_own && own.duty == Duty::None && own.formation.is_some();
        memory.forgot &= !is_done;
        let recovered = memory.recovered;
        if is_done && memory.replaced && recovered.is_some() {
            memory.replaced = false;
            self.check_waited_for_leases(i, recovered);
        }
    }

    pub(crate) fn check_recovered(&mut self, i: usize, note: &Note) {
        if self.checks.haunted {
            return; // the original of a clone is exempt, since another machine has its name
        }
        let trusts = self.nodes[i].settings.trust_disk;
        let memory = &mut self.checks.standings.memory[i];
        match note {
            Note::Recovered => {
                memory.recovered = Some(memory.committing);
                memory.forgot = false;
                self.check_made_up_for(i);
            }
            Note::TrustsDisk { .. } if trusts => memory.forgot = false,
            Note::Voting if memory.replaced => {
                memory.replaced = false;
                let recovered = memory.recovered;
                self.check_waited_for_leases(i, recovered);
            }
            _ => {}
        }
    }

    /// Checks that a recovered member contradicts no value that was chosen with a vote that it forgot.
    fn check_made_up_for(&mut self, i: usize) {
        let disk = &self.nodes[i].disk.durable;
        let missing = self.checks.choices.not_made_up_for(i, disk);
        if let Some((key, ballot)) = missing {
            let what =
                format!("{:?} has recovered and does not know of {key:?} at {ballot}", self.nodes[i].id);
            self.checks.violate("I11", self.time, what);
        }
    }

    /// Checks that a readmitted member votes only after every lease that its old identity may have supported
    /// has ended.
    fn check_waited_for_leases(&mut self, i: usize, recovered: Option<Time>) {
        let longest = self.plan.editions.iter().filter(|tickets| !tickets.is_empty()).map(|tickets| {
            let leased = tickets.values().filter(|ticket| ticket.manual.is_none());
            leased.map(|t| t.expire.plus(t.acquire_after).as_nanos()).max().unwrap_or(0)
        });
        let least = longest.min().unwrap_or(0);
        if let Some(recovered) = recovered.filter(|at| at + least > self.time) {
            let what = format!(
                "{:?} was readmitted, had recovered at {recovered} and votes already",
                self.nodes[i].id
            );
            self.checks.violate("I11", self.time, what);
        }
    }
}
