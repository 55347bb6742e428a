//! One site's copy of the data: its recipe, and the state that the hooks and the agent keep about it in
//! `/run` and `/var/lib`.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sitegate_api::postgres::Names;
use sitegate_backend::Driver;
use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::replica::{FILES, IDENTIFIER, Options, RUNTIME_ROOT, Replica, program, under};
use sitegate_fence_client::wire::Name;
use sitegate_host::durable;
use sitegate_host::lock::Locked;
use sitegate_host::modes::{PRIVATE_DIRECTORY, ensure_directory};
use sitegate_host::text::one_line;

use super::verbs::{Recipe, Role};
use super::{built_in, kept};
use crate::disk::Disks;
use crate::error::{Error, Result};
use crate::files;
use crate::marks::Marks;
use crate::pair::Pair;

const STATE_ROOT: &str = "/var/lib/sitegate-replica";
/// The file with the token under which the server may be primary. It exists from before the promotion until
/// after the demotion.
const GATE: &str = "gate";
const HAND_BACK: &str = "hand-back";
/// The file in which the agent publishes its [`Instance`] for the hooks.
const INSTANCE: &str = "instance.json";
/// The time limit of a verb that only asks or switches something.
pub(super) const QUICK: Duration = Duration::from_secs(10);
/// The time limit of a verb that moves data.
pub(super) const SLOW: Duration = Duration::from_hours(24);

/// A server as the configuration describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Instance {
    pub(super) directory: PathBuf,
    pub(super) options: Options,
    pub(super) pair: Pair,
    /// This site's member id.
    pub(super) site_id: u8,
}

/// A fact that survives a reboot.
#[derive(Clone, Copy, Debug)]
pub(super) enum Flag {
    /// The server has been primary since it last rejoined, so it may have writes that the other site lacks.
    WasPrimary,
    /// `rejoin` may have dropped confirmed writes, and no mark has been stored since.
    Rejoining,
    /// The old data has been kept, and the directory holds an unfinished copy.
    Copying,
    /// See [`files::ORIGINAL`].
    Original,
}

/// The server at this site.
#[derive(Clone, Debug)]
pub struct Server {
    /// The recipe, with all variables that are known.
    pub recipe: Recipe,
    /// The directory that no reboot survives.
    pub runtime: PathBuf,
    pub(super) directory: PathBuf,
    pub(super) options: Options,
    /// The directory that survives a reboot.
    pub durable: PathBuf,
}

/// The `replica` levels of fenced.toml by their directories, each with its ticket.
#[must_use]
pub fn levels(fenced: &FenceConfig) -> BTreeMap<&Path, (&Name, &Options)> {
    let mut found = BTreeMap::new();
    for (ticket, resource) in &fenced.resources {
        for Replica { directory, options } in resource.drivers().filter_map(Driver::settings) {
            found.extend(options.as_ref().map(|options| (&**directory, (ticket, options))));
        }
    }
    found
}

impl Instance {
    /// The instance that the agent runs with.
    pub(super) fn published(directory: &Path) -> Result<Self> {
        files::read(&under(RUNTIME_ROOT, directory).join(INSTANCE))?.ok_or_else(|| {
            Error::Blocked(
                "the agent has not started this server; see `systemctl status sitegate-replica`".to_owned(),
            )
        })
    }

    pub(super) fn server(&self) -> Server {
        let mut server = Server::new(&self.directory, &self.options);
        server.recipe.set("SITEGATE_TICKET", &self.pair.ticket);
        server.recipe.set("SITEGATE_SITE", &self.pair.site);
        server.recipe.set("SITEGATE_SITE_ID", &self.site_id);
        server.recipe.set("SITEGATE_PEER", &self.pair.peer_hosts.first().cloned().unwrap_or_default());
        server
    }

    pub(super) fn marks(&self) -> Marks {
        let [runtime, durable] = [RUNTIME_ROOT, STATE_ROOT].map(|root| under(root, &self.directory));
        Marks::new(&self.pair, &Names::RECIPE, &runtime, &durable)
    }

    pub(super) fn publish(&self) -> Result<()> {
        let server = self.server();
        server.create()?;
        files::write(&server.runtime.join(INSTANCE), self)
    }
}

/// How long a primary's walk may take, so that its standby can still be in sync.
pub(super) fn walk_within(options: &Options) -> Duration {
    options.max_lag.unwrap_or_default() / 4
}

impl Server {
    /// A server whose recipe knows nothing of the other site, which is enough to check and to fence it.
    #[must_use]
    pub fn new(directory: &Path, options: &Options) -> Self {
        let runtime = under(RUNTIME_ROOT, directory);
        let durable = under(STATE_ROOT, directory);
        let mut recipe = Recipe::new(options);
        recipe.set("SITEGATE_DIRECTORY", &directory.display());
        recipe.set("SITEGATE_REPLICA", &program().display());
        recipe.set("SITEGATE_RUN", &runtime.display());
        recipe.set("SITEGATE_STATE", &durable.display());
        if options.recipe == FILES {
            recipe.set(sitegate_files::WALK_WITHIN, &walk_within(options).as_millis());
        }
        Self { recipe, runtime, directory: directory.to_owned(), options: options.clone(), durable }
    }

    /// Creates the directories in `/run` and `/var/lib`.
    pub fn create(&self) -> Result<()> {
        let create =
            |path: &PathBuf| ensure_directory(path, PRIVATE_DIRECTORY).map_err(Error::file("create", path));
        [&self.runtime, &self.durable].into_iter().try_for_each(create)
    }

    /// Fails if the recipe finds the set-up wrong, or if a server that `is_new` to sitegate accepts writes.
    pub async fn check(&self, is_new: bool) -> Result<()> {
        self.recipe.run("check", &[], QUICK).await?;
        if is_new && self.recipe.role(QUICK).await? == Role::Primary {
            return Err(Error::Blocked(format!(
                "the server in {} accepts writes, so it would be killed; restart it read-only first",
                self.directory.display()
            )));
        }
        Ok(())
    }

    /// For the recipe `snapshots`: why its directory is unfit, or holds files that would not be replicated.
    pub async fn volume_obstacle(&self) -> Option<String> {
        match self.recipe.run("check-volume", &[], QUICK).await {
            Ok(why) | Err(Error::Verb { why, .. }) => Some(why).filter(|it| !it.is_empty()),
            Err(error) => Some(error.to_string()),
        }
    }

    /// The warnings of `sitegate check`.
    pub async fn advice(&self) -> Vec<String> {
        let advised =
            self.recipe.optional("advise", QUICK).await.unwrap_or_else(|error| Some(error.to_string()));
        let mut warnings = built_in::unknown_settings(&self.options);
        warnings.extend(advised.iter().flat_map(|it| it.lines()).map(|line| one_line(line).into_owned()));
        warnings
    }

    /// Whether the recipe can [hand the server back](Self::hand_back).
    pub async fn can_hand_back(&self) -> Result<bool> {
        self.recipe.has(HAND_BACK, QUICK).await
    }

    /// Makes the server an ordinary one if `is_holder`, or else keeps it from starting, and forgets it. No agent may
    /// tend it any more.
    pub async fn hand_back(&self, is_holder: bool) -> Result<()> {
        self.forget(if is_holder { "holder" } else { "other" }).await
    }

    /// Forgets the server of a built-in recipe, and neither starts nor stops it.
    pub async fn let_go(&self) -> Result<()> {
        self.forget("undo").await
    }

    /// The file of [`files::ORIGINAL`].
    #[must_use]
    pub fn original_flag(&self) -> PathBuf {
        self.flag_file(Flag::Original)
    }

    async fn forget(&self, how: &str) -> Result<()> {
        self.create()?;
        self.recipe.run(HAND_BACK, &[how], SLOW).await?;
        files::remove(&self.directory.join(IDENTIFIER))?;
        let remove = |path: &PathBuf| std::fs::remove_dir_all(path).map_err(Error::file("remove", path));
        [&self.runtime, &self.durable].into_iter().try_for_each(remove)
    }

    /// The diverged data that the recipe has kept.
    #[must_use]
    pub fn kept(&self) -> Vec<PathBuf> {
        kept::list(&self.directory)
    }

    pub(super) fn disks(&self) -> Disks {
        Disks::new(self.runtime.clone(), self.options.standby_timeout)
    }

    /// Asks the recipe where the server writes. The data's directory counts whatever it answers.
    pub(super) async fn watch_disks(&self) -> Result<()> {
        let listed = self.recipe.optional("directories", QUICK).await.ok().flatten().unwrap_or_default();
        let further = listed.lines().map(|line| self.directory.join(line));
        self.disks().watch(&Vec::from_iter(std::iter::once(self.directory.clone()).chain(further)))
    }

    pub(super) fn gate(&self) -> Result<Option<u64>> {
        files::read(&self.runtime.join(GATE))
    }

    pub(super) fn set_gate(&self, token: Option<u64>) -> Result<()> {
        let path = self.runtime.join(GATE);
        token.map_or_else(|| files::remove(&path).map(drop), |token| files::write(&path, &token))
    }

    /// Keeps the agent and the hooks from acting at once. The fence never takes it.
    pub(super) async fn lock(&self, within: Duration) -> Result<Locked> {
        files::lock(&self.runtime.join("lock"), within).await
    }

    /// A promotion holds this second lock, which makes the agent cancel its verb and give the first lock up.
    pub(super) async fn interrupt(&self, within: Duration) -> Result<Locked> {
        files::lock(&self.runtime.join("interrupt"), within).await
    }

    pub(super) fn has(&self, flag: Flag) -> bool {
        self.flag_file(flag).exists()
    }

    pub(super) fn set(&self, flag: Flag, is_set: bool) -> Result<()> {
        files::set_flag(&self.flag_file(flag), is_set)
    }

    fn flag_file(&self, flag: Flag) -> PathBuf {
        self.durable.join(match flag {
            Flag::WasPrimary => "was-primary",
            Flag::Rejoining => "rejoining",
            Flag::Copying => "copying",
            Flag::Original => files::ORIGINAL,
        })
    }

    /// The identifier of the data set in the directory. An unmounted or unfinished copy has none.
    pub(super) fn data_set(&self) -> Result<Option<u64>> {
        if self.has(Flag::Copying) { Ok(None) } else { files::read(&self.directory.join(IDENTIFIER)) }
    }

    /// Stores the identifier of the data set, or a new random one without `identifier`, and returns it.
    pub(super) fn name_data_set(&self, identifier: Option<u64>) -> Result<u64> {
        let identifier = identifier.unwrap_or_else(|| RandomState::new().hash_one(jiff::Timestamp::now()));
        durable::write(&self.directory.join(IDENTIFIER), format!("{identifier}\n").as_bytes())?;
        Ok(identifier)
    }
}
