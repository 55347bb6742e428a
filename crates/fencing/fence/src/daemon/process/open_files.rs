//! The daemon's limit of open files.

use rustix::process::{Resource as Limit, Rlimit, getrlimit, setrlimit};
use sitegate_backend::config::Config;
use tracing::warn;

/// Descriptors that each started step of a resource costs: two pipes and the process.
const FILES_PER_RESOURCE: u64 = 3;
/// Descriptors that a program of a plan costs while it runs: two pipes, the process, and its input.
const FILES_PER_PROGRAM: u64 = 4;
/// Descriptors for everything else: clients, hooks, checks, files.
const FILES_BESIDE: u64 = 768;

/// Raises the limit of open files to what the configuration needs, as far as the hard limit allows.
pub(crate) fn raise_open_files(config: &Config) {
    let plans = config.concurrency.get().min(config.resources.len());
    let programs = config.resources.values().map(|r| r.plan.programs_at_once()).max().unwrap_or_default();
    let steps = config.resources.values().map(|r| r.start.as_ref().map_or(1, |start| start.parts().len()));
    let needed = FILES_BESIDE
        + FILES_PER_RESOURCE * steps.sum::<usize>() as u64
        + FILES_PER_PROGRAM * (plans * programs) as u64;
    let Rlimit { current, maximum } = getrlimit(Limit::Nofile);
    if current.is_some_and(|current| current < needed) {
        let raised = maximum.map_or(needed, |maximum| maximum.min(needed));
        if let Err(error) = setrlimit(Limit::Nofile, Rlimit { current: Some(raised), maximum }) {
            warn!("cannot raise the limit of open files to {raised}: {error}");
        } else if raised < needed {
            warn!(
                "the limit of open files is {raised}, but starting all resources needs {needed}: raise LimitNOFILE"
            );
        }
    }
}
