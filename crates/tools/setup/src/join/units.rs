//! The systemd units of a member's daemons.

use std::path::Path;

use sitegate_backend::config::{Config as FenceConfig, load};
use sitegate_config::{FENCED_FILE, Role};
use sitegate_fence::backends::registry;
use sitegate_host::errln;

use super::error::{failed, refused};
use crate::systemctl::{UnitState, is_booted, last_log_lines, suffix, systemctl};
use crate::workload::{agents, all_agents};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The daemons that a host starts at boot. On a node, the deputies start `sitegated`.
pub(super) const fn daemons(role: Role, is_node: bool) -> &'static [&'static str] {
    match role {
        Role::Site if is_node => &["sitegate-fenced", "sitegate-deputy"],
        Role::Site => &["sitegate-fenced", "sitegated"],
        Role::Arbitrator => &["sitegate-arbitrator"],
    }
}

/// The units for `directory` that are not both enabled and running. A member that `is_running` needs no
/// systemd.
pub(super) fn to_start(
    directory: &Path,
    daemons: &[&str],
    agents: &[&str],
    is_running: bool,
) -> Result<Vec<String>, Failure> {
    const BY_HAND: &str = "add --no-start, and start the daemons yourself";
    let suffix = match suffix(directory) {
        Some(suffix) if is_booted() => suffix,
        _ if is_running => return Ok(Vec::new()),
        Some(_) => return Err(refused("systemd is not running on this host", BY_HAND)),
        None => return Err(refused(format!("no systemd unit reads {}", directory.display()), BY_HAND)),
    };
    let mut units = Vec::new();
    for unit in daemons.iter().chain(agents).map(|daemon| format!("{daemon}{suffix}.service")) {
        let state = UnitState::of(&unit).map_err(failed)?;
        if !state.is_loaded {
            let hint = "install the package sitegate (docs/install.md), or unmask the unit";
            return Err(refused(format!("{unit} is missing or masked"), hint));
        }
        units.extend((!state.is_enabled || !state.is_active).then_some(unit));
    }
    Ok(units)
}

/// Disables and stops the units for `directory`, and returns those that were enabled or running.
pub fn stop_all(directory: &Path) -> Result<Vec<String>, Failure> {
    let Some(suffix) = suffix(directory).filter(|_| is_booted()) else {
        return Err(refused("systemd does not run the daemons", "stop them yourself"));
    };
    let mut stopped = Vec::new();
    for daemon in
        all_agents().chain(["sitegate-arbitrator", "sitegate-deputy", "sitegated", "sitegate-fenced"])
    {
        let unit = format!("{daemon}{suffix}.service");
        let state = UnitState::of(&unit).map_err(failed)?;
        if state.is_enabled || state.is_active {
            systemctl(&["disable", "--quiet", "--now", &unit]).map_err(failed)?;
            stopped.push(unit);
        }
    }
    release_mounts(directory).map(|()| stopped)
}

fn release_mounts(directory: &Path) -> Result<(), Failure> {
    systemctl(&["stop", &sitegate_replica::mounts::units(directory)]).map(drop).map_err(failed)
}

/// Makes the agents let go of the `removed` resources at once, and disables an agent that has none left.
pub(crate) fn refresh_agents(directory: &Path, removed: &FenceConfig) -> Result<(), Failure> {
    let needed = agents(&load(&directory.join(FENCED_FILE), &registry())?);
    for agent in agents(removed) {
        let unit = format!("{agent}{}.service", suffix(directory).unwrap_or_default());
        let verb: &[&str] =
            if needed.contains(&agent) { &["try-restart"] } else { &["disable", "--quiet", "--now"] };
        systemctl(&[verb, &[&unit]].concat()).map_err(failed)?;
        if needed.is_empty() {
            release_mounts(directory)?;
        }
    }
    Ok(())
}

/// Enables and starts `unit`, and waits until its daemon is ready.
pub(super) fn start(unit: &str) -> Result<(), Failure> {
    let started = systemctl(&["enable", "--quiet", unit]).and_then(|_| systemctl(&["start", unit]));
    started.map_err(|error| {
        Failure::new(Exit::Failed, format!("{error}\n{}", last_log_lines(unit)).trim_end())
            .hint(format!("see `journalctl -u {unit}`, remove the cause, and repeat the command"))
    })?;
    errln!("enabled and started {unit}");
    Ok(())
}
