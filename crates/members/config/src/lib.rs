//! The configuration of a member: `formation.toml`, the same on every member, and `member.toml`, this host's
//! own.
//!
//! Both are parsed into types that can hold only valid combinations. All errors are reported at once, with
//! file, line and fix. `docs/configuration.md` lists every key. The hooks that start, stop and fence
//! resources are in the fence daemon's own file.
//!
//! Once the formation has changed its members or committed a text, that overrides the file: see
//! [`Effective`].

use std::path::{Path, PathBuf};
use std::sync::Arc;

use sitegate_host::diagnostic::{ConfigError, Diagnostics, Source};

mod address;
mod changes;
mod conditions;
mod dependencies;
mod digest;
mod drift;
mod formation;
mod in_force;
pub mod keys;
mod lag;
mod local;
mod member;
mod names;
mod terms;
pub mod timing;

pub use address::{Address, Host, PORT_DEFAULT};
pub use changes::{compare_formations, compare_hooks, needing_restart};
pub use conditions::{check_assignment, check_value};
pub use digest::FormationDigest;
pub use digest::id_map;
pub use drift::ClockDrift;
pub use formation::{Formation, TICKETS_MAX, profiles};
pub use in_force::committed::{Committed, STORE_FILE};
pub use in_force::effective::{Effective, Outdated};
pub use in_force::rewrite::with_members;
pub use lag::{MAX_LAG_DEFAULT, checked_max_lag, not_out_of_sync};
pub use local::{
    AttributeWriters, BodyFormat, Check, FENCE_SOCKET_DEFAULT, GroupError, Hook, Listen, Local, LocalTicket,
    Notified, Notify, SocketGroup, Target, TlsFiles, Url, Webhook, attribute_socket,
};
pub use member::{MEMBERS_MAX, MEMBERS_MIN, Member, Role};
pub use names::{
    FormationName, MemberName, NAME_LENGTH_MAX, PersonName, node_ticket, parse_attribute, parse_ticket,
};
pub use sitegate_host::log::{Log, LogFormat};
pub use terms::{GrantedTwice, Takeover, Terms, WithoutQuorum};

/// The default directory of the configuration.
pub const DIRECTORY_DEFAULT: &str = "/etc/sitegate";

/// The name of the file that all members share.
pub const FORMATION_FILE: &str = "formation.toml";

/// The name of the file that is one host's own.
pub const MEMBER_FILE: &str = "member.toml";

/// The name of the fence daemon's file.
pub const FENCED_FILE: &str = "fenced.toml";
/// The folder beside it that lists the tickets which are handed back to this host.
pub const HANDED_BACK_DIRECTORY: &str = "handed-back";

/// The file that exists while the host with the configuration in `directory` runs the service of `ticket` without it.
#[must_use]
pub fn handed_back_file(directory: &Path, ticket: &str) -> std::path::PathBuf {
    directory.join(HANDED_BACK_DIRECTORY).join(ticket.replace('/', ":") + ".started")
}
/// The name of the file of a node that enrols with its seat.
pub const DEPUTY_FILE: &str = "deputy.toml";

/// The directory of the configuration, given either that directory or one of its three files.
pub fn directory_of(path: &Path) -> &Path {
    let is_known = [FORMATION_FILE, MEMBER_FILE, FENCED_FILE].iter().any(|name| path.ends_with(name));
    path.parent().filter(|_| is_known && !path.is_dir()).unwrap_or(path)
}

/// The formation file, given either that file or its directory.
pub fn formation_file(path: &Path) -> PathBuf {
    if path.is_dir() { path.join(FORMATION_FILE) } else { path.to_owned() }
}

/// The committed state, as far as the host with this member file has a copy. Mistakes in the file are left
/// for its parser.
pub fn committed_of(member_file: &Source) -> Result<Committed, ConfigError> {
    Local::parse(member_file, None)
        .map_or_else(|_| Ok(Committed::default()), |local| Committed::read(&local.state_dir))
}

/// Checks a configuration against the other files in its directory, and returns warnings.
pub type HostCheck = fn(&Path, &Configuration) -> Result<Vec<String>, ConfigError>;

/// The formation in force and this host's own file, checked against each other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Configuration {
    /// The configuration that all members share.
    pub formation: Formation,
    /// This host's own configuration.
    pub local: Local,
    digest: FormationDigest,
    me: Member,
    committed: Committed,
    text: Arc<str>,
    /// formation.toml as it was read last, if it could be read.
    file: Option<Arc<str>>,
    outdated: Option<Outdated>,
    /// The members of formation.toml, if that file is out of date.
    written: Vec<Member>,
}

impl Configuration {
    /// Loads `formation.toml` and `member.toml` of `directory`, and the later changes that the state
    /// directory records. The error lists all faults of both files.
    pub fn load(directory: &Path) -> Result<Self, ConfigError> {
        let local = Source::read(&directory_of(directory).join(MEMBER_FILE));
        Self::load_with(directory, local.as_ref().map_or_else(|_| Ok(Committed::default()), committed_of)?)
    }

    /// Loads the two files for a daemon that already has the committed state.
    pub fn load_with(directory: &Path, committed: Committed) -> Result<Self, ConfigError> {
        let directory = directory_of(directory);
        let mut diagnostics = Diagnostics::new();
        let source = Source::read(&directory.join(FORMATION_FILE));
        let file = source.as_ref().ok().map(|source| source.text().into());
        let effective = diagnostics.take(Effective::of(source, &committed));
        let fenced = Source::read(&directory.join(FENCED_FILE)).ok();
        let local = Source::read(&directory.join(MEMBER_FILE)).and_then(|source| match &effective {
            Some(effective) => effective.local(&source, fenced.as_ref(), &committed),
            None => Local::parse(&source, None),
        });
        let local = diagnostics.take(local);
        let (effective, local) = diagnostics.finish(effective.zip(local))?;
        Ok(Self::assemble(effective, local, committed, file))
    }

    /// A formation that has never changed, and the file of one of its members. It has no text.
    pub fn new(formation: Formation, local: Local) -> Self {
        Self::assemble(
            Effective { formation, text: "".into(), outdated: None },
            local,
            Committed::default(),
            None,
        )
    }

    fn assemble(
        effective: Effective,
        local: Local,
        mut committed: Committed,
        file: Option<Arc<str>>,
    ) -> Self {
        let me = effective.me(&committed).or_else(|| effective.formation.member(&local.name).cloned());
        let me = me.expect("loading checked that the formation has this member");
        committed.me = committed.is_changed().then(|| (me.member_id(), me.profile()));
        let Effective { formation, text, outdated } = effective;
        // The two texts are usually equal and may be large, so they share memory.
        let file = file.map(|file| if file == text { Arc::clone(&text) } else { file });
        let written = file.as_deref().filter(|_| outdated.is_some()).and_then(|file| {
            Formation::parse_from(&Source::new(FORMATION_FILE, file), member::Origin::Stored).ok()
        });
        Self {
            written: written.map(|written| written.members).unwrap_or_default(),
            digest: FormationDigest::of(&formation),
            formation,
            local,
            me,
            committed,
            text,
            file,
            outdated,
        }
    }

    /// This host's configuration after another commit. Edits of its files in `directory` have no effect.
    pub fn following(&self, mut committed: Committed, directory: &Path) -> Result<Self, ConfigError> {
        committed.me.get_or_insert_with(|| (self.me.member_id(), self.me.profile()));
        let path = directory.join(FORMATION_FILE);
        let source = match &self.file {
            Some(text) if committed.revision.is_none() => Ok(Source::new(path, &**text)),
            // The file is only compared.
            _ => Source::read(&path),
        };
        let file = source.as_ref().ok().map(|source| source.text().into());
        Ok(Self::assemble(Effective::of(source, &committed)?, self.local.clone(), committed, file))
    }

    /// The digest of the formation. That of ten thousand tickets takes some milliseconds, so it is kept.
    pub const fn digest(&self) -> FormationDigest {
        self.digest
    }

    /// This host's entry in the formation, or its last one if it is retired.
    pub const fn me(&self) -> &Member {
        &self.me
    }

    /// Where to call `member`: at its addresses in force, and then at those in this host's file. Changing the
    /// former takes a quorum, which wrong addresses prevent. A certificate proves who answers.
    pub fn addresses_of(&self, member: &Member) -> Vec<Address> {
        let written = self.written.iter().filter(|written| written.name == member.name);
        let more = written.flat_map(|written| &written.addresses).filter(|it| !member.addresses.contains(it));
        member.addresses.iter().chain(more).cloned().collect()
    }

    /// Whether this member has been removed from the formation.
    pub fn is_retired(&self) -> bool {
        !self.formation.members.contains(&self.me)
    }

    /// The committed state that overrides formation.toml.
    pub const fn committed(&self) -> &Committed {
        &self.committed
    }

    /// The version of the committed text; 0 if none was ever applied.
    pub fn version(&self) -> u64 {
        self.committed.version()
    }

    /// The formation in force as a formation.toml, with its comments.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Set if this host's formation.toml meant something else when it was read last.
    pub const fn outdated(&self) -> Option<Outdated> {
        self.outdated
    }

    /// Whether formation.toml has been edited since `earlier`, although a committed text overrides the edit.
    pub fn is_edited_in_vain(&self, earlier: &Self) -> bool {
        matches!(self.outdated, Some(Outdated::Text(_))) && self.file.is_some() && self.file != earlier.file
    }

    /// Warnings about the files.
    pub fn warnings(&self) -> Vec<String> {
        let unused = self.local.tickets.keys().filter(|name| !self.formation.tickets.contains_key(*name));
        let unused = unused.map(|name| {
            format!("{MEMBER_FILE} has hooks for `{name}`, but the formation has no such ticket")
        });
        self.outdated.iter().map(ToString::to_string).chain(unused).collect()
    }
}
