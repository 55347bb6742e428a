//! The adoption of copied files (docs/files.md).

use std::io;
use std::path::{Path, PathBuf};

use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::replica::FILES;
use sitegate_host::modes::{PRIVATE_FILE, PUBLIC_DIRECTORY};
use sitegate_replica::recipe::Server;

use crate::changes::message::{Contents, Data};
use crate::changes::plan::Plan;
use crate::changes::programs::require;
use crate::changes::ssh_access::{self, Access, Key};
use crate::workload::adoptable::{Adoptable, Expected, Service};
use crate::workload::replica::{self, levels_of};

const ACCESS: Access = Access {
    key: Key::OfDirectory { fallback: Some("/etc/sitegate/files.key") },
    port_setting: "port",
    is_rsync: true,
};

pub(crate) struct Files;

impl Adoptable for Files {
    fn plan(&self, plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
        for (directory, options) in levels_of(fenced, FILES) {
            require(&[
                ("rsync", "rsync"),
                ("rrsync", "rsync; on RHEL: rsync-rrsync"),
                ("python3", "python3"),
            ])
            .unwrap_or_else(|why| plan.obstacle(why));
            if options.settings.get("user").is_some_and(|user| user != "root") {
                return Err(io::Error::other("only root's ssh is prepared: follow docs/files.md"));
            }
            if let Some(why) = sitegate_replica::recipe::users_link(directory).filter(|_| !plan.is_gated) {
                plan.obstacle(why);
            }
            let contents = contents(directory)?;
            if contents == Contents::Missing {
                plan.create_directory(directory.to_owned(), PUBLIC_DIRECTORY);
            }
            let data = Data { directory: directory.display().to_string(), contents, ..Data::default() };
            plan.found(&data, Server::new(directory, options).original_flag(), PRIVATE_FILE);
            ssh_access::admit(plan, &ACCESS, directory, options)?;
        }
        Ok(())
    }

    fn credentials(&self, fenced: &FenceConfig) -> io::Result<Vec<PathBuf>> {
        Ok(levels_of(fenced, FILES)
            .into_iter()
            .flat_map(|(directory, it)| ACCESS.credentials(directory, it))
            .collect())
    }

    fn remove_settings(&self, fenced: &FenceConfig) -> io::Result<()> {
        levels_of(fenced, FILES).into_iter().try_for_each(|(directory, _)| ACCESS.revoke(directory))
    }

    /// No server runs.
    fn stop(&self, _service: &Service<'_>) -> io::Result<()> {
        Ok(())
    }

    fn fence(&self, fenced: &FenceConfig) -> io::Result<()> {
        replica::fence(fenced, |recipe| recipe == FILES)
    }

    fn prove(&self, service: &Service<'_>, expected: Expected) -> io::Result<()> {
        let mut levels =
            levels_of(service.fenced, FILES).into_iter().filter(|_| expected == Expected::Serving);
        levels.try_for_each(|(directory, _)| try_write(directory))
    }
}

/// Creates a file that has no name.
pub(crate) fn try_write(directory: &Path) -> io::Result<()> {
    tempfile::tempfile_in(directory)
        .map(drop)
        .map_err(|error| io::Error::other(format!("{} takes no write: {error}", directory.display())))
}

pub(crate) fn contents(directory: &Path) -> io::Result<Contents> {
    let is_users = |name: &str| !name.starts_with(".sitegate") && name != "lost+found";
    match directory.read_dir().map(|all| all.flatten().any(|it| is_users(&it.file_name().to_string_lossy())))
    {
        Ok(true) => Ok(Contents::Filled),
        Ok(false) => Ok(Contents::Empty),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Contents::Missing),
        Err(error) => Err(io::Error::other(format!("cannot read {}: {error}", directory.display()))),
    }
}
