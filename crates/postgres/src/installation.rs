//! A server that no agent tends: before sitegate takes it over, and when it hands it back. Everything here blocks.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::postgres::Options;
use sitegate_host::causes::with_causes;
use sitegate_host::durable;

use crate::check::{blocking, major_version, program_output};
use crate::control::Control;
use crate::error::Result;
use crate::instance::levels;
use crate::layout::Layout;
use crate::owner::Owner;
use crate::requirements::Circumstances;
pub use crate::requirements::Unmet;
use crate::server::{AUTO_CONF, with_settings};
use crate::sql::{AWAITED_SLOTS, NAME};
use crate::state::{STANDBY_SIGNAL, State};
pub use crate::unit::Unit;
use crate::{bypass, processes};

/// The first number of an object that a user has created (`FirstNormalObjectId`).
const FIRST_USER_OBJECT: u32 = 16384;
/// The time limit for a shutdown or a promotion.
const WITHIN: Duration = Duration::from_secs(900);
/// The settings that the agent writes into postgresql.auto.conf.
const OF_AGENT: [&str; 5] = [
    "synchronous_standby_names",
    AWAITED_SLOTS,
    "primary_conninfo",
    "primary_slot_name",
    "wal_retrieve_retry_interval",
];
const TIMELINE: &str = "recovery_target_timeline";

/// The server of a `postgres` level.
#[derive(Clone, Debug)]
pub struct Installation {
    /// The level's settings.
    pub options: Options,
    layout: Layout,
    owner: Owner,
}

/// The cluster in a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// The system identifier, which all its copies share.
    pub system: u64,
    /// Whether it may have a table of a user.
    pub has_tables: bool,
    /// Whether it starts as a standby.
    pub is_standby: bool,
}

fn plain<T>(result: Result<T>) -> io::Result<T> {
    result.map_err(|error| io::Error::other(error.to_string()))
}

impl Installation {
    /// The servers of `fenced`.
    ///
    /// # Errors
    /// PostgreSQL is not installed.
    pub fn all(fenced: &FenceConfig) -> io::Result<Vec<Self>> {
        let find = |(data_dir, (_, options)): (&Path, (_, &Options))| {
            let owner = Owner::find(&options.owner)?;
            Ok(Self { layout: Layout::find(data_dir, options, &owner)?, owner, options: options.clone() })
        };
        plain(levels(fenced).into_iter().map(find).collect())
    }

    /// The data directory.
    #[must_use]
    pub fn data_dir(&self) -> &Path {
        &self.layout.data_dir
    }

    /// postgresql.conf, which may not exist before the first base backup.
    #[must_use]
    pub fn config_file(&self) -> &Path {
        &self.layout.config_file
    }

    /// The distribution's unit for this server.
    #[must_use]
    pub fn unit(&self) -> Option<Unit> {
        Unit::of(self.data_dir())
    }

    /// The value that the configuration files give a setting.
    ///
    /// # Errors
    /// The files have a mistake.
    pub fn setting(&self, name: &str) -> io::Result<String> {
        plain(blocking(async || self.layout.setting(&self.owner, name).await))
    }

    /// The settings to change, whatever cluster this site is going to have.
    ///
    /// # Errors
    /// The server is too old, or its files have a mistake.
    pub fn unmet(&self) -> io::Result<Vec<Unmet>> {
        plain(blocking(async || {
            let major = major_version(&self.layout, &self.owner).await?;
            let circumstances =
                Circumstances { major, is_synchronous: self.options.max_lag.is_none(), has_checksums: None };
            circumstances.unmet(&self.layout, &self.owner).await
        }))
    }

    /// The cluster, if there is one. Its files tell whether it has tables, so it need not run.
    ///
    /// # Errors
    /// The data directory cannot be read.
    pub fn cluster(&self) -> io::Result<Option<Cluster>> {
        let data_dir = self.data_dir();
        if !data_dir.join("global/pg_control").try_exists()? {
            return Ok(None);
        }
        let control =
            blocking(async || program_output(&self.layout, &self.owner, "pg_controldata", data_dir).await);
        let entries = |path: PathBuf| {
            fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()
        };
        let is_of_user = |file: &PathBuf| {
            file.file_name()
                .and_then(|name| name.to_str()?.parse().ok())
                .is_some_and(|number: u32| number >= FIRST_USER_OBJECT)
        };
        let has_tables = self.owner.act(|| {
            let databases =
                entries(data_dir.join("base"))?.into_iter().map(entries).collect::<io::Result<Vec<_>>>()?;
            Ok(databases.iter().flatten().any(is_of_user) || !entries(data_dir.join("pg_tblspc"))?.is_empty())
        })?;
        let system = plain(control.and_then(|text| Control(text).system()))?;
        Ok(Some(Cluster { system, has_tables, is_standby: data_dir.join(STANDBY_SIGNAL).exists() }))
    }

    /// Runs `work` with the rights of the server's user, if that user could put a link in the place of `file`.
    fn on_file<T: Send>(&self, file: &Path, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        if file.parent().unwrap_or(file).metadata()?.uid() == 0 { work() } else { self.owner.act(work) }
    }

    /// The contents of one of the server's files; empty if it is missing.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        self.on_file(file, || {
            Ok(durable::read(file).map_err(|it| io::Error::other(with_causes(&it)))?.unwrap_or_default())
        })
    }

    /// Replaces one of the server's files. A new one gets `mode`.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn write(&self, file: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
        let before = file.metadata().ok();
        let mode = before.as_ref().map_or(mode, |it| it.mode() & 0o777);
        self.on_file(file, || {
            let path = fs::canonicalize(file).unwrap_or_else(|_| file.into());
            durable::write_with_mode(&path, bytes, mode).map_err(|it| io::Error::other(with_causes(&it)))?;
            // A file that root has written must stay readable for the server.
            let is_roots = path.metadata()?.uid() == 0 && mode & 0o004 == 0;
            is_roots
                .then(|| std::os::unix::fs::chown(&path, Some(self.owner.0.uid), None))
                .transpose()
                .map(drop)
        })
    }

    /// Whether a server runs in the data directory.
    #[must_use]
    pub fn is_running(&self) -> bool {
        processes::has_postmaster(self.data_dir()).unwrap_or(true)
    }

    fn run(&self, program: &'static str, arguments: &[&str]) -> io::Result<()> {
        let mut command = self.owner.command(&self.layout.bin_dir.join(program));
        command
            .args(arguments)
            .env("PGDATA", self.data_dir())
            .env("PGCTLTIMEOUT", WITHIN.as_secs().to_string());
        plain(blocking(async || self.owner.output(program, command, WITHIN).await)).map(drop)
    }

    /// Shuts the server down, if it runs.
    ///
    /// # Errors
    /// It does not stop.
    pub fn stop(&self) -> io::Result<()> {
        if self.is_running() { self.run("pg_ctl", &["stop", "--mode=fast"]) } else { Ok(()) }
    }

    /// Has the server read its files again, if it runs.
    ///
    /// # Errors
    /// It cannot be signalled.
    pub fn reload(&self) -> io::Result<()> {
        if self.is_running() { self.run("pg_ctl", &["reload"]) } else { Ok(()) }
    }

    /// Stops the server, and removes the agent's settings and state.
    ///
    /// # Errors
    /// It does not stop, or a file cannot be changed.
    pub fn let_go(&self) -> io::Result<()> {
        self.stop()?;
        let file = self.data_dir().join(AUTO_CONF);
        if file.exists() {
            // The file may have any encoding.
            let text: String = self.read(&file)?.into_iter().map(char::from).collect();
            let text =
                String::from_iter(text.split_inclusive('\n').filter(|line| !line.contains(bypass::COMMAND)));
            // The archive may have the timeline of a restore test.
            let text = with_settings(&text, &OF_AGENT, &[(TIMELINE, "current")]);
            self.write(&file, &Vec::from_iter(text.chars().map(|c| c as u8)), 0o600)?;
        }
        State::of(self.data_dir()).forget()
    }

    /// Promotes the running server, and drops the agent's slots and role.
    ///
    /// # Errors
    /// A statement fails.
    pub fn make_ordinary(&self) -> io::Result<()> {
        let statements = [
            "SET synchronous_commit = local".to_owned(),
            format!("SELECT pg_promote(true, {}) WHERE pg_is_in_recovery()", WITHIN.as_secs()),
            format!("ALTER SYSTEM RESET {TIMELINE}"),
            format!(
                "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name IN ('{NAME}', '{NAME}_archive')"
            ),
            format!(
                "DO $$ BEGIN IF to_regrole('{NAME}') IS NOT NULL THEN DROP OWNED BY {NAME}; DROP ROLE {NAME}; END IF; END $$"
            ),
        ];
        let (sockets, port) = (self.setting("unix_socket_directories")?, self.setting("port")?);
        let socket = sockets.split(',').next().unwrap_or_default().trim();
        let commands = statements.iter().flat_map(|statement| ["-c", statement]);
        self.run(
            "psql",
            &Vec::from_iter(
                ["-X", "-v", "ON_ERROR_STOP=1", "-h", socket, "-p", &port, "-d", "postgres"]
                    .into_iter()
                    .chain(commands),
            ),
        )
    }
}
