//! Opening TCP connections to members: for other members, deputies and the command line alike.
//!
//! Names go through the host's own resolver, and every address of a name is tried. Nothing here decides whom
//! to trust: a stale or forged address can only lead to a failed TLS handshake.

mod address_file;
mod race;
mod resolver;
mod socket;

pub use race::{first_success, hedged};
pub use resolver::{Resolver, Unreached};
pub use socket::{PACKET_BYTES_SMALL, Packets, connect};
