//! Whether the runtime directory takes files. Without that, no lease can be published.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use sitegate_backend::on_thread;
use sitegate_fence_client::findings::Kind;
use sitegate_host::durable;

use super::findings::Findings;

const PROBE_FILE: &str = "probe";

/// An idle daemon publishes nothing, so after a failure only a probe can tell that there is room again.
#[derive(Debug, Default)]
pub(super) struct Room {
    is_lacking: bool,
    /// Shared with the probe while that runs, and set if it has succeeded.
    probe: Arc<AtomicBool>,
}

impl Room {
    pub(super) fn publication_failed(&mut self, why: &str, findings: &mut Findings) {
        self.is_lacking = true;
        self.probe.store(false, Ordering::Relaxed);
        findings.begin(Kind::CannotPublish, None, None, why);
    }

    /// Takes the result of the last probe, and begins the next one.
    pub(super) fn review(&mut self, runtime_dir: &Path, findings: &mut Findings) {
        if self.probe.swap(false, Ordering::Relaxed) {
            self.is_lacking = false;
            findings.end(&[Kind::CannotPublish], None);
        }
        if self.is_lacking && Arc::strong_count(&self.probe) == 1 {
            let (path, probe) = (runtime_dir.join(PROBE_FILE), Arc::clone(&self.probe));
            // The next review tries again.
            let _ = on_thread("probe", move || {
                let works = durable::replace(&path, b"probe").is_ok() && std::fs::remove_file(&path).is_ok();
                probe.store(works, Ordering::Relaxed);
            });
        }
    }
}
