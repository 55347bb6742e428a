//! Checks whether this host could run with a configuration text before it is committed.

use sitegate_config::{Configuration, FENCED_FILE, FORMATION_FILE, Formation, Local, MEMBER_FILE};
use sitegate_host::diagnostic::{ConfigError, Source};
use tokio::task::{JoinError, spawn_blocking};

use crate::state::settings::late_plans;
use crate::state::shared::{HostFiles, Shared};

/// Why this host cannot run with a text.
#[derive(Debug, thiserror::Error)]
pub enum CandidateError {
    /// The text is invalid, or does not fit this host's files.
    #[error(transparent)]
    Invalid(#[from] ConfigError),
    /// The text names another formation.
    #[error("the configuration is for formation `{found}`, not `{expected}`")]
    OtherFormation {
        /// The name in the text.
        found: String,
        /// The name of the running formation.
        expected: String,
    },
    /// A fence plan in force takes longer than the text's `acquire-after` allows; with the warning that the
    /// status would show.
    #[error("{0}")]
    PlanTooLong(String),
    /// The check has panicked, or the daemon is stopping.
    #[error("the check did not finish: {0}")]
    Aborted(#[from] JoinError),
}

/// Checks `text` as a reload would check it as formation.toml, and against the fence plans in force. Returns
/// warnings.
///
/// The members are taken as written. A text that does not list this host only has to be valid.
///
/// # Errors
/// Why this host cannot run with the text.
pub async fn check(shared: &Shared, text: String) -> Result<Vec<String>, CandidateError> {
    let running = shared.configuration.get();
    let site = shared.site();
    let files = shared.files.get().cloned();
    let checking = spawn_blocking(move || {
        let formation = Formation::parse_candidate(&Source::new(FORMATION_FILE, text))?;
        let name = &running.formation.name;
        if formation.name != *name {
            return Err(CandidateError::OtherFormation {
                found: formation.name.to_string(),
                expected: name.to_string(),
            });
        }
        let Some(files) = files.filter(|_| formation.member(&running.local.name).is_some()) else {
            return Ok(Vec::new());
        };
        let late =
            site.runnable.as_ref().and_then(|plans| late_plans(&formation, plans).into_values().next());
        // The error goes to callers, and commands in this host's files may contain passwords.
        let warnings = check_files(&files, formation).map_err(ConfigError::without_text)?;
        late.map_or(Ok(warnings), |late| Err(CandidateError::PlanTooLong(late)))
    });
    checking.await?
}

fn check_files(files: &HostFiles, formation: Formation) -> Result<Vec<String>, ConfigError> {
    let [member, fenced] = [MEMBER_FILE, FENCED_FILE].map(|name| Source::read(&files.directory.join(name)));
    let local = Local::parse_beside(&member?, Some(&formation), fenced.ok().as_ref())?;
    (files.check)(&files.directory, &Configuration::new(formation, local))
}
