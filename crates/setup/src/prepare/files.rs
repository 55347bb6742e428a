//! The preparation of copied files (docs/files.md).

use std::io;
use std::path::Path;

use sitegate_backend::config::Config as FenceConfig;
use sitegate_host::modes::{PRIVATE_FILE, PUBLIC_DIRECTORY};
use sitegate_replica::recipe::{Server, levels};

use super::message::{Contents, Data};
use super::plan::Plan;
use super::programs::require;
use super::ssh_access;

pub(super) fn plan(plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
    for (directory, (_, options)) in
        levels(fenced).into_iter().filter(|(_, (_, options))| options.recipe == "files")
    {
        require(&[("rsync", "rsync"), ("rrsync", "rsync; on RHEL: rsync-rrsync"), ("python3", "python3")])
            .unwrap_or_else(|why| plan.obstacle(why));
        if options.settings.get("user").is_some_and(|user| user != "root") {
            return Err(io::Error::other("only root's ssh is prepared: follow docs/files.md"));
        }
        let contents = contents(directory)?;
        if contents == Contents::Missing {
            plan.create_directory(directory.to_owned(), PUBLIC_DIRECTORY);
        }
        let data = Data { directory: directory.display().to_string(), contents, ..Data::default() };
        plan.found(&data, Server::new(directory, options).original_flag(), PRIVATE_FILE);
        ssh_access::admit(plan, directory, options)?;
    }
    Ok(())
}

pub(super) fn contents(directory: &Path) -> io::Result<Contents> {
    let is_users = |name: &str| !name.starts_with(".sitegate") && name != "lost+found";
    match directory.read_dir().map(|all| all.flatten().any(|it| is_users(&it.file_name().to_string_lossy())))
    {
        Ok(true) => Ok(Contents::Filled),
        Ok(false) => Ok(Contents::Empty),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Contents::Missing),
        Err(error) => Err(io::Error::other(format!("cannot read {}: {error}", directory.display()))),
    }
}
