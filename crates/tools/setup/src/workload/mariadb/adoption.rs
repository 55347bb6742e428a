//! The adoption of MariaDB, and the part of its hand-back that is not in the recipe.

use std::io;
use std::path::PathBuf;

use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::replica::MARIADB;
use sitegate_host::errln;

use super::plan::{self, ACCESS, UNIT};
use super::{accounts, server, tls};
use crate::changes::change::Change;
use crate::changes::host_file::HostFile;
use crate::changes::leftovers::remove_with_certificates;
use crate::changes::plan::Plan;
use crate::systemctl::{start_unit, systemctl};
use crate::workload::adoptable::{Adoptable, BootUnits, Expected, LastLease, Service};
use crate::workload::replica::{self, levels_of};
use crate::workload::unit::own;

/// The first statement is logged as a commit is, and changes nothing. Root may run it on a server that is read-only.
const TRY_WRITE: &str = "FLUSH QUERY CACHE; SELECT @@read_only";

pub(crate) struct Mariadb;

impl Adoptable for Mariadb {
    fn plan(&self, plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
        plan::plan(plan, fenced)
    }

    fn locate(&self, fenced: &FenceConfig, _port: &str) -> Option<(PathBuf, Option<PathBuf>)> {
        let (planned, _) = levels_of(fenced, MARIADB).into_iter().next()?;
        let moved =
            server::data_directory().filter(|it| it.canonicalize().ok() != planned.canonicalize().ok());
        Some((planned.to_owned(), moved))
    }

    fn credentials(&self, fenced: &FenceConfig) -> io::Result<Vec<PathBuf>> {
        let of = |(directory, options)| {
            [ACCESS.credentials(directory, options), vec![accounts::password_file(options).into()]]
        };
        Ok(levels_of(fenced, MARIADB).into_iter().flat_map(of).flatten().collect())
    }

    fn remove_settings(&self, fenced: &FenceConfig) -> io::Result<()> {
        for (directory, _) in levels_of(fenced, MARIADB) {
            ACCESS.revoke(directory)?;
            let Some((files, certificates)) = plan::layout() else { continue };
            let certificates = tls::FILES.map(|name| HostFile::of_root(certificates.join(name)));
            files
                .into_iter()
                .try_for_each(|file| remove_with_certificates(&HostFile::of_root(file), &certificates))?;
        }
        Ok(())
    }

    fn finish_undo(&self, change: &Change, fenced: &FenceConfig, was_gated: bool) -> io::Result<()> {
        let Change::Mariadb { unit, was_running } = change else { return Ok(()) };
        was_running.then(|| start_unit("restart", unit)).transpose()?;
        let mut servers = levels_of(fenced, MARIADB).into_iter().filter(|_| was_gated);
        if let Err(error) = servers.try_for_each(|(_, options)| accounts::remove(options)) {
            errln!("warning: MariaDB may still have the accounts sitegate and sitegate_agent: {error}");
        }
        if *was_running { Ok(()) } else { systemctl(&["stop", "--", unit]).map(drop) }
    }

    fn survey_hand_back(&self, service: &Service<'_>) -> io::Result<Vec<String>> {
        Ok(units(service.fenced)
            .map(|unit| format!("restart {unit} without read_only, and drop sitegate's accounts"))
            .collect())
    }

    fn why_spoilt(&self, fenced: &FenceConfig) -> Option<String> {
        let file = units(fenced).next().and_then(|_| plan::own_read_only())?;
        Some(format!("MariaDB would stay read-only: remove read_only from {}", file.display()))
    }

    fn finish_hand_back(&self, service: &Service<'_>, lease: Option<LastLease<'_>>) -> io::Result<()> {
        units(service.fenced).filter(|_| lease.is_some()).try_for_each(own::unmask)
    }

    fn list_boot_units(&self, service: &Service<'_>, units: &mut BootUnits) -> io::Result<()> {
        units.own.extend(self::units(service.fenced).map(with_kind));
        Ok(())
    }

    fn stop(&self, service: &Service<'_>) -> io::Result<()> {
        units(service.fenced).try_for_each(own::shut_off)
    }

    fn fence(&self, fenced: &FenceConfig) -> io::Result<()> {
        replica::fence(fenced, |recipe| recipe == MARIADB)
    }

    /// An undo has restarted the unit, and the record does not tell whether the server took writes before.
    fn prove(&self, service: &Service<'_>, expected: Expected) -> io::Result<()> {
        for (_, options) in
            levels_of(service.fenced, MARIADB).into_iter().filter(|_| expected == Expected::Serving)
        {
            let why = match accounts::as_root(options, TRY_WRITE) {
                Ok(printed) if matches!(printed.lines().last(), Some("0" | "OFF")) => continue,
                Ok(_) => "it is read-only".to_owned(),
                // Root's password may have changed since the adoption.
                Err(error) if error.to_string().contains("Access denied") => {
                    errln!("warning: cannot try a write to MariaDB: {error}");
                    continue;
                }
                Err(error) => error.to_string(),
            };
            return Err(io::Error::other(format!("MariaDB takes no write: {why}")));
        }
        Ok(())
    }
}

fn units(fenced: &FenceConfig) -> impl Iterator<Item = &str> {
    levels_of(fenced, MARIADB).into_iter().map(|(_, it)| it.settings.get("unit").map_or(UNIT, String::as_str))
}

/// systemctl accepts a service without its ending, and a unit file does not.
fn with_kind(unit: &str) -> String {
    format!("{}.service", unit.trim_suffix(".service"))
}
