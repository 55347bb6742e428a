//! The client of `sitegate-fenced`, and the types that both share. `sitegated` reaches the fence daemon only
//! through this package.
//!
//! The fence daemon fences a resource at its deadline unless the client extends it. A client arms a resource
//! with a token and a deadline, extends the deadline, starts and stops the resource, orders fences and
//! receives receipts. Closing the connection undoes nothing. The protocol is JSON lines over a Unix socket;
//! see [`request`].

pub mod client;
#[doc(hidden)]
pub mod facts;
pub mod findings;
pub mod gate;
pub mod replication;
pub mod request;
pub mod roll;
pub mod site;
pub mod status;
pub mod wire;

pub use client::{Client, ClientError, Events};
pub use request::Event;
