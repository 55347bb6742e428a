//! `socket-group`: the group whose members may use the API's Unix socket.

use std::path::Path;
use std::{fs, io};

use serde::Deserialize;

/// A group by name or number, as written.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct SocketGroup(String);

/// Why the socket stays in the daemon's own group.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    /// The group is not a local one.
    #[error("socket-group {0:?} is not in /etc/group; create the group, or write its number in quotes")]
    Unknown(String),
    /// `chown(2)` failed.
    #[error(
        "cannot give the socket to socket-group {0:?}: {1}; the daemon needs CAP_CHOWN, as in the shipped sitegated.service"
    )]
    Refused(String, io::Error),
}

impl SocketGroup {
    /// The group's number on this host.
    ///
    /// # Errors
    /// There is no such group.
    pub fn id(&self) -> Result<u32, GroupError> {
        let groups = fs::read("/etc/group").unwrap_or_default();
        self.id_in(&String::from_utf8_lossy(&groups)).ok_or_else(|| GroupError::Unknown(self.0.clone()))
    }

    /// Makes this the group of `socket`.
    pub fn own(&self, socket: &Path) -> Result<(), GroupError> {
        std::os::unix::fs::lchown(socket, None, Some(self.id()?))
            .map_err(|error| GroupError::Refused(self.0.clone(), error))
    }

    /// This group's ID in `groups`, which is in the format of group(5).
    fn id_in(&self, groups: &str) -> Option<u32> {
        super::writers::id_in(groups, &self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_found_by_name_or_number() {
        let id = |written: &str| SocketGroup(written.into()).id_in("root:x:0:\nhaclient:x:105:alice\n");
        assert_eq!(
            ["haclient", "4000", "hac", "alice", ""].map(id),
            [Some(105), Some(4000), None, None, None]
        );
    }
}
