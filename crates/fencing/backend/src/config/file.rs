//! The whole configuration, and the fencing times that follow from it.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sitegate_fence_client::wire::Name;
use sitegate_host::diagnostic::Source;
use sitegate_host::log::Log;
use sitegate_host::spawn::SpawnError;

use crate::config::plan::{Level, Plan};
use crate::config::resource::Resource;
use crate::{CheckContext, Findings, LevelSpans, Registry, Roster, Usage, WatchdogConfig};

/// The default path of the configuration.
pub const DEFAULT_PATH: &str = "/etc/sitegate/fenced.toml";
pub(crate) const DEFAULT_STATE_DIR: &str = "/var/lib/sitegate-fenced";
/// The runtime directory unless the file names another.
pub const DEFAULT_RUNTIME_DIR: &str = "/run/sitegate-fenced";
/// The socket's name in the runtime directory.
pub(crate) const SOCKET_NAME: &str = "fenced.sock";
/// The longest path of a Unix socket, in bytes: `sun_path` of unix(7) without its terminator.
pub(crate) const SOCKET_PATH_BYTES_MAX: usize = 107;
pub(crate) const DEFAULT_LOG_FILTER: &str = "info";
/// How many plans run their levels at once: enough for most sites to fence everything in one go, few enough
/// not to starve a small machine of processes.
pub(crate) const DEFAULT_CONCURRENCY: NonZeroUsize = NonZeroUsize::new(32).unwrap();
/// The default of `status-every`: often enough that nothing runs twice for long, and rare enough to cause no
/// visible load.
pub(crate) const DEFAULT_STATUS_EVERY: Duration = Duration::from_secs(60);
/// The default of `monitor-every`. With the check that confirms a failure, a dead service is reported within
/// five seconds.
pub(crate) const DEFAULT_MONITOR_EVERY: Duration = Duration::from_secs(3);
/// The default limit for each kill of a resource's processes. They die within milliseconds unless the kernel
/// is stuck in I/O, and then the plan's levels take over.
pub(crate) const DEFAULT_KILL_WITHIN: Duration = Duration::from_millis(500);

/// The configuration of the fence daemon.
#[derive(Clone, Debug)]
pub struct Config {
    /// The directory for state that must survive a reboot: armings and receipts.
    pub state_dir: PathBuf,
    /// The directory for state that must not survive a reboot: leases and the socket.
    pub runtime_dir: PathBuf,
    /// Where clients connect.
    pub socket: PathBuf,
    /// The site's name for hooks. Without it, the name from a client's `hello` is used.
    pub site: Option<Name>,
    /// How many plans run their levels at once.
    pub concurrency: NonZeroUsize,
    /// How long killing a resource's processes may take, each time.
    pub kill_within: Duration,
    /// Users beside root and the daemon's own that may connect.
    pub allow_uid: Vec<u32>,
    /// Users who may join a resource, of all resources that the file has.
    pub join_uid: Vec<u32>,
    /// The interval between status checks of a resource that is not armed.
    pub status_every: Duration,
    /// The interval between status checks of a started resource.
    pub monitor_every: Duration,
    /// How the processes of hooks are tracked.
    pub containment: ContainmentChoice,
    /// The watchdog that resets the machine if a fence does not end.
    pub watchdog: Option<WatchdogConfig>,
    /// The nodes whose fence daemons keep the deadlines of a cluster's tickets.
    pub roster: Roster,
    /// Whether the deputies choose the node that runs `sitegated`. Otherwise the cluster manager does.
    pub choose_active: bool,
    /// The log.
    pub log: Log,
    /// The resources.
    pub resources: BTreeMap<Name, Resource>,
    /// The resources that the file marks as `withheld`. They are not among `resources`.
    pub withheld: std::collections::BTreeSet<Name>,
    /// The places of all levels in the file.
    pub level_spans: Vec<LevelSpans>,
    /// The text of the file.
    pub text: String,
    /// The back ends that the file was read with.
    pub backends: Registry,
}

/// How the processes that `start` starts are tracked, so that all can be killed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContainmentChoice {
    /// Control groups where they are writable, else process trees.
    Auto,
    /// Control groups, below this one or below the daemon's own; without them the daemon does not start.
    Cgroup(Option<PathBuf>),
    /// Process trees.
    Tree,
}

/// The settings that bear on the worst case of every plan. Only a restart changes them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// `kill-within`.
    pub kill_within: Duration,
    /// `concurrency`.
    pub concurrency: NonZeroUsize,
    /// The watchdog's device and timeout.
    pub watchdog: Option<(PathBuf, Duration)>,
}

impl Config {
    /// The directories that recipes replicate.
    #[must_use]
    pub fn replicated(&self) -> std::collections::BTreeSet<PathBuf> {
        let drivers = self.resources.values().flat_map(Resource::drivers);
        drivers
            .filter_map(|it| Some(it.settings::<crate::drivers::replica::Replica>()?.replicated()))
            .flatten()
            .collect()
    }

    /// Each resource in the cluster of `backend`, with its ticket's name there.
    #[must_use]
    pub fn cluster_tickets(&self, backend: &str) -> BTreeMap<Name, Name> {
        let ticket = |name: &Name| self.cluster_ticket(name).filter(|(owner, _)| *owner == backend);
        self.resources.keys().filter_map(|name| Some((name.clone(), ticket(name)?.1.clone()))).collect()
    }

    /// The back end in whose cluster `resource` runs, if any, and the ticket's name there.
    #[must_use]
    pub fn cluster_ticket(&self, resource: &Name) -> Option<(&'static str, &Name)> {
        self.resources.get(resource)?.cluster_tickets().next()
    }

    /// Whether a hook or level uses `backend`.
    #[must_use]
    pub fn uses(&self, backend: &str) -> bool {
        self.resources.values().flat_map(Resource::drivers).any(|driver| driver.descriptor().name == backend)
    }

    /// The settings that only a restart changes.
    #[must_use]
    pub fn limits(&self) -> Limits {
        let watchdog = self.watchdog.clone().map(|watchdog| (watchdog.device, watchdog.timeout));
        Limits { kill_within: self.kill_within, concurrency: self.concurrency, watchdog }
    }

    /// Replaces the settings that only a restart changes.
    pub fn set_limits(&mut self, limits: Limits) {
        self.kill_within = limits.kill_within;
        self.concurrency = limits.concurrency;
        self.watchdog = limits.watchdog.map(|(device, timeout)| WatchdogConfig { device, timeout });
    }

    /// The longest that fencing `resource` takes if nothing else is fenced meanwhile; `None` if there is none
    /// of that name.
    #[must_use]
    pub fn fenced_within(&self, resource: &Name) -> Option<Duration> {
        Some(self.plan_within(&self.resources.get(resource)?.plan))
    }

    /// The longest that `plan` takes if nothing else is fenced meanwhile, including a reset by the watchdog.
    #[must_use]
    pub fn plan_within(&self, plan: &Plan) -> Duration {
        plan.within(self.kill_within) + self.net(std::iter::once(plan))
    }

    /// The time that the watchdog needs to reset the machine once a plan is overdue. Zero if each of `plans`
    /// has the watchdog as its last level.
    fn net<'a>(&self, mut plans: impl Iterator<Item = &'a Plan>) -> Duration {
        match &self.watchdog {
            Some(watchdog) if plans.any(|plan| !plan.ends_in_watchdog()) => watchdog.within(),
            _ => Duration::ZERO,
        }
    }

    /// The longest that fencing any of `count` resources takes if all are fenced at once; all resources if
    /// `None`. `acquire-after` must leave room for this time (docs/fencing.md).
    #[must_use]
    pub fn all_fenced_within(&self, count: Option<usize>) -> Duration {
        let count = count.unwrap_or(self.resources.len());
        self.all_within(self.longest_levels(), count)
    }

    /// Like [`all_fenced_within`](Self::all_fenced_within), for `count` resources whose plans' levels take at
    /// most `longest`.
    #[must_use]
    pub fn all_within(&self, longest: Duration, count: usize) -> Duration {
        self.all_over_within(longest, count)
            + self.net(self.resources.values().map(|resource| &resource.plan))
    }

    /// Like [`all_within`](Self::all_within), without the watchdog's time.
    fn all_over_within(&self, longest: Duration, count: usize) -> Duration {
        let turns = u32::try_from(count.div_ceil(self.concurrency.get())).unwrap_or(u32::MAX);
        self.kill_within + longest.saturating_mul(turns)
    }

    /// How long after its beginning any fence should be over, whatever else is fenced.
    #[must_use]
    pub fn over_within(&self) -> Duration {
        self.all_over_within(self.longest_levels(), self.resources.len())
    }

    /// How long into a fence the watchdog may be petted, so that its reset comes within
    /// [`all_fenced_within`](Self::all_fenced_within).
    #[must_use]
    pub fn petted_for(&self) -> Duration {
        self.all_fenced_within(None)
            .saturating_sub(self.watchdog.as_ref().map_or(Duration::ZERO, WatchdogConfig::within))
    }

    /// The longest that the levels of any plan take.
    #[must_use]
    pub fn longest_levels(&self) -> Duration {
        self.resources.values().map(|r| r.plan.levels_within(self.kill_within)).max().unwrap_or_default()
    }

    /// The users that its programs run as.
    #[must_use]
    pub fn users(&self) -> BTreeSet<String> {
        self.resources
            .values()
            .flat_map(Resource::drivers)
            .filter_map(|it| it.user())
            .map(str::to_owned)
            .collect()
    }

    /// The programs that cannot be run on this machine at present, each with its resource. Blocks as long as
    /// their file systems and the name service do.
    #[must_use]
    pub fn unusable_programs(&self) -> Vec<(Name, SpawnError)> {
        let mut unusable = Vec::new();
        let mut users = BTreeMap::new();
        for (name, resource) in &self.resources {
            unusable
                .extend(resource.unusable_programs(&mut users).into_iter().map(|why| (name.clone(), why)));
        }
        unusable
    }

    /// The faults that drivers find in their levels by running programs and reading files, such as an option
    /// that a fence agent does not know. `file` is the configuration's path. Blocks for about ten seconds at
    /// most, unless a file system hangs. Missing programs are left to
    /// [`unusable_programs`](Self::unusable_programs).
    #[must_use]
    pub fn findings(&self, file: &Path) -> Findings {
        let source = Source::new(file, self.text.as_str());
        let by_level = self.level_spans.chunk_by(|a, b| (&a.resource, a.number) == (&b.resource, b.number));
        let levels = by_level.filter_map(|spans| {
            let level = self.resources.get(&spans[0].resource)?.plan.levels.get(spans[0].number - 1)?;
            Some(spans.iter().zip(level.parts().iter().map(|part| &part.driver)))
        });
        let levels = levels.flatten().collect::<Vec<_>>();
        let mut findings = Findings::default();
        for backend in self.backends.entries() {
            findings.append(backend.check(&levels, self.context(&source)));
        }
        findings
    }

    /// The back ends' warnings about the services that they drive. Blocks for a few seconds at most.
    #[must_use]
    pub fn warnings(&self, file: &Path) -> Vec<String> {
        let source = Source::new(file, self.text.as_str());
        let mut usages = Vec::new();
        for (resource, configured) in &self.resources {
            let starts = configured.start.as_deref().map_or(&[][..], crate::Step::parts);
            usages.extend(configured.hooks().map(|hook| Usage {
                resource,
                settings: &hook.driver,
                level_within: None,
                start_within: starts.iter().any(|start| std::ptr::eq(start, hook)).then_some(hook.within),
            }));
            usages.extend(configured.plan.levels.iter().flat_map(Level::parts).map(|level| Usage {
                resource,
                settings: &level.driver,
                level_within: Some(level.within),
                start_within: None,
            }));
        }
        self.backends.entries().flat_map(|backend| backend.warnings(&usages, self.context(&source))).collect()
    }

    fn context<'a>(&'a self, source: &'a Source) -> CheckContext<'a> {
        CheckContext {
            source,
            roster: &self.roster,
            choose_active: self.choose_active,
            watchdog: self.watchdog.as_ref(),
        }
    }
}
