//! This host's entry in a booth.conf.

use std::net::UdpSocket;
use std::path::PathBuf;

use sitegate_booth::{Conf, Peer};

use crate::as_booth::instance::Instance;
use crate::as_booth::places::looked_up;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// A booth.conf, with the entry that describes this host.
pub(super) struct Own {
    pub(super) conf: Conf,
    pub(super) file: PathBuf,
    pub(super) peer: Peer,
    /// The configuration directory of the instance's member.
    pub(super) directory: PathBuf,
}

impl Own {
    /// Reads the file that `-c` names, by default `/etc/booth/booth.conf`.
    pub(super) fn find(conf: Option<&str>) -> Result<Self, Failure> {
        let Instance { file, directory, .. } = Instance::select(Some(conf.unwrap_or("booth")))?;
        let source = sitegate_booth::read(&file)
            .map_err(|error| Failure::from(error).hint("name another file with -c"))?;
        let conf = Conf::parse(&source)?;
        let Some(peer) = conf.peers.iter().find(|peer| is_here(peer)).cloned() else {
            return Err(Failure::new(Exit::Configuration, "Cannot find myself in the configuration.").hint(
                format!("{} must list an address of this host as `site` or `arbitrator`", file.display()),
            ));
        };
        Ok(Self { conf, file, peer, directory })
    }
}

/// Whether `peer` has an address of this host, which is the case if it can be bound.
fn is_here(peer: &Peer) -> bool {
    looked_up(&peer.host.to_string()).into_iter().any(|address| UdpSocket::bind((address, 0)).is_ok())
}
