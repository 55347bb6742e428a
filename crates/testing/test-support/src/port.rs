//! Ports of loopback, for daemons whose address is configured before they run.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};

use socket2::{Domain, Socket, Type};

/// The first port to try. The range lies below Linux's ephemeral ports, since an outgoing connection could
/// otherwise take the port of a daemon that is being restarted.
const FIRST: u32 = 10_000;
const COUNT: u32 = 20_000;
/// The distance between the first ports of processes that run side by side.
const APART: u32 = 97;

/// A free port. A process never gets the same port twice, so it may request several before it uses the first.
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

/// Binds without listening. A child that another test is starting keeps the socket open until it calls exec,
/// and a listening one would keep the daemon from the port meanwhile.
fn is_free(port: u16) -> bool {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    socket.set_reuse_address(true).expect("SO_REUSEADDR");
    socket.bind(&SocketAddr::from(([127, 0, 0, 1], port)).into()).is_ok()
}
