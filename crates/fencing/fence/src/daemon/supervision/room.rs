//! Whether the runtime directory takes files. Without that, no lease can be published.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use sitegate_backend::on_thread;
use sitegate_fence_client::findings::Kind;
use sitegate_host::causes::with_causes;
use sitegate_host::durable;
use tokio::time::Instant;

use super::readiness::EVERY;
use crate::daemon::socket::findings::Findings;

const PROBE_FILE: &str = "probe";

/// Probes the runtime directory. An idle daemon publishes nothing, so only a probe shows whether it could.
#[derive(Debug, Default)]
pub(crate) struct Room {
    /// `None` while there is no room: then each review begins a probe.
    not_before: Option<Instant>,
    /// The result of the probe, which is shared with its thread.
    probe: Arc<OnceLock<Result<(), String>>>,
}

impl Room {
    pub(crate) fn publication_failed(&mut self, why: &str, findings: &mut Findings) {
        self.not_before = None;
        // An earlier probe no longer counts.
        self.probe.get_or_init(|| Err(why.to_owned()));
        findings.begin(Kind::CannotPublish, None, None, why);
    }

    /// Takes the result of the last probe, and begins the next one if it is due.
    pub(crate) fn review(&mut self, runtime_dir: &Path, findings: &mut Findings) {
        let Some(probe) = Arc::get_mut(&mut self.probe) else { return };
        match probe.take() {
            Some(Ok(())) => {
                self.not_before = Some(Instant::now() + EVERY);
                findings.end(&[Kind::CannotPublish], None);
            }
            Some(Err(why)) => drop(findings.begin(Kind::CannotPublish, None, None, &why)),
            None => {}
        }
        if self.not_before.is_none_or(|at| Instant::now() >= at) {
            let path = runtime_dir.join(PROBE_FILE);
            let probe = Arc::clone(&self.probe);
            // The next review tries again.
            let _ = on_thread("probe", move || {
                let written = durable::replace(&path, b"probe").map_err(|error| with_causes(&error));
                let _ = probe.set(
                    written.and_then(|()| std::fs::remove_file(&path).map_err(|error| error.to_string())),
                );
            });
        }
    }
}
