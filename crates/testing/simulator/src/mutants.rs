//! The bugs that `cargo xtask mutants` can plant, to prove that a run, a scene or a test detects them.

use sitegate_mutant::Mutant;

/// One line per planted bug: its name, its effect, and which tests detect it.
pub fn list() -> impl Iterator<Item = String> {
    let seen = |mutant: &Mutant| if mutant.is_simulated() { "simulated" } else { "tested" };
    Mutant::ALL.iter().map(move |mutant| format!("{}\t{}\t{}", mutant.name(), mutant.bug(), seen(mutant)))
}
