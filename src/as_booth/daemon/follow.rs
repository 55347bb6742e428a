//! Imports the tickets from booth.conf, on a host whose `booth.toml` has `follow` set.

use std::path::Path;

use sitegate_booth::{Conf, HostFiles, follow};
use sitegate_config::{Configuration, FORMATION_FILE, MEMBER_FILE};
use sitegate_host::causes::with_causes;
use sitegate_host::diagnostic::Source;
use sitegate_host::durable;

use super::own::Own;
use super::settings::Settings;
use super::units::{systemctl, unit};
use crate::as_booth::log;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Imports the current booth.conf, and returns whether anything changed. The member still has to reload.
///
/// # Errors
/// The files are invalid or inconsistent, and stay unchanged. Or the fence daemon has refused its new file.
pub(super) async fn take_over(own: &Own) -> Result<bool, Failure> {
    let directory = &own.directory;
    let changes = changes(own, directory)?;
    for change in &changes {
        log::info(&format!("{}: {change}", own.file.display()));
    }
    if !changes.is_empty() && directory.join("fenced.toml").exists() {
        if let Some(unit) = unit("sitegate-fenced", directory) {
            systemctl("reload", &unit).await?;
        } else {
            log::info("fenced.toml may have changed: send SIGHUP to sitegate-fenced to reload it");
        }
    }
    Ok(!changes.is_empty())
}

fn changes(own: &Own, directory: &Path) -> Result<Vec<String>, Failure> {
    let at = |name| directory.join(name);
    // A host that is not set up is reported elsewhere.
    if !at(FORMATION_FILE).exists() || !at(MEMBER_FILE).exists() {
        return Ok(Vec::new());
    }
    let settings = Settings::read(directory)?;
    let Some(settings) = settings.filter(|settings| settings.follow) else { return Ok(Vec::new()) };
    let fenced = at("fenced.toml");
    let mut files = HostFiles {
        formation: Source::read(&at(FORMATION_FILE))?,
        member: Source::read(&at(MEMBER_FILE))?,
        fenced: fenced.exists().then(|| Source::read(&fenced)).transpose()?,
    };
    let source = sitegate_booth::read(&own.file)?;
    let changes = follow(&source, &Conf::parse(&source)?, &own.peer, settings.stop_within, &mut files)?;
    if !changes.is_empty() {
        if Configuration::load(directory).is_ok_and(|configuration| configuration.version() > 0) {
            let text = format!(
                "ignoring the changes in {}: the formation runs with a committed configuration",
                own.file.display()
            );
            return Err(Failure::new(Exit::Configuration, text).hint(
                "change tickets with `sitegate config apply`, and set `follow = false` in booth.toml",
            ));
        }
        // Fence plans are written first, because a ticket without a plan would not be held.
        for file in files.fenced.iter().chain([&files.member, &files.formation]) {
            durable::rewrite(file.file(), file.text().as_bytes())
                .map_err(|error| Failure::new(Exit::Failed, with_causes(&error)))?;
        }
    }
    Ok(changes)
}
