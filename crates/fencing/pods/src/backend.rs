//! The hooks and the level.

use std::future::ready;
use std::time::Duration;

use sitegate_backend::drivers::kubernetes::{Kubernetes, is_label};
use sitegate_backend::{
    Attempt, Backend, BackendError, BoxFuture, CheckContext, Findings, LevelSpans, Machine, Outcome,
    Presence, found, leases, on_thread, report_by,
};
use sitegate_fence_client::status::Found;
use sitegate_fence_client::wire::Name;
use sitegate_host::diagnostic::Diagnostic;
use sitegate_host::few::few;
use tokio::time::{Instant, sleep};

use crate::error::Error;
use crate::fence::fence;
use crate::groups::Groups;
use crate::mounts::{await_unmounted, first_mounted};
use crate::volumes::{Volumes, pod_of};

/// The polling interval of `stop` while pods are ending.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Opens and shuts ticket volumes in the daemon's loop, so that no late `start` can overtake a fence. They
/// are in memory.
#[derive(Debug)]
pub struct KubernetesBackend;

impl Backend for KubernetesBackend {
    type Settings = Kubernetes;

    /// Opens the ticket's volume. Refuses on a node whose pods could not be proven dead.
    fn start(&self, hook: &Kubernetes, attempt: Attempt) -> Outcome<()> {
        if attempt.environment.deadline.has_passed(leases::now()) {
            return Box::pin(ready(Err(BackendError::Cancelled)));
        }
        let opened =
            Groups::find(&hook.cgroup_dir).and_then(|_| volumes(hook).open(&attempt.resource, attempt.token));
        Box::pin(ready(opened.map_err(BackendError::other)))
    }

    /// Waits for the controller, which deletes the pods with their grace period.
    fn stop(&self, hook: &Kubernetes, mut attempt: Attempt) -> Outcome<()> {
        let hook = hook.clone();
        let until = report_by(attempt.within);
        let shut = volumes(&hook).shut(&attempt.resource);
        Box::pin(async move {
            shut.map_err(BackendError::other)?;
            loop {
                let hook = hook.clone();
                let ticket = attempt.resource.clone();
                let (left, mounted) =
                    aside(move || Ok((populated(&hook, &ticket)?, first_mounted(&hook)?))).await?;
                // Kubelet needs a moment to unmount. A mount that stays is left to the fence.
                if left.is_empty() && (mounted.is_none() || Instant::now() >= until) {
                    return Ok(());
                } else if Instant::now() >= until {
                    return Err(BackendError::other(Error::Survivors(few(left.iter()))));
                }
                tokio::select! {
                    () = sleep(LOOK_EVERY) => {}
                    _ = &mut attempt.cancel => return Err(BackendError::Cancelled),
                }
            }
        })
    }

    fn status(&self, hook: &Kubernetes, attempt: Attempt) -> Outcome<Presence> {
        let token = volumes(hook).token(&attempt.resource).map_err(BackendError::other);
        Box::pin(ready(token.map(|token| token.map_or(Presence::Stopped, |_| Presence::Running))))
    }

    fn fence(&self, level: &Kubernetes, attempt: Attempt, _machine: &mut dyn Machine) -> Outcome<String> {
        let level = level.clone();
        let until = report_by(attempt.within).into_std();
        let fencing = aside(move || {
            let count =
                fence(&volumes(&level), || Groups::find(&level.cgroup_dir), &attempt.resource, until)?;
            await_unmounted(&level, until).map(|()| count)
        });
        Box::pin(async {
            Ok(format!(
                "the ticket volume is shut, and its pods ({}) were killed and seen empty",
                fencing.await?
            ))
        })
    }

    fn test(&self, level: &Kubernetes, attempt: Attempt) -> BoxFuture<Found> {
        let level = level.clone();
        let testing = aside(move || first_mounted(&level).and_then(|_| populated(&level, &attempt.resource)));
        Box::pin(async {
            found(
                testing
                    .await
                    .map(|pods| format!("would shut the ticket volume, and kill its pods ({})", pods.len())),
            )
        })
    }

    fn check(&self, levels: &[(&LevelSpans, &Kubernetes)], context: CheckContext<'_>) -> Findings {
        let at =
            |level: &LevelSpans, cause: String| Diagnostic::at(context.source, level.whole.clone(), cause);
        let misnamed = levels.iter().filter(|(level, _)| !is_label(level.resource.as_str())).map(|(level, _)| {
            at(level, format!("{} cannot be the value of a pod's label", level.resource))
                .hint("name the ticket with letters, digits, `-`, `_` and `.`, and a letter or digit at each end")
        });
        let blind = levels.first().and_then(|(level, settings)| {
            Groups::find(&settings.cgroup_dir).err().map(|error| at(level, error.to_string()))
        });
        Findings { errors: misnamed.chain(blind).collect(), warnings: Vec::new() }
    }
}

fn volumes(settings: &Kubernetes) -> Volumes {
    Volumes(settings.directory.clone())
}

/// The ticket's pods that have processes.
fn populated(settings: &Kubernetes, ticket: &Name) -> Result<Vec<String>, Error> {
    let groups = Groups::find(&settings.cgroup_dir)?;
    let pods = volumes(settings).of_pods(ticket)?.into_iter().map(|volume| pod_of(&volume));
    Ok(pods.filter(|pod| groups.is_populated(pod).unwrap_or(true)).collect())
}

/// Begins `work` on a thread at once: a control group's files wait for a lock of the kernel's.
fn aside<T: Send + 'static>(work: impl FnOnce() -> Result<T, Error> + Send + 'static) -> Outcome<T> {
    let working = on_thread("pods", work);
    Box::pin(async {
        working.map_err(BackendError::other)?.await.map_err(BackendError::other)?.map_err(BackendError::other)
    })
}
