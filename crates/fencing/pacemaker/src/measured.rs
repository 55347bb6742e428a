//! How long the last planned stop of each ticket took on this node. The files end with the boot.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sitegate_backend::off_loop;
use sitegate_fence_client::wire::Name;

/// A quicker stop needs no record, because no level of a cluster is that short.
const NOTED_FROM: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct MeasuredStops(PathBuf);

impl MeasuredStops {
    pub(crate) fn new(runtime_dir: &Path) -> Self {
        Self(runtime_dir.join("stops"))
    }

    pub(crate) async fn note(&self, ticket: &Name, took: Duration) {
        let (directory, file) = (self.0.clone(), self.0.join(ticket.file_name()));
        let write = move || match took {
            _ if took < NOTED_FROM => fs::remove_file(file),
            _ => fs::create_dir_all(directory).and_then(|()| fs::write(file, took.as_secs().to_string())),
        };
        // The record only feeds a warning.
        drop(off_loop("pacemaker", write).await);
    }

    /// The warning if the last stop took longer than a level of `within` allows.
    pub(crate) async fn outlasts(&self, ticket: &Name, within: Duration) -> Option<String> {
        let file = self.0.join(ticket.file_name());
        let took_s: u64 =
            off_loop("pacemaker", || fs::read_to_string(file)).await.ok()?.ok()?.parse().ok()?;
        (Duration::from_secs(took_s) >= within).then(|| {
            format!(
                "its last planned stop took {took_s} s, but fencing has only {} s before it resets the node; raise that with \
                 `sitegate ticket set --fence-within`",
                within.as_secs()
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_last_stop_is_compared_with_the_level() {
        let dir = tempfile::tempdir().unwrap();
        let (stops, db) = (MeasuredStops::new(dir.path()), Name::new("a/db").unwrap());
        for (took_s, within_s, warns) in
            [(0, 60, false), (75, 60, true), (75, 90, false), (75, 60, true), (0, 60, false)]
        {
            stops.note(&db, Duration::from_secs(took_s)).await;
            let warning = stops.outlasts(&db, Duration::from_secs(within_s)).await;
            assert_eq!(warning.is_some_and(|it| it.contains("took 75 s, but fencing has only 60 s")), warns);
        }
    }
}
