//! The parts of `choose-active` that the deputy shares with `sitegated` and the command line.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use sitegate_backend::Roster;
use sitegate_backend::config::load;
use sitegate_backend::drivers::registry;
use sitegate_config::{Configuration, FENCED_FILE};
use sitegate_host::diagnostic::ConfigError;
use sitegate_member::net::Resolver;
pub use sitegate_sans_io::active::Fitness;
use tokio::time::timeout;

use crate::seat::{ADDRESSES_FILE, WayToSeat};

/// How long another node may take to accept a connection. One without power never does, and the lease runs meanwhile.
pub(crate) const NODE_ACCEPTS_WITHIN: Duration = Duration::from_millis(700);
/// The files in the runtime directory that make a node less fit, the worst first. An operator creates the first, and
/// `sitegate site leave` the others.
const MARKS: [(Fitness, &str); 3] = [
    (Fitness::Off, "not-active"),
    (Fitness::HostStops, "host-stops"),
    (Fitness::NoCluster, "pacemaker-stops"),
];

/// The nodes that choose the active one, if the configuration in `directory` has `choose-active`.
pub(crate) fn choosers(directory: &Path) -> Result<Option<Roster>, ConfigError> {
    load(&directory.join(FENCED_FILE), &registry())
        .map(|fenced| fenced.choose_active.then_some(fenced.roster))
}

/// Why `sitegated` must not start: it runs on another node, and the two would take the vote from each other.
#[must_use]
pub fn refusal_to_start(directory: &Path, configuration: &Configuration) -> Option<String> {
    choosers(directory).ok()??;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    let other = runtime.block_on(async {
        let resolver = Resolver::for_daemon(configuration.local.state_dir.join(ADDRESSES_FILE));
        let way = WayToSeat::of(configuration).ok()?;
        timeout(NODE_ACCEPTS_WITHIN, way.call(&resolver)).await.ok()?.ok()?.get_ref().0.peer_addr().ok()
    });
    runtime.shutdown_background();
    other.map(|address| {
        format!(
            "sitegated is already running at {address}\n\
             hint: the deputies start it, so do not enable its unit; `sitegate site take` moves it to this node"
        )
    })
}

/// The fitness that the marks in `runtime_dir` leave a node.
pub(crate) fn marked_fitness(runtime_dir: &Path) -> Fitness {
    let marked = MARKS.into_iter().find(|(_, file)| runtime_dir.join(file).exists());
    marked.map_or(Fitness::Fit, |(fitness, _)| fitness)
}

/// Lowers this node's fitness, so that the active role goes to a node that stays.
///
/// # Errors
/// The runtime directory cannot be written.
pub fn mark_leaving(runtime_dir: &Path, fitness: Fitness) -> io::Result<()> {
    let mut marks = MARKS.into_iter().filter(|(it, _)| *it == fitness);
    marks.try_for_each(|(_, file)| fs::write(runtime_dir.join(file), b""))
}

/// Undoes [`mark_leaving`]. An operator's mark stays.
///
/// # Errors
/// A mark cannot be removed.
pub fn unmark_leaving(runtime_dir: &Path) -> io::Result<()> {
    let files =
        MARKS.into_iter().filter(|(it, _)| *it != Fitness::Off).map(|(_, file)| runtime_dir.join(file));
    files.filter(|file| file.exists()).try_for_each(fs::remove_file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_mark_counts_and_a_return_keeps_the_operators() {
        let directory = tempfile::tempdir().unwrap();
        let run = directory.path();
        for fitness in [Fitness::HostStops, Fitness::NoCluster] {
            mark_leaving(run, fitness).unwrap();
            assert_eq!(marked_fitness(run), Fitness::HostStops);
        }
        unmark_leaving(run).unwrap();
        assert_eq!(marked_fitness(run), Fitness::Fit);
        fs::write(run.join("not-active"), "").unwrap();
        unmark_leaving(run).unwrap();
        assert_eq!(marked_fitness(run), Fitness::Off);
    }
}
