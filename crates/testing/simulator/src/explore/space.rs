//! A world as a searchable state space.

use sitegate_protocol::Token;

use super::root::root;
use super::rules::{Choice, Rules};
use super::scene::Scene;
use super::search::{Broken, Outcome, Space, search};
use super::tell::tell;
use super::world::World;

impl World {
    /// Visits all states of the world. Stops at a violation or after `states_max` states, since a protocol
    /// with a planted bug may have infinitely many.
    #[must_use]
    pub fn explore(&self, states_max: u64) -> Outcome {
        search(Rules::new(self), states_max)
    }
}

impl Space for Rules<'_> {
    type State = Scene;
    type Choice = Choice;

    fn root(&mut self) -> Scene {
        root(self)
    }

    fn choices(&mut self, scene: &Scene) -> Vec<Choice> {
        Rules::choices(self, scene)
    }

    fn apply(&mut self, scene: &Scene, choice: Choice) -> Option<Scene> {
        Some(Rules::apply(self, scene, choice))
    }

    fn tell(&mut self, scene: &Scene, choice: Choice) -> Vec<String> {
        tell(self, scene, choice)
    }

    fn tick(scene: &Scene) -> u16 {
        scene.tick
    }

    fn newest(scene: &Scene) -> Option<Token> {
        scene.judge.newest()
    }

    fn broken(scene: &Scene) -> Option<&Broken> {
        scene.broken.as_ref()
    }

    fn forget(&mut self) {
        Rules::forget(self);
    }
}
