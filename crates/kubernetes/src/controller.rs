//! `sitegate-controller`: removes the scheduling gates of pods whose ticket runs here, deletes those of ended tenures, and mirrors tickets.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::info;

use crate::program::{self, Fatal, termination};

mod mirror;
mod pods;
mod tenures;
mod trouble;

use tenures::Tickets;
use trouble::{Trouble, request};

/// Touched while the API server answers, in a directory that the seat's containers share.
const READY_FILE: &str = "/run/sitegate-controller/ready";
const ASK_EVERY: Duration = Duration::from_secs(2);
const READY_FOR: Duration = Duration::from_secs(7);

/// Lets the pods of a ticket start while this site holds it, and shows tickets as Kubernetes objects
#[derive(Debug, Parser)]
#[command(name = "sitegate-controller", bin_name = "sitegate-controller", disable_help_subcommand = true)]
enum Arguments {
    /// Run the controller
    Run {
        /// A JSON object with each ticket's list of namespaces
        tickets: PathBuf,
        /// The socket of sitegated
        #[arg(long, value_name = "PATH", default_value = "/run/sitegate/sitegate.sock")]
        socket: PathBuf,
    },
    /// Exit with 0 if the controller runs and reaches the API server; the `before-acquire` check
    Ready,
}

/// Does what the command line says. `version` is for `--version`.
#[must_use]
pub fn main(version: &'static str) -> ExitCode {
    program::main(version, async |arguments| match arguments {
        Arguments::Run { tickets, socket } => {
            let text =
                fs::read(&tickets).map_err(|error| format!("cannot read {}: {error}", tickets.display()))?;
            run(Arc::new(serde_json::from_slice(&text)?), sitegate_api::Client::unix(socket)).await
        }
        Arguments::Ready => {
            let age = fs::metadata(READY_FILE)
                .and_then(|file| file.modified())
                .ok()
                .and_then(|at| at.elapsed().ok());
            let why = "the controller is down or cannot reach the API server, so no pod could start";
            age.filter(|age| *age < READY_FOR).map(drop).ok_or_else(|| why.into())
        }
    })
}

async fn run(tickets: Arc<Tickets>, member: sitegate_api::Client) -> Result<(), Fatal> {
    let (mut terminated, cluster) = (termination()?, kube::Client::try_default().await?);
    let (known, tenures) = watch::channel(None);
    let namespaces: BTreeSet<&String> = tickets.values().flatten().collect();
    for namespace in namespaces {
        tokio::spawn(pods::tend(cluster.clone(), namespace.clone(), Arc::clone(&tickets), tenures.clone()));
    }
    info!(tickets = tickets.len(), "the controller has started");
    tokio::select! {
        _ = terminated.recv() => {}
        () = tenures::follow(&member, known) => {}
        () = mirror::keep(&cluster, &member, &tickets) => {}
        () = report_ready(&cluster) => {}
    }
    Ok(())
}

async fn report_ready(cluster: &kube::Client) {
    let mut trouble = Trouble::new("cannot reach the API server");
    loop {
        let reached = request(cluster.apiserver_version()).await;
        trouble.note(
            reached.and_then(|_| Ok(File::create(READY_FILE)?.set_modified(std::time::SystemTime::now())?)),
        );
        sleep(ASK_EVERY).await;
    }
}
