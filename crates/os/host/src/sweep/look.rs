//! One scan of the process table, shared by all pending kills.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::target::{MARK_VARIABLE, Target};
use crate::process::{self, Environment, Process, Stat};

/// A cache of the processes' marks, kept while kills are pending, so that each environment is read once.
pub(super) type Marks = HashMap<Process, Option<String>>;

/// All processes at one moment, by descent and mark.
pub(super) struct Look {
    own: i32,
    /// This process's own mark, if another such daemon has started it.
    own_mark: Option<String>,
    stats: BTreeMap<i32, Stat>,
    children: HashMap<i32, Vec<i32>>,
    marked: Vec<(String, i32)>,
    /// The processes in the middle of an exec, which may or may not give them a mark.
    pub(super) in_exec: BTreeSet<Process>,
    pub(super) failed: Option<String>,
}

impl Look {
    pub(super) fn take(marks: &mut Marks) -> Self {
        let own_mark = std::env::var_os(MARK_VARIABLE).map(|mark| mark.to_string_lossy().into_owned());
        Self::take_as(own_mark, marks)
    }

    pub(super) fn take_as(own_mark: Option<String>, marks: &mut Marks) -> Self {
        let own = i32::try_from(std::process::id()).unwrap_or(0);
        let stats = BTreeMap::new();
        let children = HashMap::new();
        let marked = Vec::new();
        let in_exec = BTreeSet::new();
        let mut look = Self { own, own_mark, stats, children, marked, in_exec, failed: None };
        match process::all() {
            Ok(all) => all.into_iter().filter(Stat::alive).for_each(|stat| look.add(stat, marks)),
            Err(error) => look.failed = Some(format!("cannot read /proc: {error}")),
        }
        // Kills may be pending for a long time, so entries of ended processes are dropped.
        marks.retain(|process, _| look.stats.get(&process.pid).is_some_and(|stat| stat.process == *process));
        look
    }

    fn add(&mut self, stat: Stat, marks: &mut Marks) {
        let pid = stat.process.pid;
        if stat.parent == self.own && marks.get(&stat.process) == Some(&self.own_mark) {
            // A child that has not reached its exec yet still shows our mark, and will get its own.
            marks.remove(&stat.process);
        }
        let mark = match marks.get(&stat.process) {
            Some(known) => known.clone(),
            None => match process::environment(pid, MARK_VARIABLE) {
                Environment::Has(mark) => Some(String::from_utf8_lossy(&mark).into_owned()),
                Environment::Lacks => None,
                // The result is not cached, because the process may have a mark a moment later.
                hidden @ (Environment::InExec | Environment::Hidden | Environment::Unreadable) => {
                    if hidden == Environment::InExec {
                        self.in_exec.insert(stat.process);
                    } else if hidden == Environment::Unreadable {
                        self.failed = Some(format!("cannot read /proc/{pid}/environ"));
                    }
                    self.add_without_mark(stat);
                    return;
                }
            },
        };
        marks.insert(stat.process, mark.clone());
        if let Some(mark) = mark {
            self.marked.push((mark, pid));
        }
        self.add_without_mark(stat);
    }

    /// Whether the process was there.
    pub(super) fn has(&self, process: Process) -> bool {
        self.stats.get(&process.pid).is_some_and(|stat| stat.process == process)
    }

    fn add_without_mark(&mut self, stat: Stat) {
        let pid = stat.process.pid;
        self.children.entry(stat.parent).or_default().push(pid);
        self.stats.insert(pid, stat);
    }

    /// The entries of those `processes` that the scan has found.
    pub(super) fn stats_of(&self, processes: &BTreeSet<Process>) -> impl Iterator<Item = Stat> {
        processes
            .iter()
            .filter(|process| self.has(**process))
            .filter_map(|process| self.stats.get(&process.pid))
            .copied()
    }

    /// The living processes that bear the target's mark, are among its own or were known before, and their
    /// descendants; never this process.
    pub(super) fn belonging(&self, target: &Target, known: &BTreeSet<Process>) -> Vec<Stat> {
        let bears = |m: &str| {
            m.strip_prefix(target.mark.as_str()).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let mut todo: Vec<i32> = self.marked.iter().filter(|(m, _)| bears(m)).map(|(_, pid)| *pid).collect();
        let known = target.processes.iter().chain(known);
        todo.extend(known.filter(|process| self.has(**process)).map(|process| process.pid));
        self.with_descendants(todo)
    }

    /// The living processes whose mark begins with `prefix`, and their descendants.
    pub(super) fn marked(&self, prefix: &str) -> BTreeSet<Process> {
        let roots = self.marked.iter().filter(|(mark, _)| mark.starts_with(prefix)).map(|(_, pid)| *pid);
        self.with_descendants(roots.collect()).iter().map(|stat| stat.process).collect()
    }

    fn with_descendants(&self, mut todo: Vec<i32>) -> Vec<Stat> {
        let mut seen = BTreeSet::from([self.own]);
        let mut found = Vec::new();
        while let Some(pid) = todo.pop() {
            if seen.insert(pid) {
                found.extend(self.stats.get(&pid).copied());
                todo.extend(self.children.get(&pid).into_iter().flatten());
            }
        }
        found
    }
}
