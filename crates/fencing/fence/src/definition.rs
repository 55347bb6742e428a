//! The hooks and plans in force, stored beside the journal. After a power cut, a resource must be fenced by
//! the plan that it was started under, whatever `fenced.toml` contains by then.
//!
//! Format 1 is a header line and a JSON object. Earlier releases ignore the file.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use sitegate_backend::config::Limits;
use sitegate_fence_client::wire::Name;
use sitegate_host::causes::with_causes;
use sitegate_host::diagnostic::ConfigError;
use sitegate_host::durable::DurableError;
use sitegate_host::format::LaterFormat;
use sitegate_host::modes::PRIVATE_FILE;
use sitegate_host::{durable, format};

/// Private, because commands may hold passwords.
const FILE_NAME: &str = "in-force";
const PREFIX: &str = "sitegate-in-force-";
const FORMAT: u32 = 1;

/// The ways in which the configuration in force differs from the accepted file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Deferred {
    /// The limits in force, if they are not the file's.
    pub(crate) limits: Option<Limits>,
    /// Earlier versions of the file, each with the resources that still have its plan.
    pub(crate) earlier: Vec<(String, BTreeSet<Name>)>,
    /// Resources of the file that are not in force.
    pub(crate) absent: Vec<Name>,
}

/// The configuration in force.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Definition {
    /// The last accepted file.
    pub(crate) text: String,
    pub(crate) deferred: Deferred,
    /// The boots whose armings it covers. After a rollback, an earlier release arms without updating this
    /// file.
    pub(crate) boots: BTreeSet<String>,
}

/// Why the record of the plans in force cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DefinitionError {
    #[error("{}", with_causes(.0))]
    File(DurableError),
    #[error("{}: {}", .0.display(), .1)]
    Later(PathBuf, LaterFormat),
    #[error("{}: {}", .0.display(), .1)]
    Json(PathBuf, serde_json::Error),
    /// The stored `fenced.toml` is not valid for this release.
    #[error("{0}")]
    Invalid(ConfigError),
}

impl Definition {
    /// The definition that is stored in `state_dir`, if there is one.
    pub(crate) fn read(state_dir: &Path) -> Result<Option<Self>, DefinitionError> {
        let path = state_dir.join(FILE_NAME);
        let Some(bytes) = durable::read(&path).map_err(DefinitionError::File)? else { return Ok(None) };
        format::check(&bytes, PREFIX, FORMAT).map_err(|error| DefinitionError::Later(path.clone(), error))?;
        let body = bytes.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default();
        serde_json::from_slice(body).map_err(|error| DefinitionError::Json(path, error))
    }

    /// Stores the definition, so that it survives a power cut.
    pub(crate) fn write(&self, state_dir: &Path) -> Result<(), DefinitionError> {
        let path = state_dir.join(FILE_NAME);
        let body = serde_json::to_string(self).map_err(|error| DefinitionError::Json(path.clone(), error))?;
        let text = format!("{PREFIX}{FORMAT}\n{body}\n");
        durable::write_with_mode(&path, text.as_bytes(), PRIVATE_FILE).map_err(DefinitionError::File)
    }

    /// Whether this definition was in force for resources that were armed in the boots `armed_in`.
    pub(crate) fn covers(&self, armed_in: &BTreeSet<String>) -> bool {
        armed_in.is_empty() || !self.boots.is_disjoint(armed_in)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_release_2bdd22b1_opens() {
        let host = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/stored/2bdd22b1/paris"));
        let stored = Definition::read(&host.join("fence-state")).unwrap().unwrap();
        assert_eq!(stored.text, std::fs::read_to_string(host.join("fenced.toml")).unwrap());
    }

    #[test]
    fn format_1_opens_and_a_later_one_is_named() {
        let dir = tempfile::tempdir().unwrap();
        assert!(Definition::read(dir.path()).unwrap().is_none());
        let body = r#"{"text":"new","deferred":{"limits":null,"earlier":[["old",["db"]]],"absent":[]},"boots":["a"]}"#;
        std::fs::write(dir.path().join(FILE_NAME), format!("sitegate-in-force-1\n{body}\n")).unwrap();
        let stored = Definition::read(dir.path()).unwrap().unwrap();
        assert_eq!((stored.text.as_str(), stored.deferred.earlier[0].0.as_str()), ("new", "old"));
        assert!(stored.covers(&["a".to_owned()].into()) && !stored.covers(&["b".to_owned()].into()));
        std::fs::write(dir.path().join(FILE_NAME), "sitegate-in-force-2\n").unwrap();
        assert!(Definition::read(dir.path()).unwrap_err().to_string().contains("a later version"));
    }
}
