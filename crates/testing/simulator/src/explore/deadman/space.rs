//! A world of the deadman as a space to be searched.

use sitegate_protocol::Token;

use super::rules::{Choice, Rules};
use super::scene::Scene;
use super::world::DeadmanWorld;
use crate::explore::search::{Broken, Outcome, Space, search};

impl DeadmanWorld {
    /// Explores all states of the world, until a violation or `states_max`.
    #[must_use]
    pub fn explore(&self, states_max: u64) -> Outcome {
        search(Rules::new(self), states_max)
    }
}

impl Space for Rules<'_> {
    type State = Scene;
    type Choice = Choice;

    fn root(&mut self) -> Scene {
        Rules::begin(self)
    }

    fn choices(&mut self, scene: &Scene) -> Vec<Choice> {
        self.all_choices(scene)
    }

    fn apply(&mut self, scene: &Scene, choice: Choice) -> Option<Scene> {
        self.happen(scene, choice)
    }

    fn tell(&mut self, scene: &Scene, choice: Choice) -> Vec<String> {
        let name = |i: usize| self.world.names().nth(i);
        let job = |k: usize| format!("{:?} of {:?}", scene.jobs[k].what, scene.jobs[k].resource.as_str());
        let what = match choice {
            Choice::Pass | Choice::GoOn => return Vec::new(),
            Choice::Start => "the daemon starts".into(),
            Choice::Wake => "the daemon wakes".into(),
            Choice::Ask(i, request) => format!("a client asks of {:?}: {request:?}", name(i)),
            Choice::Write => format!("on the disk: {:?}", scene.unwritten[0].record()),
            Choice::Exec(k) => format!("comes to its exec: {:?}", scene.coming[k]),
            Choice::End(k, ending) => format!("{} ends: {ending:?}", job(k)),
            Choice::Hang(k) => format!("{} hangs", job(k)),
            Choice::Die(n) => format!("the daemon dies, with {n} of {} saves done", scene.unwritten.len()),
            Choice::Power(n) => format!("the power goes, with {n} of {} saves done", scene.unwritten.len()),
        };
        vec![format!("tick {}: {what}", scene.tick)]
    }

    fn tick(scene: &Scene) -> u16 {
        scene.tick
    }

    fn newest(scene: &Scene) -> Option<Token> {
        scene.judge.newest
    }

    fn broken(scene: &Scene) -> Option<&Broken> {
        scene.broken.as_ref()
    }
}
