//! The transitions of a world: the choices in each state, and their effects.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use super::judge::Judge;
use super::machine::{Hitch, How, Input, Machine, Reaction};
use super::react::Reacting;
use super::scene::{At, Scene, Way, insert};
use super::shared::{Shared, hash_of};
use super::world::{Fault, World};

/// One possible event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Choice {
    /// No fault occurs, and a delayed frame stays delayed.
    Pass,
    Cut(usize, Way),
    Heal,
    Start,
    Strike(Fault),
    Command,
    /// A late frame arrives.
    Release,
    Drop(usize),
    Straggle(usize),
    Copy(usize),
    /// A member does something: with its timers, mail or finished commit, or with a frame.
    React {
        frame: Option<usize>,
        hitch: Option<Hitch>,
        swift: bool,
    },
}

/// A cache of the machines' reactions, keyed by all their inputs. The real member computes each once.
#[derive(Default)]
pub(super) struct Known {
    pub(super) reactions: BTreeMap<u128, Arc<Reaction>>,
    /// Interned machines, so that equal ones share memory.
    pub(super) machines: BTreeMap<u128, Shared<Machine>>,
}

/// The rules of a world.
pub struct Rules<'a> {
    pub(crate) world: &'a World,
    pub(super) known: Known,
}

impl<'a> Rules<'a> {
    pub fn new(world: &'a World) -> Self {
        Self { world, known: Known::default() }
    }

    /// Clears the cache, whose entries belong to a tick that is over.
    pub(crate) fn forget(&mut self) {
        self.known = Known::default();
    }

    /// Everything that can happen next; the first is what happens if nothing goes wrong.
    pub(crate) fn choices(&mut self, scene: &Scene) -> Vec<Choice> {
        let left = |fault| scene.left.left(fault) > 0;
        match scene.at {
            At::Cut if scene.cut.is_some() => vec![Choice::Pass, Choice::Heal],
            At::Cut if left(Fault::Cut) => {
                let ways = [Way::Both, Way::In, Way::Out];
                let cuts =
                    (0..self.world.n()).flat_map(|i| ways.into_iter().map(move |way| Choice::Cut(i, way)));
                std::iter::once(Choice::Pass).chain(cuts).collect()
            }
            At::Cut => vec![Choice::Pass],
            At::Machine(i) if !self.world.is_founder(i) && scene.machines[i].starts == 0 => {
                vec![Choice::Pass]
            }
            At::Machine(i) if scene.machines[i].process.is_none() => vec![Choice::Start, Choice::Pass],
            At::Machine(i) => {
                let mut faults = vec![Fault::Kill, Fault::Power, Fault::Pause];
                faults.extend(self.world.is_site(i).then_some(Fault::KillFenced));
                let strikes = faults.into_iter().filter(|fault| left(*fault)).map(Choice::Strike);
                std::iter::once(Choice::Pass).chain(strikes).collect()
            }
            At::Command if self.may_command(scene) => vec![Choice::Pass, Choice::Command],
            At::Command => vec![Choice::Pass],
            At::Stray(c) if c < scene.stray.len() => vec![Choice::Pass, Choice::Release],
            At::Stray(_) => vec![Choice::Pass],
            At::Turn(i) => self.turn_choices(scene, i),
            At::End => Vec::new(),
        }
    }

    fn may_command(&self, scene: &Scene) -> bool {
        let command = self.world.command.as_ref().filter(|_| !scene.commanded);
        command.is_some_and(|(via, _)| scene.machines[*via].process.is_some())
    }

    fn turn_choices(&mut self, scene: &Scene, i: usize) -> Vec<Choice> {
        let mut choices = Vec::new();
        if scene.awake & (1 << i) != 0 {
            self.reactions(scene, i, None, &mut choices);
        }
        let mut frames = scene.frames_for(i);
        if !self.world.changes.is_empty() {
            // A change takes dozens of rounds, too many for every order. Faults still reorder them.
            frames.truncate(usize::from(choices.is_empty()));
        }
        for &k in &frames {
            self.reactions(scene, i, Some(k), &mut choices);
        }
        for (fault, choice) in [
            (Fault::Drop, Choice::Drop as fn(usize) -> Choice),
            (Fault::Straggle, Choice::Straggle),
            (Fault::Copy, Choice::Copy),
        ] {
            if scene.left.left(fault) > 0 {
                choices.extend(frames.iter().map(|k| choice(*k)));
            }
        }
        choices
    }

    /// A reaction in all of its variants: with each fault at each of its turns, and with quick and slow
    /// kills.
    fn reactions(&mut self, scene: &Scene, i: usize, frame: Option<usize>, choices: &mut Vec<Choice>) {
        let input = input_of(scene, i, frame);
        for swift in [false, true] {
            let reaction = self.react(i, scene.tick, &scene.machines[i], &input, None, swift);
            choices.push(Choice::React { frame, hitch: None, swift });
            let kill = scene.left.left(Fault::Kill) > 0;
            let slow = scene.left.left(Fault::SlowCommit) > 0;
            for (turn, (dirty, loud)) in (0..).zip(reaction.did.turns.iter().copied()) {
                let hitch = |how| Some(Hitch { turn, how });
                let mut add = |how| choices.push(Choice::React { frame, hitch: hitch(how), swift });
                if kill && dirty {
                    add(How::Unwritten);
                }
                if kill && (dirty || loud) {
                    add(How::Silent);
                    add(How::Done);
                }
                if slow && dirty {
                    add(How::Slow);
                }
            }
            if !reaction.did.kills {
                break; // the speed makes no difference
            }
        }
    }

    // The effects of a choice.

    /// The state after `choice` happens in `scene`.
    pub(crate) fn apply(&mut self, scene: &Scene, choice: Choice) -> Scene {
        let mut scene = scene.clone();
        match choice {
            Choice::Pass => self.pass(&mut scene),
            Choice::Cut(member, way) => {
                scene.left.spend(Fault::Cut);
                scene.cut = Some((member, way));
                self.pass(&mut scene);
            }
            Choice::Heal => {
                scene.cut = None;
                self.pass(&mut scene);
            }
            Choice::Start => {
                let At::Machine(i) = scene.at else { return scene };
                self.act(&mut scene, i, &Input::Start, None, false);
                self.pass(&mut scene);
            }
            Choice::Strike(fault) => self.strike(&mut scene, fault),
            Choice::Command => {
                if let Some((via, command)) = self.world.command.clone() {
                    scene.commanded = true;
                    self.act(&mut scene, via, &Input::Command(2, command), None, false);
                }
                self.pass(&mut scene);
            }
            Choice::Release => {
                if let At::Stray(c) = scene.at {
                    let parcel = scene.stray.remove(c);
                    insert(&mut scene.due, parcel);
                }
            }
            Choice::Drop(k) => self.take(&mut scene, Fault::Drop, k),
            Choice::Straggle(k) => {
                let parcel = scene.due[k].clone();
                insert(&mut scene.stray, parcel);
                self.take(&mut scene, Fault::Straggle, k);
            }
            Choice::Copy(k) => {
                let parcel = scene.due[k].clone();
                scene.left.spend(Fault::Copy);
                insert(&mut scene.stray, parcel);
            }
            Choice::React { frame, hitch, swift } => self.take_turn(&mut scene, frame, hitch, swift),
        }
        self.advance(&mut scene);
        scene
    }

    fn take(&self, scene: &mut Scene, fault: Fault, k: usize) {
        scene.left.spend(fault);
        scene.due.remove(k);
    }

    fn take_turn(&mut self, scene: &mut Scene, frame: Option<usize>, hitch: Option<Hitch>, swift: bool) {
        let At::Turn(i) = scene.at else { return };
        let input = input_of(scene, i, frame);
        match frame {
            None => scene.awake &= !(1 << i),
            Some(k) => drop(scene.due.remove(k)),
        }
        if let Some(hitch) = hitch {
            scene.left.spend(if hitch.how == How::Slow { Fault::SlowCommit } else { Fault::Kill });
        }
        self.act(scene, i, &input, hitch, swift);
    }

    fn strike(&mut self, scene: &mut Scene, fault: Fault) {
        let At::Machine(i) = scene.at else { return };
        scene.left.spend(fault);
        match fault {
            Fault::Kill => self.act(scene, i, &Input::Kill, None, false),
            Fault::Power => self.act(scene, i, &Input::Power, None, false),
            Fault::KillFenced => self.act(scene, i, &Input::KillFenced, None, false),
            _ => scene.paused |= 1 << i,
        }
        self.pass(scene);
    }

    /// Moves on to the next decision at the beginning of a tick.
    fn pass(&self, scene: &mut Scene) {
        scene.at = match scene.at {
            At::Cut => At::Machine(0),
            At::Machine(i) if i + 1 < self.world.n() => At::Machine(i + 1),
            At::Machine(_) => At::Command,
            At::Command => At::Stray(0),
            At::Stray(c) if c < scene.stray.len() => At::Stray(c + 1),
            At::Stray(_) => self.begin_rounds(scene),
            at => at,
        };
    }

    fn begin_rounds(&self, scene: &mut Scene) -> At {
        for (i, machine) in scene.machines.iter().enumerate() {
            let awake = machine.is_committing() || machine.is_due(self.world.now(i, scene.tick));
            scene.awake |= u16::from(awake) << i;
        }
        At::Turn(0)
    }

    /// Skips turns in which nothing can happen, and moves on to the next round or tick.
    fn advance(&mut self, scene: &mut Scene) {
        while let At::Turn(i) = scene.at {
            if i == self.world.n() {
                if scene.next.is_empty() {
                    return self.end_tick(scene);
                }
                scene.due = std::mem::take(&mut scene.next);
                scene.at = At::Turn(0);
                continue;
            }
            let absent = scene.machines[i].process.is_none();
            if absent || scene.paused & (1 << i) != 0 {
                scene.awake &= !(1 << i);
                let waiting = scene.take_due(i);
                // A dead process loses its pending frames. A frozen one gets them when it resumes.
                waiting.into_iter().filter(|_| !absent).for_each(|p| insert(&mut scene.tomorrow, p));
            } else if scene.awake & (1 << i) != 0 || !scene.frames_for(i).is_empty() {
                return;
            } else {
                // Frames that a running commit holds up wait for the next tick.
                scene.take_due(i).into_iter().for_each(|p| insert(&mut scene.tomorrow, p));
            }
            scene.at = At::Turn(i + 1);
        }
    }

    fn end_tick(&mut self, scene: &mut Scene) {
        for i in 0..self.world.n() {
            if scene.paused & (1 << i) == 0 {
                self.act(scene, i, &Input::Dusk, None, false);
            }
        }
        if scene.tick == scene.end {
            scene.at = At::End;
            let membership = scene.machines[0].disk.durable.membership.as_ref();
            let has_ended =
                self.world.changes.is_empty() || membership.is_some_and(|all| self.world.is_result(all));
            if !has_ended && scene.left == self.world.budget {
                scene
                    .broken
                    .get_or_insert(("L5", format!("without any fault, the change ends at {membership:?}")));
            }
            return;
        }
        scene.tick += 1;
        scene.paused = 0;
        scene.due = std::mem::take(&mut scene.tomorrow);
        scene.at = At::Cut;
        for i in 0..self.world.n() {
            self.act(scene, i, &Input::Dawn, None, false);
        }
    }

    /// Lets a machine react, and the judge check the result.
    pub(super) fn act(
        &mut self,
        scene: &mut Scene,
        i: usize,
        input: &Input,
        hitch: Option<Hitch>,
        swift: bool,
    ) {
        let reaction = self.react(i, scene.tick, &scene.machines[i], input, hitch, swift);
        scene.machines[i] = reaction.machine.clone();
        scene.send(i, &reaction.did.frames);
        Judge::look(self.world, scene, i, &reaction);
    }

    pub(super) fn react(
        &mut self,
        i: usize,
        tick: u16,
        machine: &Shared<Machine>,
        input: &Input,
        hitch: Option<Hitch>,
        swift: bool,
    ) -> Arc<Reaction> {
        let key = hash_of(&(i, tick, machine, input, hitch, swift));
        if let Some(known) = self.known.reactions.get(&key) {
            return Arc::clone(known);
        }
        let reacting = Reacting::new(self.world, i, tick, Machine::clone(machine), hitch, swift);
        // A failed assertion of the protocol is reported like any other violation.
        let reaction = catch_unwind(AssertUnwindSafe(|| reacting.run(input)));
        let broken = |_| Reaction::broken(machine.clone(), ("assertion", "the panic above".into()));
        let mut reaction = reaction.unwrap_or_else(broken);
        let hash = reaction.machine.hash();
        let one = self.known.machines.entry(hash).or_insert_with(|| reaction.machine.clone());
        reaction.machine = one.clone();
        let reaction = Arc::new(reaction);
        self.known.reactions.insert(key, Arc::clone(&reaction));
        reaction
    }
}

/// The input of member `i` in its turn: a frame, or whatever is due.
fn input_of(scene: &Scene, i: usize, frame: Option<usize>) -> Input {
    match frame {
        Some(k) => Input::Frame(scene.due[k].frame.clone()),
        None if scene.machines[i].is_committing() => Input::Written,
        None => Input::Wake,
    }
}
