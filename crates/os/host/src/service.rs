//! Messages to the service manager (sd_notify(3)). Sending never blocks, because systemd may be slow to read
//! its socket.

use std::ffi::OsStr;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::BorrowedFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use tracing::{debug, warn};

use crate::clock::monotonic_us;

/// The connection to the service manager. Without a manager, nothing is sent.
#[derive(Debug)]
pub struct ServiceManager {
    socket: Option<SocketAddr>,
    watchdog: Option<Duration>,
    /// Set if the socket had no room for `READY=1`, without which a start or a reload never ends.
    ready_is_owed: AtomicBool,
}

impl ServiceManager {
    /// Connects as the environment variables direct.
    #[must_use]
    pub fn from_environment() -> Self {
        let socket = std::env::var_os("NOTIFY_SOCKET").and_then(|name| match address(&name) {
            Ok(address) => Some(address),
            Err(error) => {
                warn!("cannot notify systemd: NOTIFY_SOCKET is not a valid socket address: {error}");
                None
            }
        });
        Self { socket, watchdog: watchdog(), ready_is_owed: AtomicBool::new(false) }
    }

    /// The manager's watchdog timeout, after which it ends a silent process.
    #[must_use]
    pub fn watchdog(&self) -> Option<Duration> {
        self.watchdog
    }

    /// Reports that the start or a reload is over.
    pub fn ready(&self) {
        let sent = self.tell("READY=1");
        self.ready_is_owed.store(!sent, Ordering::Relaxed);
    }

    /// Reports that this process is alive. A lost message does no harm if the next comes within
    /// [`watchdog`](Self::watchdog).
    pub fn alive(&self) {
        if self.ready_is_owed.load(Ordering::Relaxed) {
            self.ready();
        }
        self.tell("WATCHDOG=1");
    }

    /// Reports that a reload has begun; [`ready`](Self::ready) ends it.
    pub fn reloading(&self) {
        self.ready_is_owed.store(false, Ordering::Relaxed);
        self.tell(&format!("RELOADING=1\nMONOTONIC_USEC={}", monotonic_us()));
    }

    /// Reports that this process is about to end.
    pub fn stopping(&self) {
        self.tell("STOPPING=1");
    }

    /// Sends a status line.
    pub fn status(&self, line: &str) {
        self.tell(&format!("STATUS={line}"));
    }

    /// Asks the manager to keep `descriptor` open, and to pass it to the next process after a restart. `name` has
    /// no colon.
    pub fn keep(&self, name: &str, descriptor: BorrowedFd<'_>) {
        let Some(socket) = &self.socket else { return };
        if let Err(error) = send(socket, &format!("FDSTORE=1\nFDNAME={name}"), &[descriptor]) {
            debug!("systemd does not keep the socket {name}: {error}");
        }
    }

    /// Undoes [`keep`](Self::keep).
    pub fn forget(&self, name: &str) {
        self.tell(&format!("FDSTOREREMOVE=1\nFDNAME={name}"));
    }

    /// Sends a message. Returns false if it should be sent again later.
    fn tell(&self, what: &str) -> bool {
        let Some(socket) = &self.socket else { return true };
        match send(socket, what, &[]) {
            Ok(()) => true,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                debug!("systemd is not reading its notification socket: {what} was not sent");
                false
            }
            // Any other error would only recur.
            Err(error) => {
                warn!("cannot notify systemd: {error}");
                true
            }
        }
    }
}

fn send(to: &SocketAddr, what: &str, descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    socket.connect_addr(to)?;
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !descriptors.is_empty() {
        control.push(SendAncillaryMessage::ScmRights(descriptors));
    }
    sendmsg(&socket, &[IoSlice::new(what.as_bytes())], &mut control, SendFlags::empty())?;
    Ok(())
}

/// `NOTIFY_SOCKET`: a path, or after an `@` an abstract name.
fn address(name: &OsStr) -> io::Result<SocketAddr> {
    match name.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name),
        None => SocketAddr::from_pathname(name),
    }
}

/// The watchdog timeout, as sd_watchdog_enabled(3) reads it.
fn watchdog() -> Option<Duration> {
    let number = |name| std::env::var(name).ok()?.parse::<u64>().ok();
    let for_us = number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
    number("WATCHDOG_USEC").filter(|_| for_us).map(Duration::from_micros)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(socket: SocketAddr) -> ServiceManager {
        ServiceManager { socket: Some(socket), watchdog: None, ready_is_owed: AtomicBool::new(false) }
    }

    /// All messages that have arrived so far.
    fn heard(listener: &UnixDatagram) -> Vec<String> {
        listener.set_nonblocking(true).unwrap();
        let mut buffer = [0; 100];
        let sent = std::iter::from_fn(|| listener.recv(&mut buffer).ok().map(|n| buffer[..n].to_vec()));
        sent.map(|bytes| String::from_utf8(bytes).unwrap()).collect()
    }

    #[test]
    fn a_manager_that_does_not_listen_is_not_waited_for() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let listener = UnixDatagram::bind(&path).unwrap();
        let manager = at(address(path.as_os_str()).unwrap());
        while manager.tell("STATUS=busy") {}
        manager.ready();
        assert!(heard(&listener).iter().all(|word| word == "STATUS=busy"));
        manager.alive();
        assert_eq!(
            heard(&listener),
            ["READY=1", "WATCHDOG=1"],
            "what is owed is said as soon as there is room"
        );
        manager.alive();
        assert_eq!(heard(&listener), ["WATCHDOG=1"]);
    }

    #[test]
    fn abstract_names_are_known() {
        let name = format!("sitegate-test-{}", std::process::id());
        let own = SocketAddr::from_abstract_name(&name).unwrap();
        let listener = UnixDatagram::bind_addr(&own).unwrap();
        at(address(OsStr::new(&format!("@{name}"))).unwrap()).stopping();
        assert_eq!(heard(&listener), ["STOPPING=1"]);
    }
}
