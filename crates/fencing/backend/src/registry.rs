//! The back ends that a program knows.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use sitegate_fence_client::status::Found;

use crate::attempt::Attempt;
use crate::backend::{Backend, Outcome, found, unsupported};
use crate::driver::{Entry, Registered};
use crate::machine::Machine;
use crate::program::BoxFuture;
use crate::settings::Settings;
use crate::verb::Verb;

/// The back ends that `fenced.toml` may name. Clones share the back ends and their state.
#[derive(Clone, Default)]
pub struct Registry(Vec<Arc<dyn Entry>>);

impl Registry {
    /// Adds `backend`, or puts it in the place of the entry of the same name.
    #[must_use]
    pub fn with<B: Backend>(mut self, backend: B) -> Self {
        let entry = Arc::new(Registered(Arc::new(backend)));
        match self.0.iter_mut().find(|known| known.descriptor().name == B::Settings::DESCRIPTOR.name) {
            Some(known) => *known = entry,
            None => self.0.push(entry),
        }
        self
    }

    /// Adds a back end's settings alone. That is enough to validate `fenced.toml` and compute its times;
    /// every operation fails.
    #[must_use]
    pub fn with_settings<S: Settings>(self) -> Self {
        self.with(SettingsOnly::<S>(PhantomData))
    }

    /// All back ends, in the order in which they were added.
    pub fn entries(&self) -> impl Iterator<Item = &dyn Entry> {
        self.0.iter().map(|entry| &**entry)
    }

    /// The back end of this type, if it is registered.
    #[must_use]
    pub fn backend<B: Backend>(&self) -> Option<&B> {
        self.get(B::Settings::DESCRIPTOR.name)?.backend().downcast_ref()
    }

    /// The back end that `driver = name` selects.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&dyn Entry> {
        self.entries().find(|entry| entry.descriptor().name == name)
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.entries().map(|entry| entry.descriptor().name)).finish()
    }
}

struct SettingsOnly<S>(PhantomData<S>);

impl<S: Settings> Backend for SettingsOnly<S> {
    type Settings = S;

    fn fence(&self, _level: &S, _attempt: Attempt, _machine: &mut dyn Machine) -> Outcome<String> {
        unsupported::<S, _>(Verb::Fence)
    }

    fn test(&self, _level: &S, _attempt: Attempt) -> BoxFuture<Found> {
        Box::pin(async { found(unsupported::<S, _>(Verb::Test).await) })
    }
}
