//! `fenced.toml` as it is written, and the checks that turn it into [`Config`].

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Deserialize;
use sitegate_fence_client::wire::Name;
use sitegate_host::diagnostic::{ConfigError, Diagnostic, Diagnostics, List, Period, Source, Spanned};
use sitegate_host::instance::default_path;
use sitegate_host::log::{Log, LogFormat, parse_filter};

use crate::cluster::{host_name, node_of};
use crate::config::driver_keys;
use crate::config::file::{
    Config, ContainmentChoice, DEFAULT_CONCURRENCY, DEFAULT_KILL_WITHIN, DEFAULT_LOG_FILTER,
    DEFAULT_MONITOR_EVERY, DEFAULT_RUNTIME_DIR, DEFAULT_STATE_DIR, DEFAULT_STATUS_EVERY, SOCKET_NAME,
    SOCKET_PATH_BYTES_MAX,
};
use crate::config::plan::{Level, Plan};
use crate::config::resource::{DEFAULT_JOIN_WITHIN, Hook, Join, Resource};
use crate::config::written::Written;
use crate::drivers::process::Process;
use crate::{Entry, Keys, LevelSpans, Reach, Registry, Roster, STEPS_MAX, Table, Verb, WatchdogConfig};

/// The table with the nodes that keep deadlines.
pub const ROSTER_TABLE: &str = "pacemaker";
const DEFAULT_WATCHDOG: &str = "/dev/watchdog";
/// The shortest watchdog timeout. The daemon pets the device four times in each, and a shorter one would
/// leave it no slack.
const WATCHDOG_TIMEOUT_MIN: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct RawConfig {
    state_dir: Option<PathBuf>,
    runtime_dir: Option<PathBuf>,
    socket: Option<Spanned<PathBuf>>,
    site: Option<Name>,
    concurrency: Option<NonZeroUsize>,
    kill_within: Option<Spanned<Period>>,
    status_every: Option<Spanned<Period>>,
    monitor_every: Option<Spanned<Period>>,
    allow_uid: Option<List<u32>>,
    containment: Option<Spanned<RawContainment>>,
    cgroup_parent: Option<Spanned<PathBuf>>,
    watchdog: Option<RawWatchdog>,
    /// Named after the first cluster manager; another one adds its name as an alias.
    #[serde(rename = "pacemaker")]
    roster: Option<RawRoster>,
    #[serde(default)]
    log: RawLog,
    #[serde(default)]
    /// An empty `[resource]` says that the site has no ticket on purpose.
    resource: Option<BTreeMap<Name, Spanned<RawResource>>>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct RawLog {
    #[serde(default)]
    format: LogFormat,
    filter: Option<Spanned<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct RawWatchdog {
    device: Option<PathBuf>,
    timeout: Spanned<Period>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum RawContainment {
    Auto,
    Cgroup,
    Tree,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct RawResource {
    start: Option<Written>,
    stop: Option<Written>,
    status: Option<Written>,
    #[serde(default)]
    then: Vec<Spanned<RawStep>>,
    failover_after: Option<Spanned<Period>>,
    join: Option<Spanned<RawJoin>>,
    fence: Spanned<Vec<Written>>,
    unfenced: Option<Spanned<bool>>,
    last_level_may_fail: Option<Spanned<bool>>,
    #[serde(default)]
    withheld: bool,
    #[serde(default)]
    same_files: Vec<Spanned<String>>,
    #[serde(default)]
    accept: Box<[String]>,
}

/// The hooks of one of the things that a resource starts.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawStep {
    start: Option<Written>,
    stop: Option<Written>,
    status: Option<Written>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct RawJoin {
    uid: List<u32>,
    within: Option<Spanned<Period>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct RawRoster {
    nodes: List<String>,
    node: Option<String>,
    #[serde(default)]
    hosts: BTreeMap<String, String>,
    #[serde(default)]
    choose_active: bool,
}

/// Reads and checks a file.
///
/// # Errors
/// All its faults, each with line, cause and fix.
pub fn load(path: &Path, backends: &Registry) -> Result<Config, ConfigError> {
    parse(&Source::read(path)?, backends)
}

/// Checks a file that has been read.
///
/// # Errors
/// As [`load`].
pub fn parse(source: &Source, backends: &Registry) -> Result<Config, ConfigError> {
    let source = &source.with_line_feeds();
    let raw: RawConfig = source.parse()?;
    let mut check =
        Check { source, backends, diagnostics: Diagnostics::new(), watchdog: None, level_spans: Vec::new() };
    let base = source.file().parent().unwrap_or(Path::new(""));
    let state_dir = base.join(raw.state_dir.unwrap_or_else(|| default_path(DEFAULT_STATE_DIR, base)));
    let runtime_dir = base.join(raw.runtime_dir.unwrap_or_else(|| default_path(DEFAULT_RUNTIME_DIR, base)));
    let socket = check.socket(base, raw.socket, runtime_dir.join(SOCKET_NAME));
    let log = check.log(raw.log);
    let watchdog = raw.watchdog.map(|raw| check.watchdog(base, raw));
    check.watchdog.clone_from(&watchdog);
    let kill_within = raw.kill_within.map_or(DEFAULT_KILL_WITHIN, |within| check.limit(&within));
    let status_every = raw.status_every.map_or(DEFAULT_STATUS_EVERY, |every| check.status_every(&every));
    let monitor_every = raw.monitor_every.map_or(DEFAULT_MONITOR_EVERY, |every| check.monitor_every(&every));
    let containment = check.containment(raw.containment, raw.cgroup_parent);
    if raw.resource.is_none() {
        let nothing =
            Diagnostic::of_file(source.file(), "no resource is defined, so there is nothing to fence");
        check.diagnostics.add(nothing.hint("add a [resource.NAME] for each ticket that this site may hold"));
    }
    let (withheld, resources): (Vec<_>, Vec<_>) =
        raw.resource.into_iter().flatten().partition(|(_, raw)| raw.get_ref().withheld);
    let resources: BTreeMap<Name, Resource> =
        resources.into_iter().map(|(name, raw)| (name.clone(), check.resource(&name, raw))).collect();
    check.tickets(&resources);
    let choose_active =
        raw.roster.as_ref().is_some_and(|it| it.choose_active && !it.nodes.get_ref().is_empty());
    let roster = raw.roster.map(|roster| check.roster(roster, &resources)).unwrap_or_default();
    let config = Config {
        state_dir,
        runtime_dir,
        socket,
        site: raw.site,
        concurrency: raw.concurrency.unwrap_or(DEFAULT_CONCURRENCY),
        kill_within,
        allow_uid: raw.allow_uid.map(List::into_items).unwrap_or_default(),
        join_uid: join_users(&resources),
        status_every,
        monitor_every,
        containment,
        watchdog,
        roster,
        choose_active,
        log,
        resources,
        withheld: withheld.into_iter().map(|(name, _)| name).collect(),
        level_spans: check.level_spans,
        text: source.text().to_owned(),
        backends: backends.clone(),
    };
    check.diagnostics.finish(Some(config))
}

/// All users who may join a resource.
fn join_users(resources: &BTreeMap<Name, Resource>) -> Vec<u32> {
    let joins = resources.values().filter_map(|resource| resource.join.as_ref());
    let users: BTreeSet<u32> = joins.flat_map(|join| join.uid.iter().copied()).collect();
    users.into_iter().collect()
}

/// Validates the rules that the types cannot express, and collects every problem.
struct Check<'a> {
    source: &'a Source,
    backends: &'a Registry,
    diagnostics: Diagnostics,
    /// `[watchdog]`, for the levels that rely on it.
    watchdog: Option<WatchdogConfig>,
    /// The places of the levels read so far.
    level_spans: Vec<LevelSpans>,
}

impl Check<'_> {
    fn problem(&mut self, span: Range<usize>, cause: impl Into<String>, hint: impl Into<String>) {
        self.diagnostics.add(Diagnostic::at(self.source, span, cause).hint(hint));
    }

    fn limit(&mut self, within: &Spanned<Period>) -> Duration {
        crate::limit(within, self.source, &mut self.diagnostics)
    }

    fn socket(&mut self, base: &Path, written: Option<Spanned<PathBuf>>, default: PathBuf) -> PathBuf {
        let at = written.as_ref().map(Spanned::span);
        let socket = written.map_or(default, |written| base.join(written.into_inner()));
        let length = socket.as_os_str().len();
        if length > SOCKET_PATH_BYTES_MAX {
            let cause = format!(
                "{} is {length} bytes long; a socket path is limited to {SOCKET_PATH_BYTES_MAX}",
                socket.display()
            );
            let diagnostic = match at {
                Some(at) => Diagnostic::at(self.source, at, cause),
                None => Diagnostic::of_file(self.source.file(), cause),
            };
            self.diagnostics.add(diagnostic.hint("set `socket` to a shorter path, for example in /run"));
        }
        socket
    }

    fn log(&mut self, raw: RawLog) -> Log {
        if let Some(filter) = &raw.filter
            && let Err(error) = parse_filter(filter.get_ref())
        {
            let hint = "write a level (error, warn, info, debug, trace), or per module as in \"info,sitegate_pacemaker=debug\"";
            self.problem(filter.span(), format!("invalid log filter: {error}"), hint);
        }
        let filter = raw.filter.map_or_else(|| DEFAULT_LOG_FILTER.to_owned(), Spanned::into_inner);
        Log { format: raw.format, filter }
    }

    fn watchdog(&mut self, base: &Path, raw: RawWatchdog) -> WatchdogConfig {
        let timeout = raw.timeout.get_ref().get();
        if timeout < WATCHDOG_TIMEOUT_MIN || timeout.subsec_nanos() != 0 {
            let cause = "the watchdog's timeout must be whole seconds, at least 2";
            self.problem(
                raw.timeout.span(),
                cause,
                "use a timeout that the device supports, such as \"10s\"",
            );
        }
        let device = raw.device.unwrap_or_else(|| DEFAULT_WATCHDOG.into());
        WatchdogConfig { device: base.join(device), timeout }
    }

    fn status_every(&mut self, every: &Spanned<Period>) -> Duration {
        const LEAST: Duration = Duration::from_secs(1);
        if every.get_ref().get() < LEAST {
            let cause = "`status-every` must be at least 1s";
            self.problem(every.span(), cause, "the default is \"60s\"");
        }
        every.get_ref().get()
    }

    fn monitor_every(&mut self, every: &Spanned<Period>) -> Duration {
        let interval = every.get_ref().get();
        if !(Duration::from_millis(100)..=Duration::from_secs(86_400)).contains(&interval) {
            self.problem(
                every.span(),
                "`monitor-every` must be between 100ms and 24h",
                "the default is \"3s\"",
            );
        }
        interval
    }

    fn containment(
        &mut self,
        choice: Option<Spanned<RawContainment>>,
        parent: Option<Spanned<PathBuf>>,
    ) -> ContainmentChoice {
        let parent_at = parent.as_ref().map(Spanned::span);
        let parent = parent.map(|parent| self.cgroup(parent));
        match (choice.map(Spanned::into_inner), parent) {
            (None | Some(RawContainment::Cgroup), Some(parent)) => ContainmentChoice::Cgroup(Some(parent)),
            (Some(RawContainment::Cgroup), None) => ContainmentChoice::Cgroup(None),
            (None | Some(RawContainment::Auto), None) => ContainmentChoice::Auto,
            (Some(RawContainment::Tree), None) => ContainmentChoice::Tree,
            (Some(RawContainment::Auto | RawContainment::Tree), Some(_)) => {
                let hint = "remove it, or write containment = \"cgroup\"";
                self.problem(parent_at.unwrap_or_default(), "`cgroup-parent` needs control groups", hint);
                ContainmentChoice::Tree
            }
        }
    }

    fn cgroup(&mut self, parent: Spanned<PathBuf>) -> PathBuf {
        if !parent.get_ref().is_absolute() {
            let cause = format!("\"{}\" is not an absolute path", parent.get_ref().display());
            self.problem(parent.span(), cause, "use the full path, such as \"/sys/fs/cgroup/sitegate\"");
        }
        parent.into_inner()
    }

    fn resource(&mut self, name: &Name, raw: Spanned<RawResource>) -> Resource {
        let raw = raw.into_inner();
        let fence_at = raw.fence.span();
        let written = (1..).zip(raw.fence.get_ref());
        let levels: Vec<(Range<usize>, Level)> =
            written.filter_map(|(n, l)| Some((l.span.clone(), self.level((name, n), l)?))).collect();
        // A level that cannot be read is already reported, and errors that follow from its absence would
        // mislead.
        let is_complete = levels.len() == raw.fence.get_ref().len();
        let unfenced = raw.unfenced.as_ref().is_some_and(|u| *u.get_ref());
        match (levels.last(), raw.unfenced) {
            _ if !is_complete => {}
            (None, _) if !unfenced => self.problem(
                fence_at,
                "`fence` is empty: when the ticket is lost, only the resource's own processes are killed",
                "add a level, or set unfenced = true if that is enough",
            ),
            (Some(_), Some(says)) if unfenced => {
                self.problem(
                    says.span(),
                    "`unfenced` conflicts with the levels in `fence`",
                    "remove one of the two",
                );
            }
            (Some((at, last)), _) => self.last_level(at.clone(), last, raw.last_level_may_fail.as_ref()),
            (None, _) => {}
        }
        let plan = Plan { levels: levels.into_iter().map(|(_, level)| level).collect() };
        let steps = self.steps(RawStep { start: raw.start, stop: raw.stop, status: raw.status }, raw.then);
        if let Some(after) = raw.failover_after.as_ref().filter(|_| steps.iter().all(|s| s.status.is_none()))
        {
            let hint = "add a `status` hook to this resource, or remove `failover-after`";
            self.problem(
                after.span(),
                "`failover-after` needs a `status` hook to detect a dead service",
                hint,
            );
        }
        let failover_after = raw.failover_after.map(|after| after.get_ref().get());
        let [mut starts, mut stops, mut statuses]: [Vec<Hook>; 3] = Default::default();
        for RawStep { start, stop, status } in steps {
            starts.extend(start.and_then(|hook| self.start(&hook, is_complete.then_some(&plan))));
            stops.extend(stop.and_then(|hook| self.hook(&hook, Verb::Stop)));
            statuses.extend(status.and_then(|hook| self.hook(&hook, Verb::Status)));
        }
        stops.reverse();
        if starts.iter().filter(|hook| hook.driver.settings::<Process>().is_some()).count() > 1 {
            let cause = format!("resource {name} starts more than one `process`");
            let hint = "give each command its own ticket, and tie them together with `with`";
            self.diagnostics.add(Diagnostic::of_file(self.source.file(), cause).hint(hint));
        }
        let announcements = starts.iter().filter(|hook| hook.is_announcement()).cloned().collect();
        // A start does not wait for announcements at the end of its hooks.
        while starts.pop_if(|hook| hook.is_announcement()).is_some() {}
        let join = raw.join.map(|join| self.join(join));
        // Boxed, since thousands of resources may have none.
        let [start, stop, status] =
            [starts, stops, statuses].map(|hooks| Hook::sequence(hooks).map(Box::new));
        let same_files = raw.same_files.iter().map(|path| self.same_file(path)).collect();
        Resource {
            start,
            announcements,
            stop,
            status,
            failover_after,
            join,
            plan,
            same_files,
            accepted: raw.accept,
        }
    }

    fn same_file(&mut self, written: &Spanned<String>) -> PathBuf {
        if !written.get_ref().starts_with('/') || written.get_ref().contains(['\0', '*']) {
            let hint = "name a file or a whole directory, as in same-files = [\"/etc/nginx\"]";
            self.problem(written.span(), "`same-files` takes absolute paths without patterns", hint);
        }
        Path::new(written.get_ref()).components().collect()
    }

    /// The resource's own hooks, then those of each `then`.
    fn steps(&mut self, first: RawStep, then: Vec<Spanned<RawStep>>) -> Vec<RawStep> {
        if let Some(excess) = then.get(STEPS_MAX - 1) {
            let cause = format!("a resource is limited to {STEPS_MAX} steps");
            self.problem(excess.span(), cause, "combine steps in a script or a systemd target");
        }
        let mut steps = vec![first];
        for step in then {
            if matches!(step.get_ref(), RawStep { start: None, stop: None, status: None }) {
                self.problem(step.span(), "this step has no hooks", "add `start`, or remove the step");
            }
            steps.push(step.into_inner());
        }
        steps
    }

    /// Checks the last level. If it fails too, the other site still acquires the ticket, and both run it.
    fn last_level(&mut self, at: Range<usize>, last: &Level, may_fail: Option<&Spanned<bool>>) {
        // With nodes, their own plans provide the last level.
        let backend = last.driver.descriptor();
        if backend.restarts_machine()
            || backend.reach == Reach::Nodes
            || may_fail.is_some_and(|may| *may.get_ref())
        {
            return;
        }
        let cause =
            format!("the last level, driver \"{}\", can fail, and then nothing is left to try", last.name());
        let hint = "end the list with { driver = \"reboot\" }, or set last-level-may-fail = true if the ticket's takeover is \
                    \"confirmed\" or you accept that both sites may run";
        self.problem(at, cause, hint);
    }

    /// Level `number` of `resource`, counted from 1; `None` if it has a problem.
    fn level(&mut self, place: (&Name, usize), written: &Written) -> Option<Level> {
        if !(1..=STEPS_MAX).contains(&written.tables.len()) {
            let cause = format!("a level must have 1 to {STEPS_MAX} parts");
            self.problem(written.span.clone(), cause, "list the drivers that must all succeed");
            return None;
        }
        let is_alone = written.tables.len() == 1;
        let parts: Vec<_> = written.tables.iter().map(|table| self.part(place, table, is_alone)).collect();
        Level::sequence(parts.into_iter().collect::<Option<_>>()?)
    }

    fn part(
        &mut self,
        (resource, number): (&Name, usize),
        table: &Spanned<Table>,
        is_alone: bool,
    ) -> Option<Level> {
        let mut keys = Keys::new(table, self.source, self.watchdog.as_ref(), &mut self.diagnostics);
        let level = driver_keys::level(table.get_ref(), &mut keys, self.backends).ok()?;
        let backend = level.driver.descriptor();
        // A reboot would end the level's other parts too, and the other nodes of a cluster would run those
        // parts for the wrong host.
        if !is_alone && (backend.restarts_machine() || matches!(backend.reach, Reach::Cluster | Reach::Nodes))
        {
            let cause = format!("driver \"{}\" cannot share a level with other drivers", backend.name);
            keys.refuse(cause, "make it a level of its own");
            return None;
        }
        if backend.reach == Reach::Nodes && number > 1 {
            let cause = format!("driver \"{}\" must be the first level", backend.name);
            keys.refuse(cause, "an earlier level that succeeds would prove nothing about the nodes");
            return None;
        }
        let keys = keys.spans(backend.level_keys);
        self.level_spans.push(LevelSpans { resource: resource.clone(), number, whole: table.span(), keys });
        Some(level)
    }

    fn hook(&mut self, written: &Written, verb: Verb) -> Option<Hook> {
        if written.is_list {
            let hint = format!(
                "write {verb} = {{ command = [\"/path\", …], within = \"…\" }}, and a [[resource.NAME.then]] table for each further step"
            );
            self.problem(written.span.clone(), format!("`{verb}` must be a table, not a list"), hint);
            return None;
        }
        let table = &written.tables[0];
        let mut keys =
            Keys::new(table, self.source, self.watchdog.as_ref(), &mut self.diagnostics).of_hook(verb);
        driver_keys::hook(table.get_ref(), &mut keys, self.backends).ok()
    }

    /// A `start` hook, checked against the plan that has to stop what it starts.
    fn start(&mut self, written: &Written, plan: Option<&Plan>) -> Option<Hook> {
        let hook = self.hook(written, Verb::Start)?;
        if plan.is_some_and(|plan| !plan.stops(&hook.driver)) {
            let mut keys = Keys::new(&written.tables[0], self.source, None, &mut self.diagnostics);
            let backend = hook.driver.descriptor();
            let at = keys.span(backend.hook.map_or("within", |syntax| syntax.key));
            let cause = format!(
                "{} is started, but the first level of `fence` does not stop it",
                hook.driver.subject()
            );
            let mut hint = format!("add {{ {} }} as the first level of `fence`", hook.driver.level_example());
            if backend.reach == Reach::Host && plan.and_then(Plan::first_fallible).is_some() {
                hint += "; a level that stops several things is a list: fence = [[{ … }, { … }], …]";
            }
            keys.problem(at, cause, hint);
        }
        Some(hook)
    }

    fn join(&mut self, raw: Spanned<RawJoin>) -> Join {
        let at = raw.span();
        let RawJoin { uid, within } = raw.into_inner();
        let uid = uid.into_items();
        if uid.is_empty() {
            self.problem(at, "`join` lists no users", "list user ids in `uid`, or remove it");
        }
        Join { uid, within: within.map_or(DEFAULT_JOIN_WITHIN, |within| self.limit(&within)) }
    }

    /// Resources and a cluster's tickets pair one to one. Otherwise a lost resource would stop what another
    /// one still holds.
    fn tickets(&mut self, resources: &BTreeMap<Name, Resource>) {
        let mut owners = BTreeMap::new();
        let mut problem = |cause: String, hint: &str| {
            self.diagnostics.add(Diagnostic::of_file(self.source.file(), cause).hint(hint));
        };
        for (name, resource) in resources {
            let tickets: BTreeSet<_> = resource.cluster_tickets().collect();
            if tickets.len() > 1 {
                let cause = format!("resource {name} names more than one ticket of a cluster");
                problem(cause, "write the same ticket in its hooks and levels");
            }
            for (backend, ticket) in tickets {
                if let Some(other) = owners.insert((backend, ticket), name) {
                    let cause =
                        format!("ticket {ticket} of {backend} belongs to two resources, {other} and {name}");
                    problem(cause, "give each resource its own ticket and constraints in the cluster");
                }
            }
        }
    }

    fn roster(&mut self, raw: RawRoster, resources: &BTreeMap<Name, Resource>) -> Roster {
        let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        for node in raw.nodes.get_ref() {
            if node.get_ref().is_empty() || !node.get_ref().chars().all(good) {
                self.problem(
                    node.span(),
                    "invalid node name",
                    "write the names that the cluster manager lists",
                );
            }
        }
        let descriptors = self.backends.entries().map(Entry::descriptor);
        let levels: Vec<String> = descriptors
            .filter(|backend| backend.reach == Reach::Cluster)
            .map(|backend| format!("{{ driver = \"{}\", … }}", backend.name))
            .collect();
        // The receipts of such a resource would not cover the other nodes.
        for (name, _) in resources.iter().filter(|(_, resource)| !resource.plan.spans_cluster()) {
            let cause = format!("{name} may run on any of these nodes, but its plan fences only this node");
            self.problem(
                raw.nodes.span(),
                cause,
                format!("add a level {} to its `fence`", levels.join(" or ")),
            );
        }
        let nodes = raw.nodes.into_items();
        let (host, hosts) = (host_name(), Vec::from_iter(raw.hosts.keys().cloned()));
        let named = node_of(&hosts, &host).map(|it| &raw.hosts[it]).or_else(|| node_of(&nodes, &host));
        let here = raw.node.or_else(|| named.cloned()).unwrap_or(host);
        Roster { nodes, here }
    }
}
