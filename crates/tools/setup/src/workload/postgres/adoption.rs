//! The adoption of PostgreSQL, and its hand-back.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use sitegate_backend::config::Config as FenceConfig;
use sitegate_host::errln;
use sitegate_host::modes::PUBLIC_FILE;
use sitegate_postgres::installation::{Installation, Unit, locate};
use sitegate_postgres::tls::CERTIFICATE_FILE;

use super::plan::{self, SETTINGS_FILE, file};
use crate::changes::change::Change;
use crate::changes::leftovers::{remove_lines, remove_with_certificates};
use crate::changes::plan::Plan;
use crate::systemctl::{start_unit, systemctl};
use crate::workload::adoptable::{Adoptable, BootUnits, Expected, LastLease, Service};
use crate::workload::unit::own;

/// How long a started server may refuse sessions, and a commit may wait for a standby of the user's to connect.
const READY_WITHIN: Duration = Duration::from_secs(20);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);

pub(crate) struct Postgres;

impl Adoptable for Postgres {
    fn drivers(&self) -> &'static [&'static str] {
        &["postgres"]
    }

    fn plan(&self, plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
        plan::plan(plan, fenced)
    }

    fn locate(&self, fenced: &FenceConfig, port: &str) -> Option<(PathBuf, Option<PathBuf>)> {
        locate(fenced, port)
    }

    fn port(&self, fenced: &FenceConfig) -> Option<String> {
        Installation::all(fenced).ok()?.first()?.setting("port").ok()
    }

    fn version_in(&self, directory: &Path) -> Option<String> {
        std::fs::read_to_string(directory.join("PG_VERSION"))
            .ok()
            .filter(|it| it.trim().parse::<u8>().is_ok())
    }

    fn credentials(&self, fenced: &FenceConfig) -> io::Result<Vec<PathBuf>> {
        Ok(Installation::all(fenced)?.into_iter().map(|it| it.options.password_file).collect())
    }

    fn has_copied_settings(&self, service: &Service<'_>) -> bool {
        Installation::all(service.fenced).unwrap_or_default().iter().any(|server| {
            let folder = server.config_file().with_file_name("");
            let mut edited = service
                .changes
                .iter()
                .filter(|it| matches!(it, Change::Lines { .. }))
                .filter_map(Change::path);
            folder.starts_with(server.data_dir()) || edited.any(|path| !path.starts_with(&folder))
        })
    }

    fn remove_settings(&self, fenced: &FenceConfig) -> io::Result<()> {
        for server in Installation::all(fenced)?.iter().filter(|it| it.config_file().exists()) {
            let beside = |name| file(server, server.config_file().with_file_name(name));
            remove_lines(&file(server, server.setting("hba_file")?), |_| true)?;
            for settings in [beside(SETTINGS_FILE), file(server, server.config_file())] {
                remove_with_certificates(&settings, &[beside(CERTIFICATE_FILE)])?;
            }
        }
        Ok(())
    }

    fn forget(&self, fenced: &FenceConfig) -> io::Result<()> {
        Installation::all(fenced)?.iter().try_for_each(Installation::let_go)
    }

    fn begin_undo(&self, change: &Change, fenced: &FenceConfig, was_gated: bool) -> io::Result<()> {
        let (Change::Postgres { was_primary, settings, .. }, true) = (change, was_gated) else {
            return Ok(());
        };
        Installation::all(fenced)?.iter().try_for_each(|server| {
            let_go(server, *was_primary)?;
            server.restore_settings(settings)
        })
    }

    fn finish_undo(&self, change: &Change, fenced: &FenceConfig, was_gated: bool) -> io::Result<()> {
        let Change::Postgres { unit, was_running: true, was_primary, .. } = change else { return Ok(()) };
        for server in Installation::all(fenced)? {
            if !server.is_running() {
                unit.as_ref().map_or_else(|| server.start(""), |unit| start_unit("restart", unit))?;
            }
            (was_gated && *was_primary).then(|| once_ready(|| server.make_ordinary())).transpose()?;
        }
        Ok(())
    }

    fn reload(&self, fenced: &FenceConfig) -> io::Result<()> {
        Installation::all(fenced)?.iter().try_for_each(Installation::reload)
    }

    fn survey_hand_back(&self, service: &Service<'_>) -> io::Result<Vec<String>> {
        let mut changes = Vec::new();
        for server in Installation::all(service.fenced)? {
            let unit = recorded_unit(service).or(server.unit().map(|it| it.name));
            let unit = unit
                .ok_or_else(|| io::Error::other(format!("no unit starts {}", server.data_dir().display())))?;
            changes.push(format!("restart PostgreSQL through {unit}, and drop its role sitegate"));
            changes.extend(server.own_synchronous_standbys().map(|names| {
                format!("override synchronous_standby_names = '{names}' in postgresql.auto.conf, because no standby follows")
            }));
        }
        Ok(changes)
    }

    fn begin_hand_back(&self, service: &Service<'_>, is_holder: bool) -> io::Result<()> {
        for server in Installation::all(service.fenced)? {
            let_go(&server, is_holder)?;
            if is_holder && server.own_synchronous_standbys().is_some() {
                server.wait_for_no_standby()?;
            }
        }
        Ok(())
    }

    fn finish_hand_back(&self, service: &Service<'_>, lease: Option<LastLease<'_>>) -> io::Result<()> {
        for server in Installation::all(service.fenced)? {
            hand_back(&server, recorded_unit(service), lease.is_some())?;
            lease.map(|_| once_ready(|| server.make_ordinary())).transpose()?;
        }
        Ok(())
    }

    fn list_boot_units(&self, service: &Service<'_>, units: &mut BootUnits) -> io::Result<()> {
        let packaged = Installation::all(service.fenced)?.into_iter().filter_map(|it| Some(it.unit()?.name));
        units.own.extend(packaged.chain(recorded_unit(service)));
        Ok(())
    }

    fn tend(&self, fenced: &FenceConfig) {
        for server in Installation::all(fenced).unwrap_or_default() {
            // Ignore a failure: a restore may still be running.
            let _ = server.stop_waiting_for_standby();
        }
    }

    fn stop(&self, service: &Service<'_>) -> io::Result<()> {
        for server in Installation::all(service.fenced)? {
            match server.unit() {
                Some(Unit { name, start_conf: Some(path) }) => {
                    let disabled = file(&server, path).write(b"disabled\n", PUBLIC_FILE);
                    systemctl(&["stop", "--", &name]).and(disabled)?;
                }
                packaged => recorded_unit(service)
                    .or(packaged.map(|it| it.name))
                    .iter()
                    .try_for_each(|it| own::shut_off(it))?,
            }
            server.stop()?;
        }
        Ok(())
    }

    fn fence(&self, fenced: &FenceConfig) -> io::Result<()> {
        Installation::all(fenced)?.iter().try_for_each(Installation::fence)
    }

    fn prove(&self, service: &Service<'_>, expected: Expected) -> io::Result<()> {
        let has_served =
            |it: &Change| matches!(it, Change::Postgres { was_running: true, was_primary: true, .. });
        if expected == Expected::AsBefore && !service.changes.iter().any(has_served) {
            return Ok(());
        }
        Installation::all(service.fenced)?.iter().try_for_each(|server| {
            once_ready(|| server.try_commit(READY_WITHIN))
                .map_err(|error| io::Error::other(format!("PostgreSQL takes no write: {error}")))
        })
    }
}

/// Stops the server, and removes what the agent has added. The user's own settings may allow no slot or no session in
/// recovery, so a primary is made ordinary now if it can be.
fn let_go(server: &Installation, is_primary: bool) -> io::Result<()> {
    server.let_go()?;
    if is_primary {
        // This is repeated once the server runs under its own unit.
        let _ = server.make_ordinary_offline();
    }
    Ok(())
}

/// Repeats `work` for a while, because a unit may count as started before its server admits sessions.
fn once_ready(work: impl Fn() -> io::Result<()>) -> io::Result<()> {
    let until = Instant::now() + READY_WITHIN;
    loop {
        match work() {
            Err(_) if Instant::now() < until => std::thread::sleep(ASK_AGAIN_AFTER),
            result => return result,
        }
    }
}

/// The unit that ran the server before sitegate.
fn recorded_unit(service: &Service<'_>) -> Option<String> {
    service
        .changes
        .iter()
        .rev()
        .find_map(|it| if let Change::Postgres { unit, .. } = it { unit.clone() } else { None })
}

fn hand_back(server: &Installation, recorded: Option<String>, is_holder: bool) -> io::Result<()> {
    let packaged = server.unit().filter(|it| {
        recorded.as_ref().is_none_or(|unit| *unit == it.name || unit.starts_with("postgresql@"))
    });
    match packaged.as_ref().and_then(|unit| Some((unit, unit.start_conf.as_ref()?))) {
        // start.conf stays `disabled`.
        Some(_) if !is_holder => {}
        Some((unit, path)) => {
            if unit.why_competing().is_none() {
                file(server, path).write(b"auto\n", PUBLIC_FILE)?;
            }
            systemctl(&["enable", "postgresql.service"])?;
            start_unit("restart", &unit.name)?;
            errln!("enabled and started {}", unit.name);
        }
        None => recorded
            .or(packaged.map(|it| it.name))
            .iter()
            .try_for_each(|unit| own::hand_back(unit, is_holder))?,
    }
    Ok(())
}
