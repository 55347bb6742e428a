//! Runs the `status` hooks of started resources, and reports services that are down (docs/fencing.md, "Monitor the service").
//!
//! The monitor only reports. It never fences, and no fence waits for a check.

use std::collections::BTreeMap;
use std::time::Duration;

use sitegate_backend::config::{Config, Plan, Resource};
use sitegate_backend::program::{Abort, ProgramError, Role};
use sitegate_backend::{BackendError, Health, Verb};
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::status::Resetting;
use sitegate_fence_client::wire::{Activity, Name, Notice, Token};
use sitegate_host::clock::boot_ns;
use sitegate_host::handover;
use sitegate_host::reload::period;
use sitegate_host::text::shortened;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::{error, info, warn};

mod record;

use record::{Record, Verdict};

use super::completion::{Completion, tell};
use super::findings::Findings;
use super::pump::{Pump, activity};
use super::runs::Runs;
use super::schedule::{Schedule, Turn};

/// The longest wait before a first failure is checked again.
const CONFIRM_AFTER: Duration = Duration::from_secs(2);
/// How long a service without a `start` hook may take to restart.
const RESTART_WITHIN: Duration = Duration::from_secs(60);
/// Leaves room for the forecast in a finding.
const CAUSE_CHARS_MAX: usize = 160;
/// The findings that checks raise.
const CHECKED: [Kind; 3] = [Kind::ServiceDown, Kind::StatusFails, Kind::FailoverDue];

/// The started resources that have a `status` hook. Other resources cost nothing.
#[derive(Debug, Default)]
pub(super) struct Monitor {
    services: BTreeMap<Name, Service>,
    schedule: Schedule,
}

#[derive(Debug)]
struct Service {
    token: Token,
    stage: Stage,
    record: Record,
    /// Processes of the last check would not die. No check starts while they live, or they would pile up.
    has_survivors: bool,
}

#[derive(Debug)]
enum Stage {
    Waiting(Turn),
    /// Dropping the sender cancels the check.
    Checking {
        run: u64,
        _cancel: oneshot::Sender<()>,
    },
}

impl Monitor {
    /// Monitors exactly the started resources that have a `status` hook. Called at startup and after a reload.
    pub(super) fn reconcile(&mut self, config: &Config, pump: &Pump, findings: &mut Findings) {
        let has_status = |name: &Name| config.resources.get(name).is_some_and(|r| r.status.is_some());
        let dropped: Vec<Name> = self.services.keys().filter(|name| !has_status(name)).cloned().collect();
        dropped.iter().for_each(|name| self.remove(name));
        findings.end_where(|kind, name| match kind {
            Kind::FailoverDue => config.resources.get(name).is_none_or(|r| r.failover_after.is_none()),
            Kind::ServiceDown | Kind::StatusFails | Kind::RunsWithoutTicket => !has_status(name),
            _ => false,
        });
        let turn = Turn { at: Instant::now(), is_urgent: false };
        for (name, _) in config.resources.iter().filter(|(_, resource)| resource.status.is_some()) {
            match self.services.get_mut(name) {
                None => self.add(name, pump, turn),
                // The interval may have become shorter.
                Some(Service { stage: Stage::Waiting(waiting), .. }) if !waiting.is_urgent => {
                    self.schedule.remove(std::mem::replace(waiting, turn), name.clone());
                    self.schedule.add(turn, name.clone());
                }
                Some(_) => {}
            }
        }
    }

    /// Follows a resource through its start and its fence.
    pub(super) fn notice(&mut self, notice: &Notice, config: &Config, pump: &Pump, findings: &mut Findings) {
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
                let ends = if matches!(notice, Notice::Armed { .. }) {
                    Kind::RunsWithoutTicket
                } else {
                    Kind::StartFailed
                };
                findings.end(&[ends], Some(name));
                let has_status = config.resources.get(name).is_some_and(|r| r.status.is_some());
                if has_status && !self.services.contains_key(name) {
                    self.add(
                        name,
                        pump,
                        Turn { at: Instant::now() + config.monitor_every, is_urgent: false },
                    );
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

    /// Suspends the checks of a resource whose `stop` begins. A service that was down stays so until a check finds it running.
    pub(super) fn stopping(&mut self, name: &Name, findings: &mut Findings) {
        self.remove(name);
        findings.end(&[Kind::FailoverDue], Some(name));
    }

    /// When [`begin`](Self::begin) is due.
    pub(super) fn due(&self) -> Option<Instant> {
        self.schedule.due()
    }

    /// Begins the check that is due.
    pub(super) fn begin(&mut self, config: &Config, runs: &Runs, site: Option<Name>) {
        let Some(name) = self.schedule.pop(Instant::now()) else { return };
        let resource = config.resources.get(&name);
        let (Some(service), Some(resource @ Resource { status: Some(hook), .. })) =
            (self.services.get_mut(&name), resource)
        else {
            self.services.remove(&name);
            return self.schedule.ended();
        };
        let (run, driver) = (boot_ns(), hook.with_levels(resource.plan.drivers()));
        let (mut attempt, cancel) =
            runs.launcher(site).attempt(Verb::Status, name.clone(), run, Role::Monitor, hook.within);
        attempt.token = service.token;
        service.stage = Stage::Checking { run, _cancel: cancel };
        let (survivors, done) = (service.has_survivors.then(|| runs.programs.clone()), runs.done.clone());
        tokio::spawn(async move {
            let check = async {
                if let Some(programs) = survivors {
                    programs.kill(&name, &Role::Monitor.name()).await.map_err(ProgramError::EarlierRun)?;
                }
                driver.monitor(attempt).await
            };
            let result = check.await;
            tell(&done, Completion::Monitored { resource: name, run, result }).await;
        });
    }

    /// Takes the result of a check, and schedules the next one.
    pub(super) fn end(
        &mut self,
        (name, run, result): (&Name, u64, Result<Health, BackendError>),
        config: &Config,
        pump: &Pump,
        findings: &mut Findings,
    ) {
        self.schedule.ended();
        let is_current = |service: &&mut Service| matches!(service.stage, Stage::Checking { run: current, .. } if current == run);
        let Some(service) = self.services.get_mut(name).filter(is_current) else { return };
        let is_started = activity(pump, name) == Some((service.token, Activity::Started));
        let Some(resource) = config.resources.get(name).filter(|_| is_started) else {
            return self.remove(name);
        };
        let failure = result.as_ref().err().and_then(BackendError::program);
        service.has_survivors =
            matches!(failure, Some(ProgramError::Survivors { .. } | ProgramError::EarlierRun(_)));
        let timed_out = matches!(failure, Some(ProgramError::Aborted { how: Abort::Overrun(_), .. }));
        let (now, start_within) =
            (Instant::now(), resource.start.as_ref().map_or(RESTART_WITHIN, |start| start.within));
        let result = result.map_err(|error| error.to_string());
        if let Some(verdict) = service.record.add(now, result, timed_out, start_within) {
            report(verdict, name, service.token, resource, findings);
        }
        let is_urgent = service.record.needs_confirmation();
        let wait = if is_urgent { config.monitor_every.min(CONFIRM_AFTER) } else { config.monitor_every };
        let turn = Turn { at: now + wait, is_urgent };
        service.stage = Stage::Waiting(turn);
        self.schedule.add(turn, name.clone());
    }

    /// Does nothing unless the resource is started.
    fn add(&mut self, name: &Name, pump: &Pump, turn: Turn) {
        if let Some((token, Activity::Started)) = activity(pump, name) {
            let service = Service {
                token,
                stage: Stage::Waiting(turn),
                record: Record::default(),
                has_survivors: false,
            };
            self.services.insert(name.clone(), service);
            self.schedule.add(turn, name.clone());
        }
    }

    fn remove(&mut self, name: &Name) {
        if let Some(Service { stage: Stage::Waiting(turn), .. }) = self.services.remove(name) {
            self.schedule.remove(turn, name.clone());
        }
    }
}

/// Why a service is down, and what may follow. The site acts on a failed start at once, and on a dead service `after` a time.
fn with_forecast(why: &str, after: Option<&Duration>, plan: &Plan) -> String {
    let next = after.copied().map(handover::clause);
    let reset = Resetting::of(plan.levels.len(), plan.certain()).map(|when| format!("; {when}"));
    let (next, reset) = (next.unwrap_or_default(), reset.unwrap_or_default());
    if next.is_empty() && reset.is_empty() {
        return why.to_owned();
    }
    format!("{}{next}{reset}", shortened(why, CAUSE_CHARS_MAX))
}

/// Updates the findings, and logs only what has changed.
fn report(verdict: Verdict, ticket: &Name, token: Token, resource: &Resource, findings: &mut Findings) {
    let (name, token) = (Some(ticket), Some(token));
    match verdict {
        Verdict::Up => {
            if findings.end(&CHECKED, name) {
                info!(%ticket, "the service is running again");
            }
        }
        Verdict::Down(ref why, _) | Verdict::Ended(ref why) => {
            let (after, lasted) = match verdict {
                Verdict::Down(_, lasted) => (resource.failover_after, lasted),
                _ => (resource.failover_after.map(|_| Duration::ZERO), Duration::ZERO),
            };
            findings.end(&[Kind::StatusFails], name);
            if findings.begin(
                Kind::ServiceDown,
                name,
                token,
                &with_forecast(why, after.as_ref(), &resource.plan),
            ) {
                error!(%ticket, "the service is down: {why}");
            }
            if let Some(after) = after.filter(|after| lasted >= *after)
                && findings.begin(Kind::FailoverDue, name, token, why)
            {
                if after.is_zero() {
                    warn!(%ticket, "nothing restarts the service; requesting a failover");
                } else {
                    warn!(%ticket, "the service has been down for {} (failover-after); requesting a failover", period(&after));
                }
            }
        }
        Verdict::Unknown(why) => {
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
        let ((name, resource), mut findings) =
            (config.unwrap().resources.pop_first().unwrap(), Findings::default());
        report(Verdict::Down("x".repeat(1000), Duration::ZERO), &name, Token(1), &resource, &mut findings);
        let why = findings.all().remove(0).finding.unwrap().why;
        assert!(
            why.contains("after 30s (failover-after)") && why.ends_with("a failed stop resets the host"),
            "{why}"
        );
    }
}
