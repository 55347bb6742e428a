//! The effect of each fault on the world, and the guarantees that still hold for clients.

use super::fake::{Host, World};
use super::faults::{Disk, FOR_GOOD, Fault};
use crate::rules::may_take_over;

/// The turns for which a disk is full, or the link is cut.
const BRIEFLY: u32 = 4;
/// How many writes a disk forgets.
const FORGOTTEN: usize = 2;

impl World {
    /// Plays the faults of the next moment.
    pub(super) fn strike(&mut self) {
        self.moments += 1;
        while self.faults.first().is_some_and(|(at, _)| *at <= self.moments) {
            let (_, fault) = self.faults.remove(0);
            self.note_who_could_serve(fault);
            self.struck_at = self.now;
            match fault {
                Fault::Crash { site, turns, disk } => self.crash(site, turns, disk),
                Fault::Full(site) => self.hosts[site].full_until = self.now + BRIEFLY,
                Fault::Cut => self.cut_until = self.now + BRIEFLY,
                Fault::InterruptedCopy => self.interrupts_copy = true,
            }
        }
    }

    /// A site could serve if it is in sync before the last fault. So could a standby that was in sync when its holder
    /// crashed, had that stayed down.
    fn note_who_could_serve(&mut self, fault: Fault) {
        let crashed = if let Fault::Crash { site, .. } = fault { Some(site) } else { None };
        for site in 0..2 {
            let host = &self.hosts[site];
            let is_spared =
                self.could_serve[site] && self.last_crashed == Some(1 - site) && crashed == Some(1 - site);
            let is_damaged =
                matches!(fault, Fault::Crash { site: it, disk, .. } if it == site && disk != Disk::Whole);
            self.could_serve[site] = !is_damaged
                && (is_spared
                    || (host.has_data && !host.has_forgotten && may_take_over(host.stored.mark.as_ref())));
        }
        self.last_crashed = crashed;
    }

    fn crash(&mut self, site: usize, turns: u32, disk: Disk) {
        let host = &mut self.hosts[site];
        host.reboot();
        (host.crashed_at, host.down_until) = (self.now, host.down_until.max(self.now + 1 + turns));
        match disk {
            Disk::Whole => return,
            Disk::Forgets => host.data.truncate(host.data.len().saturating_sub(FORGOTTEN)),
            Disk::Missing => (host.data, host.kept, host.has_data) = (Vec::new(), Vec::new(), false),
        }
        (host.has_forgotten, self.has_damaged_data) = (true, true);
        // No step is to blame for what the fault itself has destroyed.
        let hosts = &self.hosts;
        self.acknowledged
            .retain(|write| hosts.iter().any(|it: &Host| it.data.contains(write) || it.kept.contains(write)));
    }

    pub(super) fn is_playing(&self, recovery_turns: u32) -> bool {
        self.now < self.struck_at + recovery_turns || (!self.faults.is_empty() && self.now < FOR_GOOD)
    }

    /// Whether no fault is still in effect.
    pub(super) fn is_quiet(&self) -> bool {
        self.now > self.struck_at + BRIEFLY
    }
}
