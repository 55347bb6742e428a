//! Runs and repeats the announcements that direct clients to started resources (docs/clients.md, "DNS").
//!
//! The announcer only reports failures. No start, stop or fence waits for it.

use std::collections::BTreeMap;
use std::time::Duration;

use sitegate_backend::Verb;
use sitegate_backend::config::{Config, Hook};
use sitegate_backend::program::Role;
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::wire::{Activity, Name, Token};
use sitegate_host::clock::boot_ns;
use sitegate_sans_io::monitor::{Schedule, Turn};
use sitegate_types::Boot;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tracing::{error, info};

use super::monitor::{instant, span};
use crate::daemon::pump::{Pump, activity};
use crate::daemon::socket::findings::Findings;
use crate::daemon::work::completion::{Completion, tell};
use crate::daemon::work::launcher::Launcher;

/// The pause after the first failure. It doubles up to [`REPEAT_AFTER`].
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// The pause after a success. A server that was restored from a backup may have lost the announcement.
const REPEAT_AFTER: Duration = Duration::from_secs(30);

/// The started resources that have announcements. Other resources cost nothing.
#[derive(Debug, Default)]
pub(crate) struct Announcer {
    resources: BTreeMap<Name, Announced>,
    schedule: Schedule,
}

#[derive(Debug)]
struct Announced {
    token: Token,
    hooks: Vec<Hook>,
    progress: Progress,
    /// The failed runs in a row.
    failures: u32,
}

#[derive(Debug)]
enum Progress {
    Waiting(Turn),
    /// Dropping the senders cancels the hooks.
    Running {
        run: u64,
        _cancels: Vec<oneshot::Sender<()>>,
    },
}

impl Announcer {
    /// Follows all resources. Called at startup and after a reload.
    pub(crate) fn reconcile(&mut self, config: &Config, pump: &Pump, findings: &mut Findings) {
        let configured = config.resources.iter().filter(|(_, resource)| !resource.announcements.is_empty());
        let names: Vec<Name> =
            configured.map(|(name, _)| name).chain(self.resources.keys()).cloned().collect();
        names.iter().for_each(|name| self.follow(name, config, pump, findings));
    }

    /// Announces a resource at once if it has started or its hooks have changed, and forgets it unless it is
    /// started.
    pub(crate) fn follow(&mut self, name: &Name, config: &Config, pump: &Pump, findings: &mut Findings) {
        let hooks = config.resources.get(name).map(|resource| &resource.announcements);
        let wanted = hooks.filter(|hooks| !hooks.is_empty()).and_then(|hooks| match activity(pump, name)? {
            (token, Activity::Started) => Some((token, hooks)),
            _ => None,
        });
        if self.resources.get(name).map(|known| (known.token, &known.hooks)) == wanted {
            return;
        }
        self.remove(name, findings);
        if let Some((token, hooks)) = wanted {
            let turn = Turn { at: Boot(boot_ns()), is_urgent: true };
            let announced =
                Announced { token, hooks: hooks.clone(), progress: Progress::Waiting(turn), failures: 0 };
            self.resources.insert(name.clone(), announced);
            self.schedule.add(turn, name.clone());
        }
    }

    /// Ends the announcements of a resource.
    pub(crate) fn remove(&mut self, name: &Name, findings: &mut Findings) {
        let Some(Announced { progress, .. }) = self.resources.remove(name) else { return };
        if let Progress::Waiting(turn) = progress {
            self.schedule.remove(turn, name.clone());
        }
        findings.end(&[Kind::AnnouncementFails], Some(name));
    }

    /// When [`begin`](Self::begin) is due.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.schedule.due().map(instant)
    }

    /// Runs the hooks of the resource that is due, one after the other.
    pub(crate) fn begin(&mut self, launcher: &Launcher, done: &mpsc::Sender<Completion>) {
        let Some(resource) = self.schedule.pop(Boot(boot_ns())) else { return };
        let Some(announced) = self.resources.get_mut(&resource) else { return self.schedule.ended() };
        let run = boot_ns();
        let prepare = |hook: &Hook| {
            let (mut attempt, cancel) =
                launcher.attempt(Verb::Start, resource.clone(), run, Role::Announce, hook.within);
            attempt.token = announced.token;
            ((hook.driver.clone(), attempt), cancel)
        };
        let (attempts, cancels): (Vec<_>, _) = announced.hooks.iter().map(prepare).unzip();
        announced.progress = Progress::Running { run, _cancels: cancels };
        let done = done.clone();
        tokio::spawn(async move {
            let mut failure = None;
            for (driver, attempt) in attempts {
                if let Err(error) = driver.start(attempt).await {
                    failure.get_or_insert_with(|| format!("{}: {error}", driver.subject()));
                }
            }
            tell(&done, Completion::Announced { resource, run, failure }).await;
        });
    }

    /// Takes the result of a run, and schedules the next one.
    pub(crate) fn end(&mut self, ticket: &Name, run: u64, failure: Option<String>, findings: &mut Findings) {
        self.schedule.ended();
        let Some(announced) = self.resources.get_mut(ticket) else { return };
        if !matches!(announced.progress, Progress::Running { run: current, .. } if current == run) {
            return;
        }
        announced.failures = if failure.is_some() { announced.failures.saturating_add(1) } else { 0 };
        let turn = Turn { at: Boot(boot_ns()).plus(span(pause_after(announced.failures))), is_urgent: false };
        announced.progress = Progress::Waiting(turn);
        self.schedule.add(turn, ticket.clone());
        if let Some(why) = failure {
            if findings.restate(Kind::AnnouncementFails, Some(ticket), Some(announced.token), &why) {
                error!(%ticket, "clients may not find the service; retrying: {why}");
            }
        } else if findings.end(&[Kind::AnnouncementFails], Some(ticket)) {
            info!(%ticket, "clients can find the service again");
        }
    }
}

fn pause_after(failures: u32) -> Duration {
    let Some(doublings) = failures.checked_sub(1) else { return REPEAT_AFTER };
    RETRY_AFTER.saturating_mul(2_u32.saturating_pow(doublings)).min(REPEAT_AFTER)
}

#[cfg(test)]
mod tests {
    #[test]
    fn failed_announcements_back_off() {
        assert_eq!(
            [0, 1, 2, 4, 5, u32::MAX].map(|it| super::pause_after(it).as_secs()),
            [30, 2, 4, 16, 30, 30]
        );
    }
}
