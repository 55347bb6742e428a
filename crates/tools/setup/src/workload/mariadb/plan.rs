//! The preparation of MariaDB (docs/mariadb.md, "Set up").

use std::io;
use std::path::{Path, PathBuf};

use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::replica::{MARIADB, Options};
use sitegate_host::few::few;
use sitegate_host::modes::PRIVATE_FILE;
use sitegate_host::tested::Tested;
use sitegate_replica::recipe::Server;
use sitegate_replica::recipe::mariadb::{OPTION_DIRECTORIES, SHARED_SETTINGS};

use super::server::{self, Running, Values};
use super::{accounts, tls};
use crate::changes::change::Change;
use crate::changes::host_file::HostFile;
use crate::changes::message::{Contents, Data, MariadbFacts, Product};
use crate::changes::plan::Plan;
use crate::changes::programs::require;
use crate::changes::record::Phase;
use crate::changes::ssh_access::{self, Access, Key};
use crate::rollout::installed::public_part;
use crate::systemctl::{systemctl, unit_of};
use crate::workload::replica::levels_of;
use crate::workload::unit::own;

/// The lines that a server needs, apart from those for the network. The recipe's `check` insists on most.
const SETTINGS: [&str; 8] = [
    "read_only",
    "skip_slave_start",
    "log_bin = binlog",
    "relay_log = relay",
    "log_slave_updates",
    "gtid_strict_mode",
    "sync_binlog = 1",
    "binlog_format = ROW",
];
/// With a binary log, only this lets an ordinary account create a trigger or a function.
const TRUST_CREATORS: &str = "log_bin_trust_function_creators";
/// For each of [`OPTION_DIRECTORIES`]: the file of settings, and the directory for certificates.
const LAYOUTS: [(&str, &str); 2] = [("60-sitegate.cnf", "/etc/mysql"), ("sitegate.cnf", "/etc/my.cnf.d")];
/// The file of settings if the user's files would override the usual one.
const LAST_FILE: &str = "zz-sitegate.cnf";
pub(crate) const UNIT: &str = "mariadb.service";
const PORT: &str = "3306";
pub(super) const ACCESS: Access =
    Access { key: Key::Fixed("/etc/sitegate/mariadb.key"), port_setting: "ssh-port", is_rsync: false };

pub(crate) fn plan(plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
    for (directory, options) in levels_of(fenced, MARIADB) {
        let version = server::installed_version()?;
        Tested::MARIADB.note(&version).into_iter().for_each(|note| plan.note(note));
        require(&[("mariadb", "mariadb-client"), ("openssl", "openssl")])?;
        require(&[("mariadb-backup", "mariadb-backup")]).unwrap_or_else(|why| plan.obstacle(why));
        accounts::share_password(plan, options)?;
        ssh_access::admit(plan, &ACCESS, directory, options).unwrap_or_else(|why| plan.obstacle(why));
        let configured = server::configured()?;
        for (name, why) in
            configured.iter().filter_map(|(name, value)| Some((name, why_forbidden(name, value)?)))
        {
            plan.obstacle(format!("remove {name} from MariaDB's configuration, because {why}"));
        }
        let running = if plan.is_gated { None } else { ask(plan, directory, options, &configured)? };
        let unit =
            running.as_ref().and_then(|it| unit_of(it.pid)).or_else(|| options.settings.get("unit").cloned());
        let unit = unit.unwrap_or_else(|| UNIT.to_owned());
        let values = running.as_ref().map_or(&configured, |it| &it.variables);
        plan.service().is_running = running.is_some();
        plan.service().mariadb = Some(facts(directory, values, &configured));
        plan.service().template.settings =
            configured.clone().into_iter().filter(|(name, value)| is_shared(name, value)).collect();
        let data = Data { version: Some(version), ..data(directory, running.as_ref(), &unit)? };
        plan.found(&data, Server::new(directory, options).original_flag(), PRIVATE_FILE);
        configure(plan, directory, options, &configured, running.as_ref())?;
        if !plan.is_gated {
            restart(plan, unit, running.is_some())?;
        }
    }
    Ok(())
}

/// The two files that may have sitegate's settings, and the directory for certificates.
pub(crate) fn layout() -> Option<([PathBuf; 2], &'static Path)> {
    let (directory, (usual, certificates)) =
        OPTION_DIRECTORIES.iter().map(Path::new).zip(LAYOUTS).find(|(it, _)| it.is_dir())?;
    Some(([usual, LAST_FILE].map(|name| directory.join(name)), Path::new(certificates)))
}

/// A file of the user's that makes the server start read-only.
pub(super) fn own_read_only() -> Option<PathBuf> {
    let folders = OPTION_DIRECTORIES.iter().copied().chain(["/etc/mysql/conf.d"]);
    let files =
        folders.filter_map(|it| Path::new(it).read_dir().ok()).flatten().flatten().map(|it| it.path());
    let is_users = |file: &PathBuf| {
        file.extension().is_some_and(|it| it == "cnf") && !file.to_string_lossy().contains("sitegate")
    };
    files.filter(is_users).find(|file| server::configured_in(file).is_ok_and(|it| is_on(&it, "read_only")))
}

/// Logs in to the server if it runs, and fails unless `directory` is its data directory.
fn ask(
    plan: &mut Plan<'_>,
    directory: &Path,
    options: &Options,
    configured: &Values,
) -> io::Result<Option<Running>> {
    let socket = options.settings.get("socket").or(configured.get("socket"));
    if let Some(socket) =
        socket.filter(|_| server::of_client().is_ok_and(|client| client.get("socket") != socket))
    {
        plan.set_key("socket", socket);
    }
    let running = Running::ask(directory, socket.map(String::as_str))?;
    let used = running.as_ref().and_then(|it| it.variables.get("datadir")).map(PathBuf::from);
    let used = used.or_else(server::data_directory);
    let used = used.ok_or_else(|| {
        io::Error::other("cannot tell where MariaDB's data is: set datadir in its configuration")
    })?;
    if used.canonicalize().ok() != directory.canonicalize().ok() {
        let used = used.display();
        return Err(io::Error::other(format!(
            "MariaDB's data is in {used}: pass that directory to --mariadb, and use it at both sites"
        )));
    }
    Ok(running)
}

fn facts(directory: &Path, values: &Values, configured: &Values) -> MariadbFacts {
    let certificates =
        |name| configured.get(name).map(|file| public_part(&directory.join(file))).unwrap_or_default();
    MariadbFacts {
        // With `skip_networking`, the server reports 0.
        port: values
            .get("port")
            .filter(|port| *port != "0")
            .or(configured.get("port"))
            .map_or(PORT, String::as_str)
            .to_owned(),
        certificate: certificates("ssl_cert"),
        authority: certificates("ssl_ca"),
        allows_triggers: !is_on(values, "log_bin") || is_on(values, TRUST_CREATORS),
    }
}

fn data(directory: &Path, running: Option<&Running>, unit: &str) -> io::Result<Data> {
    if !directory.is_dir() {
        return Err(io::Error::other(format!("{} is missing: start MariaDB once", directory.display())));
    }
    let contents = match running.map_or_else(|| server::has_table_files(directory), |it| Ok(it.has_tables))? {
        false => Contents::Empty,
        true if running.is_none() && own::is_masked(unit) => Contents::Retired,
        true => Contents::Filled,
    };
    Ok(Data {
        product: Product::Mariadb,
        directory: directory.display().to_string(),
        contents,
        version: None,
        identity: running.and_then(|it| it.variables.get("server_id").cloned()),
        follows: running.and_then(|it| it.follows.clone()),
    })
}

fn configure(
    plan: &mut Plan<'_>,
    directory: &Path,
    options: &Options,
    configured: &Values,
    running: Option<&Running>,
) -> io::Result<()> {
    let ([usual, last], certificates) =
        layout().ok_or_else(|| io::Error::other("MariaDB has no directory for settings"))?;
    let for_tls = tls::certify(plan, certificates, configured, directory, options)?;
    if plan.is_gated {
        return Ok(());
    }
    let here = &plan.request.site;
    let servers = Vec::from_iter(
        plan.sites()
            .iter()
            .filter_map(|site| Some((&site.name, site.facts.services.get(&plan.ticket)?.mariadb.as_ref()?))),
    );
    for (_, peer) in servers.iter().filter(|(site, _)| *site != here) {
        plan.note_port(&peer.port);
        if peer.port != PORT {
            plan.set_key("port", &peer.port);
        }
    }
    let is_source =
        |site: &String| plan.request.sources.get(&plan.ticket).map_or(site != here, |it| it.site == *site);
    let mut inherited = plan.template().map(|(_, it)| it.settings.clone()).unwrap_or_default();
    let wanted = Values::from_iter(configured.clone().into_iter().chain(inherited.clone()));
    inherited.retain(|name, value| configured.get(name) != Some(value));
    let allows_triggers = servers.iter().any(|(site, it)| is_source(site) && it.allows_triggers);
    let lacking = [unmet(&wanted, allows_triggers), for_tls].concat();
    note_costs(plan, &lacking, running);
    if let Some(file) = own_read_only() {
        plan.note(format!(
            "{} at {here} sets read_only, which you have to remove before a hand-back there",
            file.display()
        ));
    }
    let later = server::configured_after(&usual)?;
    let is_overridden = last.exists()
        || lacking
            .iter()
            .filter_map(|line| line.split(' ').next())
            .chain(inherited.keys().map(String::as_str))
            .any(|name| later.contains_key(name));
    let file = HostFile::of_root(if is_overridden { last } else { usual });
    plan.set(Phase::Inherit, file.clone(), Some("[mariadbd]"), inherited.iter().map(line).collect());
    plan.set(Phase::Restrict, file, Some("[mariadbd]"), lacking);
    Ok(())
}

fn note_costs(plan: &mut Plan<'_>, lacking: &[String], running: Option<&Running>) {
    let adds = |name| lacking.iter().any(|line| line.starts_with(name));
    plan.note(
        "MariaDB gets the accounts sitegate_agent@localhost, with all privileges, and sitegate@%, which can read all data over TLS. \
         Their passwords are random, never expire, and are exempt from any password policy",
    );
    if adds(TRUST_CREATORS) {
        plan.note(format!(
            "{TRUST_CREATORS} lets accounts go on creating triggers and functions without SUPER"
        ));
    }
    let accounts = few(running.iter().flat_map(|it| &it.remote_accounts));
    if (adds("bind_address") || adds("skip_networking")) && !accounts.is_empty() {
        plan.note(format!(
            "MariaDB at {} begins to listen on the network, which makes these accounts reachable: {accounts}",
            plan.request.site
        ));
    }
}

fn restart(plan: &mut Plan<'_>, unit: String, was_running: bool) -> io::Result<()> {
    if !own::usable(plan, &unit)?.is_active && was_running {
        plan.obstacle(format!("MariaDB was not started by {unit}: restart it through that unit"));
    }
    if unit != UNIT {
        plan.set_key("unit", &unit);
    }
    plan.step(Phase::Stop, format!("restart {unit}, which is then read-only"), move |host| {
        host.announce(Change::Mariadb { unit: unit.clone(), was_running })?;
        systemctl(&["restart", "--job-mode=ignore-dependencies", "--", &unit]).map(drop)
    });
    Ok(())
}

/// Whether an option is part of the template. A named time zone needs tables that a fresh server lacks.
fn is_shared(name: &str, value: &str) -> bool {
    let mut shared =
        SHARED_SETTINGS.split(' ').chain(["event_scheduler", "expire_logs_days", "transaction_isolation"]);
    name != TRUST_CREATORS && shared.any(|it| it == name)
        || name == "default_time_zone" && value.starts_with(['+', '-'])
}

/// A line of an option file. Without a value, an option is a switch or an empty list.
fn line((name, value): (&String, &String)) -> String {
    let is_list = ["sql_mode", "old_mode", "character_set_collations"].contains(&name.as_str());
    if value.is_empty() && !is_list { name.clone() } else { format!("{name} = \"{value}\"") }
}

fn is_on(values: &Values, name: &str) -> bool {
    values.get(name).is_some_and(|value| !["0", "off", "false"].contains(&value.to_lowercase().as_str()))
}

/// The lines that `configured` lacks. A user's own names of logs and format stay.
fn unmet(configured: &Values, allows_triggers: bool) -> Vec<String> {
    let is_met = |line: &&str| match line.split_once(" = ").unwrap_or((line, "")) {
        (name @ "sync_binlog", wanted) => configured.get(name).is_some_and(|value| value == wanted),
        (name, _) => is_on(configured, name),
    };
    let is_loopback = |address: &str| ["127.0.0.1", "::1", "localhost"].contains(&address.trim());
    let is_local = configured.get("bind_address").is_some_and(|it| it.split(',').all(is_loopback));
    let network = [
        is_local.then_some("bind_address = *"),
        is_on(configured, "skip_networking").then_some("skip_networking = 0"),
    ];
    let others =
        SETTINGS.into_iter().chain(allows_triggers.then_some(TRUST_CREATORS)).filter(|line| !is_met(line));
    network.into_iter().flatten().chain(others).map(str::to_owned).collect()
}

/// Why the recipe's `check` would refuse an option. That verb can run only after the changes.
fn why_forbidden(name: &str, value: &str) -> Option<&'static str> {
    let plain = name.trim_start_matches("loose_");
    let is_filter = matches!(
        Vec::from_iter(plain.split('_'))[..],
        ["binlog" | "replicate", .., "do" | "ignore" | "rewrite", "db" | "table"]
    );
    let skips_errors = plain == "slave_skip_errors" && !value.eq_ignore_ascii_case("off");
    match name {
        "innodb_flush_log_at_trx_commit" if ["0", "2"].contains(&value) => {
            Some("a crash would lose acknowledged commits")
        }
        _ if name.starts_with("rpl_semi_sync") || name == "init_rpl_role" => Some("the agent has to set it"),
        _ if (is_filter || skips_errors) && !value.is_empty() => Some("the standby would miss commits"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::mariadb::server::parse;

    #[test]
    fn only_lacking_settings_are_added() {
        let printed = "--bind-address=0.0.0.0\n--log-bin=mine\n--relay_log=own\n--read-only\n--read_only=OFF\n--sync_binlog=100\n\
                       --binlog_format=MIXED\n--gtid-strict-mode=1\n--log_slave_updates\n--skip-slave-start\n";
        assert_eq!(unmet(&parse(printed), false), ["read_only", "sync_binlog = 1"]);
    }

    #[test]
    fn every_setting_that_the_recipe_refuses_is_listed() {
        let printed = "--innodb-flush-log-at-trx-commit=2\n--loose-replicate-wild-do-table=a.%\n--rpl_semi_sync_master_enabled\n\
                       --binlog-do-db=\n--slave-skip-errors=OFF\n--binlog-format=ROW\n";
        assert_eq!(
            Vec::from_iter(parse(printed).iter().filter_map(|(name, value)| why_forbidden(name, value)))
                .len(),
            3
        );
    }

    #[test]
    fn manual_and_recipe_name_the_same_settings() {
        let manual = include_str!("../../../../../../docs/mariadb.md").split("[mariadbd]\n").nth(1).unwrap();
        let shown = manual
            .lines()
            .take_while(|line| !line.starts_with("ssl_"))
            .map(|line| line.split('#').next().unwrap().trim());
        assert_eq!(Vec::from_iter(shown), unmet(&parse("--bind-address=127.0.0.1"), true));

        let recipe =
            include_str!("../../../../../../conf/recipes/mariadb").split("for wanted in ").nth(1).unwrap();
        for wanted in recipe.split(" ssl-ca;").next().unwrap().split(' ') {
            let wanted = wanted.replace('-', "_").replace('=', " = ");
            assert!(SETTINGS.iter().any(|line| line.starts_with(&wanted)), "{wanted}");
        }
    }
}
