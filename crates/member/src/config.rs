//! The configuration of a member: `formation.toml`, the same on every member, and `member.toml`, this host's own.
//!
//! Both become types that hold only what makes sense together; everything that is wrong is reported at once, with file,
//! line and fix. `docs/configuration.md` lists every key. What starts, stops and fences
//! resources stands in the fence daemon's own file, not here.

use std::path::{Path, PathBuf};

use sitegate_host::diagnostic::{ConfigError, Problems, Source};

mod address;
mod changes;
mod conditions;
mod digest;
mod drift;
mod formation;
mod local;
mod member;
mod names;
mod terms;
pub mod timing;

pub use address::{Address, Host, PORT_DEFAULT};
pub use changes::{compare_formations, compare_hooks, compare_tls};
pub use conditions::{check_assignment, check_value};
pub use digest::FormationDigest;
pub(crate) use digest::id_map;
pub use drift::ClockDrift;
pub use formation::{Formation, TICKETS_MAX};
pub use local::{
    Check, FENCE_SOCKET_DEFAULT, GroupError, Hook, Listen, Local, LocalTicket, SocketGroup, TlsFiles,
};
pub use member::{MEMBERS_MAX, MEMBERS_MIN, Member, Role};
pub use names::{FormationName, MemberName, NAME_LENGTH_MAX, PersonName, parse_attribute, parse_ticket};
pub use sitegate_host::log::{Log, LogFormat};
pub use terms::{GrantedTwice, Takeover, Terms};

/// The default directory of the configuration.
pub const DIRECTORY_DEFAULT: &str = "/etc/sitegate";

/// The name of the file that all members share.
pub const FORMATION_FILE: &str = "formation.toml";

/// The name of the file that is one host's own.
pub const MEMBER_FILE: &str = "member.toml";

/// The name of the fence daemon's file.
pub const FENCED_FILE: &str = "fenced.toml";

/// The directory of the configuration, given either that directory or one of its three files.
pub fn directory_of(path: &Path) -> &Path {
    let is_known = [FORMATION_FILE, MEMBER_FILE, FENCED_FILE].iter().any(|name| path.ends_with(name));
    path.parent().filter(|_| is_known && !path.is_dir()).unwrap_or(path)
}

/// The formation file, given either that file or its directory.
pub fn formation_file(path: &Path) -> PathBuf {
    if path.is_dir() { path.join(FORMATION_FILE) } else { path.to_owned() }
}

/// Both files of a member, checked against each other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Configuration {
    /// What all members share.
    pub formation: Formation,
    /// What is this host's own.
    pub local: Local,
    digest: FormationDigest,
}

impl Configuration {
    /// Loads `formation.toml` and `member.toml` of `directory`; the error holds everything that is wrong with either.
    pub fn load(directory: &Path) -> Result<Self, ConfigError> {
        let directory = directory_of(directory);
        let mut problems = Problems::new();
        let formation =
            Source::read(&directory.join(FORMATION_FILE)).and_then(|file| Formation::parse(&file));
        let formation = problems.take(formation);
        let local = Source::read(&directory.join(MEMBER_FILE));
        let local = problems.take(local.and_then(|file| Local::parse(&file, formation.as_ref())));
        problems.finish(formation.zip(local).map(|(formation, local)| Self::new(formation, local)))
    }

    /// Both, as they are.
    pub fn new(formation: Formation, local: Local) -> Self {
        Self { digest: FormationDigest::of(&formation), formation, local }
    }

    /// The digest of the formation. That of ten thousand tickets takes some milliseconds, so it is kept.
    pub const fn digest(&self) -> FormationDigest {
        self.digest
    }

    /// This host's entry in the formation.
    pub fn me(&self) -> &Member {
        self.formation.member(&self.local.name).expect("loading checked that the formation has this member")
    }
}
