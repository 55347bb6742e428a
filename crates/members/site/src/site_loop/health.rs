//! Follows a service from the end of its `start` hook: until it serves, and until its check fails.

use sitegate_config::Check;
use sitegate_member::journal::Content;
use sitegate_member::journal::content::{Failed, Serving};
use sitegate_protocol::{TicketName, Token};
use tokio::time::Instant;

use super::SiteLoop;
use crate::checks::{Checked, Checking, Outcome};

impl SiteLoop {
    /// The `start` hook has succeeded, now or earlier. After a reload, this is called again.
    pub(super) fn watch(&mut self, ticket: &TicketName, token: Token) {
        let hooks = self.hooks(ticket);
        let check = hooks.as_ref().and_then(|it| it.service_check()).cloned();
        let is_new = self.started.get(ticket).is_none_or(|run| run.token != token);
        self.started.begin(ticket, token);
        self.watch_replication(ticket, token);
        match &check {
            Some(check) if is_new => {
                let within = self.errors.start_within.get(ticket).copied().unwrap_or_default();
                self.starting.await_check(ticket, token, check, within, Instant::now());
                self.port.shared.set_open_start(ticket, Some(token));
            }
            None if is_new || self.starting.serves_by(ticket, token).is_some() => self.serves(ticket, token),
            _ if self.starting.serves_by(ticket, token).is_none() => {
                self.port.shared.set_open_start(ticket, None);
            }
            _ => {}
        }
        self.begin_checking(ticket, token, hooks.map(|it| it.checks).unwrap_or_default(), check.as_ref());
    }

    /// A check that a reload has not changed keeps its rhythm and its count of failures.
    fn begin_checking(
        &mut self,
        ticket: &TicketName,
        token: Token,
        checks: Vec<Check>,
        of_service: Option<&Check>,
    ) {
        let mut before = self.checking.remove(ticket).unwrap_or_default();
        let begin = |check: Check| match before.iter().position(|running| running.is(token, &check)) {
            Some(index) => before.swap_remove(index),
            None => {
                let run = self.run(ticket, Some(token), "check", check.hook.clone());
                let serves_by = self.starting.serves_by(ticket, token).filter(|_| of_service == Some(&check));
                let helpers = (self.launchers.clone(), self.lookout.clone());
                Checking::begin(run, token, (check, serves_by), helpers, self.health.0.clone())
            }
        };
        let checking: Vec<Checking> = checks.into_iter().map(begin).collect();
        if !checking.is_empty() {
            self.checking.insert(ticket.clone(), checking);
        }
    }

    /// The service may have been stopped since the check.
    pub(super) fn health_checked(&mut self, (ticket, token, outcome): Checked) {
        match outcome {
            Outcome::Serves if self.starting.serves_by(&ticket, token).is_some() => {
                self.serves(&ticket, token);
            }
            Outcome::Fails(why, times) if self.pump.ill(&ticket, token) => {
                if times.is_none() {
                    self.port.shared.started(
                        &ticket,
                        token,
                        Some(&format!("its check has never passed: {why}")),
                    );
                }
                self.note_unhealthy(&ticket, &why, times.unzip());
            }
            _ => {}
        }
    }

    fn serves(&mut self, ticket: &TicketName, token: Token) {
        let known = self.port.handle.latest().and_then(|it| it.tickets.get(ticket).cloned());
        let was_synchronous =
            known.is_some_and(|it| it.was_synchronous_elsewhere(self.port.shared.names.me()));
        self.note(
            Some(ticket),
            format!("{ticket} has started (token {token})"),
            Content::Running(Serving { token, was_synchronous }),
        );
        self.port.shared.set_open_start(ticket, None);
        if let Some(took) = self.starting.end(ticket, Instant::now()) {
            self.port.shared.measured_starts.send_modify(|all| _ = all.insert(ticket.clone(), took));
        }
    }

    pub(super) fn note_unhealthy(
        &mut self,
        ticket: &TicketName,
        why: &str,
        (running_at_ns, failed_at_ns): (Option<u64>, Option<u64>),
    ) {
        self.checking.remove(ticket);
        self.started.end(ticket);
        let failed = Failed { why: Some(why.to_owned()), running_at_ns, failed_at_ns };
        self.note(
            Some(ticket),
            format!("{ticket} failed its health check: {why}"),
            Content::CheckFailedTooOften(failed),
        );
    }
}
