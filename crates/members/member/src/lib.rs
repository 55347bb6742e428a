//! The daemon around the sitegate protocol that sites and arbitrators share.
//!
//! `event_loop` drives the protocol, `store` keeps its durable state, and `peers` is the network. `problems`
//! assesses the formation, `api` serves people and programs, and `journal` records events. `daemon` assembles
//! them.

pub mod api;
pub mod daemon;
pub mod event_loop;
pub mod events;
#[cfg(test)]
mod example;
pub mod journal;
pub mod net;
pub mod notify;
mod peer_clients;
pub mod peers;
pub mod problems;
pub mod reload;
pub mod site;
pub mod state;
pub mod store;
pub mod tls;
pub mod wire;
