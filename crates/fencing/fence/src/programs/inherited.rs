//! The output of programs that an earlier daemon started, and that still run.
//!
//! A keeper outlives its daemon, and keeps writing to a pipe without a reader. Opening that pipe through
//! /proc makes this daemon its reader, with no help from the keeper, which may be of an earlier release.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;

use rustix::fs::OFlags;
use rustix::process::geteuid;
use sitegate_backend::on_thread;
use sitegate_backend::program::Role;
use sitegate_host::cgroup::Cgroup;
use sitegate_host::few::few;
use sitegate_host::output::Collector;
use sitegate_host::process::{self, Environment, Process};
use sitegate_host::sweep::MARK_VARIABLE;
use tokio::net::unix::pipe;
use tracing::warn;

use crate::containment::Containment;
use crate::helper;
use crate::keeper::{Invocation, PROCESS_NAME, stand_aside};

/// Logs the output of inherited programs from now on. Searches on a thread, because reading /proc can hang.
pub(crate) fn follow_inherited(containment: Containment) {
    let search = on_thread("keepers", move || inherited(&containment));
    tokio::spawn(async move {
        match async { search?.await.map_err(io::Error::other)? }.await {
            Ok(found) => follow(found),
            Err(error) => {
                warn!("the output of programs that were started before this restart is lost: {error}");
            }
        }
    });
}

fn follow(found: Vec<(Invocation, io::Result<File>)>) {
    if !found.is_empty() {
        let resources = few(found.iter().map(|(invocation, _)| &invocation.resource));
        warn!("output that was written while sitegate-fenced was not running is lost, for: {resources}");
    }
    for (Invocation { resource, argv, .. }, output) in found {
        match output.and_then(pipe::Receiver::from_file) {
            Ok(mut output) => {
                let collector = Collector::new(resource.as_str(), &argv[0].to_string_lossy());
                tokio::spawn(async move { collector.follow(&mut output).await });
            }
            Err(error) => {
                warn!(ticket = %resource, "further output is lost too: cannot reopen its pipe: {error}");
            }
        }
    }
}

/// The keepers of `start` that are older than this daemon, each with its output.
fn inherited(containment: &Containment) -> io::Result<Vec<(Invocation, io::Result<File>)>> {
    let own = i32::try_from(std::process::id()).map_err(io::Error::other)?;
    let others = process::all()?.into_iter().filter(|stat| stat.parent != own);
    let keepers =
        others.filter_map(|stat| Some((start_invocation(stat.process, containment)?, stat.process.pid)));
    let nonblocking = OFlags::NONBLOCK.bits().cast_signed();
    let open = |pid| File::options().read(true).custom_flags(nonblocking).open(format!("/proc/{pid}/fd/2"));
    let keepers: Vec<(Invocation, i32)> = keepers.collect();
    // Keepers of 0.2.0 are in their resource's control group, and would be killed before the processes that
    // have left it are found.
    for (invocation, pid) in keepers.iter().filter(|(invocation, pid)| is_inside(invocation, *pid)) {
        if let Err(error) = stand_aside(invocation, *pid) {
            warn!(ticket = %invocation.resource, "a fence would miss processes that have left their control group: {error}");
        }
    }
    Ok(keepers.into_iter().map(|(invocation, pid)| (invocation, open(pid))).collect())
}

fn is_inside(invocation: &Invocation, pid: i32) -> bool {
    invocation.cgroup.as_ref().is_some_and(|group| Cgroup::at(group).pids().contains(&pid))
}

/// The invocation of a keeper that runs a `start` hook. Any user can give a process a keeper's name and mark,
/// so its owner is checked too.
fn start_invocation(Process { pid, .. }: Process, containment: &Containment) -> Option<Invocation> {
    if process::name(pid).as_bytes() != PROCESS_NAME.to_bytes() || process::user(pid)? != geteuid().as_raw() {
        return None;
    }
    // Keepers of 0.2.0 have their arguments on the command line, after the program and its subcommand.
    let command_line = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let visible =
        command_line.split(|byte| *byte == 0).skip(2).map(|word| OsStr::from_bytes(word).to_owned());
    let invocation = Invocation::from_arguments(helper::arguments_of(pid))
        .or_else(|| Invocation::from_arguments(visible))?;
    // The marks of later steps begin like that of the first.
    let start = containment.mark(&invocation.resource, Some(&Role::Start(0).name()));
    let Environment::Has(mark) = process::environment(pid, MARK_VARIABLE) else { return None };
    mark.starts_with(start.as_bytes()).then_some(invocation)
}
