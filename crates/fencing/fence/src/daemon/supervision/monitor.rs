//! Runs the `status` hooks of started resources, and reports services that are down
//! (docs/fencing.md, "Monitor the service").
//!
//! The monitor only reports. It never fences, and no fence waits for a check.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use sitegate_backend::config::{Config, Plan, Resource};
use sitegate_backend::program::{Abort, ProgramError, Role};
use sitegate_backend::{BackendError, Health, Verb, off_loop};
use sitegate_deadman::ActionError;
use sitegate_fence_client::findings::{Finding, Kind};
use sitegate_fence_client::status::Resetting;
use sitegate_fence_client::wire::{Activity, Boot, Name, Notice, Span, Token};
use sitegate_host::clock::{boot_ns, duration_ns};
use sitegate_host::process;
use sitegate_host::reload::period;
use sitegate_host::text::shortened;
use sitegate_sans_io::monitor::{self, Check, Liveness, Terms};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tracing::{error, info, warn};

use crate::daemon::pump::{Pump, activity};
use crate::daemon::socket::findings::Findings;
use crate::daemon::work::completion::{Completion, tell};
use crate::daemon::work::runs::Runs;
use crate::programs::named_process;

/// How long a service without a `start` hook may take to restart.
const RESTART_WITHIN: Duration = Duration::from_secs(60);
/// Leaves room for the forecast in a finding.
const CAUSE_CHARS_MAX: usize = 160;
/// The findings that checks raise.
const CHECKED: [Kind; 3] = [Kind::ServiceDown, Kind::StatusFails, Kind::FailoverDue];

/// Runs the checks that [`monitor::Monitor`] asks for.
#[derive(Debug, Default)]
pub(crate) struct Monitor {
    services: monitor::Monitor,
    /// The running checks. Dropping a sender cancels its check.
    running: BTreeMap<Name, oneshot::Sender<()>>,
    /// The services whose last check has left processes that would not die. No check starts while they live,
    /// or they would pile up.
    survivors: BTreeSet<Name>,
    /// When each service was last seen running, and when it was first seen down after that.
    running_at: BTreeMap<Name, (Boot, Option<Boot>)>,
    /// The tasks that wait for the end of a main process. Dropping a sender ends its task.
    watches: BTreeMap<Name, oneshot::Sender<()>>,
}

pub(crate) fn span(duration: Duration) -> Span {
    Span::from_nanos(duration_ns(duration))
}

/// The time `at` on the clock of the runtime's timers.
pub(crate) fn instant(at: Boot) -> Instant {
    Instant::now() + Duration::from_nanos(at.0.saturating_sub(boot_ns()))
}

impl Monitor {
    /// Monitors exactly the started resources that have a `status` hook. Called at startup and after a
    /// reload.
    pub(crate) fn reconcile(&mut self, config: &Config, pump: &Pump, findings: &mut Findings) {
        let has_status = |name: &Name| config.resources.get(name).is_some_and(|r| r.status.is_some());
        let dropped: Vec<Name> = self.services.services().filter(|name| !has_status(name)).cloned().collect();
        dropped.iter().for_each(|name| self.remove(name));
        findings.end_where(|kind, name| match kind {
            Kind::FailoverDue => config.resources.get(name).is_none_or(|r| r.failover_after.is_none()),
            Kind::ServiceDown | Kind::StatusFails | Kind::RunsWithoutTicket => !has_status(name),
            _ => false,
        });
        // At once, because the interval may have become shorter.
        config
            .resources
            .keys()
            .filter(|name| has_status(name))
            .for_each(|name| self.add(name, pump, Duration::ZERO));
    }

    /// Follows a resource through its start and its fence.
    pub(crate) fn notice(&mut self, notice: &Notice, config: &Config, pump: &Pump, findings: &mut Findings) {
        let name = notice.resource();
        match notice {
            // A start that a stop or a fence has cancelled is no failure.
            Notice::Started { token, failed: Some(why), .. }
                if activity(pump, name) == Some((*token, Activity::Failed(why.clone()))) =>
            {
                findings.end(&CHECKED, Some(name));
                let resource = config.resources.get(name);
                let why = resource.map_or_else(|| why.clone(), |it| with_forecast(why, None, &it.plan));
                findings.begin(Kind::StartFailed, Some(name), Some(*token), &why);
            }
            Notice::Armed { .. } | Notice::Started { failed: None, .. } => {
                let ends: &[Kind] = if matches!(notice, Notice::Armed { .. }) {
                    &[Kind::RunsWithoutTicket]
                } else {
                    &[Kind::StartFailed]
                };
                findings.end(ends, Some(name));
                if config.resources.get(name).is_some_and(|r| r.status.is_some()) {
                    self.add(name, pump, config.monitor_every);
                }
            }
            Notice::Fencing { .. } => {
                self.remove(name);
                findings.end(&CHECKED, Some(name));
                findings.end(&[Kind::StartFailed], Some(name));
            }
            _ => {}
        }
    }

    /// Reports a service whose start has started nothing. Without a `status` hook, no check could end that finding.
    pub(crate) fn found_down(
        (name, token): (Name, Token),
        why: String,
        config: &Config,
        pump: &Pump,
        findings: &mut Findings,
    ) {
        let is_armed = activity(pump, &name).is_some_and(|(armed, _)| armed == token);
        if let Some(resource) = config.resources.get(&name).filter(|it| is_armed && it.status.is_some()) {
            let failover_after = resource.failover_after.map(span);
            let verdict = Liveness::Down { why, failover_after, is_due: false, restarts_here: false };
            let check = Check { resource: name, token, began: Boot(boot_ns()) };
            report(verdict, (&check, None), &resource.plan, findings);
        }
    }

    /// Suspends the checks of a resource whose `stop` begins. A service that was down stays so until a check
    /// finds it running.
    pub(crate) fn stopping(&mut self, name: &Name, findings: &mut Findings) {
        self.remove(name);
        findings.end(&[Kind::FailoverDue], Some(name));
    }

    /// When [`begin`](Self::begin) is due.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.services.due().map(instant)
    }

    /// Begins the check that is due.
    pub(crate) fn begin(&mut self, config: &Config, runs: &Runs, site: Option<Name>) {
        let Some(check) = self.services.begin(Boot(boot_ns())) else { return };
        let name = &check.resource;
        let Some(resource @ Resource { status: Some(hook), .. }) = config.resources.get(name) else {
            return self.abandon(&check);
        };
        if self.watches.get(name).is_none_or(oneshot::Sender::is_closed)
            && let Some(file) = hook.parts().iter().find_map(|part| part.driver.pid_file())
        {
            self.watches.insert(name.clone(), watch(name.clone(), file, runs.done.clone()));
        }
        let driver = hook.with_levels(resource.plan.drivers());
        let (mut attempt, cancel) = runs.launcher(site).attempt(
            Verb::Status,
            name.clone(),
            check.began.0,
            Role::Monitor,
            hook.within,
        );
        attempt.token = check.token;
        self.running.insert(name.clone(), cancel);
        let survivors = self.survivors.remove(name).then(|| runs.programs.clone());
        let done = runs.done.clone();
        tokio::spawn(async move {
            let result = async {
                if let Some(programs) = survivors {
                    programs
                        .kill(&check.resource, &Role::Monitor.name())
                        .await
                        .map_err(ProgramError::EarlierRun)?;
                }
                driver.monitor(attempt).await
            };
            let result = result.await;
            tell(&done, Completion::Monitored(check, result)).await;
        });
    }

    pub(crate) fn died(&mut self, name: &Name) {
        self.services.died(Boot(boot_ns()), name);
    }

    /// Takes the result of a check.
    pub(crate) fn end(
        &mut self,
        check: &Check,
        result: Result<Health, BackendError>,
        config: &Config,
        pump: &Pump,
        findings: &mut Findings,
    ) {
        let name = &check.resource;
        let counts =
            self.services.awaits(check) && activity(pump, name) == Some((check.token, Activity::Started));
        let Some(resource) = config.resources.get(name).filter(|_| counts) else {
            return self.abandon(check);
        };
        self.running.remove(name);
        let failure = result.as_ref().err().and_then(BackendError::program);
        if matches!(failure, Some(ProgramError::Survivors { .. } | ProgramError::EarlierRun(_))) {
            self.survivors.insert(name.clone());
        }
        let timed_out = matches!(failure, Some(ProgramError::Aborted { how: Abort::Overrun(_), .. }));
        let terms = Terms {
            every: span(config.monitor_every),
            start_within: span(resource.start.as_ref().map_or(RESTART_WITHIN, |start| start.within)),
            failover_after: resource.failover_after.map(span),
        };
        if matches!(result, Ok(Health::Up)) {
            self.running_at.insert(name.clone(), (check.began, None));
        } else if let (Ok(Health::Down(_)), Some((_, failed_at))) = (&result, self.running_at.get_mut(name)) {
            failed_at.get_or_insert(Boot(boot_ns()));
        }
        let result = (result.map_err(|error| ActionError::new(error.to_string())), timed_out);
        if let Some(verdict) = self.services.end(Boot(boot_ns()), check, result, terms) {
            report(verdict, (check, self.running_at.get(name).copied()), &resource.plan, findings);
        }
    }

    fn abandon(&mut self, check: &Check) {
        if self.services.awaits(check) {
            self.remove(&check.resource);
        }
        self.services.abandon();
    }

    /// Does nothing unless the resource is started.
    fn add(&mut self, name: &Name, pump: &Pump, after: Duration) {
        if let Some((token, Activity::Started)) = activity(pump, name) {
            self.running_at.entry(name.clone()).or_insert((Boot(boot_ns()), None));
            self.services.watch(name, token, Boot(boot_ns()).plus(span(after)));
        }
    }

    fn remove(&mut self, name: &Name) {
        self.services.forget(name);
        self.running.remove(name);
        self.survivors.remove(name);
        self.running_at.remove(name);
        self.watches.remove(name);
    }
}

/// Reports the end of the process that `file` names now. If it cannot be watched, the routine checks find its
/// end.
fn watch(name: Name, file: PathBuf, done: mpsc::Sender<Completion>) -> oneshot::Sender<()> {
    let (sender, cancel) = oneshot::channel();
    let ended = async move {
        let main = off_loop("pid-file", move || named_process(&file)).await.ok()?.ok()?;
        process::ended(main).await.ok()
    };
    tokio::spawn(async move {
        tokio::select! {
            ended = ended => if ended.is_some() { tell(&done, Completion::Died(name)).await },
            _ = cancel => {}
        }
    });
    sender
}

/// Why a service is down, and what may follow. The site acts on a failed start at once, and on a dead service
/// `after` a time.
fn with_forecast(why: &str, after: Option<Duration>, plan: &Plan) -> String {
    // Members of release 0.2.0 parse this text for their countdown.
    let next = after.map(|after| {
        let when = if after.is_zero() {
            "now".to_owned()
        } else {
            format!("after {} (failover-after)", period(&after))
        };
        format!("; {when} the site {}", Finding::HANDS_OVER)
    });
    let reset = Resetting::of(plan.levels.len(), plan.certain()).map(|when| format!("; {when}"));
    let next = next.unwrap_or_default();
    let reset = reset.unwrap_or_default();
    if next.is_empty() && reset.is_empty() {
        return why.to_owned();
    }
    format!("{}{next}{reset}", shortened(why, CAUSE_CHARS_MAX))
}

/// Updates the findings, and logs only what has changed.
fn report(
    verdict: Liveness,
    (check, running_at): (&Check, Option<(Boot, Option<Boot>)>),
    plan: &Plan,
    findings: &mut Findings,
) {
    let ticket = &check.resource;
    let name = Some(ticket);
    let token = Some(check.token);
    match verdict {
        Liveness::Up => {
            if findings.end(&CHECKED, name) {
                info!(%ticket, "the service is running again");
            }
        }
        Liveness::Down { why, failover_after, is_due, restarts_here } => {
            let after = failover_after.map(|after| Duration::from_nanos(after.as_nanos()));
            let mut finding =
                Finding::new(with_forecast(&why, after.filter(|_| !restarts_here), plan), token);
            finding.failover_after_ms = failover_after.map(Span::as_millis);
            findings.end(&[Kind::StatusFails], name);
            if findings.begin_with(Kind::ServiceDown, name, finding) {
                error!(%ticket, "the service is down: {why}");
            }
            let mut due = Finding::new(why, token);
            due.running_at_ns = running_at.map(|(at, _)| at.0);
            due.failed_at_ns = running_at.and_then(|(_, at)| Some(at?.0));
            due.restarts_here = restarts_here;
            if let Some(after) = after.filter(|_| is_due)
                && findings.begin_with(Kind::FailoverDue, name, due)
            {
                if restarts_here {
                    warn!(%ticket, "a failover would lose data; requesting a restart");
                } else if after.is_zero() {
                    warn!(%ticket, "nothing restarts the service; requesting a failover");
                } else {
                    warn!(%ticket, "the service has been down for {} (failover-after); requesting a failover", period(&after));
                }
            }
        }
        Liveness::Unknown(why) => {
            findings.end(&[Kind::ServiceDown, Kind::FailoverDue], name);
            if findings.begin(Kind::StatusFails, name, token, &why) {
                warn!(%ticket, "cannot tell whether the service runs: the status check failed: {why}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use sitegate_host::diagnostic::Source;

    use super::*;

    #[test]
    fn a_dead_service_is_reported_with_the_hand_over_and_the_reset_that_may_follow() {
        let text = "[resource.db]\nstatus = { command = [\"/bin/true\"], within = \"1s\" }\nfailover-after = \"30s\"\n\
                    fence = [{ driver = \"command\", command = [\"/bin/true\"], within = \"1s\" }, { driver = \"reboot\" }]\n";
        let config =
            sitegate_backend::config::parse(&Source::new("fenced.toml", text), &crate::backends::registry());
        let (name, resource) = config.unwrap().resources.pop_first().unwrap();
        let mut findings = Findings::default();
        let verdict = Liveness::Down {
            why: "x".repeat(1000),
            failover_after: resource.failover_after.map(span),
            is_due: false,
            restarts_here: false,
        };
        let check = Check { resource: name, token: sitegate_types::Token(1), began: Boot(1) };
        report(verdict, (&check, None), &resource.plan, &mut findings);
        let Finding { why, failover_after_ms, .. } = findings.all().remove(0).finding.unwrap();
        assert_eq!(failover_after_ms, Some(30_000));
        assert!(
            why.contains("after 30s (failover-after)") && why.ends_with("a failed stop resets the host"),
            "{why}"
        );
    }
}
