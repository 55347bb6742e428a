//! The members and configuration that the quorum has committed, and their copy in the state directory.
//!
//! The store has the original. The copy is for `check`, the command line and deputies, which cannot open the
//! store, and for the next start, which needs a configuration before it knows which text is chosen.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sitegate_host::diagnostic::{ConfigError, Diagnostic};
use sitegate_host::durable::{self, DurableError};
use sitegate_host::format;
use sitegate_host::modes::PRIVATE_FILE;
use sitegate_protocol::{Durable, Epoch, MemberId, Membership, Profile, Revision};

/// The store's name in the state directory.
pub const STORE_FILE: &str = "store.redb";

/// The copy's name in the state directory.
const FILE: &str = "committed.json";
/// How the file begins. The number of its format follows.
const PREFIX: &str = "{\"sitegate-committed\":";
const FORMAT: u32 = 1;

/// The committed state that overrides formation.toml. All fields are `None` in a formation that has never
/// changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Committed {
    /// This member as it was listed last. Its name does not identify it: a successor may have the same.
    pub me: Option<(MemberId, Profile)>,
    /// The stored members, from their first change on.
    pub membership: Option<Arc<Membership>>,
    /// The text, from the first `config apply` on.
    pub revision: Option<Arc<Revision>>,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(rename = "sitegate-committed")]
    format: u32,
    committed: Committed,
}

impl Committed {
    /// Reads the copy in `state_dir`. It counts only beside a store, and only for a caller who may read it.
    ///
    /// # Errors
    /// If it is damaged, or of a later format.
    pub fn read(state_dir: &Path) -> Result<Self, ConfigError> {
        let file = state_dir.join(FILE);
        let failed = |cause: String, hint| ConfigError::from(Diagnostic::of_file(&file, cause).hint(hint));
        let damaged = |cause| failed(cause, "remove the file; the daemon restores it from its store");
        if !state_dir.join(STORE_FILE).exists() {
            return Ok(Self::default());
        }
        let bytes = match fs::read(&file) {
            Ok(bytes) => bytes,
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
                return Ok(Self::default());
            }
            Err(error) => return Err(damaged(format!("cannot read the file: {error}"))),
        };
        format::check(&bytes, PREFIX, FORMAT)
            .map_err(|later| failed(later.to_string(), "run the version of sitegate that wrote it"))?;
        let stored = serde_json::from_slice::<Stored>(&bytes);
        stored
            .map(|stored| stored.committed)
            .map_err(|error| damaged(format!("the file is corrupt: {error}")))
    }

    /// Replaces the copy in `state_dir`, durably.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, state_dir: &Path) -> Result<(), DurableError> {
        let stored = Stored { format: FORMAT, committed: self.clone() };
        let bytes = serde_json::to_vec(&stored).expect("it has nothing that JSON cannot hold");
        durable::write_with_mode(&state_dir.join(FILE), &bytes, PRIVATE_FILE)
    }

    /// Removes the copy: a new store begins without one.
    pub fn clear(state_dir: &Path) -> Result<(), DurableError> {
        let file = state_dir.join(FILE);
        match fs::remove_file(&file) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(DurableError::on("remove", &file)(error))
            }
            _ => Ok(()),
        }
    }

    /// Whether the formation has changed its members or committed a text. Earlier releases can take no part
    /// in it then.
    pub const fn is_changed(&self) -> bool {
        self.membership.is_some() || self.revision.is_some()
    }

    /// The rank of the membership. `None` is the lowest.
    pub fn rank(&self) -> Option<(u32, Epoch)> {
        self.membership.as_ref().map(|membership| membership.rank())
    }

    /// The version of the text; 0 if none was ever applied.
    pub fn version(&self) -> u64 {
        self.revision.as_ref().map_or(0, |revision| revision.version)
    }

    /// Differs whenever the membership or the text does.
    pub fn tag(&self) -> String {
        let (recoveries, epoch) = self.rank().unwrap_or_default();
        format!("{}.{recoveries}.{}", self.version(), epoch.0)
    }

    /// `known` with the membership of a store, if that is the newer one.
    pub fn newer_in(durable: &Durable, known: &Self) -> Option<Self> {
        let membership = durable.membership.as_ref().filter(|it| Some(it.rank()) > known.rank())?;
        let own = membership.identities.of.iter().find(|(_, identity)| **identity == durable.own.identity);
        let me = own.and_then(|(id, _)| Some((*id, membership.members.get(id)?.profile.clone())));
        Some(Self {
            me: me.or_else(|| known.me.clone()),
            membership: Some(Arc::clone(membership)),
            ..known.clone()
        })
    }

    /// Takes the membership and the text of `other`, each unless it is the older one.
    #[must_use]
    pub fn updated(&self, other: &Self) -> Self {
        Self {
            me: self.me.clone().or_else(|| other.me.clone()),
            membership: if other.rank() >= self.rank() { other } else { self }.membership.clone(),
            revision: if other.version() >= self.version() { other } else { self }.revision.clone(),
        }
    }
}
