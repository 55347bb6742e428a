//! The web page of `sitegate dashboard`, and its server. See docs/monitoring.md, "Dashboard".
//!
//! One task follows the formation through whichever member answers (`follow`). Browsers poll this server
//! (`routes`), which answers from that task's last result and from caches, so the load on the member has a
//! bound however many tabs are open. The page itself is in `assets/`.

mod access;
mod assets;
mod cache;
mod command;
mod follow;
mod refusal;
mod routes;
mod runbook;
mod server;

pub use follow::{Fallback, Members};
pub use server::{Dashboard, Mode, StartError};
