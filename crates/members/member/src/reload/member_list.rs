//! The member list that a formation was bootstrapped with. Majorities of two lists need not intersect, so a
//! member runs with no other until the formation has stored a membership.
//!
//! The list is a text file beside the database, so that `sitegate check` can read it while a daemon has the
//! store open.

use std::path::Path;
use std::sync::Arc;

use sitegate_config::{Committed, Configuration, Formation, id_map};
use sitegate_host::durable::{self, DurableError};
use sitegate_host::format::{self, LaterFormat};
use sitegate_host::modes::{self, PRIVATE_FILE};
use sitegate_journal::{Content, Entry, read_all};
use sitegate_protocol::{Durable, StandingView};

use crate::event_loop::Handle;
use crate::state::settings::roles;
use crate::state::shared::Shared;

/// The file's name in the state directory. Its first line has the version of its format.
const FILE: &str = "members";
/// The advice for a formation.toml with another member list.
pub const ADVICE: &str = "restore the [[member]] entries in formation.toml; addresses may change, but ids, names and roles may not. \
                          To change the members, run `sitegate member add|remove|replace`";

/// formation.toml has other members than the formation.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the members in formation.toml differ from those the formation was bootstrapped with ({recorded}): two member lists \
     could form two quorums (split brain)"
)]
pub struct OtherMembers {
    recorded: String,
}

impl OtherMembers {
    /// Whether `formation` has the members of the formation that is `running`.
    ///
    /// # Errors
    /// If it has not.
    pub(crate) fn between(running: &Formation, formation: &Formation) -> Result<(), Self> {
        Self::against(&id_map(running), formation)
    }

    fn against(recorded: &str, formation: &Formation) -> Result<(), Self> {
        let members = |text: &str| {
            text.lines().filter_map(|line| line.strip_prefix("member ")).collect::<Vec<_>>().join(", ")
        };
        let recorded = members(recorded);
        if recorded == members(&id_map(formation)) { Ok(()) } else { Err(Self { recorded }) }
    }
}

/// Compares `formation` with the list in `state_dir`, if there is one that the caller may read and no
/// membership overrides it.
///
/// # Errors
/// If they differ.
pub fn check(state_dir: &Path, formation: &Formation, committed: &Committed) -> Result<(), OtherMembers> {
    if committed.membership.is_some() {
        return Ok(());
    }
    let recorded = recorded(state_dir).ok().flatten().filter(|_| crate::store::is_there(state_dir));
    let recorded = recorded.filter(|recorded| check_format(recorded).is_ok());
    recorded.map_or(Ok(()), |recorded| OtherMembers::against(&recorded, formation))
}

fn check_format(recorded: &str) -> Result<(), LaterFormat> {
    format::check(recorded.as_bytes(), "sitegate formation ", 1)
}

fn recorded(state_dir: &Path) -> Result<Option<String>, DurableError> {
    Ok(durable::read(&state_dir.join(FILE))?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

/// Why a daemon does not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AdmitError {
    #[error(transparent)]
    Other(#[from] OtherMembers),
    #[error("cannot read the file `{FILE}` in the state directory")]
    Later(#[from] LaterFormat),
    #[error(transparent)]
    File(#[from] DurableError),
}

/// Whether the member may start with `configuration`. A store from before lists were recorded gets its list
/// now.
pub(crate) fn admit(
    configuration: &Configuration,
    journal: &Path,
    durable: &Durable,
) -> Result<(), AdmitError> {
    if configuration.committed().membership.is_some() {
        return Ok(());
    }
    let state_dir = &configuration.local.state_dir;
    let formation = &configuration.formation;
    modes::correct(&state_dir.join(FILE), PRIVATE_FILE);
    if let Some(recorded) = recorded(state_dir)? {
        check_format(&recorded)?;
        return Ok(OtherMembers::against(&recorded, formation)?);
    }
    let Some(bootstrapped) = &durable.own.formation else { return Ok(()) };
    if !durable.has_members(roles(formation).into_keys()) && !ran_with(journal, formation) {
        let ids: Vec<String> = bootstrapped.of.keys().map(ToString::to_string).collect();
        return Err(OtherMembers { recorded: format!("ids {}", ids.join(", ")) }.into());
    }
    Ok(record(state_dir, formation)?)
}

/// Whether the last start had this very member list. Earlier releases let administrators shorten the list,
/// and such a formation must keep running.
fn ran_with(journal: &Path, formation: &Formation) -> bool {
    let mut last = None;
    let read = read_all(journal, |line| {
        if let Ok(Ok(Content::Started(process))) =
            serde_json::from_str::<Entry>(&line).map(|entry| entry.content())
        {
            last = Some(process.members);
        }
        true
    });
    let listed = formation.members.iter().map(|member| (member.name.to_string(), member.id.get()));
    read.is_ok() && last == Some(listed.collect())
}

/// Records the list once the formation is bootstrapped. Until then it may be corrected.
pub(crate) async fn record_once_bootstrapped(mut handle: Handle, shared: Arc<Shared>) {
    let mut snapshot = handle.look().await;
    while let Ok(StandingView::Bootstrapping { .. } | StandingView::Quarantined) =
        snapshot.as_ref().map(|s| &s.view.standing)
    {
        snapshot = handle.next().await;
    }
    let configuration = shared.configuration.get();
    let is_changed = snapshot.map(|snapshot| snapshot.view.membership.is_some());
    if is_changed != Ok(false) || configuration.local.state_dir.join(FILE).exists() {
        return;
    }
    tokio::task::spawn_blocking(move || {
        if let Err(error) = record(&configuration.local.state_dir, &configuration.formation) {
            tracing::warn!(%error, "cannot record the member list; will retry at the next start");
        }
    });
}

fn record(state_dir: &Path, formation: &Formation) -> Result<(), DurableError> {
    durable::write_with_mode(&state_dir.join(FILE), id_map(formation).as_bytes(), PRIVATE_FILE)
}

/// A new store begins without a list.
pub(crate) fn clear(state_dir: &Path) -> Result<(), DurableError> {
    let file = state_dir.join(FILE);
    match std::fs::remove_file(&file) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(DurableError::on("remove", &file)(error))
        }
        _ => Ok(()),
    }
}
