//! The ticket volumes, in a directory that a reboot empties.
//!
//! ```text
//! open/TICKET/TOKEN/POD/   a pod's volume while the tenure stands on this node
//! shut/TICKET/TOKEN/POD/   the same afterwards, until the pod's control group is gone
//! spare/TICKET/            a volume while it is replaced
//! wanted/TICKET/POD        a pod has asked for the volume
//! ```
//!
//! Kubelet's mount point is a link to the first. The volume is therefore also the note that the pod exists:
//! no container can start without being noted. One rename shuts all of them, and also stops a container for
//! which the runtime has resolved the link already.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use sitegate_fence_client::wire::{Name, Token};
use sitegate_host::modes::{PUBLIC_DIRECTORY, create_directory, ensure_directory};

use crate::error::Error;
use crate::files::{if_there, names_in};

/// The volumes of all tickets.
#[derive(Clone, Debug)]
pub struct Volumes(pub PathBuf);

impl Volumes {
    /// The directory of a lease's volumes while it is open.
    #[must_use]
    pub fn open_path(&self, ticket: &Name, token: Token) -> PathBuf {
        self.path("open", ticket).join(token.to_string())
    }

    /// The directory that the deputy watches.
    #[must_use]
    pub fn wanted(&self) -> PathBuf {
        self.0.join("wanted")
    }

    fn path(&self, state: &str, ticket: &Name) -> PathBuf {
        self.0.join(state).join(ticket.as_str())
    }

    /// Lets containers start. The pods of the same token, if the node has had it before, get their volumes
    /// back.
    pub fn open(&self, ticket: &Name, token: Token) -> Result<(), Error> {
        let open = self.open_path(ticket, token);
        let shut = self.path("shut", ticket).join(token.to_string());
        create(&self.path("open", ticket))?;
        if_there(fs::rename(&shut, &open)).map_err(Error::file("open", &shut))?;
        create(&open)
    }

    /// The token of the open lease.
    pub fn token(&self, ticket: &Name) -> Result<Option<Token>, Error> {
        Ok(names_in(&self.path("open", ticket))?.iter().filter_map(|name| name.parse().ok()).max().map(Token))
    }

    /// Keeps any container of the ticket from being created. Those that run keep their mounts.
    pub fn shut(&self, ticket: &Name) -> Result<(), Error> {
        let open = self.path("open", ticket);
        let shut = self.path("shut", ticket);
        for token in names_in(&open)? {
            create(&shut)?;
            if_there(fs::rename(open.join(&token), shut.join(&token))).map_err(Error::file("shut", &open))?;
        }
        Ok(())
    }

    /// Replaces each shut volume with a copy, and deletes the original. crun opens the mounts of a container
    /// with a user namespace before it joins the pod's control group, and no rename stops it then. But the
    /// kernel attaches no directory that is deleted.
    pub(crate) fn void(&self, ticket: &Name) -> Result<(), Error> {
        let shut = self.path("shut", ticket);
        let spare = self.path("spare", ticket);
        create(&self.0.join("spare"))?;
        let replace = |volume: &Path| {
            if_there(fs::remove_dir_all(&spare))?;
            create_directory(&spare, PUBLIC_DIRECTORY)?;
            for file in fs::read_dir(volume)? {
                let file = file?;
                fs::copy(file.path(), spare.join(file.file_name()))?;
            }
            // The exchange is atomic, so the pod's volume, which records that the pod exists, is never
            // missing.
            renameat_with(CWD, &spare, CWD, volume, RenameFlags::EXCHANGE)?;
            fs::remove_dir_all(&spare)
        };
        for volume in self.of_pods(ticket)?.iter().filter(|volume| volume.starts_with(&shut)) {
            // A volume goes only after its pod's control group.
            replace(volume).or_else(|error| {
                if volume.exists() { Err(Error::file("replace", volume)(error)) } else { Ok(()) }
            })?;
        }
        Ok(())
    }

    /// The volume of each pod that has one, open or shut. Its name is the pod's UID.
    pub fn of_pods(&self, ticket: &Name) -> Result<Vec<PathBuf>, Error> {
        let mut volumes = Vec::new();
        for state in ["open", "shut"].map(|state| self.path(state, ticket)) {
            for tenure in names_in(&state)?.into_iter().map(|token| state.join(token)) {
                volumes.extend(names_in(&tenure)?.into_iter().map(|pod| tenure.join(pod)));
            }
        }
        Ok(volumes)
    }

    /// Deletes the directories of shut leases that have no pods left.
    pub fn tidy(&self, ticket: &Name) -> Result<(), Error> {
        let shut = self.path("shut", ticket);
        // Removing fails on directories that are not empty, which is intended.
        names_in(&shut)?.into_iter().for_each(|token| drop(fs::remove_dir(shut.join(token))));
        Ok(())
    }

    /// The tickets that have had a lease since the boot.
    pub fn tickets(&self) -> Result<Vec<Name>, Error> {
        Ok(names_in(&self.0.join("open"))?.iter().filter_map(|name| Name::new(name).ok()).collect())
    }
}

/// The UID of the pod that `volume` belongs to.
#[must_use]
pub fn pod_of(volume: &Path) -> String {
    volume.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn create(path: &Path) -> Result<(), Error> {
    ensure_directory(path, PUBLIC_DIRECTORY).map_err(Error::file("create", path))
}
