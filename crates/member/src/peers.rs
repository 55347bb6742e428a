//! Connections with the other members.
//!
//! Every member calls every other one twice: on the *pulse* lane it sends what must never wait (heartbeats, pings and
//! their answers), on the *bulk* lane everything else. Messages flow from the caller to the called, which only echoes
//! probes; the other direction has connections of its own. So a cut in one direction cuts one direction. While one lane is down the
//! other carries what it can for it, and heartbeats that get no answer take both.
//!
//! Nothing here is reliable, and nothing needs to be: what is lost the protocol says again. Queues are bounded and drop
//! the oldest, which is worth the least.

mod call;
pub mod complaints;
mod connection;
mod dial;
mod handshake;
mod heartbeats;
mod inbox;
mod link;
mod mesh;
mod outbox;
mod path;
pub mod port;
pub mod repeats;
mod reports;
mod round_trips;
mod serve;
mod silence;
pub mod suspicion;
pub(crate) mod tcp;

pub use inbox::{FRAMES_WAITING_MAX, Frames, Inbox};
pub use link::{BlackHole, Calling, LinkState, Version};
pub use mesh::Peers;
pub use round_trips::Slowness;
pub use serve::{serve, serve_stream};
pub use tcp::Pace;
pub(crate) use tcp::repeat_soon;
