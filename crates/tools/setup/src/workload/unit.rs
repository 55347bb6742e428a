//! `--unit`: a systemd unit.

use std::collections::BTreeSet;

use sitegate_backend::config::{Config as FenceConfig, Resource};
use sitegate_backend::drivers::systemd::{Systemd, UnitName, with_kind};
use sitegate_host::diagnostic::{Period, Rejected};

use super::kind::{FAILOVER_AFTER, Gate, KILL_WITHIN, Kind, Pace, Stop, quoted};
use crate::systemctl::UnitState;

pub(super) mod adoption;
pub(super) mod own;

pub(super) const KIND: Kind = Kind {
    flag: "unit",
    value_name: "UNIT",
    what: "a systemd unit, such as mydb.service",
    parse,
    fence_within,
    why_slower,
    spans_nodes: false,
    failover_after: FAILOVER_AFTER,
    short_outages: "change nothing",
    replicates: false,
    is_adoptable: true,
    terms: String::new,
    hooks,
    level,
    checks: |_| String::new(),
    preparation: |gate| format!("install {}, but neither enable nor start it", gate.subject),
    obstacles,
    agent: None,
    usual_subject: None,
    on_nodes: None,
};

pub(crate) const fn fence_within(pace: Pace, stop: &Stop) -> Period {
    match (pace, stop) {
        (Pace::Relaxed, _) => Period::from_secs(15),
        (Pace::Quick, Stop::Kill) => KILL_WITHIN,
        (Pace::Quick, _) => Period::from_secs(8),
    }
}

fn why_slower(Gate { ticket, subject, options, .. }: &Gate<'_>) -> Option<String> {
    match &options.stop {
        Stop::Kill => None,
        Stop::Unknown => Some(format!(
            "in case {subject} has stop commands; `sitegate ticket set {ticket} --default-timers --ssh` finds out"
        )),
        Stop::Commands(unit) => Some(format!("because a kill is not enough to stop {unit}")),
    }
}

fn parse(text: &str) -> Result<String, Rejected> {
    let unit = with_kind(text);
    match UnitName::new(&unit) {
        Ok(_) => Ok(unit),
        Err(error) => Err(Rejected::new(error.to_string(), "name one unit, such as mydb.service")),
    }
}

fn hooks(gate: &Gate<'_>) -> String {
    let unit = quoted(gate.subject);
    format!(
        r#"start = {{ unit = {unit}, within = "2m" }}
# A clean stop, before a move, revoke or standby. The site keeps its lease meanwhile.
stop = {{ unit = {unit}, within = "5m" }}
# The health check at the holder. Elsewhere, it finds the unit if it runs without the ticket.
status = {{ unit = {unit}, within = "5s" }}
"#
    )
}

fn level(Gate { subject, fence_within, kill_is_enough, .. }: &Gate<'_>) -> String {
    let unit = quoted(subject);
    let level = format!(r#"driver = "systemd", unit = {unit}, within = "{fence_within}""#);
    if !kill_is_enough.is_empty() {
        let listed = Vec::from_iter(kill_is_enough.iter().map(|unit| quoted(unit))).join(", ");
        return format!("  {{ {level}, kill-is-enough = [{listed}] }},\n");
    }
    format!(
        r#"  # An ExecStop= that does more than send a signal must succeed, also after a crash, or the host is reset. If it only ends
  # the unit's own processes, add kill-is-enough = [{unit}] (docs/fencing.md, "Stop commands").
  {{ {level} }},
"#
    )
}

/// The units that the hooks and levels of `fenced` name.
pub(crate) fn names(fenced: &FenceConfig) -> BTreeSet<String> {
    let drivers = fenced.resources.values().flat_map(Resource::drivers);
    drivers.filter_map(|driver| Some(driver.settings::<Systemd>()?.unit.to_string())).collect()
}

fn obstacles(fenced: &FenceConfig, is_new: bool) -> Vec<String> {
    names(fenced).iter().filter_map(|unit| obstacle(unit, is_new)).collect()
}

fn obstacle(unit: &str, is_new: bool) -> Option<String> {
    let (cause, remedy) = match UnitState::of(unit) {
        Err(error) => return Some(format!("cannot check {unit}: {error}")),
        Ok(state) if !state.is_loaded => {
            ("is missing or masked", "install it, and run `systemctl daemon-reload`".to_owned())
        }
        Ok(state) if state.is_enabled => (
            "is enabled at boot, so it would run without its ticket",
            format!("run `systemctl disable --now {unit}`"),
        ),
        Ok(state) if state.is_active && is_new => (
            "is running, and would be fenced until its ticket is granted",
            format!("run `systemctl stop {unit}`"),
        ),
        Ok(_) => return None,
    };
    Some(format!("{unit} {cause}: {remedy}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_completed_as_by_systemctl() {
        for (typed, unit) in
            [("nginx", "nginx.service"), ("php8.2-fpm", "php8.2-fpm.service"), ("a.target", "a.target")]
        {
            assert_eq!(parse(typed).unwrap(), unit);
        }
        assert!(parse("a.slice").is_err());
    }
}
