//! Back ends and their settings with the types erased, for the configuration and the daemon.

use std::any::Any;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use sitegate_fence_client::facts::Facts;
use sitegate_fence_client::status::Found;
use sitegate_fence_client::wire::Name;

use crate::attempt::Attempt;
use crate::backend::{Backend, Health, Outcome, Presence, Review};
use crate::check::{CheckContext, Findings, LevelSpans, Usage};
use crate::cluster::{Cluster, ClusterSetup};
use crate::keys::{Keys, Reported};
use crate::machine::Machine;
use crate::program::BoxFuture;
use crate::settings::{Descriptor, Settings};

/// A hook or level: its [`Settings`], bound to the [`Backend`] that acts on them. Clones share both.
#[derive(Clone)]
pub struct Driver(Arc<dyn AnyDriver>);

impl Driver {
    /// Binds `settings` to `backend`.
    pub fn new<B: Backend>(backend: Arc<B>, settings: B::Settings) -> Self {
        Self(Arc::new(Bound { backend, settings }))
    }

    /// The settings, if they are of this type.
    #[must_use]
    pub fn settings<S: Settings>(&self) -> Option<&S> {
        self.0.settings().downcast_ref()
    }

    /// Whether both act on the same thing, such as one unit.
    #[must_use]
    pub fn has_subject_of(&self, other: &Self) -> bool {
        self.descriptor() == other.descriptor() && self.subject() == other.subject()
    }
}

impl std::ops::Deref for Driver {
    type Target = dyn AnyDriver;

    fn deref(&self) -> &Self::Target {
        &*self.0
    }
}

impl PartialEq for Driver {
    fn eq(&self, other: &Self) -> bool {
        self.0.equals(other)
    }
}

impl Eq for Driver {}

impl fmt::Debug for Driver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.debug(f)
    }
}

/// The methods of a [`Driver`]. Each is documented under the same name in [`Settings`] or [`Backend`].
#[allow(missing_docs, reason = "they only forward")]
pub trait AnyDriver: Send + Sync {
    fn descriptor(&self) -> Descriptor;
    fn subject(&self) -> String;
    fn level_example(&self) -> String;
    fn with_levels(&self, levels: &mut dyn Iterator<Item = &Driver>) -> Driver;
    fn cluster_ticket(&self) -> Option<&Name>;
    fn programs(&self) -> Vec<PathBuf>;
    fn user(&self) -> Option<&str>;
    fn programs_at_once(&self) -> usize;
    fn start(&self, attempt: Attempt) -> Outcome<()>;
    fn why_unready(&self) -> Option<String>;
    fn pid_file(&self) -> Option<PathBuf>;
    fn facts(&self, attempt: Attempt) -> Outcome<Facts>;
    fn catch_up(&self, attempt: Attempt) -> Outcome<()>;
    fn stop(&self, attempt: Attempt) -> Outcome<()>;
    fn status(&self, attempt: Attempt) -> Outcome<Presence>;
    fn monitor(&self, attempt: Attempt) -> Outcome<Health>;
    fn fence(&self, attempt: Attempt, machine: &mut dyn Machine) -> Outcome<String>;
    fn test(&self, attempt: Attempt) -> BoxFuture<Found>;
    fn review(&self, attempt: Attempt) -> BoxFuture<Review>;
    #[doc(hidden)]
    fn settings(&self) -> &dyn Any;
    #[doc(hidden)]
    fn equals(&self, other: &Driver) -> bool;
    #[doc(hidden)]
    fn debug(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result;
}

struct Bound<B: Backend> {
    backend: Arc<B>,
    settings: B::Settings,
}

impl<B: Backend> AnyDriver for Bound<B> {
    fn descriptor(&self) -> Descriptor {
        B::Settings::DESCRIPTOR
    }

    fn subject(&self) -> String {
        self.settings.subject()
    }

    fn level_example(&self) -> String {
        self.settings.level_example()
    }

    fn with_levels(&self, levels: &mut dyn Iterator<Item = &Driver>) -> Driver {
        let own: Vec<&B::Settings> = levels.filter_map(Driver::settings).collect();
        Driver::new(Arc::clone(&self.backend), self.settings.with_levels(&own))
    }

    fn cluster_ticket(&self) -> Option<&Name> {
        self.settings.cluster_ticket()
    }

    fn programs(&self) -> Vec<PathBuf> {
        self.settings.programs()
    }

    fn user(&self) -> Option<&str> {
        self.settings.user()
    }

    fn programs_at_once(&self) -> usize {
        self.settings.programs_at_once()
    }

    fn start(&self, attempt: Attempt) -> Outcome<()> {
        self.backend.start(&self.settings, attempt)
    }

    fn why_unready(&self) -> Option<String> {
        self.backend.why_unready(&self.settings)
    }

    fn pid_file(&self) -> Option<PathBuf> {
        self.backend.pid_file(&self.settings)
    }

    fn facts(&self, attempt: Attempt) -> Outcome<Facts> {
        self.backend.facts(&self.settings, attempt)
    }

    fn catch_up(&self, attempt: Attempt) -> Outcome<()> {
        self.backend.catch_up(&self.settings, attempt)
    }

    fn stop(&self, attempt: Attempt) -> Outcome<()> {
        self.backend.stop(&self.settings, attempt)
    }

    fn status(&self, attempt: Attempt) -> Outcome<Presence> {
        self.backend.status(&self.settings, attempt)
    }

    fn monitor(&self, attempt: Attempt) -> Outcome<Health> {
        self.backend.monitor(&self.settings, attempt)
    }

    fn fence(&self, attempt: Attempt, machine: &mut dyn Machine) -> Outcome<String> {
        self.backend.fence(&self.settings, attempt, machine)
    }

    fn test(&self, attempt: Attempt) -> BoxFuture<Found> {
        self.backend.test(&self.settings, attempt)
    }

    fn review(&self, attempt: Attempt) -> BoxFuture<Review> {
        self.backend.review(&self.settings, attempt)
    }

    fn settings(&self) -> &dyn Any {
        &self.settings
    }

    fn equals(&self, other: &Driver) -> bool {
        other.settings() == Some(&self.settings)
    }

    fn debug(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.settings, f)
    }
}

/// A registered back end. Each method is documented under the same name in [`Settings`] or [`Backend`].
/// `check` and `warnings` take the drivers of all back ends, and pass on the back end's own.
#[allow(missing_docs, reason = "they only forward")]
pub trait Entry: Send + Sync {
    fn descriptor(&self) -> Descriptor;
    fn level(&self, keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Driver, Duration), Reported>;
    fn hook(&self, keys: &mut Keys<'_>) -> Result<Driver, Reported>;
    fn check(&self, levels: &[(&LevelSpans, &Driver)], context: CheckContext<'_>) -> Findings;
    fn warnings(&self, usages: &[Usage<'_, Driver>], context: CheckContext<'_>) -> Vec<String>;
    fn prepare(&self);
    fn join_cluster(&self, setup: &ClusterSetup) -> Option<Arc<dyn Cluster>>;
    #[doc(hidden)]
    fn backend(&self) -> &dyn Any;
}

pub(crate) struct Registered<B>(pub(crate) Arc<B>);

impl<B: Backend> Entry for Registered<B> {
    fn descriptor(&self) -> Descriptor {
        B::Settings::DESCRIPTOR
    }

    fn level(&self, keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Driver, Duration), Reported> {
        let (settings, within) = B::Settings::level(keys, within)?;
        Ok((Driver::new(Arc::clone(&self.0), settings), within))
    }

    fn hook(&self, keys: &mut Keys<'_>) -> Result<Driver, Reported> {
        Ok(Driver::new(Arc::clone(&self.0), B::Settings::hook(keys)?))
    }

    fn check(&self, levels: &[(&LevelSpans, &Driver)], context: CheckContext<'_>) -> Findings {
        let own = levels.iter().filter_map(|(spans, driver)| Some((*spans, driver.settings()?)));
        self.0.check(&own.collect::<Vec<_>>(), context)
    }

    fn warnings(&self, usages: &[Usage<'_, Driver>], context: CheckContext<'_>) -> Vec<String> {
        let own = usages.iter().filter_map(|&Usage { resource, settings, level_within, start_within }| {
            Some(Usage { resource, settings: settings.settings()?, level_within, start_within })
        });
        self.0.warnings(&own.collect::<Vec<_>>(), context)
    }

    fn prepare(&self) {
        self.0.prepare();
    }

    fn join_cluster(&self, setup: &ClusterSetup) -> Option<Arc<dyn Cluster>> {
        self.0.join_cluster(setup)
    }

    fn backend(&self) -> &dyn Any {
        &*self.0
    }
}
