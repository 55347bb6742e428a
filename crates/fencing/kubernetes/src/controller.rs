//! `sitegate-controller`: removes the scheduling gates of pods whose ticket runs here, deletes the pods of
//! ended leases, and mirrors tickets.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Args, Parser};
use tokio::sync::watch;
use tracing::info;

use crate::program::{self, Fatal, termination};

mod deleted_nodes;
mod hooks;
mod mirror;
mod pods;
mod revisions;
mod seat;
mod storage;
mod tenures;
mod trouble;

use storage::{Declared, Storage};
use tenures::Tickets;

/// Lets the pods of a ticket start while this site holds it, and shows tickets as Kubernetes objects
#[derive(Debug, Parser)]
#[command(name = "sitegate-controller", bin_name = "sitegate-controller", disable_help_subcommand = true)]
enum Arguments {
    /// Run the controller
    Run {
        #[command(flatten)]
        site: Site,
        /// Attest a silent node dead once its Node is deleted, at the fence daemon with this socket
        #[arg(long, value_name = "PATH")]
        attest_deleted_nodes: Option<PathBuf>,
    },
    /// Exit with 0 if the controller could start pods; the `before-acquire` check
    Ready,
    /// Exit with 3 if the ticket's pods do not start; a `status` hook
    Status,
    /// Create the member's store, unless this installation has had one
    Init,
    /// Hand the tickets over, unless the seat is only being restarted; the controller's preStop hook
    Leave(Site),
    /// Wait for `leave`; the other containers' preStop hook
    AwaitLeave,
    /// Stop the seat before the chart is uninstalled
    Retire,
}

#[derive(Debug, Args)]
struct Site {
    /// A JSON object with each ticket's list of namespaces; drivers.json beside it has the declared volume drivers
    tickets: PathBuf,
    /// The socket of sitegated
    #[arg(long, value_name = "PATH", default_value = "/run/sitegate/sitegate.sock")]
    socket: PathBuf,
}

impl Site {
    fn open(&self) -> Result<(Tickets, sitegate_api::Client), Fatal> {
        Ok((read(&self.tickets)?, sitegate_api::Client::unix(&self.socket)))
    }
}

fn read<T: serde::de::DeserializeOwned>(file: &Path) -> Result<T, Fatal> {
    let text = fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    Ok(serde_json::from_slice(&text)?)
}

/// Runs the program. `version` is for `--version`.
pub fn main(version: &'static str) -> ExitCode {
    program::main(version, async |arguments| match arguments {
        Arguments::Run { site, attest_deleted_nodes } => run(&site, attest_deleted_nodes.as_deref()).await,
        Arguments::Ready => hooks::ready(),
        Arguments::Status => hooks::status(),
        Arguments::Init => seat::init(),
        Arguments::Leave(site) => {
            let (tickets, member) = site.open()?;
            seat::leave(&tickets, &member).await
        }
        Arguments::AwaitLeave => seat::await_leave().await,
        Arguments::Retire => seat::retire().await,
    })
}

async fn run(site: &Site, fence_socket: Option<&Path>) -> Result<(), Fatal> {
    let mut terminated = termination()?;
    let cluster = kube::Client::try_default().await?;
    let (tickets, member) = site.open()?;
    let tickets = Arc::new(tickets);
    let drivers = site.tickets.with_file_name("drivers.json");
    // During an upgrade, the image may be newer than the chart.
    let declared: Arc<Declared> = Arc::new(if drivers.exists() { read(&drivers)? } else { Declared::new() });
    let (known, tenures) = watch::channel(None);
    let namespaces: BTreeSet<&String> = tickets.values().flatten().collect();
    let (failed, outage) = watch::channel(None);
    for namespace in namespaces {
        let storage = Storage {
            cluster: cluster.clone(),
            namespace: namespace.clone(),
            declared: Arc::clone(&declared),
        };
        tokio::spawn(pods::tend(storage, Arc::clone(&tickets), tenures.clone(), outage.clone()));
    }
    tokio::spawn(seat::note_store(cluster.clone()));
    if let Some(socket) = fence_socket {
        tokio::spawn(deleted_nodes::attest(cluster.clone(), socket.to_owned()));
    }
    info!(tickets = tickets.len(), "the controller has started");
    tokio::select! {
        _ = terminated.recv() => {}
        () = tenures::follow(&member, known) => {}
        () = mirror::keep(&cluster, &member, &tickets) => {}
        () = hooks::keep_ready(&cluster, &tickets, failed) => {}
    }
    Ok(())
}
