//! The daemon around the sitegate protocol that sites and arbitrators share.
//!
//! `event_loop` is the loop around the protocol; `store` what it must not forget; `peers` the network; `problems` what is
//! wrong; `api` what people and programs see; `journal` what happened. `daemon` puts them together.

pub mod api;
pub mod daemon;
pub mod event_loop;
pub mod events;
#[cfg(test)]
mod example;
pub mod journal;
pub mod net;
pub mod notify;
pub mod peers;
pub mod problems;
pub mod reload;
pub mod site;
pub mod state;
pub mod store;
pub mod tls;
pub mod wire;
