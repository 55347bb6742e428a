//! The configuration as a whole, and how long fencing may take by it.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sitegate_fence_client::wire::Name;
use sitegate_host::diagnostic::Source;
use sitegate_host::log::Log;
use sitegate_host::spawn::{SpawnError, inspect};

use super::findings::Findings;
use super::machine::{ContainmentChoice, WatchdogConfig};
use super::resource::{Resource, Work};
use super::spans::LevelSpans;
use crate::drivers;
use crate::plan::Plan;
use crate::roster::Roster;

/// Where `sitegate-fenced` looks for its configuration unless told otherwise.
pub const DEFAULT_PATH: &str = "/etc/sitegate/fenced.toml";
pub(super) const DEFAULT_STATE_DIR: &str = "/var/lib/sitegate-fenced";
pub(super) const DEFAULT_RUNTIME_DIR: &str = "/run/sitegate-fenced";
/// The socket's name in the runtime directory.
pub(super) const SOCKET_NAME: &str = "fenced.sock";
/// The longest path of a Unix socket, in bytes: `sun_path` of unix(7) without its end.
pub(super) const SOCKET_PATH_BYTES_MAX: usize = 107;
pub(super) const DEFAULT_LOG_FILTER: &str = "info";
/// How many plans run their levels at once: enough for most sites to fence everything in one go, few enough not to starve
/// a small machine of processes.
pub(super) const DEFAULT_CONCURRENCY: NonZeroUsize = NonZeroUsize::new(32).unwrap();
/// Often enough that nothing runs twice for long, rare enough not to be seen in the load.
pub(super) const DEFAULT_STATUS_EVERY: Duration = Duration::from_secs(60);
/// How long killing a resource's processes may take each time. They die within milliseconds unless the kernel is stuck in
/// I/O; then it is the plan's turn.
pub(super) const DEFAULT_KILL_WITHIN: Duration = Duration::from_millis(500);

/// The configuration of the fence daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// What must survive a reboot lies here: what is armed, and receipts.
    pub state_dir: PathBuf,
    /// What must not survive one lies here: leases, the socket.
    pub runtime_dir: PathBuf,
    /// Where clients connect.
    pub socket: PathBuf,
    /// The site's name for programs; else the first client to say hello tells it.
    pub site: Option<Name>,
    /// How many plans run their levels at once.
    pub concurrency: NonZeroUsize,
    /// How long killing a resource's processes may take, each time.
    pub kill_within: Duration,
    /// Users beside root and the daemon's own that may connect.
    pub allow_uid: Vec<u32>,
    /// Users who may join a resource, of all resources that the file has.
    pub join_uid: Vec<u32>,
    /// How often it is looked whether something runs that is not armed.
    pub status_every: Duration,
    /// How what is started is held together.
    pub containment: ContainmentChoice,
    /// What resets the machine when nothing else ends.
    pub watchdog: Option<WatchdogConfig>,
    /// Whose fence daemons keep the deadlines of Pacemaker's tickets.
    pub roster: Roster,
    /// The log.
    pub log: Log,
    /// The resources.
    pub resources: BTreeMap<Name, Resource>,
    /// Where the levels of all plans stand in the file.
    pub level_spans: Vec<LevelSpans>,
    /// The file that says all this.
    pub text: String,
}

impl Config {
    /// Each resource whose ticket gates resources of Pacemaker, with that ticket's name there.
    #[must_use]
    pub fn pacemaker_tickets(&self) -> BTreeMap<Name, Name> {
        let ticket = |resource: &Resource| resource.tickets().next().cloned();
        self.resources.iter().filter_map(|(name, resource)| Some((name.clone(), ticket(resource)?))).collect()
    }

    /// What the ticket of `resource` is called in Pacemaker, if it gates something there.
    #[must_use]
    pub fn pacemaker_ticket(&self, resource: &Name) -> Option<&Name> {
        self.resources.get(resource)?.tickets().next()
    }

    /// The longest that fencing `resource` takes if nothing else is fenced meanwhile; `None` if there is none of that name.
    #[must_use]
    pub fn fenced_within(&self, resource: &Name) -> Option<Duration> {
        Some(self.plan_within(&self.resources.get(resource)?.plan))
    }

    /// The longest that `plan` takes if nothing else is fenced meanwhile, including a reset by the watchdog.
    #[must_use]
    pub fn plan_within(&self, plan: &Plan) -> Duration {
        plan.within(self.kill_within) + self.net(std::iter::once(plan))
    }

    /// What the watchdog takes to end the machine once a plan should have been over and is not. Nothing where each of `plans` has
    /// that for its last level.
    fn net<'a>(&self, mut plans: impl Iterator<Item = &'a Plan>) -> Duration {
        match &self.watchdog {
            Some(watchdog) if plans.any(|plan| !plan.ends_in_watchdog()) => watchdog.within(),
            _ => Duration::ZERO,
        }
    }

    /// The longest that fencing any of `count` resources takes if all of them are fenced at once, whichever they are: what
    /// acquire-after has to leave room for (design of the inequality: `docs/fencing.md`). Of all resources if `None`.
    #[must_use]
    pub fn all_fenced_within(&self, count: Option<usize>) -> Duration {
        let count = count.unwrap_or(self.resources.len());
        self.all_within(self.longest_levels(), count)
    }

    /// The same for `count` resources whose plans' levels take at most `longest`.
    pub(crate) fn all_within(&self, longest: Duration, count: usize) -> Duration {
        self.all_over_within(longest, count)
            + self.net(self.resources.values().map(|resource| &resource.plan))
    }

    /// The same until all plans should be over, before the watchdog's turn.
    fn all_over_within(&self, longest: Duration, count: usize) -> Duration {
        let turns = u32::try_from(count.div_ceil(self.concurrency.get())).unwrap_or(u32::MAX);
        self.kill_within + longest.saturating_mul(turns)
    }

    /// How long after its begin any fence should be over, whatever else is fenced.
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
    pub(crate) fn longest_levels(&self) -> Duration {
        self.resources.values().map(|r| r.plan.levels_within(self.kill_within)).max().unwrap_or_default()
    }

    /// The programs that could not be run as things stand on this machine, with the resource they are for.
    #[must_use]
    pub fn unusable_programs(&self) -> Vec<(Name, SpawnError)> {
        let mut unusable = Vec::new();
        for (name, resource) in &self.resources {
            let hooks = resource.hooks().filter_map(|hook| match &hook.work {
                Work::Command(command) => Some(PathBuf::from(&command[0])),
                Work::Unit(_) | Work::Ticket(_) => None,
            });
            let levels = resource.plan.levels.iter().flat_map(|level| level.driver.as_driver().programs());
            let problems = hooks.chain(levels).filter_map(|program| inspect(&program).err());
            unusable.extend(problems.map(|problem| (name.clone(), problem)));
        }
        unusable
    }

    /// What drivers find wrong with their levels, in a configuration that was read from `file`, by asking programs and reading files:
    /// a fence agent, say, does not know an option. Blocks, at most some ten seconds where no file system hangs. A program that is not
    /// there is among [`unusable_programs`](Self::unusable_programs), and not found here again.
    #[must_use]
    pub fn findings(&self, file: &Path) -> Findings {
        let source = Source::new(file, self.text.as_str());
        let levels = self.level_spans.iter().filter_map(|spans| {
            let plan = &self.resources.get(&spans.resource)?.plan;
            Some((spans, &plan.levels.get(spans.number - 1)?.driver))
        });
        let mut findings = drivers::findings(&levels.collect::<Vec<_>>(), &source);
        findings.append(self.watchdog.as_ref().map(|watchdog| watchdog.findings(file)).unwrap_or_default());
        findings
    }
}
