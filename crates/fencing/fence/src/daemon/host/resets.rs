//! Records why this daemon has reset its host. After the boot every level succeeds, so the cause would
//! otherwise be lost.
//!
//! A stop that has failed while the lease was valid will fail again, so such a reset also blocks the ticket
//! here until an operator has tested its plan. Earlier releases ignore the file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use sitegate_backend::config::Config;
use sitegate_backend::on_thread;
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::wire::{Name, Reason, Token};
use sitegate_host::causes::with_causes;
use sitegate_host::durable;
use sitegate_host::modes::PRIVATE_FILE;
use tracing::warn;

use crate::daemon::socket::findings::Findings;

/// The file's name in the state directory. It is private, because failures quote the output of programs.
const FILE_NAME: &str = "resets.json";

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Reset {
    /// The boot that the reset has ended, or is about to end.
    boot_id: String,
    token: Token,
    why: String,
    /// Whether this reset still keeps its ticket from resetting another host.
    #[serde(rename = "bars")]
    blocks_reset: bool,
}

#[derive(Debug)]
pub(crate) struct Resets {
    path: PathBuf,
    boot_id: String,
    resets: BTreeMap<Name, Reset>,
    /// Why a level has failed last, for the resources that are being fenced.
    failures: BTreeMap<Name, String>,
    /// The one resource whose plan is being tested.
    tested: Option<Name>,
    /// The content of the next write, and a lock that keeps writes in order.
    unwritten: Arc<(Mutex<Vec<u8>>, Mutex<()>)>,
}

impl Resets {
    pub(crate) fn load(state_dir: &Path, boot_id: &str, findings: &mut Findings) -> Self {
        let path = state_dir.join(FILE_NAME);
        let bytes = durable::read(&path).map_err(|error| with_causes(&error));
        let parse = |bytes: Vec<u8>| serde_json::from_slice(&bytes).map_err(|error| error.to_string());
        let resets = bytes.and_then(|bytes| bytes.map(parse).transpose()).unwrap_or_else(|why| {
            warn!("the record of earlier resets is lost: {why}");
            None
        });
        let boot_id = boot_id.to_owned();
        let resets = resets.unwrap_or_default();
        let loaded = Self {
            path,
            boot_id,
            resets,
            failures: BTreeMap::new(),
            tested: None,
            unwritten: Arc::default(),
        };
        for (name, reset) in loaded.resets.keys().filter_map(|name| Some((name, loaded.past(name)?))) {
            for kind in [Kind::WasReset].into_iter().chain(reset.blocks_reset.then_some(Kind::ResetHost)) {
                findings.begin(kind, Some(name), Some(reset.token), &reset.why);
            }
        }
        loaded
    }

    /// The reset that has happened for `resource`.
    fn past(&self, resource: &Name) -> Option<&Reset> {
        self.resets.get(resource).filter(|reset| reset.boot_id != self.boot_id)
    }

    pub(crate) fn blocks_reset(&self, resource: &Name) -> bool {
        self.past(resource).is_some_and(|reset| reset.blocks_reset)
    }

    /// The remark on a reset that a receipt for `token` carries beside its proof.
    pub(crate) fn remark(&self, resource: &Name, token: Token) -> Option<String> {
        let reset = self.past(resource).filter(|reset| reset.token == token)?;
        Some(format!("sitegate reset this host, because {}", reset.why))
    }

    pub(crate) fn level_failed(&mut self, resource: &Name, why: &str) {
        self.failures.insert(resource.clone(), why.to_owned());
    }

    /// Records that a level is about to reset the host, after `failed` others. The result is ready once the
    /// record is on disk, or cannot be written.
    pub(crate) fn begin(
        &mut self,
        resource: &Name,
        token: Token,
        reason: &Reason,
        failed: usize,
    ) -> impl Future<Output = ()> + use<> {
        let blocks_reset = failed > 0 && reason.is_voluntary();
        let why = match (failed, self.failures.get(resource)) {
            (0, _) => "that is the first level of the fence plan".to_owned(),
            (_, how) => format!(
                "level {failed} of the fence plan failed: {}",
                how.map_or("it timed out", String::as_str)
            ),
        };
        self.resets
            .insert(resource.clone(), Reset { boot_id: self.boot_id.clone(), token, why, blocks_reset });
        self.write()
    }

    /// Notes that the fence of `resource` is over.
    pub(crate) fn receipted(&mut self, resource: &Name) {
        self.failures.remove(resource);
        if !self.blocks_reset(resource) && self.resets.remove(resource).is_some() {
            drop(self.write());
        }
    }

    /// Forgets the resets of resources that `config` no longer has.
    pub(crate) fn reconcile(&mut self, config: &Config, findings: &mut Findings) {
        let is_removed = |name: &Name| !config.resources.contains_key(name);
        if self.resets.extract_if(.., |name, _| is_removed(name)).count() > 0 {
            findings
                .end_where(|kind, name| matches!(kind, Kind::ResetHost | Kind::WasReset) && is_removed(name));
            drop(self.write());
        }
    }

    /// A test of plans begins. Only a test that names a resource counts as an operator's action, because
    /// timers run tests of all.
    pub(crate) fn test_begins(&mut self, resource: Option<&Name>) {
        self.tested = resource.cloned();
    }

    /// Unblocks the resource that was tested, unless its plan `has_failed`.
    pub(crate) fn test_ends(&mut self, has_failed: impl Fn(&Name) -> bool, findings: &mut Findings) {
        if let Some(resource) = self.tested.take().filter(|name| self.blocks_reset(name) && !has_failed(name))
        {
            self.resets.remove(&resource);
            findings.end(&[Kind::ResetHost], Some(&resource));
            drop(self.write());
        }
    }

    /// Writes on a thread, because the disk may hang.
    fn write(&self) -> impl Future<Output = ()> + use<> {
        let bytes = serde_json::to_vec(&self.resets).expect("JSON can hold names, numbers and text");
        *self.unwritten.0.lock().unwrap_or_else(PoisonError::into_inner) = bytes;
        let path = self.path.clone();
        let unwritten = Arc::clone(&self.unwritten);
        let writing = on_thread("resets", move || {
            let _in_order = unwritten.1.lock().unwrap_or_else(PoisonError::into_inner);
            let bytes = std::mem::take(&mut *unwritten.0.lock().unwrap_or_else(PoisonError::into_inner));
            if !bytes.is_empty()
                && let Err(error) = durable::write_with_mode(&path, &bytes, PRIVATE_FILE)
            {
                warn!("cannot record why this host is reset: {}", with_causes(&error));
            }
        });
        async {
            if let Ok(written) = writing {
                // A failed write is logged, and must not delay a reset.
                let _ = written.await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_release_b4542231_opens() {
        let stored = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/stored/b4542231/reset/fence-state");
        let resets = Resets::load(Path::new(stored), "a later boot", &mut Findings::default());
        let web = Name::new("web").unwrap();
        assert!(resets.blocks_reset(&web));
        assert!(resets.remark(&web, Token(257)).unwrap().contains("level 1 of the fence plan failed"));
    }

    #[tokio::test]
    async fn the_record_of_a_reset_is_removed_with_its_ticket() {
        let dir = tempfile::tempdir().unwrap();
        let mut findings = Findings::default();
        let mut before = Resets::load(dir.path(), "first", &mut findings);
        let names = ["db", "web"].map(|name| Name::new(name).unwrap());
        for name in &names {
            before.begin(name, Token(7), &Reason::new("release").unwrap(), 1).await;
        }
        let mut after = Resets::load(dir.path(), "second", &mut findings);
        let text = "[resource.web]\nfence = []\nunfenced = true";
        let source = sitegate_host::diagnostic::Source::new("fenced.toml", text);
        let config = sitegate_backend::config::parse(&source, &crate::backends::registry()).unwrap();
        after.reconcile(&config, &mut findings);
        assert_eq!(names.each_ref().map(|name| after.blocks_reset(name)), [false, true]);
        assert_eq!(findings.all().len(), 2);
    }

    #[tokio::test]
    async fn only_a_reset_after_a_failed_voluntary_stop_bars_the_ticket() {
        let db = Name::new("db").unwrap();
        for (reason, has_failed, blocks_reset) in
            [("release", true, true), ("lost", true, false), ("release", false, false)]
        {
            let dir = tempfile::tempdir().unwrap();
            let mut findings = Findings::default();
            let mut before = Resets::load(dir.path(), "first", &mut findings);
            before.begin(&db, Token(7), &Reason::new(reason).unwrap(), usize::from(has_failed)).await;
            assert!(
                !Resets::load(dir.path(), "first", &mut findings).blocks_reset(&db),
                "nothing was reset yet"
            );
            let mut after = Resets::load(dir.path(), "second", &mut findings);
            assert!(after.remark(&db, Token(7)).is_some() && after.remark(&db, Token(8)).is_none());
            after.receipted(&db);
            assert_eq!(
                (after.blocks_reset(&db), findings.all().len()),
                (blocks_reset, 1 + usize::from(blocks_reset))
            );
            for (tested, fails) in [(None, false), (Some(&db), true), (Some(&db), false)] {
                assert_eq!(after.blocks_reset(&db), blocks_reset);
                after.test_begins(tested);
                after.test_ends(|_| fails, &mut findings);
            }
            assert!(!after.blocks_reset(&db) && findings.all().iter().map(|it| it.kind).eq([Kind::WasReset]));
        }
    }
}
