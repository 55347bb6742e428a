//! A server that no agent tends: before sitegate takes it over, and when it hands it back. Everything here blocks.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::postgres::Options;
use sitegate_host::{durable, process};

use crate::check::{blocking, major_version, program_output};
use crate::control::Control;
use crate::error::Result;
use crate::instance::levels;
pub use crate::layout::debian_cluster;
use crate::layout::{Layout, debian_directories};
use crate::owner::Owner;
use crate::requirements::Circumstances;
pub use crate::requirements::Unmet;
pub use crate::running::Running;
use crate::running::refuse_old;
use crate::server::{AUTO_CONF, with_settings};
use crate::sql::{AWAITED_SLOTS, NAME};
use crate::state::{STANDBY_SIGNAL, State};
pub use crate::unit::Unit;
use crate::{bypass, cluster, processes};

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
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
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

/// Runs `work` with only the rights of `user`.
///
/// # Errors
/// There is no such user, or `work` fails.
pub fn as_user<T: Send>(user: &str, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    plain(Owner::find(user))?.act(work)
}

/// The data directory of the `postgres` level in `fenced`. If another server of its user has `port`, as after an upgrade,
/// the directory of that server follows.
#[must_use]
pub fn locate(fenced: &FenceConfig, port: &str) -> Option<(PathBuf, Option<PathBuf>)> {
    let (planned, (_, options)) = levels(fenced).into_iter().next()?;
    let owner = Owner::find(&options.owner).ok()?;
    let directory_of = |pid: i32| {
        (process::is_postgres(pid) && process::user(pid) == Some(owner.0.uid)).then_some(())?;
        let working = fs::read_link(format!("/proc/{pid}/cwd")).ok()?;
        let pid_file = owner.act(|| fs::read_to_string(working.join("postmaster.pid"))).ok()?;
        let line = |index| pid_file.lines().nth(index).unwrap_or_default().trim();
        (line(0) == pid.to_string() && line(3) == port).then(|| PathBuf::from(line(1)))
    };
    let found = process::all().unwrap_or_default().into_iter().find_map(|it| directory_of(it.process.pid));
    let starts_at_boot =
        |directory: &PathBuf| Unit::of(directory).is_some_and(|it| it.why_competing().is_some());
    let found = found.or_else(|| debian_directories(port).find(starts_at_boot));
    Some((planned.to_owned(), found.filter(|it| it.canonicalize().ok() != planned.canonicalize().ok())))
}

impl Installation {
    /// The servers of `fenced`, each with its answers if it runs. `options` gets the paths that the agent would not find
    /// by itself.
    ///
    /// # Errors
    /// A server is too old, admits no session, or would not start again.
    pub fn ask_all(fenced: &FenceConfig) -> io::Result<Vec<(Self, Option<Running>)>> {
        let ask = |(data_dir, (_, options)): (&Path, (_, &Options))| {
            let (owner, mut options) = (Owner::find(&options.owner)?, options.clone());
            refuse_old(data_dir, &owner)?;
            let running = blocking(async || Running::ask(data_dir, &owner).await)?;
            if let Some(Running { bin_dir, config_file, .. }) = &running {
                let is_same = |a: &Path, b: &Path| a.canonicalize().ok() == b.canonicalize().ok();
                if !Layout::find(data_dir, &options, &owner).is_ok_and(|it| is_same(&it.bin_dir, bin_dir)) {
                    options.bin_dir = Some(bin_dir.clone());
                }
                if !is_same(&Layout::find(data_dir, &options, &owner)?.config_file, config_file) {
                    options.config_file = Some(config_file.clone());
                }
            }
            Ok((Self { layout: Layout::find(data_dir, &options, &owner)?, owner, options }, running))
        };
        plain(levels(fenced).into_iter().map(ask).collect())
    }

    /// The server's answers, if it gives any.
    #[must_use]
    pub fn ask(&self) -> Option<Running> {
        blocking(async || Running::ask(self.data_dir(), &self.owner).await).ok().flatten()
    }

    /// The major version of the server's programs.
    ///
    /// # Errors
    /// It is too old.
    pub fn version(&self) -> io::Result<u32> {
        plain(blocking(async || major_version(&self.layout, &self.owner).await))
    }

    /// Whether replication limits the values of a setting.
    #[must_use]
    pub fn has_rule_for(setting: &str) -> bool {
        crate::requirements::has_rule_for(setting)
    }

    /// The unlogged tables. A database that admits no session is named instead.
    #[must_use]
    pub fn unlogged_tables(&self, running: &Running) -> Vec<String> {
        let query =
            ["SELECT oid::regclass FROM pg_catalog.pg_class WHERE relpersistence = 'u' AND relkind = 'r'"
                .to_owned()];
        let of = |database: &String| match self.psql(database, &query) {
            Ok(names) => names.lines().map(|name| format!("{database}.{name}")).collect(),
            Err(_) => vec![format!("any in {database}")],
        };
        running.databases.iter().flat_map(of).collect()
    }

    /// The file of [`sitegate_replica::files::ORIGINAL`].
    #[must_use]
    pub fn original_flag(&self) -> PathBuf {
        State::of(self.data_dir()).durable_file(sitegate_replica::files::ORIGINAL)
    }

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

    /// The result that [`setting`](Self::setting) would have with this `value`; `None` if the server could not start
    /// with it.
    #[must_use]
    pub fn setting_with(&self, name: &str, value: &str) -> Option<String> {
        if name.ends_with("_libraries") || name.ends_with("_library") {
            let directory = self.library_directory();
            let mut libraries = value
                .split([',', ' ', '"'])
                .filter(|it| !it.is_empty())
                .map(|it| it.trim_start_matches("$libdir/").trim_end_matches(".so"));
            libraries
                .all(|name| directory.as_ref().is_some_and(|it| it.join(format!("{name}.so")).exists()))
                .then_some(())?;
        }
        // Skip the test: a command line is public, and these settings accept any text.
        if name.ends_with("_command") || name.contains('.') {
            return Some(value.to_owned());
        }
        let mut command = self.layout.postgres(&self.owner);
        command.args(["-c", &format!("{name}={value}"), "-C", name]);
        Some(blocking(async || self.owner.output("postgres", command, WITHIN).await).ok()?.trim().to_owned())
    }

    /// RHEL has `pg_config` only in a package for developers, and the view of that name needs a running server.
    fn library_directory(&self) -> Option<PathBuf> {
        let told = self.run("pg_config", &["--pkglibdir"]).ok().map(|it| PathBuf::from(it.trim()));
        let usual = ["../lib", "../lib64", "../lib64/pgsql", "../lib/postgresql"]
            .map(|it| self.layout.bin_dir.join(it));
        told.into_iter().chain(usual).find(|it| it.join("plpgsql.so").exists())
    }

    /// A note if the server is newer than any that has been tested.
    #[must_use]
    pub fn untested(&self) -> Option<String> {
        sitegate_host::tested::Tested::POSTGRESQL.note(&self.run("postgres", &["--version"]).ok()?)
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
        let has_tables = self.owner.act(|| cluster::has_tables(data_dir))?;
        let system = plain(control.and_then(|text| Control(text).system()))?;
        Ok(Some(Cluster { system, has_tables, is_standby: data_dir.join(STANDBY_SIGNAL).exists() }))
    }

    /// The text of postgresql.auto.conf. Every byte is one character, since the file may have any encoding.
    fn auto_conf(&self) -> io::Result<Option<String>> {
        let bytes =
            self.owner.act(|| durable::read(&self.data_dir().join(AUTO_CONF)).map_err(|it| it.source))?;
        Ok(bytes.map(|bytes| bytes.into_iter().map(char::from).collect()))
    }

    fn edit_auto_conf(&self, edit: impl FnOnce(&str) -> String) -> io::Result<()> {
        let Some(text) = self.auto_conf()? else { return Ok(()) };
        let bytes = Vec::from_iter(edit(&text).chars().map(|c| c as u8));
        self.owner.act(|| durable::rewrite(&self.data_dir().join(AUTO_CONF), &bytes).map_err(|it| it.source))
    }

    /// The user's lines in postgresql.auto.conf that the agent will replace.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn replaced_settings(&self) -> io::Result<String> {
        let text = self.auto_conf()?.unwrap_or_default();
        let is_replaced =
            |line: &&str| with_settings(line, &OF_AGENT, &[]).is_empty() || line.starts_with(TIMELINE);
        Ok(text.lines().filter(is_replaced).flat_map(|line| [line, "\n"]).collect())
    }

    /// Puts the [replaced settings](Self::replaced_settings) back, after [`let_go`](Self::let_go).
    ///
    /// # Errors
    /// The file cannot be changed.
    pub fn restore_settings(&self, lines: &str) -> io::Result<()> {
        self.edit_auto_conf(|text| with_settings(text, &[TIMELINE], &[]) + lines)
    }

    /// Lets commits go on if a backup has brought back the setting with which they wait for sitegate's standby.
    ///
    /// # Errors
    /// The file cannot be changed.
    pub fn stop_waiting_for_standby(&self) -> io::Result<()> {
        let is_ours = |line: &str| line.starts_with(OF_AGENT[0]) && line.contains(&format!("'{NAME}'"));
        if self.auto_conf()?.is_some_and(|text| text.lines().any(is_ours)) && self.is_running() {
            self.edit_auto_conf(|text| with_settings(text, &OF_AGENT[..2], &[]))?;
            self.reload()?;
        }
        Ok(())
    }

    /// The standbys for which the user's own files make commits wait, whatever the agent has set.
    #[must_use]
    pub fn own_synchronous_standbys(&self) -> Option<String> {
        // With this data directory, the server reads no postgresql.auto.conf.
        let mut command = self.layout.postgres(&self.owner);
        command.args(["--data-directory=/nonexistent", "-C", OF_AGENT[0]]);
        let printed = blocking(async || self.owner.output("postgres", command, WITHIN).await).ok()?;
        Some(printed.trim().to_owned()).filter(|it| !it.is_empty())
    }

    /// Keeps the commits of a stopped server from waiting for any standby.
    ///
    /// # Errors
    /// The file cannot be changed.
    pub fn wait_for_no_standby(&self) -> io::Result<()> {
        self.edit_auto_conf(|text| with_settings(text, &[], &[(OF_AGENT[0], "")]))
    }

    /// Commits a transaction that changes no table.
    ///
    /// # Errors
    /// The server refuses it, or it takes longer than `within`.
    pub fn try_commit(&self, within: Duration) -> io::Result<()> {
        let statement = "SELECT pg_catalog.pg_logical_emit_message(true, 'sitegate', '')".to_owned();
        self.psql_within("postgres", &[statement], within).map(drop)
    }

    /// Ends the sessions of the role sitegate that come from other addresses than the `admitted` ones.
    ///
    /// # Errors
    /// The server admits no session.
    pub fn dismiss_all_but(&self, admitted: &[std::net::IpAddr]) -> io::Result<()> {
        let list = Vec::from_iter(admitted.iter().map(ToString::to_string)).join(",");
        let statement = format!(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{NAME}' AND client_addr <> ALL ('{{{list}}}')"
        );
        self.psql("postgres", &[statement]).map(drop)
    }

    /// Whether a server runs in the data directory.
    #[must_use]
    pub fn is_running(&self) -> bool {
        processes::has_postmaster(self.data_dir()).unwrap_or(true)
    }

    fn run(&self, program: &'static str, arguments: &[&str]) -> io::Result<String> {
        self.run_within(program, arguments, WITHIN)
    }

    fn run_within(&self, program: &'static str, arguments: &[&str], within: Duration) -> io::Result<String> {
        let mut command = self.owner.command(&self.layout.bin_dir.join(program));
        command
            .args(arguments)
            .envs(self.layout.environment(&self.owner))
            .env("PGDATA", self.data_dir())
            .env("PGCTLTIMEOUT", WITHIN.as_secs().to_string());
        plain(blocking(async || self.owner.output(program, command, within).await))
    }

    fn psql(&self, database: &str, statements: &[String]) -> io::Result<String> {
        self.psql_within(database, statements, WITHIN)
    }

    fn psql_within(&self, database: &str, statements: &[String], within: Duration) -> io::Result<String> {
        let pid_file = self.owner.act(|| fs::read_to_string(self.data_dir().join("postmaster.pid")))?;
        let line = |index| pid_file.lines().nth(index).unwrap_or_default().trim();
        let database = format!("dbname='{}'", database.replace('\\', "\\\\").replace('\'', "\\'"));
        let options = ["-XAtw", "-v", "ON_ERROR_STOP=1", "-h", line(4), "-p", line(3), "-d", &database];
        let commands = statements.iter().flat_map(|statement| ["-c", statement]);
        self.run_within("psql", &Vec::from_iter(options.into_iter().chain(commands)), within)
    }

    /// Starts the server without a unit. `options` are words for a shell.
    ///
    /// # Errors
    /// It does not start.
    pub fn start(&self, options: &str) -> io::Result<()> {
        let file = self.config_file().to_string_lossy().replace('\'', r"'\''");
        self.run("pg_ctl", &["start", "--log=/dev/null", "-o", &format!("--config-file='{file}' {options}")])
            .map(drop)
    }

    /// Shuts the server down, if it runs.
    ///
    /// # Errors
    /// It does not stop.
    pub fn stop(&self) -> io::Result<()> {
        if self.is_running() { self.run("pg_ctl", &["stop", "--mode=fast"]).map(drop) } else { Ok(()) }
    }

    /// Kills a primary, as the level does.
    ///
    /// # Errors
    /// A process survives.
    pub fn fence(&self) -> io::Result<()> {
        plain(blocking(async || State::of(self.data_dir()).fence().await.map(drop)))
    }

    /// Makes the server read its files again, if it runs.
    ///
    /// # Errors
    /// It cannot be signalled.
    pub fn reload(&self) -> io::Result<()> {
        if self.is_running() { self.run("pg_ctl", &["reload"]).map(drop) } else { Ok(()) }
    }

    /// Stops the server, and removes the agent's settings and state.
    ///
    /// # Errors
    /// It does not stop, or a file cannot be changed.
    pub fn let_go(&self) -> io::Result<()> {
        self.stop()?;
        self.edit_auto_conf(|text| {
            let text =
                String::from_iter(text.split_inclusive('\n').filter(|line| !line.contains(bypass::COMMAND)));
            // The archive may have the timeline of a restore test.
            with_settings(&text, &OF_AGENT, &[(TIMELINE, "current")])
        })?;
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
        self.psql("postgres", &statements).map(drop)
    }

    /// Like [`make_ordinary`](Self::make_ordinary), for a stopped server that still has sitegate's settings. The user's
    /// own may allow no slot or no session in recovery.
    ///
    /// # Errors
    /// The server does not start, or a statement fails.
    pub fn make_ordinary_offline(&self) -> io::Result<()> {
        self.start("--listen_addresses=")?;
        self.make_ordinary().and(self.stop())
    }
}
