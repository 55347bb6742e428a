//! The adoption of replicated snapshots (docs/snapshots.md).

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::replica::{COPIES, SNAPSHOTS, SUBVOLUME};
use sitegate_host::modes::{PRIVATE_DIRECTORY, PRIVATE_FILE};
use sitegate_replica::recipe::{Server, levels};

use crate::changes::message::{Contents, Data};
use crate::changes::plan::Plan;
use crate::changes::ssh_access::{self, Access, Key};
use crate::workload::adoptable::{Adoptable, Expected, Service};
use crate::workload::files::adoption::{contents, try_write};
use crate::workload::replica::{self, levels_of};

const ACCESS: Access =
    Access { key: Key::OfDirectory { fallback: None }, port_setting: "port", is_rsync: false };

pub(crate) struct Snapshots;

impl Adoptable for Snapshots {
    fn subvolumes(&self, fenced: &FenceConfig) -> BTreeMap<String, PathBuf> {
        let own = levels(fenced).into_iter().filter(|(_, (_, options))| options.recipe == SNAPSHOTS);
        own.map(|(directory, (ticket, _))| (ticket.to_string(), directory.join(SUBVOLUME))).collect()
    }

    fn plan(&self, plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
        for (directory, options) in levels_of(fenced, SNAPSHOTS) {
            if !plan.is_gated {
                let found =
                    replica::of_each(fenced, async |server| Vec::from_iter(server.volume_obstacle().await));
                plan.reply.obstacles.extend(found);
            }
            if !directory.join(COPIES).exists() && !plan.is_gated {
                plan.create_directory(directory.join(COPIES), PRIVATE_DIRECTORY);
            }
            let subvolume = directory.join(SUBVOLUME);
            // The first promotion creates the subvolume.
            let contents = contents(&subvolume)?.max(Contents::Empty);
            let data = Data { directory: subvolume.display().to_string(), contents, ..Data::default() };
            plan.found(&data, Server::new(directory, options).original_flag(), PRIVATE_FILE);
            ssh_access::admit(plan, &ACCESS, directory, options)?;
        }
        Ok(())
    }

    fn credentials(&self, fenced: &FenceConfig) -> io::Result<Vec<PathBuf>> {
        Ok(levels_of(fenced, SNAPSHOTS)
            .into_iter()
            .flat_map(|(directory, it)| ACCESS.credentials(directory, it))
            .collect())
    }

    fn remove_settings(&self, fenced: &FenceConfig) -> io::Result<()> {
        levels_of(fenced, SNAPSHOTS).into_iter().try_for_each(|(directory, _)| ACCESS.revoke(directory))
    }

    /// No server runs.
    fn stop(&self, _service: &Service<'_>) -> io::Result<()> {
        Ok(())
    }

    fn fence(&self, fenced: &FenceConfig) -> io::Result<()> {
        replica::fence(fenced, |recipe| recipe == SNAPSHOTS)
    }

    fn prove(&self, service: &Service<'_>, expected: Expected) -> io::Result<()> {
        let mut levels =
            levels_of(service.fenced, SNAPSHOTS).into_iter().filter(|_| expected == Expected::Serving);
        levels.try_for_each(|(directory, _)| try_write(&directory.join(SUBVOLUME)))
    }
}
