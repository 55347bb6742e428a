//! `sitegate run`: runs a command while this site holds a ticket, without a service manager.
//!
//! The child joins the ticket's resource before it executes the command (docs/clients.md, "Joining"), so the
//! fence daemon kills it even if this process is dead. Nothing here is needed for safety: it waits for the
//! ticket, sends SIGTERM in time, and passes the exit code on.

use std::path::Path;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use rustix::process::Signal;
use sitegate_client::{Name, Tenure, Watch, WatchError};
use sitegate_fence_client::{Client, ClientError};
use sitegate_host::causes::with_causes;
use sitegate_host::errln;
use tokio::time::{MissedTickBehavior, interval};

use crate::api::place::fence_socket;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::progress::Waiting;

mod args;
mod child;
mod joined;
mod refusal;

pub(crate) use args::RunArgs;
use child::{Child, Ended, Signals};
pub(crate) use joined::{RunJoinedArgs, join};
use refusal::{ANSWER_MAX, refused};

/// Runs the command once this site holds the ticket.
///
/// # Errors
/// The command could not be started, or the ticket was lost and `--again` is not set.
pub(crate) async fn run(args: &RunArgs) -> Result<ExitCode, Failure> {
    let socket = args.fenced_socket.clone().unwrap_or_else(fence_socket);
    let ticket = &args.ticket;
    let mut signals = Signals::new().map_err(|error| Failure::machine("handle signals", &error))?;
    let mut watch = Watch::connect(&socket, ticket.clone()).await.map_err(|error| not_watched(&error))?;
    let Some(within) = watch.join_within() else {
        let text = format!("nobody may join {ticket}, so `sitegate run` cannot use the ticket");
        return Err(Failure::new(Exit::Forbidden, text)
            .hint("add join = { uid = [UID] } to the resource in fenced.toml, and reload sitegate-fenced"));
    };
    loop {
        let tenure = tokio::select! {
            tenure = held(&mut watch, &socket, ticket) => tenure,
            signal = signals.next() => return Ok(ended_by(signal)),
        };
        errln!("{ticket} is held here, with token {}", tenure.token);
        let mut child = Child::start(args, &socket)?;
        match child.see_through(&mut watch, tenure.token, within, &mut signals).await? {
            Ended::BySignal(code) => return Ok(code),
            Ended::ByItself(code) if stands(&socket, &watch, ticket, tenure).await => return Ok(code),
            Ended::ByItself(_) | Ended::InTime => {}
        }
        let lost = format!("{ticket} was lost, and the command has ended");
        if !args.again {
            return Err(Failure::new(Exit::Lost, lost));
        }
        errln!("{lost}; waiting for the ticket again");
        // The lease may have some time left, but too little for a start. Wait for the next renewal or the
        // next lease.
        tokio::select! {
            () = watch.changed() => {}
            signal = signals.next() => return Ok(ended_by(signal)),
        }
    }
}

/// Waits until this site holds the ticket and may work under it, and shows what it is waiting for.
async fn held(watch: &mut Watch, socket: &Path, ticket: &Name) -> Tenure {
    let mut shown = Waiting::new();
    let text = format!("waiting until {ticket} is held here");
    let mut seconds = interval(Duration::from_secs(1));
    seconds.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let free = async {
        loop {
            let tenure = watch.held().await;
            // The ticket may be held here while it is being moved away.
            if stands(socket, watch, ticket, tenure).await {
                return tenure;
            }
            watch.changed().await;
        }
    };
    let mut free = pin!(free);
    loop {
        tokio::select! {
            tenure = &mut free => return tenure,
            _ = seconds.tick() => shown.waits_for(&text),
        }
    }
}

/// Whether the lease is in force and not about to be stopped. Asks the daemon, since its latest notice may
/// still be in flight.
async fn stands(socket: &Path, watch: &Watch, ticket: &Name, tenure: Tenure) -> bool {
    let asking = async {
        let (_client, _events, status) = Client::connect(socket, None, false).await?;
        Ok::<_, ClientError>(status)
    };
    match tokio::time::timeout(ANSWER_MAX, asking).await {
        Ok(Ok(status)) => {
            let of_ticket = status.resources.iter().find(|resource| resource.name == *ticket);
            of_ticket.is_some_and(|resource| child::goes_on(&resource.state, tenure.token))
        }
        // Without a reply, the last notice holds until its deadline.
        Ok(Err(_)) | Err(_) => watch.tenure().is_some_and(|newest| newest.token == tenure.token),
    }
}

fn ended_by(signal: Signal) -> ExitCode {
    child::code_of_signal(signal.as_raw())
}

fn not_watched(error: &WatchError) -> Failure {
    let text = with_causes(error);
    match error {
        WatchError::Refused { source: ClientError::Refused(refusal), .. } => refused(refusal, text),
        WatchError::Refused { .. } | WatchError::Silent { .. } => Failure::new(Exit::Unreachable, text)
            .hint("check that sitegate-fenced is running, and that you may use its socket"),
    }
}
