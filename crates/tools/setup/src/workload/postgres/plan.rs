//! The preparation of PostgreSQL (docs/postgresql.md, "Prepare PostgreSQL").

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use sitegate_backend::config::Config as FenceConfig;
use sitegate_fence::backends::systemd::drop_in::UNITS;
use sitegate_host::few::few;
use sitegate_host::modes::{PRIVATE_FILE, PUBLIC_FILE};
use sitegate_postgres::installation::{Installation, Running};
use sitegate_postgres::tls::{CERTIFICATE_FILE, new_certificate};

use super::{successor, template};
use crate::changes::block::{self, Place};
use crate::changes::change::Change;
use crate::changes::host_file::HostFile;
use crate::changes::message::{Contents, Data, Occasion, Product};
use crate::changes::plan::Plan;
use crate::changes::programs::password;
use crate::changes::record::Phase;
use crate::systemctl::{UnitState, show, systemctl, unit_of};
use crate::workload::unit::own;

/// The file that is added beside postgresql.conf.
pub(crate) const SETTINGS_FILE: &str = "conf.d/sitegate.conf";
/// Unlike a mask, a condition that fails still satisfies `Requires=`. `packaging/services` knows the first words.
const DROP_IN: &str = "# Written by sitegate: it runs this server itself, so a start of the unit does nothing.\n\
                       [Unit]\nConditionPathExists=!/\n";

pub(crate) fn plan(plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
    let servers = if plan.is_gated {
        Installation::all(fenced)?.into_iter().map(|server| (server, None)).collect()
    } else {
        Installation::ask_all(fenced)?
    };
    for (server, running) in servers {
        let options = &server.options;
        let file = &options.password_file;
        plan.secret(
            &format!("the password {}", file.file_name().unwrap_or_default().display()),
            file,
            false,
            password,
        )?;
        for (name, path) in [("bin-dir", &options.bin_dir), ("config-file", &options.config_file)] {
            path.iter().for_each(|path| plan.set_key(name, &path.display()));
        }
        server.untested().into_iter().for_each(|note| plan.note(note));
        let data = data(&server)?;
        plan.service().is_running = running.is_some();
        if running.is_none()
            && plan.request.occasion == Occasion::HandedBack
            && plan.request.sources.get(&plan.ticket).is_some_and(|it| it.site == plan.request.site)
        {
            plan.obstacle("PostgreSQL does not run on its former port: start the server whose data counts");
        }
        successor::plan(plan, &server, running.is_some() && data.contents == Contents::Filled)?;
        plan.found(&data, server.original_flag(), PUBLIC_FILE);
        let addresses = plan.addresses();
        if server.config_file().exists() {
            plan.note_port(
                &running.as_ref().map_or_else(|| server.setting("port"), |it| Ok(it.port.clone()))?,
            );
            template::offer(plan, &server, running.as_ref())?;
            template::take_rules(plan, &server)?;
            if !plan.is_gated {
                configure(plan, &server, &running.clone().unwrap_or_default())?;
            }
            admit(plan, &server, &Vec::from_iter(addresses))?;
        } else if data.contents != Contents::Missing {
            plan.obstacle(format!(
                "{} is missing: start the server, so that it can name its files",
                server.config_file().display()
            ));
        } else if plan.moves.0.is_empty() && !server.data_dir().parent().is_some_and(Path::exists) {
            plan.note(format!(
                "{} gets no copy until the parent of {} exists there",
                plan.request.site, data.directory
            ));
        }
        if !plan.is_gated {
            take_from_unit(plan, server, running.as_ref(), &data)?;
        }
    }
    Ok(())
}

pub(crate) fn file(server: &Installation, path: impl Into<PathBuf>) -> HostFile {
    HostFile::of(&server.options.owner, path)
}

fn data(server: &Installation) -> io::Result<Data> {
    let cluster = server.cluster()?;
    Ok(Data {
        product: Product::Postgres,
        directory: server.data_dir().display().to_string(),
        contents: cluster
            .map_or(Contents::Missing, |it| if it.has_tables { Contents::Filled } else { Contents::Empty }),
        // Without a cluster, the programs are chosen again after the base backup.
        version: cluster.and(Some(server.version()?.to_string())),
        identity: cluster.map(|it| it.system.to_string()),
        follows: cluster.filter(|it| it.is_standby).map(|it| it.system.to_string()),
    })
}

/// Adds the settings that the server lacks.
fn configure(plan: &mut Plan<'_>, server: &Installation, running: &Running) -> io::Result<()> {
    let main = server.config_file();
    let mut settings = BTreeMap::new();
    for unmet in server.unmet()? {
        let is_altered = running.files.get(unmet.name).is_some_and(|it| it.ends_with("postgresql.auto.conf"));
        match unmet.wanted {
            Some(wanted) if is_altered => {
                plan.obstacle(format!(
                    "ALTER SYSTEM overrides the configuration: run `ALTER SYSTEM SET {} = '{wanted}'`",
                    unmet.name
                ));
            }
            Some(wanted) => drop(settings.insert(unmet.name, wanted)),
            None => plan.obstacle(unmet.text),
        }
    }
    // An upgraded cluster may still use the old one's file, which is deleted with that.
    let used = PathBuf::from(server.setting("ssl_cert_file")?);
    let is_borrowed =
        used.is_absolute() && used.ends_with(CERTIFICATE_FILE) && used.parent() != main.parent();
    if is_borrowed || server.setting("ssl")? != "on" && !running.from_start.contains_key("ssl") {
        let certificate = file(server, main.with_file_name(CERTIFICATE_FILE));
        let path = certificate.path.display().to_string();
        plan.step(Phase::Configure, format!("write a certificate and its key to {path}"), move |host| {
            host.write(&certificate, new_certificate()?.as_bytes(), PRIVATE_FILE)
        });
        settings.extend([("ssl", "on".to_owned()), ("ssl_cert_file", path.clone()), ("ssl_key_file", path)]);
    }
    for (name, value) in &running.from_start {
        if server.setting(name)? != *value && !Installation::has_rule_for(name) {
            settings.insert(name, value.clone());
        }
    }
    note_costs(plan, server, running, settings.contains_key("listen_addresses"));

    let inherited = template::lacking_settings(plan, server);
    settings.retain(|name, _| !inherited.contains_key(name));
    let reads_directory = |line: &str| {
        line.split('#').next().unwrap_or_default().replace([' ', '\t', '='], "") == "include_dir'conf.d'"
    };
    // The end of the main file overrides every other file.
    let has_own_file = settings.keys().all(|name| !running.files.contains_key(*name))
        && file(server, main).text()?.lines().any(reads_directory);
    let target =
        file(server, if has_own_file { main.with_file_name(SETTINGS_FILE) } else { main.to_owned() });
    let line = |(name, value): (&str, String)| {
        format!("{name} = '{}'", value.replace('\\', "\\\\").replace('\'', "''"))
    };
    let lines = Vec::from_iter(settings.into_iter().map(line));
    plan.set(Phase::Configure, target, None, lines);
    if let Some((source, _)) = plan.template().filter(|_| !inherited.is_empty()) {
        // The values may hold passwords.
        let what = format!("set {} as at {source}, in", Vec::from_iter(inherited.keys().copied()).join(", "));
        let lines =
            format!("\n# As at {source}.\n{}\n", Vec::from_iter(inherited.into_iter().map(line)).join("\n"));
        let main = file(server, main);
        plan.step(Phase::Inherit, format!("{what} {}", main.path.display()), move |host| {
            host.write(&main, &[main.read()?.unwrap_or_default(), lines.into_bytes()].concat(), PUBLIC_FILE)
        });
    }
    Ok(())
}

fn note_costs(plan: &mut Plan<'_>, server: &Installation, running: &Running, opens_port: bool) {
    let site = &plan.request.site;
    plan.note("PostgreSQL gets the role sitegate, with which the other site can replicate, and read all of the server's files");
    if opens_port && !running.remote_users.is_empty() {
        let users = few(running.remote_users.iter());
        plan.note(format!(
            "PostgreSQL at {site} begins to listen on the network, where pg_hba.conf admits {users}"
        ));
    }
    if let Some(names) = server.own_synchronous_standbys() {
        plan.note(format!(
            "sitegate overrides synchronous_standby_names = '{names}' at {site}, also after a hand-back, so commits no longer wait for those"
        ));
    }
    let unlogged = server.unlogged_tables(running);
    if !unlogged.is_empty() {
        plan.note(format!("every move or failover empties the unlogged tables: {}", few(unlogged.iter())));
    }
}

fn admit(plan: &mut Plan<'_>, server: &Installation, addresses: &[IpAddr]) -> io::Result<()> {
    let kind = if !plan.is_gated || server.setting("ssl")? == "on" { "hostssl" } else { "host" };
    let networks =
        Vec::from_iter(addresses.iter().map(|it| format!("{it}/{}", if it.is_ipv4() { 32 } else { 128 })));
    let lines = Vec::from_iter(
        networks.iter().map(|it| format!("{kind} replication,postgres sitegate {it} scram-sha-256")),
    );
    let rules = file(server, server.setting("hba_file")?);
    if block::lines(rules.text()?.as_bytes()) != lines {
        let (server, is_gated, addresses) = (server.clone(), plan.is_gated, addresses.to_vec());
        let text =
            format!("admit the role sitegate from {} in {}", networks.join(", "), rules.path.display());
        plan.step(Phase::Configure, text, move |host| {
            host.edit_block(&rules, Place::Top, PRIVATE_FILE, |_| lines.clone())?;
            if is_gated && server.is_running() {
                server.reload()?;
                if let Err(error) = server.dismiss_all_but(&addresses) {
                    sitegate_host::errln!(
                        "warning: a former host may still be connected to PostgreSQL: {error}"
                    );
                }
            }
            Ok(())
        });
    }
    Ok(())
}

/// Keeps the server's unit from starting it, and stops it.
fn take_from_unit(
    plan: &mut Plan<'_>,
    server: Installation,
    running: Option<&Running>,
    data: &Data,
) -> io::Result<()> {
    let packaged = server.unit();
    if let Some(path) =
        packaged.as_ref().filter(|it| it.why_competing().is_some()).and_then(|it| it.start_conf.as_ref())
    {
        plan.write(
            Phase::Disable,
            "disable the cluster in",
            file(&server, path),
            "disabled\n".to_owned(),
            PUBLIC_FILE,
        )?;
    }
    let unit = running.and_then(|it| unit_of(it.pid)).or(packaged.map(|it| it.name));
    if let Some(unit) = &unit {
        if own::is_masked(unit) {
            own::usable(plan, unit)?;
        }
        own::disable(plan, unit, &UnitState::of(unit)?);
        let drop_in = HostFile::of_root(format!("{UNITS}/{unit}.d/sitegate-postgres.conf"));
        plan.write(
            Phase::Restrict,
            &format!("keep {unit} from starting the server, with"),
            drop_in,
            DROP_IN.to_owned(),
            PUBLIC_FILE,
        )?;
        for other in show(unit, "BoundBy,RequisiteOf")? {
            plan.obstacle(format!(
                "{other} runs only while {unit} is active: replace its BindsTo= or Requisite= by Requires="
            ));
        }
    }
    let (was_running, was_primary) = (running.is_some(), data.identity.is_some() && data.follows.is_none());
    let text = if was_running { format!("stop PostgreSQL in {}", data.directory) } else { String::new() };
    plan.step(Phase::Stop, text, move |host| {
        host.announce(Change::Postgres {
            unit: unit.clone(),
            was_running,
            was_primary,
            settings: server.replaced_settings()?,
        })?;
        // Nothing would start the units again that require this one, and have no ticket.
        if let Some(unit) = unit.filter(|unit| UnitState::of(unit).is_ok_and(|it| it.is_active)) {
            systemctl(&["stop", "--job-mode=ignore-dependencies", "--", &unit])?;
        }
        server.stop()
    });
    Ok(())
}
