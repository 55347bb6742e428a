//! Changes the files of a site that has joined, with the checks and the reload of `join`.

use std::path::Path;

use sitegate_api::Client;
use sitegate_backend::config::{load, parse};
use sitegate_config::Local;
use sitegate_fence::backends::registry;
use sitegate_host::diagnostic::Source;
use sitegate_host::errln;

use super::error::{REPEAT, failed};
use super::running::{only_added, refuse_unless_ready, refuse_without_curl, reload};
use super::units;
use super::write::Write;
use crate::drop_ins::DropIns;
use crate::risk::{Risk, risks};
use crate::systemctl::{suffix, systemctl};
use crate::workload;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The extent of an edit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum EditMode {
    /// A dry run that does not ask whether the services are ready.
    CheckFiles,
    Check,
    Edit,
}

/// Puts `member` and `fenced` in force in `directory`, or leaves the old files there. Returns whether they
/// differ from those, and the risks of the new resources.
///
/// # Errors
/// The host is not ready for a new resource, or its daemons refuse the files.
pub(crate) async fn edit_site(
    directory: &Path,
    member: &Source,
    fenced: &Source,
    mode: EditMode,
) -> Result<(bool, Vec<Risk>), Failure> {
    let local = Local::parse(member, None)?;
    let resources = parse(fenced, &registry())?;
    let mut writes = Vec::new();
    for new in [member, fenced] {
        let old = Source::read(new.file())?;
        writes.extend((old.text() != new.text()).then(|| Write::over(&old, new.text().to_owned())));
    }
    let added = only_added(&resources, directory);
    if !added.resources.is_empty() {
        // Hooks are valid only beside their plan, also after a crash between the two writes.
        writes.reverse();
    }
    if mode != EditMode::CheckFiles {
        refuse_unless_ready(directory, &added, true)?;
    }
    refuse_without_curl(&local)?;
    if mode != EditMode::Edit {
        return Ok((!writes.is_empty(), risks(&added)));
    }
    workload::note_unreplicated(&added, &resources);
    let is_running = Client::unix(&local.fence_socket).is_listening().await;
    let before = workload::check_on_host(directory)?;
    let has_new_kill_within =
        load(fenced.file(), &registry()).is_ok_and(|old| old.kill_within != resources.kill_within);
    let put_in_force = || {
        writes.iter().try_for_each(Write::carry_out).map_err(failed)?;
        DropIns::of(directory, &resources).install()?;
        // The new resource has no ticket yet: the formation gets it next. A removed one has lost its ticket, but a node's
        // copy of the formation may lag behind.
        let checked = workload::check_on_host(directory)?
            .without(sitegate_check::Topic::UnusedResource)
            .without(sitegate_check::Topic::LacksPlan)
            .without(sitegate_check::Topic::Withheld);
        if let Some(problem) = checked.problems.iter().find(|problem| !before.problems.contains(problem)) {
            return Err(
                Failure::new(Exit::Configuration, format!("{problem}; nothing was changed")).hint(REPEAT)
            );
        }
        let is_new = |warning: &&String| !before.warnings.contains(warning);
        checked.warnings.iter().filter(is_new).for_each(|warning| errln!("warning: {warning}"));
        // No reload changes `kill-within`, and a restart fences nothing.
        if is_running
            && has_new_kill_within
            && let Some(suffix) = suffix(directory)
        {
            systemctl(&["try-restart", &format!("sitegate-fenced{suffix}.service")]).map_err(failed)?;
        }
        // Reloads even without a change, since an earlier run may have been interrupted here.
        if is_running { reload(directory, true).map(drop) } else { Ok(()) }
    };
    if let Err(failure) = put_in_force() {
        writes.iter().rev().try_for_each(Write::undo).map_err(failed)?;
        DropIns::of(directory, &load(fenced.file(), &registry())?).install()?;
        // One daemon may have taken the new files. The first failure is the one to report.
        let _ = is_running.then(|| reload(directory, true));
        return Err(failure
            .maybe_hint(Some("the previous files are back; correct this, and repeat the command".into())));
    }
    let agents = workload::agents(&resources);
    if is_running && !agents.is_empty() {
        let units = units::to_start(directory, &[], &agents, true)?;
        units.iter().try_for_each(|unit| units::start(unit))?;
    }
    Ok((!writes.is_empty(), Vec::new()))
}
