//! Runs programs so that all their descendants can be found and killed (docs/fencing.md, "What is killed").
//! Each run gets a control group where possible, and is tracked as a process tree otherwise. In both cases a
//! mark in the environment is the fallback.
//!
//! Groups and marks are nested: `<state directory>/<resource>/<role>`. A fence kills all processes of a
//! resource, including those of an earlier daemon. A run that exceeds its limit is killed alone.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io};

use rustix::io::Errno;
use sitegate_backend::config::ContainmentChoice;
use sitegate_backend::program::{ANNOUNCE, CATCH_UP, CHECK_PREFIX, LEVEL_PREFIX, MONITOR, OWN_PROGRAM, Role};
use sitegate_deadman::Changes;
use sitegate_fence_client::wire::Name;
use sitegate_host::cgroup::{Cgroup, Killer, ProbeError};
use sitegate_host::durable::{self, DurableError};
use sitegate_host::process::{self, Environment, Process};
use sitegate_host::sweep::{MARK_VARIABLE, NotSwept, Sweeper, Swept, Target};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::keeper::Invocation;
use crate::strike::{Striker, Striking};

mod id;
mod joined;
mod starter;

use id::{own_id, publish};
use joined::Joined;
pub use joined::{JoinError, ensure_killable};
pub use starter::{Contained, StartError};
use starter::{Job, Starter};

/// The file with the id that distinguishes this daemon's processes from another's. It is in the state
/// directory, with a copy in the runtime directory, so that running processes are found even if the state is
/// lost.
const ID_FILE: &str = "containment-id";
/// The file in the runtime directory that lists the parent control groups that earlier daemons of this boot
/// have used.
const PARENTS_FILE: &str = "cgroup-parents";
/// The polling interval while a kill waits for processes to end. Most end at once.
const KILL_POLL: Duration = Duration::from_millis(1);
/// A strike may exceed a kill's time limit by the limit divided by this number.
const STRIKE_SHARE: u32 = 8;
const STARTING: &str = "a program is still being started, and the kernel has not returned";
const STRIKING: &str = "the kill at the deadline has not returned from the kernel";
/// The role of joined processes, beside `start` and the others.
const JOIN_ROLE: &str = "join";
/// The role of adopted processes.
const ADOPTED_ROLE: &str = "adopted";
/// How often an adopted tree is searched for processes that were forked while others were moved. Two searches
/// are usual.
const ADOPTION_ROUNDS_MAX: usize = 100;

/// Runs programs under keepers and kills them.
#[derive(Clone, Debug)]
pub struct Containment {
    id: String,
    /// The parent of new control groups; `None` without control groups.
    parent: Option<Cgroup>,
    /// All parents that may have groups: `parent`, and those of earlier daemons.
    parents: Vec<Cgroup>,
    joined: Joined,
    adopted: Joined,
    sweeper: Sweeper,
    /// The processes that the kills of each resource have left exiting.
    exiting: Arc<Mutex<BTreeMap<Name, BTreeSet<Process>>>>,
    of_plans: Arc<Starter>,
    of_others: Arc<Starter>,
    striker: Arc<Striker>,
    /// The program that is run as a keeper.
    keeper: PathBuf,
}

/// Why containment cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum ContainmentError {
    /// Control groups were asked for but cannot be used.
    #[error("cannot use control groups below {}: {why}; delegate the group to this daemon (Delegate=yes) or set containment = \"tree\"", parent.display())]
    Cgroup {
        /// The parent control group.
        parent: PathBuf,
        /// The cause.
        why: ProbeError,
    },
    /// Control groups were asked for and there are none.
    #[error("cgroup v2 is not mounted: mount it or set containment = \"tree\"")]
    NoCgroups,
    /// A file could not be read or written.
    #[error(transparent)]
    File(#[from] DurableError),
    /// The threads that start programs and kill could not be started.
    #[error("cannot start a thread")]
    Thread(#[source] io::Error),
}

impl Containment {
    /// Detects the kind of containment that this host supports.
    ///
    /// # Errors
    /// [`ContainmentError`].
    pub fn set_up(
        choice: &ContainmentChoice,
        state_dir: &Path,
        runtime_dir: &Path,
    ) -> Result<Self, ContainmentError> {
        let id = own_id(&state_dir.join(ID_FILE), &runtime_dir.join(ID_FILE))?;
        let parent = match choice {
            ContainmentChoice::Tree => None,
            ContainmentChoice::Auto => Cgroup::own().filter(|own| match own.probe() {
                Ok(()) => true,
                Err(why) => {
                    tracing::info!("control groups are unavailable; using process trees: {why}");
                    false
                }
            }),
            ContainmentChoice::Cgroup(below) => {
                let below = below.as_ref().map(Cgroup::at).or_else(Cgroup::own);
                let below = below.ok_or(ContainmentError::NoCgroups)?;
                let parent = below.path().to_path_buf();
                below.probe().map_err(|why| ContainmentError::Cgroup { parent, why })?;
                Some(below)
            }
        };
        let parent = parent.map(|below| below.child(&format!("sitegate-{id}")));
        let parents = remember_parent(&runtime_dir.join(PARENTS_FILE), parent.as_ref())?;
        let sweeper = Sweeper::start().map_err(ContainmentError::Thread)?;
        let starter = |name| Starter::start(name).map(Arc::new).map_err(ContainmentError::Thread);
        let of_plans = starter("starter-plans")?;
        let of_others = starter("starter")?;
        let striker = Arc::new(Striker::start().map_err(ContainmentError::Thread)?);
        let joined = Joined::load(runtime_dir);
        let adopted = Joined::load_adopted(runtime_dir);
        let keeper = OWN_PROGRAM.into();
        let exiting = Arc::default();
        Ok(Self {
            id,
            parent,
            parents,
            joined,
            adopted,
            sweeper,
            exiting,
            of_plans,
            of_others,
            striker,
            keeper,
        })
    }

    /// Uses this program as the keeper, for a process whose own executable is none.
    #[must_use]
    pub fn with_keeper(self, keeper: impl Into<PathBuf>) -> Self {
        Self { keeper: keeper.into(), ..self }
    }

    /// `cgroup` or `tree`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        if self.parent.is_some() { "cgroup" } else { "tree" }
    }

    /// Runs an invocation under a keeper, in the role `role` of its resource. It is not started if `cancel`
    /// comes first, or if its turn does not come `within` that time. Also returns whether `cancel` came
    /// during the start. The keeper passes `stdin` on if the invocation asks for that. The future must be
    /// awaited to its end.
    ///
    /// # Errors
    /// [`StartError`]. The keeper reports the result of the program itself.
    pub async fn run(
        &self,
        mut invocation: Invocation,
        role: Role,
        within: Duration,
        mut env: BTreeMap<String, String>,
        stdin: Stdio,
        cancel: &mut oneshot::Receiver<()>,
    ) -> Result<(Contained, bool), StartError> {
        let name = role.name();
        let group = self.parent.as_ref().map(|parent| group(parent, &invocation.resource, Some(&name)));
        invocation.cgroup = group.as_ref().map(|group| group.path().to_path_buf());
        env.insert(MARK_VARIABLE.to_owned(), self.mark(&invocation.resource, Some(&name)));
        let keeper = self.keeper.clone();
        let arguments = invocation.arguments();
        let starter = if role.of_plan() { &self.of_plans } else { &self.of_others };
        let resource = invocation.resource;
        starter.run(Job { resource, role, within, keeper, arguments, group, env, stdin }, cancel).await
    }

    /// Schedules a strike on each resource's control groups at its lease's deadline, and strikes at once if a
    /// lease is withdrawn. Does nothing without control groups, since the processes would have to be searched
    /// for.
    pub fn aim(&self, changes: &Changes) {
        if self.parents.is_empty() {
            return;
        }
        let (there, over): (Vec<_>, Vec<_>) = changes.cohorts().partition(|(_, deadline)| deadline.is_some());
        there.into_iter().for_each(|(id, deadline)| self.striker.aim_cohort(id, deadline));
        for (resource, lease) in changes.resources() {
            match lease {
                Some(lease) => {
                    let killers = || self.killers(resource);
                    self.striker.aim(resource, lease.deadline, lease.cohort, killers);
                }
                None => self.striker.strike(resource),
            }
        }
        over.into_iter().for_each(|(id, _)| self.striker.aim_cohort(id, None));
    }

    fn killers(&self, resource: &Name) -> Arc<[Killer]> {
        let groups = self.parents.iter().map(|parent| parent.child(&resource.file_name()));
        // A path with a zero byte cannot be a control group's.
        groups.filter_map(|group| group.killer().ok()).collect()
    }

    /// The thread that kills control groups at their deadlines.
    #[must_use]
    pub fn striker(&self) -> &Striker {
        &self.striker
    }

    /// Removes the control groups that are empty.
    pub fn tidy(&self) {
        self.parents.iter().for_each(Cgroup::remove);
    }

    pub(crate) fn mark(&self, resource: &Name, role: Option<&str>) -> String {
        path(resource, role).fold(self.id.clone(), |mark, part| mark + "/" + &part)
    }

    /// Kills all processes of a resource, in one role or in all, and waits until none is left.
    ///
    /// # Errors
    /// [`NotSwept`], with the processes that are left after `within`.
    pub async fn kill(
        &self,
        resource: &Name,
        role: Option<&str>,
        within: Duration,
    ) -> Result<Swept, NotSwept> {
        let cgroups = self.parents.iter().map(|parent| group(parent, resource, role)).collect();
        // Joined and adopted processes belong to no role that is killed alone.
        let [joined, adopted] = [&self.joined, &self.adopted]
            .map(|known| if role.is_none() { known.of(resource) } else { BTreeSet::new() });
        let target = Target { mark: self.mark(resource, role), cgroups, processes: &joined | &adopted };
        if role.is_some() {
            return self.sweeper.kill(target, within).await;
        }
        let until = Instant::now() + within;
        let swept = self.sweep(resource, &target, until).await;
        // The strike has ended by now unless the kernel hangs in it, and then gets a little more time. A
        // strike that has not begun is cancelled.
        let left = left_until(until).max(within / STRIKE_SHARE);
        let struck = wait_until(left, || self.is_struck(resource)).await;
        let swept =
            swept.and_then(|swept| struck.map(|()| swept).map_err(|()| NotSwept(STRIKING.to_owned())))?;
        self.joined.forget(resource, &joined);
        self.adopted.forget(resource, &adopted);
        if !swept.exiting.is_empty() {
            let mut all = self.exiting.lock().unwrap_or_else(PoisonError::into_inner);
            let exiting = all.entry(resource.clone()).or_default();
            exiting.retain(|it| process::stat(it.pid).is_some_and(|now| now.process == *it));
            exiting.extend(&swept.exiting);
        }
        Ok(swept)
    }

    /// Waits until the resource's killed processes are gone, and with them their ports and locks.
    pub(crate) async fn await_exits(&self, resource: &Name) {
        let exiting = self.exiting.lock().unwrap_or_else(PoisonError::into_inner).get(resource).cloned();
        for process in exiting.into_iter().flatten() {
            // Without a descriptor to wait on, the start finds out for itself.
            drop(process::ended(process).await);
        }
    }

    /// Kills all of a resource that stays armed. Unlike [`kill`](Self::kill), it leaves the strike at the
    /// deadline in place.
    pub(crate) async fn kill_while_armed(
        &self,
        resource: &Name,
        within: Duration,
    ) -> Result<Swept, NotSwept> {
        let cgroups = self.parents.iter().map(|parent| group(parent, resource, None)).collect();
        let processes = &self.joined.of(resource) | &self.adopted.of(resource);
        self.sweeper.kill(Target { mark: self.mark(resource, None), cgroups, processes }, within).await
    }

    /// Kills the resource's processes, and those that were just being started. Later starts find no lease.
    async fn sweep(&self, resource: &Name, target: &Target, until: Instant) -> Result<Swept, NotSwept> {
        let being_started = self.being_started(resource);
        let kill = |within| self.sweeper.kill_before(Some(LEVEL_PREFIX), target.clone(), within);
        let swept = kill(left_until(until)).await?;
        if being_started == [None, None] {
            return Ok(swept);
        }
        let is_over = || {
            let now = self.being_started(resource);
            (0..now.len()).all(|i| being_started[i].is_none() || now[i] != being_started[i])
        };
        let started = wait_until(left_until(until), is_over).await;
        let left = left_until(until);
        // Past the limit, a second kill could hit programs that the plan has started meanwhile.
        if started.is_err() || left.is_zero() {
            return Err(NotSwept(STARTING.to_owned()));
        }
        let again = kill(left).await?;
        Ok(Swept { processes: swept.processes + again.processes, exiting: &swept.exiting | &again.exiting })
    }

    fn being_started(&self, resource: &Name) -> [Option<u64>; 2] {
        [&self.of_plans, &self.of_others].map(|starter| starter.under_way(resource))
    }

    /// Whether the resource's strike is over, so that it cannot hit processes of the next lease.
    fn is_struck(&self, resource: &Name) -> bool {
        match self.striker.settle(resource) {
            Ok(Some(late_ns @ 1..)) => {
                tracing::info!(ticket = %resource, late_us = late_ns / 1000, "killed the ticket's processes at its deadline");
                true
            }
            // No strike was made, or it was ordered before the deadline.
            Ok(None | Some(0)) => true,
            Err(Striking) => false,
        }
    }

    /// Registers a process as part of `resource`: every later kill ends it and its descendants. Returns false
    /// if it was already registered. Does not block, and must be followed by [`move_in`](Self::move_in).
    ///
    /// # Errors
    /// [`JoinError`]. The process is then not registered.
    pub fn register(&self, resource: &Name, process: Process) -> Result<bool, JoinError> {
        self.joined.add(resource, process)
    }

    /// The file name of another resource that the process belongs to, by its mark or its control group.
    /// Joining would take it out of both.
    fn of_another(&self, resource: &Name, process: Process) -> Option<String> {
        let mark = match process::environment(process.pid, MARK_VARIABLE) {
            Environment::Has(mark) => String::from_utf8_lossy(&mark).into_owned(),
            Environment::Lacks | Environment::InExec | Environment::Hidden | Environment::Unreadable => {
                String::new()
            }
        };
        let group = fs::read_to_string(format!("/proc/{}/cgroup", process.pid)).unwrap_or_default();
        let of =
            [(mark.as_str(), format!("{}/", self.id)), (group.as_str(), format!("/sitegate-{}/", self.id))];
        let mut owners = of.iter().filter_map(|(text, before)| {
            text.lines().find_map(|line| line.split_once(before.as_str())?.1.split('/').next())
        });
        owners.find(|owner| *owner != resource.file_name()).map(str::to_owned)
    }

    /// Undoes [`register`](Self::register) after a failed join.
    pub fn unregister(&self, resource: &Name, process: Process) {
        self.joined.forget(resource, &BTreeSet::from([process]));
    }

    /// Completes the join of a [registered](Self::register) process: checks that it belongs to no other
    /// resource, records it, and moves it into the resource's control group. Blocks if the process's memory
    /// or the runtime directory hangs.
    ///
    /// # Errors
    /// [`JoinError`]. The process must then be [unregistered](Self::unregister).
    pub fn move_in(&self, resource: &Name, process: Process) -> Result<(), JoinError> {
        if let Some(other) = self.of_another(resource, process) {
            return Err(JoinError::Elsewhere(other));
        }
        self.joined.save().map_err(JoinError::File)?;
        let Some(parent) = &self.parent else { return Ok(()) };
        let group = parent.child(&resource.file_name()).child(JOIN_ROLE);
        let moved = group.create().and_then(|()| group.take_in(process.pid));
        moved.map_err(|source| JoinError::Cgroup { group: group.path().to_path_buf(), source })
    }

    /// Adds `root` and all its descendants to `resource`, and returns their number: 0 if `root` has ended.
    /// Every later kill ends them. Blocks if their memory or the runtime directory hangs.
    ///
    /// # Errors
    /// [`JoinError`]; some of them may belong to the resource then.
    pub fn adopt(&self, resource: &Name, root: Process) -> Result<usize, JoinError> {
        ensure_killable(root)?;
        let look = || process::all().map(|all| process::tree(root, &all)).map_err(JoinError::Unlisted);
        let mut tree = look()?;
        let registered =
            [&self.joined, &self.adopted].iter().find_map(|known| known.other_owner(resource, &tree));
        let marked = || tree.iter().find_map(|process| self.of_another(resource, *process));
        if let Some(other) = registered.map(|name| name.to_string()).or_else(marked) {
            return Err(JoinError::Elsewhere(other));
        }
        self.adopted.add_tree(resource, &tree)?;
        self.adopted.save().map_err(JoinError::File)?;
        let Some(parent) = &self.parent else { return Ok(tree.len()) };
        let group = group(parent, resource, Some(ADOPTED_ROLE));
        let failed = |source| JoinError::Cgroup { group: group.path().to_path_buf(), source };
        group.create().map_err(failed)?;
        for _ in 0..ADOPTION_ROUNDS_MAX {
            // Read after the tree, so that a process that was forked in the group counts as inside.
            let inside: BTreeSet<i32> = group.pids().into_iter().collect();
            let is_outside = |process: &&Process| {
                !inside.contains(&process.pid)
                    && process::stat(process.pid).is_some_and(|now| now.process == **process && now.alive())
            };
            let outside: Vec<&Process> = tree.iter().filter(is_outside).collect();
            if outside.is_empty() {
                return Ok(tree.len());
            }
            for process in outside {
                match group.take_in(process.pid) {
                    Err(error) if Errno::from_io_error(&error) != Some(Errno::SRCH) => {
                        return Err(failed(error));
                    }
                    _ => {}
                }
            }
            tree = look()?;
        }
        Err(JoinError::Restless)
    }

    /// The joined processes that may still run.
    #[must_use]
    pub fn joined(&self, resource: &Name) -> BTreeSet<Process> {
        self.joined.of(resource)
    }

    /// The mark for the environment of a joined process's descendants.
    #[must_use]
    pub fn mark_of_joined(&self, resource: &Name) -> String {
        self.mark(resource, Some(JOIN_ROLE))
    }
}

/// The components that name the group and the mark of a resource, or of one of its roles.
fn path(resource: &Name, role: Option<&str>) -> impl Iterator<Item = String> {
    let (first, second) = match role {
        // Routine runs are kept outside their resource's group, so that one stuck in the kernel does not fail
        // a fence. No resource has such a file name.
        Some(role @ (MONITOR | ANNOUNCE | CATCH_UP)) => (format!("%{role}"), Some(resource.file_name())),
        Some(role) if role.starts_with(CHECK_PREFIX) => ("%checks".to_owned(), Some(role.to_owned())),
        role => (resource.file_name(), role.map(str::to_owned)),
    };
    std::iter::once(first).chain(second)
}

fn group(parent: &Cgroup, resource: &Name, role: Option<&str>) -> Cgroup {
    path(resource, role).fold(parent.clone(), |group, part| group.child(&part))
}

fn left_until(until: Instant) -> Duration {
    until.saturating_duration_since(Instant::now())
}

async fn wait_until(within: Duration, is_over: impl Fn() -> bool) -> Result<(), ()> {
    let over = async {
        while !is_over() {
            sleep(KILL_POLL).await;
        }
    };
    timeout(within, over).await.map_err(|_elapsed| ())
}

/// Records `parent` as a parent of control groups, and returns all recorded parents.
fn remember_parent(file: &Path, parent: Option<&Cgroup>) -> Result<Vec<Cgroup>, DurableError> {
    let known = durable::read(file)?.unwrap_or_default();
    let known = String::from_utf8_lossy(&known).into_owned();
    let mut parents: Vec<Cgroup> = known.lines().filter(|l| !l.is_empty()).map(Cgroup::at).collect();
    if let Some(parent) = parent
        && !parents.contains(parent)
    {
        parents.push(parent.clone());
        let text: String = parents.iter().map(|p| format!("{}\n", p.path().display())).collect();
        publish(file, text.as_bytes());
    }
    Ok(parents)
}

#[cfg(test)]
mod tests {
    use std::slice;

    use super::*;

    #[test]
    fn earlier_places_are_not_forgotten() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(PARENTS_FILE);
        let a = Cgroup::at("/a");
        let b = Cgroup::at("/b");
        assert_eq!(remember_parent(&file, None).unwrap(), []);
        assert_eq!(remember_parent(&file, Some(&a)).unwrap(), slice::from_ref(&a));
        assert_eq!(remember_parent(&file, Some(&a)).unwrap(), slice::from_ref(&a));
        assert_eq!(remember_parent(&file, Some(&b)).unwrap(), [a.clone(), b.clone()]);
        assert_eq!(remember_parent(&file, None).unwrap(), [a.clone(), b.clone()]);
        fs::create_dir(dir.path().join(format!("{PARENTS_FILE}.new"))).unwrap();
        let c = Cgroup::at("/c");
        assert_eq!(
            remember_parent(&file, Some(&c)).unwrap(),
            [a, b, c],
            "also where the list of joined processes cannot be saved"
        );
    }

    #[test]
    fn control_groups_that_were_asked_for_must_be_there() {
        let dir = tempfile::tempdir().unwrap();
        let choice = ContainmentChoice::Cgroup(Some(dir.path().join("none")));
        let error = Containment::set_up(&choice, dir.path(), dir.path()).unwrap_err().to_string();
        assert!(error.contains("Delegate=yes"), "{error}");
        let tree = Containment::set_up(&ContainmentChoice::Tree, dir.path(), dir.path()).unwrap();
        assert_eq!(tree.name(), "tree");
    }

    mod slow {
        use super::*;

        #[tokio::test]
        async fn kill_waits_for_a_process_that_is_being_started() {
            let dir = tempfile::tempdir().unwrap();
            let tree = Containment::set_up(&ContainmentChoice::Tree, dir.path(), dir.path()).unwrap();
            let [db, web] = ["db", "web"].map(|name| Name::new(name).unwrap());
            let hangs = Containment { of_others: Arc::new(Starter::hanging(&db)), ..tree };
            let marked = |resource: &Name| {
                let mark = hangs.mark(resource, Some("start"));
                std::process::Command::new("/bin/sleep").arg("600").env(MARK_VARIABLE, mark).spawn().unwrap()
            };
            let mut of_db = marked(&db);
            let mut of_web = marked(&web);
            let error = hangs.kill(&db, None, Duration::from_secs(5)).await.unwrap_err();
            assert_eq!(error.0, STARTING);
            assert!(!of_db.wait().unwrap().success(), "what was there is killed first");
            hangs.kill(&web, None, Duration::from_secs(30)).await.unwrap();
            of_web.wait().unwrap();
        }
    }
}
