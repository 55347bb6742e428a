//! The preparation of copied files (docs/files.md).

use std::io;

use sitegate_backend::config::Config as FenceConfig;
use sitegate_host::modes::{PRIVATE_FILE, PUBLIC_DIRECTORY};
use sitegate_replica::recipe::{Server, levels};

use super::message::{Contents, Data};
use super::plan::Plan;
use super::programs::require;
use super::record::Phase;
use super::ssh_access;

pub(super) fn plan(plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
    for (directory, (_, options)) in
        levels(fenced).into_iter().filter(|(_, (_, options))| options.recipe == "files")
    {
        require(&[("rsync", "rsync"), ("rrsync", "rsync"), ("python3", "python3")])
            .unwrap_or_else(|why| plan.obstacle(why));
        if options.settings.get("user").is_some_and(|user| user != "root") {
            return Err(io::Error::other("only root's ssh is prepared: follow docs/files.md"));
        }
        let is_users = |name: &str| !name.starts_with(".sitegate") && name != "lost+found";
        let contents = match directory
            .read_dir()
            .map(|all| all.flatten().any(|it| is_users(&it.file_name().to_string_lossy())))
        {
            Ok(true) => Contents::Filled,
            Ok(false) => Contents::Empty,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let path = directory.to_owned();
                plan.step(Phase::Configure, format!("create {}", path.display()), move |host| {
                    host.create_directory(&path, PUBLIC_DIRECTORY)
                });
                Contents::Missing
            }
            Err(error) => {
                return Err(io::Error::other(format!("cannot read {}: {error}", directory.display())));
            }
        };
        let data = Data { directory: directory.display().to_string(), contents, ..Data::default() };
        plan.found(&data, Server::new(directory, options).original_flag(), PRIVATE_FILE);
        ssh_access::admit(plan, directory, options)?;
    }
    Ok(())
}
