//! The back end `watchdog`: stops petting the hardware watchdog, which then resets the machine.

use std::path::Path;

use sitegate_backend::drivers::watchdog::Watchdog;
use sitegate_backend::{
    Attempt, Backend, BackendError, BoxFuture, CheckContext, Findings, LevelSpans, Machine, Outcome,
    WatchdogConfig,
};
use sitegate_fence_client::status::Found;
use sitegate_host::causes::with_causes;
use sitegate_host::diagnostic::Diagnostic;

use crate::watchdog::device::{WatchdogError, describe, holder};

pub(super) struct WatchdogBackend;

impl Backend for WatchdogBackend {
    type Settings = Watchdog;

    fn fence(&self, _level: &Watchdog, attempt: Attempt, machine: &mut dyn Machine) -> Outcome<String> {
        machine.trip_watchdog(attempt.resource);
        let cancel = attempt.cancel;
        Box::pin(async move {
            // Waits until the level times out, unless the watchdog resets the machine first.
            let _ = cancel.await;
            Err(BackendError::other("the watchdog has not reset the machine"))
        })
    }

    fn test(&self, level: &Watchdog, attempt: Attempt) -> BoxFuture<Found> {
        let config = level.config.clone();
        Box::pin(async move { test(&config, attempt.host_is_armed) })
    }

    /// The daemon uses `[watchdog]` even if no level does.
    fn check(&self, _levels: &[(&LevelSpans, &Watchdog)], context: CheckContext<'_>) -> Findings {
        context.watchdog.map(|config| findings(config, context.source.file())).unwrap_or_default()
    }
}

fn test(config: &WatchdogConfig, armed: bool) -> Found {
    let WatchdogConfig { device, timeout } = config;
    let name = device.display();
    match (describe(device).map(|found| found.running), armed) {
        (Err(error), _) => Found::Failed { why: with_causes(&error) },
        (Ok(Some(true)), true) => {
            Found::Ready { what: format!("{name} is running: {} s", timeout.as_secs()) }
        }
        (Ok(Some(false)), true) => {
            Found::Failed { why: format!("{name} is not running although a ticket is armed: see the log") }
        }
        (Ok(None), true) => Found::Untested { what: format!("{name} does not report whether it is running") },
        (Ok(_), false) => Found::Untested { what: format!("{name} exists; it runs once a ticket is armed") },
    }
}

/// The device's faults that can be found without starting it.
fn findings(config: &WatchdogConfig, file: &Path) -> Findings {
    let finding = |cause: String| Diagnostic::of_file(file, format!("[watchdog]: {cause}"));
    let found = match describe(&config.device) {
        Ok(found) => found,
        Err(error) => {
            return Findings { errors: vec![finding(with_causes(&error))], warnings: Vec::new() };
        }
    };
    let name = config.device.display();
    let mut findings = Findings::default();
    if let Some(least) = found.timeout_min.filter(|least| *least > config.timeout) {
        findings.errors.push(finding(format!("{name} needs a `timeout` of at least {} s", least.as_secs())));
    }
    if let Some(holder) = holder(&config.device).filter(|holder| !holder.starts_with("sitegate-")) {
        let busy = WatchdogError::Busy { path: config.device.clone(), holder };
        findings.warnings.push(finding(busy.to_string()).warning());
    }
    let caveat = match found.stoppable {
        _ if found.is_fifo => Some("is a FIFO, which resets nothing"),
        Some(true) => None,
        Some(false) => {
            Some("has nowayout: once a ticket has been armed, stopping sitegate-fenced resets the machine")
        }
        None => Some(
            "does not report whether it has nowayout: if it has, stopping sitegate-fenced can reset the machine",
        ),
    };
    findings.warnings.extend(caveat.map(|caveat| finding(format!("{name} {caveat}")).warning()));
    findings
}
