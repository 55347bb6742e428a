//! What the configuration of a site has to agree with: the fence daemon's file, where this daemon may read it.

use std::fs::File;
use std::path::Path;

use sitegate_check::Checked;
use sitegate_config::{Configuration, FENCED_FILE, FORMATION_FILE};
use sitegate_host::diagnostic::{ConfigError, Diagnostic, Diagnostics};
use sitegate_member::daemon::Strictness;

/// Checks that every ticket leaves this site the time to fence (inequality 2). Gives what an operator should know.
///
/// # Errors
/// Every ticket that does not, and everything that is wrong with fenced.toml.
pub fn check(
    directory: &Path,
    configuration: &Configuration,
    strictness: Strictness,
) -> Result<Vec<String>, ConfigError> {
    let fenced = directory.join(FENCED_FILE);
    if let Err(error) = File::open(&fenced) {
        return Ok(vec![format!(
            "{} cannot be read ({error}): skipped the check that acquire-after leaves this site enough time to fence",
            fenced.display()
        )]);
    }
    // The error goes to the log and to callers, and commands in the file may contain passwords.
    let checked =
        sitegate_check::check_loaded(directory, configuration).map_err(ConfigError::without_text)?;
    let (mut diagnostics, mut warnings) = (Diagnostics::new(), Vec::new());
    for (ticket, fencing) in too_short(&checked) {
        let cause = format!(
            "ticket {ticket}: acquire-after leaves {} ms to fence after clock drift, but the plan in {FENCED_FILE} takes up to {} ms with \
             its margin",
            fencing.available_ms, fencing.needed_ms
        );
        let hint = format!(
            "raise acquire-after to {} ms or more on every member, or shorten the plan's limits",
            fencing.acquire_after_min_ms
        );
        // Earlier releases start with such files, and an upgrade must not cost their tickets.
        if fencing.only_watchdog_is_late && strictness == Strictness::Lenient {
            warnings.push(format!("{cause} and the watchdog's timeout; {hint}"));
        } else if configuration.version() > 0 && strictness == Strictness::Lenient {
            // The text may have been committed while this site was down. The site votes, and does not acquire the ticket.
            warnings.push(format!("{cause}; {hint}"));
        } else {
            diagnostics.add(Diagnostic::of_file(directory.join(FORMATION_FILE), cause).hint(hint));
        }
    }
    for ticket in checked.tickets.iter().filter(|ticket| ticket.lacks_plan) {
        let name = &ticket.name;
        let cause = format!("{FENCED_FILE} has no [resource.{name}]: this site never acquires ticket {name}");
        let hint = "add the resource, or list this site in the ticket's `never`";
        match strictness {
            Strictness::Lenient => warnings.push(cause),
            Strictness::Strict => diagnostics.add(Diagnostic::of_file(&fenced, cause).hint(hint)),
        }
    }
    checked.untimed_silence.iter().for_each(|cause| diagnostics.add(Diagnostic::of_file(&fenced, cause)));
    warnings.extend(checked.warnings);
    diagnostics.finish(Some(warnings))
}

/// Tickets that are taken over after E + A although this site may still be fencing then.
fn too_short(checked: &Checked) -> impl Iterator<Item = (&str, &sitegate_check::CheckedFencing)> {
    let timed = checked.tickets.iter().filter(|ticket| ticket.takeover == "timed");
    let with_plan = timed.filter_map(|ticket| Some((ticket.name.as_str(), ticket.fencing.as_ref()?)));
    with_plan.filter(|(_, fencing)| !fencing.holds)
}
