//! The transitions in a world of the deadman: the choices in each state, and their effects.

use sitegate_deadman::ActionError;
use sitegate_deadman::{Acts, Deadman, Directive, Save, Step, may_exec};
use sitegate_types::{Arming, Name, Reason, Refusal};

use super::judge::Judge;
use super::scene::{Coming, Job, Left, Request, Running, Scene, What};
use super::world::{AHEAD, DeadmanWorld, INCARNATIONS, LIMIT, PAUSE, Planted, Start, TOKENS, deadline, now};
use crate::programs::proof;

/// One possible event. Numbers are indices into the state's lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Choice {
    /// Time advances to the next tick.
    Pass,
    /// The daemon starts.
    Start,
    /// The daemon notices that a timer is due.
    Wake,
    /// The daemon does the rest of its turn.
    GoOn,
    /// A client makes a request about a resource.
    Ask(usize, Request),
    /// The oldest save reaches the disk, and the daemon is notified.
    Write,
    /// A start hook comes to its exec.
    Exec(usize),
    /// A program or a kill ends.
    End(usize, Ending),
    /// A program or a kill does not end at its limit.
    Hang(usize),
    /// The daemon is killed; so many of the saves under way reach the disk.
    Die(usize),
    /// The machine loses power; this many of the pending saves reach the disk.
    Power(usize),
}

/// How a program or a kill ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Ending {
    Well,
    Fails,
    /// The program reports success but leaves a process running, which a kill finds.
    Leaves,
}

/// The rules of a world.
pub(crate) struct Rules<'a> {
    pub(super) world: &'a DeadmanWorld,
}

impl<'a> Rules<'a> {
    pub(super) const fn new(world: &'a DeadmanWorld) -> Self {
        Self { world }
    }

    pub(super) fn all_choices(&self, scene: &Scene) -> Vec<Choice> {
        if scene.tick >= self.world.ticks {
            return Vec::new();
        }
        let deaths = if scene.deadman.is_some() && scene.left.deaths > 0 {
            (0..=scene.unwritten.len()).flat_map(|n| [Choice::Die(n), Choice::Power(n)]).collect()
        } else {
            Vec::new()
        };
        if scene.rest.is_some() {
            return std::iter::once(Choice::GoOn).chain(deaths).collect();
        }
        let mut choices = Vec::new();
        match &scene.deadman {
            None => choices.push(Choice::Start),
            Some(deadman) => {
                // A job that keeps its limit ends before the daemon checks it.
                if self.is_due(deadman, scene.tick)
                    && !scene.jobs.iter().any(|job| job.has_to_end(scene.tick))
                {
                    choices.push(Choice::Wake);
                }
                if !scene.unwritten.is_empty() {
                    choices.push(Choice::Write);
                }
            }
        }
        choices.extend((0..scene.coming.len()).map(Choice::Exec));
        for (place, job) in scene.jobs.iter().enumerate() {
            Self::endings(scene, place, job, &mut choices);
        }
        if scene.deadman.is_some() && scene.left.requests > 0 {
            let resources = 0..self.world.resources;
            choices.extend(resources.flat_map(|i| requests().map(move |request| Choice::Ask(i, request))));
        }
        choices.extend(deaths);
        if self.may_pass(scene) {
            choices.push(Choice::Pass);
        }
        choices
    }

    /// Whether one of the daemon's timers is due.
    fn is_due(&self, deadman: &Deadman, tick: u16) -> bool {
        let late = u16::from(self.world.planted == Some(Planted::LateTimer));
        deadman.next_timeout().is_some_and(|due| due.has_passed(now(tick.saturating_sub(late))))
    }

    fn endings(scene: &Scene, place: usize, job: &Job, choices: &mut Vec<Choice>) {
        // A level that succeeds reports that within its limit.
        if !(job.hangs && matches!(job.what, What::Level(_))) {
            choices.push(Choice::End(place, Ending::Well));
        }
        if job.hangs || scene.left.faults > 0 {
            choices.push(Choice::End(place, Ending::Fails));
        }
        if job.hangs || scene.left.faults == 0 {
            return;
        }
        if matches!(job.what, What::Level(_)) && scene.running.contains_key(&job.resource) {
            choices.push(Choice::End(place, Ending::Leaves));
        }
        if job.has_to_end(scene.tick) {
            choices.push(Choice::Hang(place));
        }
    }

    /// Whether time may pass: neither the daemon nor a job with a limit would be late.
    fn may_pass(&self, scene: &Scene) -> bool {
        let due = scene.deadman.as_ref().is_some_and(|deadman| self.is_due(deadman, scene.tick));
        !due && !scene.jobs.iter().any(|job| job.has_to_end(scene.tick))
    }

    // The effects of a choice.

    pub(super) fn begin(&self) -> Scene {
        let mut scene = Scene {
            tick: 0,
            deadman: None,
            rest: None,
            succeeded: None,
            disk: Default::default(),
            unwritten: Vec::new(),
            leases: Default::default(),
            running: Default::default(),
            coming: Vec::new(),
            jobs: Vec::new(),
            left: Left { requests: u8::MAX, faults: 0, deaths: 0 },
            judge: Judge::default(),
            broken: None,
        };
        self.start(&mut scene);
        let arm = Request::Arm(TOKENS[0], 0, INCARNATIONS[1]);
        let steps = |i| {
            [Choice::Ask(i, arm), Choice::Write, Choice::Ask(i, Request::Start(TOKENS[0])), Choice::Exec(0)]
        };
        let taken = match self.world.start {
            Start::Unarmed => 0,
            Start::Starting => 3,
            Start::Running => 4,
        };
        for choice in (0..self.world.resources).flat_map(|i| steps(i).into_iter().take(taken)) {
            scene = self.happen(&scene, choice).unwrap_or(scene);
        }
        let requests = self.world.requests;
        let faults = self.world.faults;
        let deaths = self.world.deaths;
        Scene { left: Left { requests, faults, deaths }, ..scene }
    }

    /// The state after `choice` happens in `scene`; `None` if it changes nothing.
    pub(super) fn happen(&self, scene: &Scene, choice: Choice) -> Option<Scene> {
        if let Choice::Ask(i, request) = choice {
            return self.ask(scene, &self.world.names().nth(i)?, request);
        }
        let mut scene = scene.clone();
        match choice {
            // This case is handled above.
            Choice::Ask(..) => {}
            Choice::Pass => self.pass(&mut scene),
            Choice::Start => self.start(&mut scene),
            Choice::Wake => self.wake(&mut scene),
            Choice::GoOn => self.go_on(&mut scene),
            Choice::Write => self.write(&mut scene),
            Choice::Exec(place) => self.exec(&mut scene, place),
            Choice::End(place, ending) => self.end(&mut scene, place, ending),
            Choice::Hang(place) => {
                scene.left.faults -= 1;
                scene.jobs[place].hangs = true;
                let job = scene.jobs[place].clone();
                // A level that overruns is killed, which takes the time of a kill. One that was quick leaves
                // its time to the kill after it.
                let until = if matches!(job.what, What::Level(_) | What::Kill(Some(_))) { LIMIT } else { 0 };
                self.forgive(&mut scene, &job, until);
            }
            Choice::Die(written) => self.die(&mut scene, written),
            Choice::Power(written) => {
                self.die(&mut scene, written);
                scene.leases.clear();
                scene.running.clear();
                scene.coming.clear();
                scene.judge.powered_off();
            }
        }
        Some(scene)
    }

    fn pass(&self, scene: &mut Scene) {
        Judge::passing(scene);
        scene.tick += 1;
    }

    fn start(&self, scene: &mut Scene) {
        let schedules = self.world.schedules();
        let deadman = Deadman::recover(now(scene.tick), 1, schedules, scene.disk.clone(), &scene.leases);
        scene.deadman = Some(deadman);
        Judge::started(scene, self.world);
        self.world.names().for_each(|name| Judge::look(scene, &name));
        self.carry_out(scene);
    }

    fn wake(&self, scene: &mut Scene) {
        let Some(deadman) = &mut scene.deadman else { return };
        deadman.tick(now(scene.tick));
        if deadman.next_timeout().is_some_and(|due| due.has_passed(now(scene.tick))) {
            scene.broken = Some(("promise 1", "it is due again at once".into()));
        }
        self.world.names().for_each(|name| Judge::look(scene, &name));
        self.carry_out(scene);
    }

    fn ask(&self, scene: &Scene, name: &Name, request: Request) -> Option<Scene> {
        let mut deadman = scene.deadman.clone()?;
        let accepted = put(&mut deadman, scene.tick, name, request).is_ok();
        let step = deadman.take();
        // A refusal changes nothing, unless it makes the daemon notice a due timer.
        if !accepted && step.is_empty() {
            return None;
        }
        let mut scene = Scene { deadman: Some(deadman), ..scene.clone() };
        if accepted {
            scene.left.requests -= 1;
            Judge::accepted(&mut scene, self.world, name, request);
        }
        Judge::look(&mut scene, name);
        self.publish(&mut scene, step);
        Some(scene)
    }

    fn write(&self, scene: &mut Scene) {
        let save = scene.unwritten.remove(0);
        scene.disk.insert(save.resource().clone(), save.record().clone());
        let name = save.resource().clone();
        Judge::wrote(scene, self.world, &name);
        let Ok(saved) = Save::write_all::<()>(vec![save], |_| Ok(())) else { return };
        let Some(deadman) = &mut scene.deadman else { return };
        saved.into_iter().for_each(|saved| deadman.saved(now(scene.tick), saved));
        Judge::look(scene, &name);
        self.carry_out(scene);
    }

    fn exec(&self, scene: &mut Scene, place: usize) {
        let Coming { run, resource, token, awaited } = scene.coming.remove(place);
        let blind = self.world.planted == Some(Planted::BlindExec);
        let allowed = blind || may_exec(&scene.leases, &resource, token, now(scene.tick)).is_ok();
        if allowed {
            Judge::began(scene, &resource, token);
            let handed_on = self.world.levels > 0;
            scene.running.insert(resource.clone(), Running { token, handed_on });
        }
        if let Some(deadman) = scene.deadman.as_mut().filter(|_| awaited) {
            deadman.start_done(now(scene.tick), &resource, run, (!allowed).then(|| "barred".into()));
            Judge::look(scene, &resource);
            self.carry_out(scene);
        }
    }

    fn end(&self, scene: &mut Scene, place: usize, ending: Ending) {
        let job = scene.jobs.remove(place);
        if ending != Ending::Well && !job.hangs {
            scene.left.faults -= 1;
        }
        if ending == Ending::Fails && !job.hangs {
            self.forgive(scene, &job, 0);
        }
        let Job { run, resource, what, .. } = job;
        let sees = |running: &Running| match what {
            What::Kill(_) => !running.handed_on && self.world.planted != Some(Planted::IdleKill),
            What::Level(_) | What::Stop => true,
        };
        match ending {
            Ending::Well if scene.running.get(&resource).is_some_and(sees) => {
                scene.running.remove(&resource);
            }
            Ending::Leaves => {
                scene.running.entry(resource.clone()).and_modify(|running| running.handed_on = false);
            }
            Ending::Well | Ending::Fails => {}
        }
        let Some(deadman) = &mut scene.deadman else { return };
        let now = now(scene.tick);
        let failed = (ending == Ending::Fails).then(|| "failed".to_owned());
        let result = failed.clone().map_or_else(|| Ok(proof("done")), Err);
        match what {
            What::Kill(_) => deadman.kill_done(now, &resource, run, result.map_err(ActionError::new)),
            What::Level(_) => deadman.level_done(now, &resource, run, result.map_err(ActionError::new)),
            What::Stop => deadman.stop_done(now, &resource, run, failed),
        }
        scene.succeeded = match what {
            What::Level(level) if ending != Ending::Fails => Some((resource, level)),
            _ => None,
        };
        self.carry_out(scene);
    }

    /// Extends the judge's limit if the last step of a plan fails, or will in `until` ticks. The plan then
    /// rests and starts over.
    fn forgive(&self, scene: &mut Scene, job: &Job, until: u16) {
        let last = match job.what {
            What::Kill(after) => after.map_or(0, |level| level + 1) == self.world.levels,
            What::Level(level) => level + 1 == self.world.levels,
            What::Stop => false,
        };
        if last {
            let by = scene.tick + until + PAUSE + self.world.plan();
            scene.judge.prolong(&job.resource, by);
        }
    }

    fn die(&self, scene: &mut Scene, written: usize) {
        scene.left.deaths -= 1;
        scene.deadman = None;
        scene.rest = None;
        scene.succeeded = None;
        scene.jobs.clear();
        scene.coming.iter_mut().for_each(|coming| coming.awaited = false);
        for save in std::mem::take(&mut scene.unwritten).into_iter().take(written) {
            scene.disk.insert(save.resource().clone(), save.record().clone());
            Judge::wrote(scene, self.world, save.resource());
        }
        scene.judge.died();
    }

    fn carry_out(&self, scene: &mut Scene) {
        let Some(deadman) = &mut scene.deadman else { return };
        let step = deadman.take();
        self.publish(scene, step);
    }

    /// Publishes the leases. The daemon may die before it does the rest.
    fn publish(&self, scene: &mut Scene, step: Step) {
        if step.is_empty() {
            return;
        }
        let leases = &mut scene.leases;
        let (acts, _) = step.publish::<()>(|published| {
            published.apply(leases);
            Ok(())
        });
        scene.rest = Some(acts);
        if scene.left.deaths == 0 {
            self.go_on(scene);
        }
    }

    fn go_on(&self, scene: &mut Scene) {
        let Some(Acts { saves, orders, notices, extended: _ }) = scene.rest.take() else { return };
        saves.iter().for_each(|save| Judge::saving(scene, save));
        scene.unwritten.extend(saves);
        orders.into_iter().for_each(|order| obey(scene, order));
        notices.iter().for_each(|notice| Judge::told(scene, self.world, notice));
        scene.succeeded = None;
    }
}

/// Sends a request to the deadman.
fn put(deadman: &mut Deadman, tick: u16, name: &Name, request: Request) -> Result<(), Refusal> {
    let now = now(tick);
    match request {
        Request::Arm(token, ahead, by) => {
            let deadline = deadline(tick, AHEAD[ahead]);
            deadman.arm(now, &Arming { resource: name.clone(), token, deadline }, by)
        }
        Request::Extend(token, ahead, by) => {
            deadman.extend(now, name, token, deadline(tick, AHEAD[ahead]), by)
        }
        Request::Start(token) => deadman.start(now, name, token),
        Request::Stop(token) => deadman.stop(now, name, token),
        Request::Fence(token) => deadman.fence(now, name, token, Reason::deadline()),
    }
}

fn obey(scene: &mut Scene, order: Directive) {
    let (run, resource, what) = match order {
        Directive::Kill { run, resource, .. } => {
            let after = scene.succeeded.as_ref().filter(|(of, _)| *of == resource).map(|(_, level)| *level);
            (run, resource, What::Kill(after))
        }
        Directive::Level { run, resource, level, .. } => (run, resource, What::Level(level)),
        Directive::Stop { run, resource, .. } => (run, resource, What::Stop),
        Directive::Start { run, resource, token, .. } => {
            scene.coming.push(Coming { run, resource, token, awaited: true });
            return;
        }
        // A start hook that the cancellation comes too late for is stopped by its check of the lease.
        Directive::Cancel { run } => {
            scene.jobs.retain(|job| job.run != run);
            return;
        }
    };
    let by = scene.tick + LIMIT;
    scene.jobs.push(Job { run, resource, what, by, hangs: false });
}

fn requests() -> impl Iterator<Item = Request> {
    let armings = TOKENS.into_iter().flat_map(|token| {
        let terms = (0..AHEAD.len()).flat_map(|ahead| INCARNATIONS.into_iter().map(move |i| (ahead, i)));
        terms.flat_map(move |(ahead, i)| [Request::Arm(token, ahead, i), Request::Extend(token, ahead, i)])
    });
    let others = TOKENS.into_iter().flat_map(|t| [Request::Start(t), Request::Stop(t), Request::Fence(t)]);
    armings.chain(others)
}
