//! The back end `postgres`: a server that is primary only with the ticket (docs/postgresql.md).
//!
//! The work is done by the program `sitegate-postgres`, so that no daemon links a PostgreSQL client.

use std::ops::RangeInclusive;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use sitegate_fence_client::status::Found;
use sitegate_host::diagnostic::{Period, Rejected, Spanned};
use sitegate_host::text::is_control;
use tokio::sync::oneshot;

use crate::drivers::command::checked;
use crate::program::AdoptError;
use crate::{
    Attempt, Backend, BackendError, BoxFuture, Descriptor, Facts, Health, HookSyntax, Keys, Machine, Outcome,
    Presence, Reported, Settings, found, printed_facts,
};

/// The program with the hooks and the agent. It is installed beside the daemons.
pub const PROGRAM: &str = "sitegate-postgres";
/// The prerequisite that keeps a stale standby from taking over.
pub const PREREQUISITE: &str = "auto in-sync eq yes";

const OWNER_DEFAULT: &str = "postgres";
/// The default lag limit: one WAL segment.
const MAX_LAG_BYTES_DEFAULT: u64 = 16 << 20;
/// The rates that `pg_basebackup` accepts, in bytes a second.
const RATES: RangeInclusive<u64> = (32 << 10)..=(1 << 30);
const STANDBY_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// A hook or level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Postgres {
    /// The data directory, an absolute path without `.` and `..`.
    pub data_dir: PathBuf,
    /// The keys that only a level has; `None` in a hook.
    pub options: Option<Options>,
}

/// How the server is run and replicated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The file with the password of the replication role.
    pub password_file: PathBuf,
    /// In asynchronous mode, how many bytes of WAL a standby may lack and still take over. `None` in
    /// synchronous mode.
    pub max_lag: Option<u64>,
    /// Whether commits wait for the standby however long it is away.
    pub is_strict: bool,
    /// How long a standby may make no progress before the primary continues without it.
    pub standby_timeout: Duration,
    /// Whether a diverged data directory may be overwritten without keeping a copy.
    pub discard_diverged: bool,
    /// A program that fills the empty data directory in place of a base backup, with its arguments; empty for
    /// none.
    pub clone_command: Vec<String>,
    /// How many bytes a base backup may copy in a second.
    pub max_rate: Option<u64>,
    /// The system user of the server, and its superuser.
    pub owner: String,
    /// Where PostgreSQL's programs are, if they are not to be searched for.
    pub bin_dir: Option<PathBuf>,
    /// postgresql.conf, if it is not to be searched for.
    pub config_file: Option<PathBuf>,
    /// libpq parameters for the connections to the other site. They override the defaults.
    pub connection: String,
}

impl Settings for Postgres {
    const DESCRIPTOR: Descriptor = Descriptor {
        hook: Some(HookSyntax { key: "postgres", example: "\"/var/lib/postgresql/15/main\"" }),
        public_keys: "postgres data-dir password-file mode max-lag standby-timeout discard-diverged max-rate owner \
            bin-dir config-file",
        catches_up: true,
        has_facts: true,
        ..Descriptor::new(
            "postgres",
            &[
                "data-dir",
                "password-file",
                "mode",
                "max-lag",
                "standby-timeout",
                "discard-diverged",
                "clone-command",
                "max-rate",
                "owner",
                "bin-dir",
                "config-file",
                "connection",
            ],
        )
    };

    fn level(keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        let (Some(written), Some(password_file), Some(within)) =
            (keys.get("data-dir")?, keys.path("password-file")?, within)
        else {
            let hint = format!("write {{ {} }}", level_example(Path::new("/var/lib/postgresql/15/main")));
            return Err(
                keys.refuse("driver \"postgres\" needs `data-dir`, `password-file` and `within`", hint)
            );
        };
        let timeout = keys.get::<Period>("standby-timeout")?.map(|timeout| keys.limit(&timeout));
        let mode = keys.get::<String>("mode")?;
        let options = Options {
            password_file,
            max_lag: max_lag(keys, mode.as_ref().map_or("sync", |mode| mode.get_ref()))?,
            is_strict: mode.is_some_and(|mode| mode.get_ref() == "strict"),
            standby_timeout: timeout.unwrap_or(STANDBY_TIMEOUT_DEFAULT),
            discard_diverged: keys.get("discard-diverged")?.is_some_and(Spanned::into_inner),
            clone_command: keys
                .get("clone-command")?
                .map(|it| checked(it, keys))
                .transpose()?
                .unwrap_or_default(),
            max_rate: max_rate(keys)?,
            owner: keys.get("owner")?.map_or_else(|| OWNER_DEFAULT.to_owned(), Spanned::into_inner),
            bin_dir: keys.path("bin-dir")?,
            config_file: keys.path("config-file")?,
            connection: connection(keys)?,
        };
        Ok((Self { data_dir: data_dir(&written, keys)?, options: Some(options) }, within))
    }

    fn hook(keys: &mut Keys<'_>) -> Result<Self, Reported> {
        Ok(Self { data_dir: data_dir(&keys.require("postgres")?, keys)?, options: None })
    }

    fn subject(&self) -> String {
        format!("PostgreSQL in {}", self.data_dir.display())
    }

    fn level_example(&self) -> String {
        level_example(&self.data_dir)
    }

    fn programs(&self) -> Vec<PathBuf> {
        vec![beside_daemon(PROGRAM)]
    }

    fn programs_at_once(&self) -> usize {
        1
    }
}

fn level_example(data_dir: &Path) -> String {
    format!(
        "driver = \"postgres\", data-dir = {data_dir:?}, password-file = \"postgres.password\", within = \"5s\""
    )
}

/// Validates a data directory, and normalises its path.
///
/// # Errors
/// The path is relative, has `..` or control characters, or is too close to the root to be renamed.
pub fn parse_data_dir(text: &str) -> Result<PathBuf, Rejected> {
    let path = Path::new(text);
    let is_plain = path.components().all(|part| part != Component::ParentDir) && !text.contains(is_control);
    if !path.is_absolute() || !is_plain || path.parent().is_none() {
        return Err(Rejected::new(
            format!("{text:?} is not the absolute path of a data directory"),
            "write the full path without `..`, such as /var/lib/postgresql/15/main",
        ));
    }
    Ok(path.components().collect())
}

pub(super) fn data_dir(written: &Spanned<String>, keys: &mut Keys<'_>) -> Result<PathBuf, Reported> {
    parse_data_dir(written.get_ref())
        .map_err(|why| keys.problem(written.span(), why.cause(), why.advice().unwrap_or_default()))
}

fn max_lag(keys: &mut Keys<'_>, mode: &str) -> Result<Option<u64>, Reported> {
    match (mode, keys.get::<String>("max-lag")?) {
        ("sync" | "strict", None) => Ok(None),
        ("sync" | "strict", Some(lag)) => Err(keys.problem(
            lag.span(),
            "`max-lag` needs asynchronous mode",
            "add mode = \"async\", or remove it",
        )),
        ("async", None) => Ok(Some(MAX_LAG_BYTES_DEFAULT)),
        ("async", Some(lag)) => bytes(lag.get_ref()).map(Some).ok_or_else(|| {
            keys.problem(
                lag.span(),
                "`max-lag` is not a positive size",
                "write a size in kB, MB or GB, as in \"16MB\"",
            )
        }),
        _ => Err(keys.problem(keys.span("mode"), "unknown mode", "write \"sync\", \"strict\" or \"async\"")),
    }
}

fn max_rate(keys: &mut Keys<'_>) -> Result<Option<u64>, Reported> {
    let Some(written) = keys.get::<String>("max-rate")? else { return Ok(None) };
    let rate = bytes(written.get_ref().trim().trim_end_matches("/s")).filter(|rate| RATES.contains(rate));
    rate.map(Some).ok_or_else(|| {
        keys.problem(
            written.span(),
            "`max-rate` is not a size from 32kB to 1GB",
            "write the bytes a second, as in \"50MB\"",
        )
    })
}

/// A size with one of PostgreSQL's units, which are powers of 1024.
fn bytes(text: &str) -> Option<u64> {
    let (number, unit) = text.trim().split_at(text.trim().find(|c: char| !c.is_ascii_digit())?);
    let power = ["kB", "MB", "GB"].iter().position(|known| known.eq_ignore_ascii_case(unit.trim()))?;
    number.parse::<u64>().ok()?.checked_mul(1024 << (10 * power)).filter(|bytes| *bytes > 0)
}

/// The text ends up on command lines and in a configuration file.
fn connection(keys: &mut Keys<'_>) -> Result<String, Reported> {
    let Some(written) = keys.get::<String>("connection")? else { return Ok(String::new()) };
    let text = written.get_ref();
    if text.contains("password") {
        let cause = "`connection` must not hold a password".to_owned();
        return Err(keys.secret_problem(written.span(), cause, "put it into the `password-file`"));
    }
    if text.contains(is_control) || text.contains("://") || !text.contains('=') {
        let cause = "`connection` is not a line of libpq parameters".to_owned();
        return Err(keys.secret_problem(
            written.span(),
            cause,
            "write it as in \"port=5433 sslmode=require\"",
        ));
    }
    Ok(written.into_inner())
}

/// The path of a program that is installed beside the daemons.
pub(super) fn beside_daemon(program: &str) -> PathBuf {
    std::env::current_exe().unwrap_or_else(|_| "/usr/sbin/sitegate".into()).with_file_name(program)
}

impl Postgres {
    fn pid_file(&self) -> PathBuf {
        self.data_dir.join("postmaster.pid")
    }

    /// The command line for `verb`, and its name in the log.
    fn call(&self, verb: &str, within: Duration) -> (Vec<String>, String) {
        let command = [
            beside_daemon(PROGRAM).display().to_string(),
            verb.to_owned(),
            self.data_dir.display().to_string(),
        ];
        let limit = format!("--within={}ms", within.as_millis());
        (command.into_iter().chain([limit]).collect(), format!("{PROGRAM} {verb}"))
    }

    fn succeed(&self, verb: &str, attempt: Attempt) -> Outcome<String> {
        let (command, shown) = self.call(verb, attempt.within);
        Box::pin(async { Ok(attempt.succeed(command, shown).await?.tail.trim().to_owned()) })
    }
}

/// Runs `sitegate-postgres`.
#[derive(Debug)]
pub struct PostgresBackend;

impl Backend for PostgresBackend {
    type Settings = Postgres;

    /// Promotes the server. It is handed to the containment between the two halves, so that the kill at the
    /// deadline covers it from the moment that it is primary, and a refused start leaves the standby running.
    fn start(&self, hook: &Postgres, mut attempt: Attempt) -> Outcome<()> {
        let hook = hook.clone();
        Box::pin(async move {
            let began = std::time::Instant::now();
            let (cancel, cancelled) = oneshot::channel();
            let first = Attempt {
                resource: attempt.resource.clone(),
                environment: attempt.environment.clone(),
                programs: attempt.programs.clone(),
                cancel: cancelled,
                user: None,
                ..attempt
            };
            let mut claiming = hook.succeed("claim", first);
            tokio::select! {
                claimed = &mut claiming => drop(claimed?),
                _ = &mut attempt.cancel => {
                    drop(cancel);
                    return claiming.await.and(Err(BackendError::Cancelled));
                }
            }
            let verb = match attempt.adopt(&hook.pid_file()).await {
                // Before its first grant, a primary stays stopped. `launch` refuses any other server.
                Err(AdoptError::NotRunning(_)) => "launch",
                adopted => adopted.map(|_| "promote")?,
            };
            attempt.within = attempt.within.saturating_sub(began.elapsed());
            hook.succeed(verb, attempt).await.map(drop)
        })
    }

    fn facts(&self, hook: &Postgres, attempt: Attempt) -> Outcome<Facts> {
        printed_facts(hook.succeed("facts", attempt))
    }

    fn catch_up(&self, hook: &Postgres, attempt: Attempt) -> Outcome<()> {
        let done = hook.succeed("catch-up", attempt);
        Box::pin(async { done.await.map(drop) })
    }

    fn stop(&self, hook: &Postgres, attempt: Attempt) -> Outcome<()> {
        let done = hook.succeed("stop", attempt);
        Box::pin(async { done.await.map(drop) })
    }

    /// Reports whether a primary runs. A standby does not count as running.
    fn status(&self, hook: &Postgres, attempt: Attempt) -> Outcome<Presence> {
        let (command, shown) = hook.call("status", attempt.within);
        Box::pin(async { attempt.exit(command, shown).await?.try_into() })
    }

    fn monitor(&self, hook: &Postgres, attempt: Attempt) -> Outcome<Health> {
        let (command, shown) = hook.call("monitor", attempt.within);
        Box::pin(async { attempt.exit(command, shown).await?.try_into() })
    }

    fn pid_file(&self, hook: &Postgres) -> Option<PathBuf> {
        Some(hook.pid_file())
    }

    fn fence(&self, level: &Postgres, attempt: Attempt, _machine: &mut dyn Machine) -> Outcome<String> {
        level.succeed("fence", attempt)
    }

    fn test(&self, level: &Postgres, attempt: Attempt) -> BoxFuture<Found> {
        let done = level.succeed("test", attempt);
        Box::pin(async { found(done.await) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_postgresqls_units() {
        assert_eq!([bytes("16MB"), bytes(" 64 kb"), bytes("2GB")], [16 << 20, 64 << 10, 2 << 30].map(Some));
        for wrong in ["", "16", "MB", "0MB", "-1MB", "1.5GB", "1TB", "99999999999999999GB"] {
            assert_eq!(bytes(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_data_directory_has_one_spelling() {
        assert_eq!(parse_data_dir("/srv//pg/./main/").unwrap().to_str(), Some("/srv/pg/main"));
        for wrong in ["", "/", "main", "/srv/../etc", "/srv/a\nb"] {
            assert!(parse_data_dir(wrong).is_err(), "{wrong}");
        }
    }
}
