//! Access control of the socket. Root, the daemon's own user and those in `allow-uid` may make any request.
//! Users whom a resource lets join may join it and read the state. A reload can change both lists.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use sitegate_backend::config::Config;
use sitegate_fence_client::request::Request;
use sitegate_host::process::{self, Process};
use tokio::net::unix::UCred;
use tokio::sync::watch;
use tracing::warn;

/// The loop's handle on the access rules.
#[derive(Debug)]
pub(crate) struct Access(watch::Sender<Allowed>);

/// Users who may connect, beside root and the daemon's own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Allowed {
    everything: Vec<u32>,
    join: Vec<u32>,
}

/// The listener's view of the access rules.
#[derive(Clone, Debug)]
pub(crate) struct AccessRules(watch::Receiver<Allowed>);

/// The requests that a client may make.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rights {
    /// The client may make any request.
    Everything,
    /// Reading, watching, and joining the resources that list the client's user.
    Join,
}

/// A connected client's identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) uid: u32,
    /// The client's process at the time of connecting; `None` if it is not visible from here.
    pub(crate) process: Option<Process>,
    pub(crate) rights: Rights,
}

impl Access {
    pub(crate) fn new(config: &Config) -> (Self, AccessRules) {
        let (access, allowed) = watch::channel(Allowed::of(config));
        (Self(access), AccessRules(allowed))
    }

    /// Applies the rules of `config` to new connections. Connected clients stay connected.
    pub(crate) fn change(&self, config: &Config) {
        let allowed = Allowed::of(config);
        if *self.0.borrow() == allowed {
            return;
        }
        let open = allowed.open();
        self.0.send_replace(allowed);
        if let Err(error) = admit_users(&config.socket, open) {
            warn!("cannot change the permissions of {}: {error}", config.socket.display());
        }
    }
}

impl Allowed {
    fn of(config: &Config) -> Self {
        Self { everything: config.allow_uid.clone(), join: config.join_uid.clone() }
    }

    /// Whether users other than root and the daemon's own may connect.
    fn open(&self) -> bool {
        !self.everything.is_empty() || !self.join.is_empty()
    }
}

impl AccessRules {
    pub(crate) fn open(&self) -> bool {
        self.0.borrow().open()
    }

    /// The client's identity, if it may connect.
    pub(crate) fn admits(&self, peer: UCred) -> Option<Peer> {
        let uid = peer.uid();
        let allowed = self.0.borrow();
        let own = uid == 0 || uid == rustix::process::geteuid().as_raw();
        let rights = if own || allowed.everything.contains(&uid) {
            Rights::Everything
        } else if allowed.join.contains(&uid) {
            Rights::Join
        } else {
            return None;
        };
        // Read at once. In case the process has ended and its pid was reused, a join checks the user again.
        let process = peer.pid().and_then(process::stat).map(|stat| stat.process);
        Some(Peer { uid, process, rights })
    }
}

impl Rights {
    /// Whether these rights permit `request`. Each resource decides separately who may join it.
    pub(crate) fn permit(self, request: &Request) -> bool {
        match self {
            Self::Everything => true,
            Self::Join => matches!(
                request,
                Request::Hello { site: None, .. }
                    | Request::Status {}
                    | Request::History { .. }
                    | Request::Watch { .. }
                    | Request::Join { .. }
            ),
        }
    }
}

/// Sets the socket's mode: `open` to all users, whose credentials are then checked, or only to root and the
/// daemon's user.
pub(crate) fn admit_users(path: &Path, open: bool) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(if open { 0o666 } else { 0o600 }))
}

#[cfg(test)]
mod tests {
    use sitegate_fence_client::wire::{Incarnation, Name, Token};
    use sitegate_host::diagnostic::Source;

    use super::*;

    #[test]
    fn who_may_only_join_may_touch_nothing_else() {
        let resource = Name::new("db").unwrap();
        for request in [
            Request::Hello { site: None, watch: true },
            Request::Status {},
            Request::History { resource: None, limit: None },
            Request::Watch { resource: resource.clone() },
            Request::Join { resource: resource.clone() },
        ] {
            assert!(Rights::Join.permit(&request), "{request:?}");
        }
        for request in [
            Request::Hello { site: Some(resource.clone()), watch: false },
            Request::Extend { incarnation: Incarnation(0), set: Vec::new() },
            Request::Start { resource: resource.clone(), token: Token(1) },
            Request::Stop { resource: resource.clone(), token: Token(1) },
            Request::Test { resource: None },
        ] {
            assert!(!Rights::Join.permit(&request) && Rights::Everything.permit(&request), "{request:?}");
        }
    }

    #[test]
    fn socket_is_open_to_users_who_may_join() {
        let load = |text: &str| {
            sitegate_backend::config::parse(
                &Source::new("fenced.toml", text),
                &sitegate_backend::drivers::registry(),
            )
            .unwrap()
        };
        let text = "[resource.db]\nfence = []\nunfenced = true\n";
        let (access, rules) = Access::new(&load(text));
        assert!(!rules.open());
        access.change(&load(&format!("{text}join = {{ uid = [990] }}\n")));
        assert!(rules.open());
        access.change(&load(&format!("allow-uid = [990]\n{text}")));
        assert!(rules.open());
        access.change(&load(text));
        assert!(!rules.open());
    }
}
