//! The parts that `sitegated` adds to a member: the link to the fence daemon, the hooks that decide whether
//! this site may acquire and keep a ticket, and the check that fence plans fit the tickets' timers.
//!
//! One task connects them. Orders of the protocol come in, requests to the fence daemon and programs go out,
//! and their results go back as events. The task never waits for any of them.

use std::path::Path;
use std::sync::Arc;

use axum::Router;
use sitegate_api::SiteIdentity;
use sitegate_host::program::Runner;
use sitegate_member::site::SitePort;

pub mod active;
mod attributes;
mod budget;
mod checks;
mod checksums;
mod comparison;
mod convert;
pub mod departure;
pub mod deputy;
mod findings;
mod health_check;
mod hooks;
mod link;
mod node;
mod nodes;
mod plans;
mod predecessors;
mod receipts;
mod reload;
mod replication;
mod requests;
mod roll;
mod routes;
pub mod seat;
mod site_loop;
mod started;
mod starting;
mod unmanaged;

pub use active::refusal_to_start;
pub use budget::check;
pub use node::config::check_deputy_file;
pub use node::{LeaveError, leave_roll};

use nodes::Nodes;
use site_loop::SiteLoop;

/// Starts a site's work, and returns the routes that only a site has. Needs the runtime that it will run in.
pub fn attach(port: SitePort) -> Router {
    let configuration = port.shared.configuration.get();
    // Discards a successor that was named for a stop that did not happen.
    let _ = nodes::hand_over::successor(&configuration.local);
    let shared = Arc::clone(&port.shared);
    let nodes = Arc::new(Nodes::new(configuration.local.name.to_string()));
    shared.nodes.set(nodes.clone()).expect("a process attaches one site");
    let identity =
        SiteIdentity { identity: format!("{:032x}", port.identity.0), incarnation: port.incarnation.0 };
    departure::resume(&configuration.local.runtime_dir, &port.handle);
    let started = started::Started::default();
    let listeners = health_check::Listeners::start(&shared, &port, &started);
    let routes = reload::router(&port)
        .merge(departure::router(port.handle.clone()))
        .merge(comparison::router(Arc::clone(&shared)))
        .merge(replication::router(Arc::clone(&shared)))
        .merge(roll::router(Arc::clone(&shared)));
    match Runner::new(&mark(&configuration.local.state_dir)) {
        Ok(runner) => {
            drop(tokio::spawn(SiteLoop::new(port, Arc::clone(&nodes), runner, started, listeners).serve()));
        }
        // Without the thread that kills hooks, none may run, and so nothing is acquired.
        Err(error) => tracing::error!(%error, "cannot run hooks: this site will not acquire tickets"),
    }
    routes::router(shared, nodes, identity).merge(routes)
}

/// The mark on this daemon's programs, by which the next daemon finds those that a crash has left.
fn mark(state_dir: &Path) -> String {
    let path = std::fs::canonicalize(state_dir).unwrap_or_else(|_| state_dir.to_path_buf());
    format!("sitegated:{}", path.display())
}
