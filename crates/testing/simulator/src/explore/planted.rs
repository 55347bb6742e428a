//! Worlds that must violate an invariant.

use super::case::{TWO_AND_ONE, of};
use super::world::Begin::{Granted, Held};
use super::world::Fault::{Cut, Drop, Kill, KillFenced};
use super::world::{Planted, World};

/// Worlds that break an assumption of the protocol on purpose, each with the invariant that must then be
/// violated. They show that the explorer finds faults.
#[must_use]
pub fn planted() -> Vec<(World, &'static str)> {
    let cut = of(TWO_AND_ONE, Held, 12, &[Cut]);
    let crash = of(TWO_AND_ONE, Granted, 10, &[Kill, Drop]);
    let plant = |name, about, planted, world: &World| World { name, about, planted, ..world.clone() };
    let mut lazy = plant("planted-slow-holder", "the holder's clock is slower than 1−ρ", None, &cut);
    lazy.rates[0] = [7, 7];
    let mut hasty = plant("planted-fast-acceptor", "the acceptors' clocks are faster than 1+ρ", None, &cut);
    hasty.rates[1..].fill([20, 20]);
    let late = plant("planted-late-fence", "fencing takes longer than A", Some(Planted::LateFence), &cut);
    let old =
        plant("planted-old-disk", "a restart finds an older disk, unnoticed", Some(Planted::OldDisk), &crash);
    let early =
        plant("planted-early-effects", "effects before their commit", Some(Planted::EffectsFirst), &crash);
    // No bug is planted here: a fence that starts over simply takes longer than A allows.
    let again = World {
        name: "planted-fence-anew",
        about: "a fence daemon dies in the middle of a plan that takes all of A",
        ..of(TWO_AND_ONE, Held, 12, &[Cut, KillFenced])
    };
    vec![(lazy, "I2"), (hasty, "I2"), (late, "I2"), (again, "I2"), (old, "I4"), (early, "I4")]
}
