//! The back end `replica`: a primary with one standby, whose product a recipe describes (docs/recipes.md).
//!
//! The work is done by the program `sitegate-replica`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sitegate_fence_client::status::Found;
use sitegate_host::diagnostic::{Period, Spanned};

use super::postgres::{beside_daemon, data_dir};
use crate::program::Exited;
use crate::{
    Attempt, Backend, BackendError, BoxFuture, Descriptor, Facts, Health, HookSyntax, Keys, Machine, Outcome,
    Presence, Reported, Settings, found, printed_facts,
};

/// The program with the hooks and the agent. It is installed beside the daemons.
pub const PROGRAM: &str = "sitegate-replica";
/// The recipes that the program contains.
pub const BUILT_IN: [BuiltIn; 3] = [
    BuiltIn {
        name: FILES,
        is_asynchronous: true,
        replicated: &[],
        // A deploy may replace any of the copied files, and the standby follows that.
        anchors: &["."],
        walks: true,
        frequent_verbs: &[],
        send_stall_max: None,
        needs_btrfs: false,
    },
    BuiltIn {
        name: MARIADB,
        is_asynchronous: false,
        replicated: &[],
        anchors: &["mysql", IDENTIFIER],
        walks: false,
        frequent_verbs: &["role", "observe", "peer", "follow", "backlog"],
        send_stall_max: None,
        needs_btrfs: false,
    },
    BuiltIn {
        name: SNAPSHOTS,
        is_asynchronous: true,
        replicated: &[SUBVOLUME, COPIES],
        anchors: &[SUBVOLUME],
        walks: false,
        frequent_verbs: &[],
        // Sending holds no lock of the application, and a few compressed bytes can take minutes to unpack.
        send_stall_max: Some(Duration::from_mins(30)),
        needs_btrfs: true,
    },
];
/// The file in the data's directory that identifies the data set.
pub const IDENTIFIER: &str = ".sitegate-id";
/// The root of the directories that a reboot empties. A recipe gets its own as `SITEGATE_RUN`.
pub const RUNTIME_ROOT: &str = "/run/sitegate-replica";
/// In a recipe's runtime directory: the optional PID file of the primary.
const PID_FILE: &str = "primary.pid";
/// The recipe that copies files with rsync.
pub const FILES: &str = "files";
/// The recipe for MariaDB.
pub const MARIADB: &str = "mariadb";
/// The recipe that replicates btrfs snapshots.
pub const SNAPSHOTS: &str = "snapshots";
/// Below the directory of [`SNAPSHOTS`]: the subvolume that is replicated.
pub const SUBVOLUME: &str = "data";
/// Below the directory of [`SNAPSHOTS`]: the read-only copies. At a standby, [`SUBVOLUME`] is a link to the newest.
pub const COPIES: &str = ".sitegate/snapshots";
/// The default time that a standby may make no progress before the primary continues without it.
pub const STANDBY_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// How a built-in recipe differs from a user's own.
#[derive(Debug)]
pub struct BuiltIn {
    /// The value of `recipe`.
    pub name: &'static str,
    /// Whether it needs `max-lag`.
    pub is_asynchronous: bool,
    /// The entries of the directory that it replicates; empty for the whole directory.
    pub replicated: &'static [&'static str],
    /// The entries of the directory that a restore replaces, and the running server never does.
    pub anchors: &'static [&'static str],
    /// Whether each pass reads the metadata of all data. Its position then stands still at rest, and the primary announces each change.
    pub walks: bool,
    /// The verbs that the agent runs in a shell which it keeps.
    pub frequent_verbs: &'static [&'static str],
    /// How long the reader of `send` may stall, if not `standby-timeout`.
    pub send_stall_max: Option<Duration>,
    /// Whether the directory must be on btrfs.
    pub needs_btrfs: bool,
}

impl BuiltIn {
    /// The recipe of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        BUILT_IN.iter().find(|it| it.name == name)
    }

    /// The names of all, for a hint.
    #[must_use]
    pub fn names() -> String {
        BUILT_IN.map(|it| it.name).join(", ")
    }
}

/// The directory below `root` that belongs to a data directory.
#[must_use]
pub fn under(root: &str, data_dir: &Path) -> PathBuf {
    Path::new(root).join(data_dir.strip_prefix("/").unwrap_or(data_dir))
}

/// [`PROGRAM`] as a recipe can call it.
#[must_use]
pub fn program() -> PathBuf {
    Some(beside_daemon(PROGRAM)).filter(|path| path.exists()).unwrap_or_else(|| PROGRAM.into())
}

/// A hook or level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// The directory of the data, an absolute path without `.` and `..`.
    pub directory: PathBuf,
    /// The keys that only a level has; `None` in a hook.
    pub options: Option<Options>,
}

/// How the data is replicated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options {
    /// One of [`BUILT_IN`], or the absolute path of a program.
    pub recipe: String,
    /// In asynchronous mode, how old a standby's copy may be for it to take over. `None` in synchronous mode.
    pub max_lag: Option<Duration>,
    /// How long a standby may make no progress before the primary continues without it.
    pub standby_timeout: Duration,
    /// The recipe's own settings. They appear on command lines, so none may be a secret.
    pub settings: BTreeMap<String, String>,
}

impl Settings for Replica {
    const DESCRIPTOR: Descriptor = Descriptor {
        hook: Some(HookSyntax { key: "replica", example: "\"/var/lib/mysql\"" }),
        public_keys: "replica directory recipe max-lag standby-timeout",
        catches_up: true,
        has_facts: true,
        ..Descriptor::new("replica", &["directory", "recipe", "max-lag", "standby-timeout", "settings"])
    };

    fn level(keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        let (Some(directory), Some(written), Some(within)) =
            (keys.get("directory")?, keys.get("recipe")?, within)
        else {
            let hint = format!("write {{ {} }}", level_example(Path::new("/var/lib/mysql")));
            return Err(keys.refuse("driver \"replica\" needs `directory`, `recipe` and `within`", hint));
        };
        let mut limit = |key| Ok::<_, Reported>(keys.get::<Period>(key)?.map(|written| keys.limit(&written)));
        let options = Options {
            max_lag: limit("max-lag")?,
            standby_timeout: limit("standby-timeout")?.unwrap_or(STANDBY_TIMEOUT_DEFAULT),
            recipe: recipe(written, keys)?,
            settings: settings(keys)?,
        };
        Ok((Self { directory: data_dir(&directory, keys)?, options: Some(options) }, within))
    }

    fn hook(keys: &mut Keys<'_>) -> Result<Self, Reported> {
        Ok(Self { directory: data_dir(&keys.require("replica")?, keys)?, options: None })
    }

    fn subject(&self) -> String {
        format!("the primary in {}", self.directory.display())
    }

    fn level_example(&self) -> String {
        level_example(&self.directory)
    }

    fn with_levels(&self, levels: &[&Self]) -> Self {
        levels.iter().copied().find(|level| level.directory == self.directory).unwrap_or(self).clone()
    }

    fn programs(&self) -> Vec<PathBuf> {
        let own = self.options.iter().map(|options| PathBuf::from(&options.recipe));
        own.filter(|recipe| recipe.is_absolute()).chain([beside_daemon(PROGRAM)]).collect()
    }

    fn programs_at_once(&self) -> usize {
        1
    }
}

fn level_example(directory: &Path) -> String {
    format!("driver = \"replica\", directory = {directory:?}, recipe = \"mariadb\", within = \"2s\"")
}

fn recipe(written: Spanned<String>, keys: &mut Keys<'_>) -> Result<String, Reported> {
    let name = written.get_ref();
    if BuiltIn::named(name).is_some() || (name.starts_with('/') && !name.contains(char::is_control)) {
        return Ok(written.into_inner());
    }
    let hint = format!("write the full path of your own, or one of: {}", BuiltIn::names());
    Err(keys.problem(written.span(), "unknown recipe", hint))
}

/// Whether `name` can be a setting of a recipe, and so a part of a variable's name.
#[must_use]
pub fn is_setting(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

fn settings(keys: &mut Keys<'_>) -> Result<BTreeMap<String, String>, Reported> {
    let Some(written) = keys.get::<BTreeMap<String, String>>("settings")? else { return Ok(BTreeMap::new()) };
    if written.get_ref().iter().all(|(name, value)| is_setting(name) && !value.contains('\0')) {
        return Ok(written.into_inner());
    }
    let hint = "use lower-case letters, digits and dashes, as in settings = { password-file = \"/path\" }";
    Err(keys.problem(written.span(), "invalid name of a setting", hint))
}

impl Replica {
    /// The directories whose contents a level replicates. A hook has none.
    #[must_use]
    pub fn replicated(&self) -> Vec<PathBuf> {
        let Some(options) = &self.options else { return Vec::new() };
        match BuiltIn::named(&options.recipe).map_or(&[][..], |it| it.replicated) {
            [] => vec![self.directory.clone()],
            names => names.iter().map(|name| self.directory.join(name)).collect(),
        }
    }

    /// Runs a hook of [`PROGRAM`].
    fn call(&self, verb: &str, attempt: Attempt) -> Outcome<Exited> {
        let replica = serde_json::to_string(self).map_err(BackendError::other);
        let program = beside_daemon(PROGRAM).display().to_string();
        let verb = verb.to_owned();
        let within = format!("--within={}ms", attempt.within.as_millis());
        Box::pin(async move {
            let shown = format!("{PROGRAM} {verb}");
            attempt.exit(vec![program, "hook".to_owned(), verb, within, replica?], shown).await
        })
    }

    fn succeed(&self, verb: &str, attempt: Attempt) -> Outcome<String> {
        let run = self.call(verb, attempt);
        Box::pin(async {
            let exited = run.await?;
            if exited.code == 0 {
                Ok(exited.tail.trim().to_owned())
            } else {
                Err(BackendError::Exited(exited))
            }
        })
    }
}

/// Runs `sitegate-replica`.
#[derive(Debug)]
pub struct ReplicaBackend;

impl Backend for ReplicaBackend {
    type Settings = Replica;

    fn start(&self, hook: &Replica, attempt: Attempt) -> Outcome<()> {
        let done = hook.succeed("start", attempt);
        Box::pin(async { done.await.map(drop) })
    }

    fn facts(&self, hook: &Replica, attempt: Attempt) -> Outcome<Facts> {
        printed_facts(hook.succeed("facts", attempt))
    }

    fn catch_up(&self, hook: &Replica, attempt: Attempt) -> Outcome<()> {
        let done = hook.succeed("catch-up", attempt);
        Box::pin(async { done.await.map(drop) })
    }

    fn stop(&self, hook: &Replica, attempt: Attempt) -> Outcome<()> {
        let done = hook.succeed("stop", attempt);
        Box::pin(async { done.await.map(drop) })
    }

    /// Reports whether a primary runs. A standby does not count as running.
    fn status(&self, hook: &Replica, attempt: Attempt) -> Outcome<Presence> {
        let run = hook.call("status", attempt);
        Box::pin(async { run.await?.try_into() })
    }

    fn monitor(&self, hook: &Replica, attempt: Attempt) -> Outcome<Health> {
        let run = hook.call("monitor", attempt);
        Box::pin(async { run.await?.try_into() })
    }

    fn pid_file(&self, hook: &Replica) -> Option<PathBuf> {
        Some(under(RUNTIME_ROOT, &hook.directory).join(PID_FILE))
    }

    fn fence(&self, level: &Replica, attempt: Attempt, _machine: &mut dyn Machine) -> Outcome<String> {
        level.succeed("fence", attempt)
    }

    fn test(&self, level: &Replica, attempt: Attempt) -> BoxFuture<Found> {
        let done = level.succeed("test", attempt);
        Box::pin(async { found(done.await) })
    }
}
