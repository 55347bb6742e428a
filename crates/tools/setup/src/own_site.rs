//! Connects to this host's member, which may run on another node of its site.

use std::io;
use std::path::{Path, PathBuf};

use sitegate_api::{Client, Connect, Connecting, Connection};
use sitegate_config::Configuration;
use sitegate_member::net::Resolver;
use sitegate_site::seat::{SeatCallError, WayToSeat};
use sitegate_terminal::connection::not_connected;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use tokio::net::UnixStream;

/// A client for the member whose configuration is in `directory`. It does not connect yet.
#[must_use]
pub fn client(socket: PathBuf, directory: PathBuf) -> Client {
    Client::new(OwnSite { socket, directory, resolver: Resolver::for_command() })
}

/// This host's member: at its socket, or else on another node of its site.
#[derive(Debug)]
struct OwnSite {
    socket: PathBuf,
    directory: PathBuf,
    resolver: Resolver,
}

impl OwnSite {
    async fn open(&self) -> Result<Box<dyn Connection>, Failure> {
        let error = match UnixStream::connect(&self.socket).await {
            Ok(stream) => return Ok(Box::new(stream)),
            Err(error) => error,
        };
        let socket = self.socket.display();
        match call_other_node(&self.directory, &error, &self.resolver).await {
            Some(Ok(stream)) => Ok(Box::new(stream)),
            Some(Err(why)) => {
                let text = format!(
                    "cannot connect to {socket}: {error}; sitegated does not answer on another node of this site either: {why}"
                );
                let hint = "check that sitegated is running (with Pacemaker, crm_mon shows the node), or ask another member with --member";
                Err(Failure::new(Exit::Unreachable, text).hint(hint))
            }
            None => Err(not_connected(&socket, &error)),
        }
    }
}

impl Connect for OwnSite {
    fn connect(&self) -> Connecting<'_> {
        Box::pin(async { Ok(self.open().await?) })
    }

    fn name(&self) -> String {
        self.socket.display().to_string()
    }
}

/// Calls `sitegated` on another node of this site, if the site has several and none listens here.
async fn call_other_node(
    directory: &Path,
    error: &io::Error,
    resolver: &Resolver,
) -> Option<Result<impl Connection + 'static, SeatCallError>> {
    if !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) {
        return None;
    }
    let configuration = Configuration::load(directory).ok()?;
    if configuration.me().addresses.len() < 2 {
        return None;
    }
    // Without the site's key, only this host's member can be asked.
    Some(WayToSeat::of(&configuration).ok()?.call(resolver).await)
}
