//! Keeps handed-back services from starting at boot until the watching unit has asked the other members.
//!
//! Each ticket has a drop-in of that unit. Its first `Before=` names the service's own units, and its second those that
//! start the service among other things.

use std::collections::BTreeSet;
use std::io;

use sitegate_host::modes::{PUBLIC_DIRECTORY, PUBLIC_FILE, ensure_directory};

use super::own_unit::WATCH;
use crate::changes::host_file::HostFile;
use crate::systemctl::systemctl;
use crate::workload::adoptable::BootUnits;

/// A cron job asks `sitegate holds`, which passes as long as the host has the ticket's note.
const CRON: [&str; 2] = ["cron.service", "crond.service"];

fn file(ticket: &str) -> HostFile {
    HostFile::of_root(WATCH.drop_ins().join(ticket.replace('/', ":") + ".conf"))
}

/// Writes the order for the next boot.
pub(super) fn set(ticket: &str, units: &BootUnits) -> io::Result<()> {
    // The members cannot be asked before these have started, and systemd would break the cycle by skipping any unit.
    let earlier = systemctl(&["list-dependencies", "--after", "--all", "--plain", "sitegated.service"])?;
    let earlier = BTreeSet::from_iter(earlier.split_whitespace());
    let line = |names: Vec<&str>| {
        let later = names.into_iter().filter(|it| it.ends_with(".service") && !earlier.contains(it));
        format!("Before={}\n", Vec::from_iter(later).join(" "))
    };
    let own = line(units.own.iter().map(String::as_str).collect());
    let text = format!("[Unit]\n{own}{}", line(units.shared.iter().copied().chain(CRON).collect()));
    if file(ticket).text()? == text {
        return Ok(());
    }
    ensure_directory(&WATCH.drop_ins(), PUBLIC_DIRECTORY)?;
    file(ticket).write(text.as_bytes(), PUBLIC_FILE)
}

/// Cancels the waiting starts of the service's own units.
pub(super) fn cancel(ticket: &str) -> io::Result<()> {
    let text = file(ticket).text()?;
    let own = text.lines().find_map(|line| line.strip_prefix("Before=")).unwrap_or_default();
    let units = Vec::from_iter(own.split_whitespace());
    if units.is_empty() {
        Ok(())
    } else {
        systemctl(&[&["stop", "--no-block", "--"], &units[..]].concat()).map(drop)
    }
}
