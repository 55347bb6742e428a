//! A back end's settings in `fenced.toml`, and the properties that the configuration must know about it.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use sitegate_fence_client::wire::Name;

use crate::keys::{Keys, Reported};

/// One hook or level of a back end, parsed. Nothing here runs a program or asks a service.
pub trait Settings: Clone + fmt::Debug + PartialEq + Send + Sync + 'static {
    /// The back end's name, keys and properties.
    const DESCRIPTOR: Descriptor;

    /// Reads a level. `within` is its limit if that is written; the limit that applies is returned.
    fn level(keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Self, Duration), Reported>;

    /// Reads a `start`, `stop` or `status` hook. Called only if the hook has the key of [`Descriptor::hook`].
    fn hook(keys: &mut Keys<'_>) -> Result<Self, Reported> {
        Err(keys.refuse(format!("\"{}\" has no hooks", Self::DESCRIPTOR.name), "use it in `fence` only"))
    }

    /// The thing that it acts on, for messages; never a secret. A level stops a resource that a `start` hook
    /// has started if their subjects are equal.
    fn subject(&self) -> String;

    /// The keys of a level that stops what this hook starts, for a hint.
    fn level_example(&self) -> String {
        format!("driver = \"{}\", …", Self::DESCRIPTOR.name)
    }

    /// The settings that a hook runs with, given the back end's levels in the plan in force.
    #[must_use]
    fn with_levels(&self, _levels: &[&Self]) -> Self {
        self.clone()
    }

    /// The ticket's name in the cluster. Required with [`Reach::Cluster`].
    fn cluster_ticket(&self) -> Option<&Name> {
        None
    }

    /// The programs that must be installed. One that cannot be run is an error of the configuration.
    fn programs(&self) -> Vec<PathBuf> {
        Vec::new()
    }

    /// The user that its programs run as, unless that is the daemon's own. An unknown user is an error of the
    /// configuration.
    fn user(&self) -> Option<&str> {
        None
    }

    /// The most programs that it runs at once through the daemon, which reserves file descriptors for them. A
    /// hook that runs none does not queue behind other hooks.
    fn programs_at_once(&self) -> usize {
        0
    }
}

/// The properties that all hooks and levels of a back end share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Descriptor {
    /// The value of `driver` in a level, and the name in status and receipts.
    pub name: &'static str,
    /// The keys of a level, apart from `driver` and `within`.
    pub level_keys: &'static [&'static str],
    /// How a hook selects the back end; `None` if it only fences.
    pub hook: Option<HookSyntax>,
    /// The keys that a hook may have, apart from the one that selects the back end and `within`.
    pub hook_keys: &'static [&'static str],
    /// The limit of a `start` hook without `within`; `None` if that key is required.
    pub start_within: Option<Duration>,
    /// The keys of its hooks and levels whose values cannot be secret, with spaces between them. A report
    /// hides all others.
    pub public_keys: &'static str,
    /// Whether the fence daemon repeats the level's test every few seconds. That test must be cheap, ask only
    /// this host, and run none of the user's programs. A result of `Untested` is a problem.
    pub is_tested_regularly: bool,
    /// Whether the back end has [`catch_up`](crate::Backend::catch_up), so that planned stops wait for it.
    pub catches_up: bool,
    /// Whether the back end has [`facts`](crate::Backend::facts).
    pub has_facts: bool,
    /// Where the resource runs.
    pub reach: Reach,
    /// The effect of a level.
    pub effect: Effect,
}

impl Descriptor {
    /// A back end without hooks whose levels stop something on this host, and can fail.
    #[must_use]
    pub const fn new(name: &'static str, level_keys: &'static [&'static str]) -> Self {
        Self {
            name,
            level_keys,
            hook: None,
            hook_keys: &[],
            start_within: None,
            public_keys: "",
            is_tested_regularly: false,
            catches_up: false,
            has_facts: false,
            reach: Reach::Host,
            effect: Effect::StopsResource,
        }
    }

    /// Whether a level restarts this machine. Such a level counts as one that cannot fail. It has succeeded
    /// once the machine has restarted, and is not run again then.
    #[must_use]
    pub fn restarts_machine(&self) -> bool {
        self.effect != Effect::StopsResource
    }
}

/// The key of a hook that selects the back end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HookSyntax {
    /// The key. No two back ends may have the same.
    pub key: &'static str,
    /// A value as it is written, for hints.
    pub example: &'static str,
}

/// Where the resources of a back end run, which decides the levels that a plan must contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Among the processes that the daemon contains, and kills before any level.
    Contained,
    /// On this host, outside the containment: the plan must begin with a level that stops it, or only restart
    /// the machine.
    Host,
    /// On any node of a cluster: the plan must begin with a level that stops it, and a restart of this
    /// machine proves nothing.
    Cluster,
    /// On the nodes that enrol with this host, each of which has a plan of its own: the plan must begin with
    /// a level that waits for their receipts, and a restart of this machine proves nothing.
    Nodes,
    /// Nowhere: `start` only directs clients to the resource, so there is nothing to stop or fence. The
    /// daemon repeats it while the resource is started, and its failure is a problem, not a failed start.
    Announcement,
}

/// The effect of a level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The level stops the resource.
    StopsResource,
    /// The level reboots the machine.
    Reboots,
    /// The level lets the watchdog reset the machine. Its limit includes the watchdog's timeout.
    TripsWatchdog,
}
