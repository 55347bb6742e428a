//! The preparation of PostgreSQL (docs/postgresql.md, "Prepare PostgreSQL").

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use sitegate_backend::config::Config as FenceConfig;
use sitegate_host::modes::PUBLIC_FILE;
use sitegate_postgres::installation::{Cluster, Installation};

use super::block::{self, Place};
use super::message::Stage;
use super::plan::{Plan, SECRET, password};
use crate::systemctl::systemctl;

pub(super) fn plan(plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
    for server in Installation::all(fenced)? {
        let file = &server.options.password_file;
        plan.secret(
            &format!("the password {}", file.file_name().unwrap_or_default().display()),
            file,
            password,
        )?;
        let addresses = plan.addresses();
        let is_moved = must_move(plan, &server)? && !plan.is_in_use;
        // A configuration in the data directory comes with the base backup.
        if is_moved && server.config_file().starts_with(server.data_dir()) {
            plan.replaced.extend(fenced.resources.keys().map(ToString::to_string));
        } else if server.config_file().exists() {
            plan.note_port(&server.setting("port")?);
            let has_tls = configure(plan, &server)?;
            let line = |address: &std::net::IpAddr| {
                let (kind, bits) =
                    (if has_tls { "hostssl" } else { "host" }, if address.is_ipv4() { 32 } else { 128 });
                format!("{kind} replication,postgres sitegate {address}/{bits} scram-sha-256")
            };
            admit(plan, &server, &Vec::from_iter(addresses.iter().map(line)))?;
        }
        take_from_unit(plan, &server);
        if is_moved {
            move_aside(plan, server.data_dir())?;
        }
    }
    Ok(())
}

/// The index of the cluster whose data counts. Each has whether sitegate runs it already.
fn keeper(clusters: &[(Cluster, bool)]) -> Option<usize> {
    let rank = |index: &usize| {
        let (cluster, is_in_use) = clusters[*index];
        (!is_in_use, !cluster.has_tables, cluster.is_standby)
    };
    (0..clusters.len()).min_by_key(rank)
}

/// Whether this site has an empty cluster that is not the one whose data counts.
fn must_move(plan: &mut Plan<'_>, server: &Installation) -> io::Result<bool> {
    let directory = server.data_dir().display().to_string();
    let own = server.cluster()?;
    plan.reply.facts.clusters.extend(own.map(|cluster| (directory.clone(), (cluster, plan.is_in_use))));
    let found =
        plan.sites().iter().filter_map(|site| Some((&site.name, *site.facts.clusters.get(&directory)?)));
    let (sites, clusters): (Vec<_>, Vec<_>) = found.unzip();
    let Some(index) = keeper(&clusters) else { return Ok(false) };
    let (site, (kept, is_in_use)) = (sites[index], clusters[index]);
    if !is_in_use {
        plan.reply
            .notes
            .insert(format!("the data in {directory} at {site} counts, so grant its ticket to {site}"));
    }
    match own.filter(|own| own.system != kept.system) {
        Some(own) if own.has_tables && !plan.is_in_use => Err(io::Error::other(format!(
            "{directory} has tables both here and at {site}: stop one of the servers, and move its directory away"
        ))),
        other => Ok(other.is_some()),
    }
}

fn move_aside(plan: &mut Plan<'_>, data_dir: &Path) -> io::Result<()> {
    if data_dir.symlink_metadata()?.is_symlink()
        || data_dir.metadata()?.dev() != data_dir.join("..").metadata()?.dev()
    {
        return Err(io::Error::other(format!(
            "{} is a link or a mount point: stop its server, and empty it",
            data_dir.display()
        )));
    }
    let named = |number| PathBuf::from(format!("{}.unused-{number}", data_dir.display()));
    let to = (1..=u32::MAX).map(named).find(|path| !path.exists()).unwrap_or_default();
    let from = data_dir.to_owned();
    plan.step(
        Stage::Stop,
        format!("move {}, which has no tables, to {}", from.display(), to.display()),
        move || fs::rename(from, to),
    );
    Ok(())
}

/// Adds the settings that the server lacks. Returns whether it is going to offer TLS.
fn configure(plan: &mut Plan<'_>, server: &Installation) -> io::Result<bool> {
    let has_tls = server.setting("ssl")? == "on";
    if plan.is_in_use {
        return Ok(has_tls);
    }
    let mut settings = Vec::new();
    for unmet in server.unmet()? {
        let wanted = unmet.wanted.ok_or_else(|| io::Error::other(unmet.text))?;
        settings.push(format!("{} = '{wanted}'", unmet.name));
    }
    let main = server.config_file();
    if !has_tls {
        let (file, writer) = (main.with_file_name("sitegate.pem"), server.clone());
        let quoted = file.to_string_lossy().replace('\'', "''");
        settings.extend([
            "ssl = 'on'".to_owned(),
            format!("ssl_cert_file = '{quoted}'"),
            format!("ssl_key_file = '{quoted}'"),
        ]);
        plan.step(
            Stage::Configure,
            format!("write a certificate and its key to {}", file.display()),
            move || {
                let made =
                    rcgen::generate_simple_self_signed(["postgres".to_owned()]).map_err(io::Error::other)?;
                writer.write(&file, (made.cert.pem() + &made.signing_key.serialize_pem()).as_bytes(), SECRET)
            },
        );
    }
    let reads_directory = |line: &str| {
        line.split('#').next().unwrap_or_default().replace([' ', '\t', '='], "") == "include_dir'conf.d'"
    };
    let has_directory = String::from_utf8_lossy(&server.read(main)?).lines().any(reads_directory);
    let file = if has_directory { main.with_file_name("conf.d/sitegate.conf") } else { main.to_owned() };
    if !settings.is_empty() {
        let server = server.clone();
        plan.step(
            Stage::Configure,
            format!("set {} in {}", settings.join(", "), file.display()),
            move || server.write(&file, &block::with_settings(&server.read(&file)?, &settings), PUBLIC_FILE),
        );
    }
    Ok(true)
}

fn admit(plan: &mut Plan<'_>, server: &Installation, lines: &[String]) -> io::Result<()> {
    let file = PathBuf::from(server.setting("hba_file")?);
    let before = server.read(&file)?;
    let after = block::with(&before, lines, Place::Top);
    if after != before {
        let (server, is_in_use) = (server.clone(), plan.is_in_use);
        let addresses = Vec::from_iter(lines.iter().filter_map(|line| line.split(' ').nth(3))).join(", ");
        plan.step(
            Stage::Configure,
            format!("admit the role sitegate from {addresses} in {}", file.display()),
            move || {
                server.write(&file, &after, SECRET)?;
                if is_in_use { server.reload() } else { Ok(()) }
            },
        );
    }
    Ok(())
}

/// Removes the lines of [`admit`].
pub(crate) fn shut_out(server: &Installation) -> io::Result<()> {
    let file = PathBuf::from(server.setting("hba_file")?);
    server.write(&file, &block::with(&server.read(&file)?, &[], Place::Top), SECRET)
}

/// Keeps the distribution's unit from starting the server, and stops it.
fn take_from_unit(plan: &mut Plan<'_>, server: &Installation) {
    let unit = server.unit();
    if let Some(unit) = unit.clone().filter(|unit| unit.why_competing().is_some()) {
        let server = server.clone();
        plan.step(Stage::Configure, format!("disable {}", unit.name), move || {
            unit.start_conf.iter().try_for_each(|file| server.write(file, b"disabled\n", PUBLIC_FILE))?;
            systemctl(&["disable", "--", &unit.name]).and_then(|_| systemctl(&["daemon-reload"])).map(drop)
        });
    }
    if !plan.is_in_use && server.is_running() {
        let server = server.clone();
        plan.step(Stage::Stop, format!("stop PostgreSQL in {}", server.data_dir().display()), move || {
            // The unit may not be what has started the server.
            drop(unit.map(|unit| systemctl(&["stop", "--", &unit.name])));
            server.stop()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_counts_where_sitegate_runs_it_or_else_where_the_tables_are() {
        let cluster = |has_tables, is_standby| (Cluster { system: 1, has_tables, is_standby }, false);
        let (empty, primary, standby) = (cluster(false, false), cluster(true, false), cluster(true, true));
        for (clusters, expected) in [
            ([empty, empty], 0),
            ([empty, primary], 1),
            ([standby, primary], 1),
            ([primary, (empty.0, true)], 1),
        ] {
            assert_eq!(keeper(&clusters), Some(expected), "{clusters:?}");
        }
    }
}
