//! What is in force, plan by plan, and what a reload has brought that cannot be yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use sitegate_fence_client::wire::{Name, Receipt};
use sitegate_sans_io::fence::ClientId;
use tracing::warn;

use crate::aside::aside;
use crate::config::deferred::{Deferred, Limits};
use crate::config::{Config, Resource, accepted};
use crate::plan::Plan;
use crate::store::with_causes;

#[derive(Debug)]
pub(super) struct Plans {
    pub(super) config: Config,
    /// What a reload has brought that cannot be in force yet.
    pub(super) coming: BTreeMap<Name, Coming>,
    /// The last receipts of resources that are not in `fenced.toml`, should they come back.
    pub(super) forgotten: BTreeMap<Name, Arc<Receipt>>,
    /// The file's limits, if a start had to keep the earlier ones.
    pub(super) deferred_limits: Option<Limits>,
    /// Earlier versions of the file, each with the resources that still have its plan.
    pub(super) earlier: Vec<(String, BTreeSet<Name>)>,
    /// The clients that have asked for a reload in this turn.
    pub(super) reloads_asked: Vec<ClientId>,
    /// The number of the last call of `keep`, and a lock for the thread that writes.
    kept: Arc<(AtomicU64, Mutex<()>)>,
}

impl Plans {
    pub(super) fn new(config: Config) -> Self {
        Self {
            config,
            coming: BTreeMap::new(),
            forgotten: BTreeMap::new(),
            deferred_limits: None,
            earlier: Vec::new(),
            reloads_asked: Vec::new(),
            kept: Arc::default(),
        }
    }

    /// Notes which resources keep their plan of `old_text`, the file that has just been replaced.
    pub(super) fn note_origins(&mut self, old_text: String) {
        let is_noted = |name: &&Name| self.earlier.iter().any(|(_, names)| names.contains(*name));
        let names = self.coming.keys().filter(|name| !is_noted(name)).cloned().collect();
        self.earlier.push((old_text, names));
        self.forget_origins();
    }

    /// Forgets the earlier files that no plan in force comes from.
    pub(super) fn forget_origins(&mut self) {
        self.earlier.retain_mut(|(_, names)| {
            names.retain(|name| matches!(self.coming.get(name), Some(Coming::Plan(_) | Coming::Gone)));
            !names.is_empty()
        });
    }

    /// Records what is in force for the next start. The runtime directory may hang, so a thread of its own writes.
    pub(super) fn keep(&self) {
        if let Err(error) = aside("accepted", self.keeper()) {
            warn!("a restart would find an earlier configuration in force: cannot start a thread: {error}");
        }
    }

    /// The work of [`keep`](Self::keep). It does nothing if a later call has overtaken it.
    pub(super) fn keeper(&self) -> impl FnOnce() + Send + 'static {
        let absent = self.coming.iter().filter(|(_, coming)| matches!(coming, Coming::New(_)));
        let deferred = Deferred {
            limits: self.deferred_limits.as_ref().map(|_| self.config.limits()),
            earlier: self.earlier.clone(),
            absent: absent.map(|(name, _)| name.clone()).collect(),
        };
        let (directory, text) = (self.config.runtime_dir.clone(), self.config.text.clone());
        let kept = Arc::clone(&self.kept);
        let number = kept.0.fetch_add(1, Ordering::Relaxed) + 1;
        move || {
            let _writing = kept.1.lock().unwrap_or_else(PoisonError::into_inner);
            // In this order: a file with a longer plan must never be found without the record that the plan is deferred.
            if kept.0.load(Ordering::Relaxed) == number
                && let Err(error) = deferred.keep(&directory).and_then(|()| accepted::keep(&directory, &text))
            {
                warn!("a restart would not know which fence plans are in force: {}", with_causes(&error));
            }
        }
    }
}

/// What a resource will be once that is possible.
#[derive(Debug)]
pub(super) enum Coming {
    New(Box<Resource>),
    Plan(Plan),
    Gone,
}
