//! Whether this host could run with a text that somebody wants to commit.

use sitegate_host::diagnostic::{ConfigError, Source};
use tokio::task::spawn_blocking;

use crate::config::{Configuration, FORMATION_FILE, Formation, Local, MEMBER_FILE, Strictness};
use crate::settings::late_plans;
use crate::shared::{HostFiles, Shared};

/// Checks `text` as a reload would check it as formation.toml, and against the fence plans in force. Returns warnings.
///
/// The members are taken as written. A text that does not list this host only has to be valid.
///
/// # Errors
/// The cause, with a hint.
pub async fn check(shared: &Shared, text: String) -> Result<Vec<String>, String> {
    let (running, site, files) = (shared.configuration.get(), shared.site(), shared.files.get().cloned());
    let checking = spawn_blocking(move || {
        let formation = Formation::parse_candidate(&Source::new(FORMATION_FILE, text));
        let formation = formation.map_err(|error| error.to_string())?;
        let name = &running.formation.name;
        if formation.name != *name {
            return Err(format!("error: the text is for formation `{}`, not `{name}`", formation.name));
        }
        let Some(files) = files.filter(|_| formation.member(&running.local.name).is_some()) else {
            return Ok(Vec::new());
        };
        let late =
            site.runnable.as_ref().and_then(|plans| late_plans(&formation, plans).into_values().next());
        // The error goes to callers, and commands in this host's files may contain passwords.
        let warnings = check_files(&files, formation).map_err(|error| error.without_text().to_string())?;
        late.map_or(Ok(warnings), |late| Err(format!("error: {late}")))
    });
    checking.await.map_err(|error| error.to_string())?
}

fn check_files(files: &HostFiles, formation: Formation) -> Result<Vec<String>, ConfigError> {
    let local = Local::parse(&Source::read(&files.directory.join(MEMBER_FILE))?, Some(&formation))?;
    (files.check)(&files.directory, &Configuration::new(formation, local), Strictness::Strict)
}
