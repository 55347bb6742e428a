//! One TCP connection to one address.

use std::io;
use std::net::SocketAddr;

use socket2::SockRef;
use tokio::net::{TcpSocket, TcpStream};
use tracing::debug;

/// The largest IP packet with [`Packets::Small`]. IPv6 guarantees 1280 bytes, and this leaves room for a
/// tunnel below that.
pub const PACKET_BYTES_SMALL: u32 = 1200;
/// The IPv6 and TCP headers, which the segment size does not include.
const HEADER_BYTES: u32 = 60;

/// How large the packets of a connection may be, in both directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packets {
    /// At most [`PACKET_BYTES_SMALL`]. These pass a path that drops larger packets without sending an ICMP
    /// error.
    Small,
    /// Packets as large as the interfaces allow.
    Full,
}

/// Connects to `address`.
///
/// # Errors
/// Those of `socket(2)` and `connect(2)`.
pub async fn connect(address: SocketAddr, packets: Packets) -> io::Result<TcpStream> {
    let socket = if address.is_ipv6() { TcpSocket::new_v6()? } else { TcpSocket::new_v4()? };
    // Before connecting, so that the SYN announces the limit to the other side (tcp(7), `TCP_MAXSEG`).
    if packets == Packets::Small
        && let Err(error) = SockRef::from(&socket).set_tcp_mss(PACKET_BYTES_SMALL - HEADER_BYTES)
    {
        debug!(%error, "cannot limit the TCP segment size");
    }
    socket.connect(address).await
}
