//! The preparation of replicated snapshots (docs/snapshots.md).

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::replica::{COPIES, Options, SNAPSHOTS, SUBVOLUME};
use sitegate_host::modes::{PRIVATE_DIRECTORY, PRIVATE_FILE};
use sitegate_protocol::TicketName;
use sitegate_replica::recipe::{Server, levels};

use super::message::{Contents, Data};
use super::plan::Plan;
use super::{files, ssh_access};
use crate::workload::replica;

fn own_levels(fenced: &FenceConfig) -> impl Iterator<Item = (&Path, (&TicketName, &Options))> {
    levels(fenced).into_iter().filter(|(_, (_, options))| options.recipe == SNAPSHOTS)
}

/// The replicated subvolume of each ticket that has one.
pub(super) fn subvolumes(fenced: &FenceConfig) -> BTreeMap<String, PathBuf> {
    own_levels(fenced)
        .map(|(directory, (ticket, _))| (ticket.to_string(), directory.join(SUBVOLUME)))
        .collect()
}

pub(super) fn plan(plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
    for (directory, (_, options)) in own_levels(fenced) {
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
        let contents = files::contents(&subvolume)?.max(Contents::Empty);
        let data = Data { directory: subvolume.display().to_string(), contents, ..Data::default() };
        plan.found(&data, Server::new(directory, options).original_flag(), PRIVATE_FILE);
        ssh_access::admit(plan, directory, options)?;
    }
    Ok(())
}
