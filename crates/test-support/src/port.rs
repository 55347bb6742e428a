//! Ports of loopback, for daemons that are told where to listen before they run.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};

use socket2::{Domain, Socket, Type};

/// Where ports are looked for: below those that Linux hands out to outgoing connections, one of which could otherwise sit on the
/// port of a daemon that is being restarted.
const FIRST: u32 = 10_000;
const COUNT: u32 = 20_000;
/// Processes that run side by side begin so far from each other.
const APART: u32 = 97;

/// A port on which nobody listens. One process is given none twice, so that several may be asked for before the first is used.
///
/// # Panics
/// If there is none.
#[must_use]
pub fn free_port() -> u16 {
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    let from = std::process::id() % COUNT * APART;
    let next = || FIRST + (from + GIVEN.fetch_add(1, Ordering::Relaxed)) % COUNT;
    let mut ports =
        std::iter::repeat_with(next).take(COUNT as usize).filter_map(|port| u16::try_from(port).ok());
    ports.find(|port| is_free(*port)).expect("a free port on 127.0.0.1")
}

/// Binds without listening. A child that another test is starting keeps the socket open until it calls exec, and a listening one
/// would keep the daemon from the port meanwhile.
fn is_free(port: u16) -> bool {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    socket.set_reuse_address(true).expect("SO_REUSEADDR");
    socket.bind(&SocketAddr::from(([127, 0, 0, 1], port)).into()).is_ok()
}
