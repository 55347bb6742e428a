//! A few hundred random runs. Past failures are staged in `regressions` instead.

use std::ops::Range;

use sitegate_simulator::{Options, run};

/// Runs the seeds on all cores, one thread per run.
fn check_all(seeds: Range<u64>, options: impl Fn(u64) -> Options + Sync) {
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get) as u64;
    std::thread::scope(|scope| {
        for first in 0..threads {
            let seeds = seeds.clone();
            let options = &options;
            scope.spawn(move || {
                for seed in seeds.filter(|seed| seed % threads == first) {
                    let report = run(options(seed), false);
                    let told =
                        report.violation.map(|violation| format!("{violation:?}; replay: {}", report.replay));
                    assert_eq!(told, None);
                }
            });
        }
    });
}

#[test]
fn random_runs_violate_nothing() {
    check_all(0..700, Options::of);
}

#[test]
fn calm_runs_violate_nothing() {
    check_all(0..200, |seed| Options { faults: false, ..Options::of(seed) });
}
