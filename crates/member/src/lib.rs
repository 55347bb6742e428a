//! The daemon around the sitegate protocol that sites and arbitrators share.
//!
//! `driver` is the loop around the protocol; `store` what it must not forget; `peers` and `port` the network; `problems` what is
//! wrong; `api` what people and programs see; `journal` what happened. `daemon` puts them together.

pub mod api;
pub mod arguments;
pub mod candidate;
pub mod complaints;
pub mod daemon;
pub mod driver;
pub mod events;
#[cfg(test)]
mod example;
pub mod following;
pub mod init;
pub mod journal;
pub mod live;
pub mod member_list;
pub mod metrics;
pub mod net;
pub mod notify;
pub mod older;
mod outdated;
pub mod peers;
pub mod port;
pub mod problems;
pub mod repeats;
pub mod service;
pub mod service_user;
pub mod settings;
pub mod shared;
pub mod site;
pub mod snapshot;
pub mod store;
pub mod suspicion;
pub mod tls;
pub mod wire;
