//! Whether this host's PostgreSQL is set up for failover: a part of `sitegate check` and `sitegate join`.

use std::fs;
use std::path::Path;

use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::postgres::Options;
use sitegate_host::tested::Tested;

use crate::control::{Control, RECOVERY_TARGETS};
use crate::error::{Error, Result};
use crate::instance::{levels, read_password};
use crate::layout::{Layout, QUICK_PROGRAM_WITHIN};
use crate::owner::Owner;
use crate::requirements::Circumstances;
use crate::sql::NAME;
use crate::state::State;
use crate::unit::Unit;

/// The first version with the role `pg_checkpoint` and `pg_rewind --config-file`.
const VERSION_MIN: u32 = 15;
/// The first version whose standby copies logical slots.
const SLOT_SYNC_VERSION: u32 = 17;

/// The results of a check, as sentences that each name their remedy.
#[derive(Debug, Default)]
pub struct Findings {
    /// Settings that break a promise, or keep the pair from working.
    pub problems: Vec<String>,
    /// Settings that may be intended.
    pub warnings: Vec<String>,
}

/// Checks every database of `fenced`. If they are new on this host, none may be running. Needs root.
#[must_use]
pub fn check(fenced: &FenceConfig, is_new: bool) -> Findings {
    let mut all = Findings::default();
    for (data_dir, (ticket, options)) in levels(fenced) {
        let mut found = Findings::default();
        let result = blocking(async || check_one(data_dir, options, is_new, &mut found).await);
        found.problems.extend(result.err().map(|error| error.to_string()));
        let named = |text| format!("resource {ticket}: {text}");
        all.problems.extend(found.problems.into_iter().map(named));
        all.warnings.extend(found.warnings.into_iter().map(named));
    }
    all
}

/// Runs `work` on a thread of its own, since the caller's may belong to a runtime.
pub(crate) fn blocking<T: Send>(work: impl AsyncFnOnce() -> Result<T> + Send) -> Result<T> {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map_err(|error| Error::Blocked(format!("cannot create a runtime: {error}")))?.block_on(work())
    };
    std::thread::scope(|scope| scope.spawn(run).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// The major version of the server's programs, if it is new enough.
pub(crate) async fn major_version(layout: &Layout, owner: &Owner) -> Result<u32> {
    let version = program_output(layout, owner, "postgres", "--version".as_ref()).await?;
    let major = version
        .split(|c: char| !c.is_ascii_digit())
        .find_map(|digits| digits.parse().ok())
        .unwrap_or_default();
    supported(major)
}

pub(crate) fn supported(major: u32) -> Result<u32> {
    if major < VERSION_MIN {
        return Err(Error::Blocked(format!(
            "PostgreSQL {major} is too old: sitegate needs {VERSION_MIN} or later"
        )));
    }
    Ok(major)
}

async fn check_one(data_dir: &Path, options: &Options, is_new: bool, found: &mut Findings) -> Result<()> {
    found.problems.extend(read_password(&options.password_file).err().map(|error| error.to_string()));
    found.problems.extend(Unit::of(data_dir).and_then(|unit| unit.why_competing()));
    if is_new && State::of(data_dir).has_stray_primary()? {
        found.problems.push(
            "PostgreSQL is running, and would be killed until its ticket is granted: stop it".to_owned(),
        );
    }
    let owner = Owner::find(&options.owner)?;
    let layout = Layout::find(data_dir, options, &owner)?;
    let major = major_version(&layout, &owner).await?;
    found.warnings.extend(Tested::POSTGRESQL.note(&major.to_string()));
    let missing = ["psql", "pg_basebackup", "pg_rewind", "pg_controldata"]
        .into_iter()
        .map(|name| layout.bin_dir.join(name))
        .chain(options.clone_command.first().map(Into::into));
    found.problems.extend(
        missing
            .filter(|path| !path.is_file())
            .map(|path| format!("{} is missing: install it", path.display())),
    );
    if layout.config_file.starts_with(data_dir) {
        found.warnings.push(
            "postgresql.conf is in the data directory, so a rewind or base backup replaces it with the other site's: move it, and set `config-file`".to_owned(),
        );
        if !layout.config_file.exists() {
            return Ok(());
        }
    }
    let control = program_output(&layout, &owner, "pg_controldata", data_dir).await.map(Control);
    let has_checksums =
        control.ok().map(|it| it.field::<u32>("Data page checksum version").is_ok_and(|version| version > 0));
    for unmet in (Circumstances { major, is_synchronous: options.max_lag.is_none(), has_checksums })
        .unmet(&layout, &owner)
        .await?
    {
        if unmet.is_required { &mut found.problems } else { &mut found.warnings }.push(unmet.text);
    }
    check_recovery(&layout, &owner, major, found).await?;
    check_access(&layout, &owner, found).await
}

/// Checks for settings with which a standby would lose data, or never replay it.
async fn check_recovery(layout: &Layout, owner: &Owner, major: u32, found: &mut Findings) -> Result<()> {
    let setting = async |name| layout.setting(owner, name).await;
    if setting("wal_level").await? == "logical" {
        if major < SLOT_SYNC_VERSION {
            found.warnings.push(format!(
                "logical replication slots are lost in a move or failover: PostgreSQL copies them from version {SLOT_SYNC_VERSION} on"
            ));
        } else if setting("sync_replication_slots").await? != "on"
            || setting("hot_standby_feedback").await? != "on"
        {
            found.warnings.push(
                "logical replication slots are lost in a move or failover: set sync_replication_slots and hot_standby_feedback to on"
                    .to_owned(),
            );
        }
    }
    for name in RECOVERY_TARGETS {
        if !setting(name).await?.is_empty() {
            found.warnings.push(format!(
                "{name} is set, which only a restore needs: a standby with it is no failover target"
            ));
        }
    }
    Ok(())
}

/// Checks that the other site can connect. A tunnel or an included file may let it in, so these are only
/// warnings.
async fn check_access(layout: &Layout, owner: &Owner, found: &mut Findings) -> Result<()> {
    let file = layout.setting(owner, "hba_file").await?;
    let text = owner.act(|| fs::read(&file)).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    for database in ["replication", "postgres"] {
        if text.as_ref().is_ok_and(|text| !admits_remote(text, database)) {
            found.warnings.push(format!(
                "{file} does not let the other site in: add `hostssl {database} {NAME} ADDRESS scram-sha-256`"
            ));
        }
    }
    Ok(())
}

/// Whether a line of pg_hba.conf may admit the replication role from another host.
fn admits_remote(hba: &str, database: &str) -> bool {
    let has = |list: &str, name: &str| {
        list.split(',').any(|item| item.trim_matches('"') == name || item.starts_with(['@', '+', '/']))
    };
    hba.lines().any(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [kind, ..] if kind.starts_with("include") => true,
        [kind, databases, users, address, ..] if kind.starts_with("host") => {
            (has(databases, database) || (database != "replication" && has(databases, "all")))
                && (has(users, NAME) || has(users, "all"))
                && !["127.", "::1/", "localhost"].iter().any(|loopback| address.starts_with(loopback))
        }
        _ => false,
    })
}

pub(crate) async fn program_output(
    layout: &Layout,
    owner: &Owner,
    program: &'static str,
    argument: &Path,
) -> Result<String> {
    let mut command = owner.command(&layout.bin_dir.join(program));
    command.arg(argument);
    owner.output(program, command, QUICK_PROGRAM_WITHIN).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_line_for_other_hosts_admits_the_other_site() {
        let debian = "local all all peer\nhost all all 127.0.0.1/32 md5\nhost replication all ::1/128 md5\n#host all all all md5\n";
        let admits = |more: &str| {
            ["replication", "postgres"].map(|database| admits_remote(&format!("{debian}{more}"), database))
        };
        assert_eq!(admits(""), [false, false]);
        assert_eq!(admits("host all all 10.0.0.0/8 md5"), [false, true]);
        assert_eq!(admits("host replication other 10.0.0.0/8 md5"), [false, false]);
        assert_eq!(
            admits("hostssl\treplication,postgres sitegate lyon.example.net scram-sha-256\r\n"),
            [true, true]
        );
    }
}
