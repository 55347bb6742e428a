//! The resources whose last start has failed. A failure counts until a start or a fence test succeeds.

use std::collections::BTreeSet;
use std::path::Path;

use sitegate_backend::config::Config;
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::wire::{Name, Notice};
use tokio::sync::watch;

use super::saved;
use crate::daemon::socket::findings::Findings;

/// The file's name in the state directory. Earlier releases ignore it.
const FILE_NAME: &str = "failed-starts.json";

#[derive(Debug)]
pub(crate) struct FailedStarts(watch::Sender<BTreeSet<Name>>);

impl FailedStarts {
    pub(crate) fn load(state_dir: &Path, findings: &mut Findings) -> Self {
        let failed = Self(saved::load(state_dir.join(FILE_NAME), "the failures of earlier starts"));
        failed.0.borrow().iter().for_each(|name| report(name, findings));
        failed
    }

    /// Call this after the monitor has seen `notice`, because the monitor decides whether a start has failed.
    pub(crate) fn notice(&self, notice: &Notice, findings: &mut Findings) {
        let name = notice.resource();
        match notice {
            Notice::Started { failed: None, .. } => self.forget(name, findings),
            Notice::Started { .. } if findings.has(Kind::StartFailed, Some(name)) => {
                self.0.send_if_modified(|names| names.insert(name.clone()));
                findings.end(&[Kind::LastStartFailed], Some(name));
            }
            Notice::Fencing { .. } if self.0.borrow().contains(name) => report(name, findings),
            _ => {}
        }
    }

    pub(crate) fn forget(&self, name: &Name, findings: &mut Findings) {
        self.0.send_if_modified(|names| names.remove(name));
        findings.end(&[Kind::LastStartFailed], Some(name));
    }

    /// Forgets the resources that are gone.
    pub(crate) fn reconcile(&self, config: &Config, findings: &mut Findings) {
        let gone =
            Vec::from_iter(self.0.borrow().iter().filter(|it| !config.resources.contains_key(*it)).cloned());
        gone.iter().for_each(|name| self.forget(name, findings));
    }
}

fn report(name: &Name, findings: &mut Findings) {
    findings.begin(Kind::LastStartFailed, Some(name), None, &format!("see `sitegate fence history {name}`"));
}
