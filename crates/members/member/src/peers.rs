//! Connections with the other members.
//!
//! Every member opens two connections to every other one. The *pulse* lane carries messages that must never
//! wait: heartbeats, pings and their answers. The *bulk* lane carries all others. Messages flow only from the
//! side that connected, and the other side only echoes probes, so a cut in one direction affects only that
//! direction. While one lane is down the other carries as much of its traffic as it can, and unanswered
//! heartbeats take both.
//!
//! Delivery is not reliable, because the protocol repeats whatever is lost. Queues are bounded, and drop
//! their oldest messages.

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
