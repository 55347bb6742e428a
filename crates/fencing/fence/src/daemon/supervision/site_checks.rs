//! Runs the hooks of `member.toml` for the site daemon, whose sandbox would keep them from working.
//!
//! That daemon faces the network, so it does not get to choose the program: only a hook that `member.toml`
//! has is run.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde_json::Value;
use sitegate_backend::program::{Environment, Input, Role, Run};
use sitegate_backend::{leases, off_loop};
use sitegate_fence_client::request::Reply;
use sitegate_fence_client::site::Check;
use sitegate_host::causes::with_causes;
use sitegate_host::diagnostic::Source;
use sitegate_sans_io::fence::ClientId;
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::daemon::socket::requester::Requester;
use crate::daemon::work::completion::{Completion, tell};
use crate::daemon::work::launcher::Launcher;
use crate::programs::limit_from;

/// How many checks run at once. The time limit of another begins when it has its turn.
const AT_ONCE: u16 = 64;
/// How many checks may run or wait: several for each of ten thousand tickets.
const PENDING_MAX: usize = 64 * 1024;

/// The `command` and the `user` of a hook.
type Hook = (Vec<String>, Option<String>);

#[derive(Debug)]
pub(crate) struct SiteChecks {
    shared: Arc<Shared>,
    /// The pending checks. Dropping a sender cancels its check.
    pending: BTreeMap<(ClientId, u64), oneshot::Sender<()>>,
}

#[derive(Debug)]
struct Shared {
    member_file: PathBuf,
    /// All hooks that the file has had. The site daemon keeps an edited one until its reload.
    known: Mutex<BTreeSet<Hook>>,
    room: Semaphore,
    free_slots: Mutex<Vec<u16>>,
}

impl SiteChecks {
    /// Runs the checks of the `member.toml` beside `fenced_file`.
    pub(crate) fn new(fenced_file: &Path) -> Self {
        let shared = Shared {
            member_file: fenced_file.with_file_name("member.toml"),
            known: Mutex::default(),
            room: Semaphore::new(AT_ONCE.into()),
            free_slots: Mutex::new((0..AT_ONCE).rev().collect()),
        };
        Self { shared: Arc::new(shared), pending: BTreeMap::new() }
    }

    /// Returns the reply if there is one at once.
    pub(crate) fn begin(
        &mut self,
        requester: Requester,
        check: Check,
        launcher: Launcher,
        done: &mpsc::Sender<Completion>,
    ) -> Option<Reply> {
        if self.pending.len() >= PENDING_MAX {
            return Some(Reply::Error { why: format!("{PENDING_MAX} checks are pending already") });
        }
        let (sender, cancel) = oneshot::channel();
        self.pending.insert((requester.client, check.number), sender);
        let shared = Arc::clone(&self.shared);
        let done = done.clone();
        tokio::spawn(async move {
            let number = check.number;
            let reply = shared.run(check, launcher, cancel).await;
            tell(&done, Completion::Checked(requester, number, reply)).await;
        });
        None
    }

    pub(crate) fn end(&mut self, client: ClientId, number: u64) {
        self.pending.remove(&(client, number));
    }

    pub(crate) fn client_gone(&mut self, client: ClientId) {
        self.pending.retain(|(of, _), _| *of != client);
    }
}

impl Shared {
    async fn run(self: Arc<Self>, check: Check, launcher: Launcher, cancel: oneshot::Receiver<()>) -> Reply {
        // The semaphore is never closed.
        let _place = self.room.acquire().await;
        if !self.is_listed(&check).await {
            return Reply::Error { why: format!("{} does not have this hook", self.member_file.display()) };
        }
        let slots = || self.free_slots.lock().unwrap_or_else(PoisonError::into_inner);
        let slot = slots().pop().expect("there is a slot for each place");
        let Check { resource, token, reason, mut command, program, user, within_ms, .. } = check;
        command[0].clone_from(&program);
        let within = Duration::from_millis(within_ms);
        let environment = Environment {
            site: launcher.site,
            reason,
            deadline: limit_from(leases::now(), within),
            predecessor: None,
        };
        // Handlers that were written for booth expect this variable.
        let input = Input::new(Vec::new(), [("BOOTH_TICKET".to_owned(), resource.to_string())].into());
        let run = Run {
            resource,
            token,
            role: Role::Check(slot),
            command,
            user,
            input,
            shown: program,
            within,
            environment,
        };
        let ended = launcher.programs.run(run, cancel).await;
        slots().push(slot);
        let failed =
            ended.map_or_else(|error| Some(with_causes(&error)), |it| (it.code != 0).then(|| it.to_string()));
        Reply::Stopped { failed }
    }

    async fn is_listed(&self, check: &Check) -> bool {
        let hook = (check.command.clone(), check.user.clone());
        let program = Path::new(&check.program);
        let is_of_hook = |own: &String| {
            program == Path::new(own)
                || (program.file_name().is_some() && program.parent() == Some(Path::new(own)))
        };
        let known = || self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if !known().contains(&hook) {
            let file = self.member_file.clone();
            let found = off_loop("member-file", move || hooks_in(&file)).await.unwrap_or_default();
            known().extend(found);
        }
        check.command.first().is_some_and(is_of_hook) && known().contains(&hook)
    }
}

/// The hooks of all tickets in a `member.toml`; none if it cannot be read.
fn hooks_in(file: &Path) -> BTreeSet<Hook> {
    let tables: Value =
        Source::read(file).and_then(|source| source.with_line_feeds().parse()).unwrap_or_default();
    let tickets = tables["ticket"].as_object().into_iter().flat_map(|all| all.values());
    let hooks = tickets.flat_map(|ticket| [&ticket["before-acquire"], &ticket["check"], &ticket["in-sync"]]);
    let read = |hook: &Value| {
        Some((
            serde_json::from_value(hook["command"].clone()).ok()?,
            hook["user"].as_str().map(str::to_owned),
        ))
    };
    hooks.filter_map(read).collect()
}
