//! Registering processes that join a resource, and moving them to where a fence finds what they start.

use std::collections::BTreeSet;
use std::fs;

use sitegate_fence_client::wire::Name;
use sitegate_host::process::{self, Environment, Process};
use sitegate_host::sweep::MARK_VARIABLE;

use super::Containment;
use super::joined::JoinError;

/// The role that joined processes play, beside `start` and the others.
const ROLE: &str = "join";

impl Containment {
    /// Registers a process as one that belongs to `resource`: every kill that begins from now on ends it, with what descends from
    /// it. False if it belonged to it before. Waits for nothing; [`move_in`](Self::move_in) has to follow.
    ///
    /// # Errors
    /// [`JoinError`]; then it does not belong to it.
    pub fn register(&self, resource: &Name, process: Process) -> Result<bool, JoinError> {
        self.joined.add(resource, process)
    }

    /// The file name of another resource that a process belongs to, by its mark or its control group: what joins leaves both.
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

    /// It has not joined after all.
    pub fn unregister(&self, resource: &Name, process: Process) {
        self.joined.forget(resource, &BTreeSet::from([process]));
    }

    /// Lets a process that is [registered](Self::register) join: makes sure that it is no other resource's, writes it down, and moves
    /// it to where what it starts stays with it. May take as long as its own memory and the runtime directory do.
    ///
    /// # Errors
    /// [`JoinError`]; then it is to be [unregistered](Self::unregister).
    pub fn move_in(&self, resource: &Name, process: Process) -> Result<(), JoinError> {
        if let Some(other) = self.of_another(resource, process) {
            return Err(JoinError::Elsewhere(other));
        }
        self.joined.save().map_err(JoinError::File)?;
        let Some(parent) = &self.parent else { return Ok(()) };
        let group = parent.child(&resource.file_name()).child(ROLE);
        let moved = group.create().and_then(|()| group.take_in(process.pid));
        moved.map_err(|source| JoinError::Cgroup { group: group.path().to_path_buf(), source })
    }

    /// Those that have joined and may still run.
    #[must_use]
    pub fn joined(&self, resource: &Name) -> BTreeSet<Process> {
        self.joined.of(resource)
    }

    /// What the descendants of such a process should bear in their environment.
    #[must_use]
    pub fn mark_of_joined(&self, resource: &Name) -> String {
        self.mark(resource, Some(ROLE))
    }
}
