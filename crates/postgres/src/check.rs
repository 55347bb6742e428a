//! Whether this host's PostgreSQL is set up for failover: a part of `sitegate check` and `sitegate join`.

use std::fs;
use std::path::Path;
use std::process::Command;

use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::postgres::Options;

use crate::control::{Control, RECOVERY_TARGETS};
use crate::error::{Error, Result};
use crate::instance::{levels, read_password};
use crate::layout::{Layout, QUICK_PROGRAM_WITHIN, debian_cluster};
use crate::owner::Owner;
use crate::sql::NAME;
use crate::state::State;

/// The first version with the role `pg_checkpoint` and `pg_rewind --config-file`.
const VERSION_MIN: u32 = 15;
/// The first version whose standby copies logical slots.
const SLOT_SYNC_VERSION: u32 = 17;

/// A setting, whether a value will do, and the advice otherwise.
type Rule = (&'static str, fn(&str) -> bool, &'static str);

const RULES: [Rule; 9] = [
    ("wal_level", |value| value != "minimal", "set it to replica"),
    ("hot_standby", |value| value == "on", "set it to on"),
    ("fsync", |value| value == "on", "set it to on, or a power cut loses commits"),
    ("full_page_writes", |value| value == "on", "set it to on, which pg_rewind needs"),
    ("max_wal_senders", |value| value.parse().is_ok_and(|count: u32| count >= 3), "set it to 3 or more"),
    ("max_replication_slots", |value| value != "0", "set it to 1 or more"),
    (
        "max_slot_wal_keep_size",
        |value| value != "-1",
        "set a limit such as '10GB', or a lost standby fills the primary's disk",
    ),
    (
        "unix_socket_directories",
        |value| value.starts_with('/'),
        "name a directory, because sitegate connects through a socket",
    ),
    (
        "recovery_min_apply_delay",
        |value| value == "0",
        "set it to 0, because a promotion has to replay everything",
    ),
];
const SYNCHRONOUS: Rule = (
    "synchronous_commit",
    |value| matches!(value, "on" | "remote_apply"),
    "set it to on, or a failover loses commits",
);
const HINTS: Rule =
    ("wal_log_hints", |value| value == "on", "set it to on, which pg_rewind needs without data checksums");
const ALTER_SYSTEM: Rule = (
    "allow_alter_system",
    |value| value == "on",
    "set it to on, because sitegate switches replication with it",
);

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
        // The caller may be in a runtime of its own.
        let work = || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime
                .map_err(Error::file("check", data_dir))?
                .block_on(check_one(data_dir, options, is_new, &mut found))
        };
        let result = std::thread::scope(|scope| scope.spawn(work).join())
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        found.problems.extend(result.err().map(|error| error.to_string()));
        let named = |text| format!("resource {ticket}: {text}");
        all.problems.extend(found.problems.into_iter().map(named));
        all.warnings.extend(found.warnings.into_iter().map(named));
    }
    all
}

async fn check_one(data_dir: &Path, options: &Options, is_new: bool, found: &mut Findings) -> Result<()> {
    found.problems.extend(read_password(&options.password_file).err().map(|error| error.to_string()));
    found.problems.extend(competing_unit(data_dir));
    if is_new && State::of(data_dir).has_stray_primary()? {
        found.problems.push(
            "PostgreSQL is running, and would be killed until its ticket is granted: stop it".to_owned(),
        );
    }
    let owner = Owner::find(&options.owner)?;
    let layout = Layout::find(data_dir, options, &owner)?;
    let version = program_output(&layout, &owner, "postgres", "--version".as_ref()).await?;
    let major = version
        .split(|c: char| !c.is_ascii_digit())
        .find_map(|digits| digits.parse::<u32>().ok())
        .unwrap_or_default();
    if major < VERSION_MIN {
        return Err(Error::Blocked(format!(
            "PostgreSQL {major} is too old: sitegate needs {VERSION_MIN} or later"
        )));
    }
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
    let has_checksums = control.as_ref().is_ok_and(|control| {
        control.field::<u32>("Data page checksum version").is_ok_and(|version| version > 0)
    });
    let further =
        [(SYNCHRONOUS, options.max_lag.is_none()), (HINTS, !has_checksums), (ALTER_SYSTEM, major >= 17)];
    for (name, is_good, advice) in
        RULES.into_iter().chain(further.into_iter().filter_map(|(rule, applies)| applies.then_some(rule)))
    {
        let value = layout.setting(&owner, name).await?;
        // Whether the base backup will have checksums is not known yet.
        let list =
            if name == HINTS.0 && control.is_err() { &mut found.warnings } else { &mut found.problems };
        list.extend(
            (!is_good(&value))
                .then(|| format!("{name} is '{value}' in {}: {advice}", layout.config_file.display())),
        );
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
    // Both sizes are printed in megabytes.
    let megabytes = async |name| Ok::<u64, Error>(setting(name).await?.parse().unwrap_or_default());
    let needed = megabytes("max_wal_size").await?;
    if setting("restore_command").await?.is_empty() && megabytes("wal_keep_size").await? < needed {
        found.warnings.push(format!(
            "wal_keep_size is less than max_wal_size, so a former primary may need a base backup instead of a rewind: \
             set it to '{needed}MB', or use a WAL archive"
        ));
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
    let addresses = layout.setting(owner, "listen_addresses").await?;
    if addresses.split(',').all(|address| matches!(address.trim(), "" | "localhost" | "127.0.0.1" | "::1")) {
        found.warnings.push(format!(
            "listen_addresses is '{addresses}', so the other site cannot connect: add this host's address"
        ));
    }
    let file = layout.setting(owner, "hba_file").await?;
    let text = owner.act(|| fs::read(&file)).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    for database in ["replication", "postgres"] {
        if text.as_ref().is_ok_and(|text| !admits_remote(text, database)) {
            found.warnings.push(format!(
                "{file} does not let the other site in: add `host {database} {NAME} ADDRESS scram-sha-256`"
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

async fn program_output(
    layout: &Layout,
    owner: &Owner,
    program: &'static str,
    argument: &Path,
) -> Result<String> {
    let mut command = owner.command(&layout.bin_dir.join(program));
    command.arg(argument);
    owner.output(program, command, QUICK_PROGRAM_WITHIN).await
}

/// The distribution's unit, if it would start this server. After a crash, it would start it as a second
/// primary.
fn competing_unit(data_dir: &Path) -> Option<String> {
    const WHY: &str = "would start the server without its ticket";
    if let Some((version, name)) = debian_cluster(data_dir) {
        let unit = format!("postgresql@{version}-{name}.service");
        let start_conf = format!("/etc/postgresql/{version}/{name}/start.conf");
        let state = systemctl(&["is-enabled", &unit]);
        if state.trim() == "enabled" {
            return Some(format!("{unit} is enabled, and {WHY}: run `systemctl disable --now {unit}`"));
        }
        let is_auto = fs::read_to_string(&start_conf).map_or_else(
            |_| Path::new(&start_conf).with_file_name("postgresql.conf").exists(),
            |text| text.lines().any(|line| line.split('#').next().unwrap_or_default().trim() == "auto"),
        );
        if is_auto && state.trim() != "masked" {
            return Some(format!("{unit} {WHY}: write `disabled` into {start_conf}"));
        }
    }
    // Red Hat's and the PostgreSQL project's units name their directory in PGDATA.
    let enabled = systemctl(&["list-unit-files", "--state=enabled", "--no-legend", "postgresql*.service"]);
    let has_directory = |unit: &&str| {
        let variables = systemctl(&["show", "--value", "--property=Environment", unit]);
        variables
            .split_whitespace()
            .filter_map(|variable| variable.strip_prefix("PGDATA="))
            .any(|path| Path::new(path) == data_dir)
    };
    let unit = enabled.lines().filter_map(|line| line.split_whitespace().next()).find(has_directory)?;
    Some(format!("{unit} is enabled, and {WHY}: run `systemctl disable --now {unit}`"))
}

/// The output of `systemctl`; empty on a host without systemd.
fn systemctl(arguments: &[&str]) -> String {
    let output = Command::new("systemctl").args(arguments).output();
    output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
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
