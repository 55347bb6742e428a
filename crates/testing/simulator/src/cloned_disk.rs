//! A disk is cloned: the old machine is frozen, another with a copy of its disk takes its name, and then the
//! old one resumes. The old machine's messages still reach everybody, while those of the others reach the new
//! one.

use sitegate_protocol::{Event, Frame};

use crate::clock::Time;
use crate::node::OldMachine;
use crate::world::{Happening, World, trace_seconds};

impl World {
    /// Clones a member that fences nothing. With a clone of the fence daemon's disk, the copy would give
    /// receipts for the original's resources, which only an operator could know. Nothing is cloned while
    /// another disk is lost, because the copy has to recover.
    pub fn clone_machine(&mut self, i: usize, span: Time) -> bool {
        if self.nodes[i].is_site() || self.old_machine.is_some() || !self.runs(i) || !self.may_lose_power(i) {
            return false;
        }
        let newest = self.newest_generation();
        let node = &mut self.nodes[i];
        let disk = node.disk.clone();
        let generation = node.generation;
        let Some(mut process) = node.process.take() else { return false };
        // The old machine's pending commit reaches only its own disk.
        process.frozen_until = self.time + span;
        process.wake = None;
        let until = process.frozen_until;
        node.generation = newest;
        self.old_machine = Some(OldMachine { node: i, generation, process, disk });
        self.forget_commands(i);
        self.trace(i, || format!("cloned; the old one goes on at {}", trace_seconds(until)));
        self.schedule(until, Happening::Thaw { node: i, generation });
        self.schedule(until + span, Happening::EndOldMachine);
        // The clone is another machine, whose /run is empty.
        let node = &mut self.nodes[i];
        node.boot += 1;
        node.proof = None;
        let at = self.time + self.rng.range(crate::clock::MS, span);
        self.schedule(at, Happening::StartMember { node: i });
        true
    }

    /// Whether the process `generation` of `i` runs on an old machine.
    pub(crate) fn is_old_machine(&self, i: usize, generation: u64) -> bool {
        self.old_machine
            .as_ref()
            .is_some_and(|old_machine| (old_machine.node, old_machine.generation) == (i, generation))
    }

    /// A frame may reach the old machine as well: its connections were never closed.
    pub(crate) fn haunt_with(&mut self, to: usize, frame: &Frame) {
        let here = self.old_machine.as_ref().is_some_and(|old_machine| old_machine.node == to);
        if !here || self.rng.percent(50) {
            return;
        }
        if let Ok(frame) = self.check_frame(to, frame.clone()) {
            let generation = self.old_machine.as_ref().map_or(0, |old_machine| old_machine.generation);
            self.haunt(Happening::Member { node: to, generation, event: Event::Frame(frame) });
        }
    }

    /// Delivers an event to the old machine.
    pub(crate) fn haunt(&mut self, happening: Happening) {
        let Some(old_machine) = self.old_machine.take() else { return };
        let OldMachine { node: i, generation, process, disk } = old_machine;
        let node = &mut self.nodes[i];
        let new = (
            node.generation,
            node.process.replace(process),
            std::mem::replace(&mut node.disk, disk),
            node.proof,
        );
        node.generation = generation;
        self.checks.haunted = true;
        self.happen_here(happening);
        self.checks.haunted = false;
        let node = &mut self.nodes[i];
        let old = (node.generation, node.process.take(), std::mem::replace(&mut node.disk, new.2));
        node.generation = new.0;
        node.process = new.1;
        node.proof = new.3;
        // A process that has ended is not started again: its operator would first read why.
        if let (generation, Some(process), disk) = old {
            self.old_machine = Some(OldMachine { node: i, generation, process, disk });
        }
    }
}
