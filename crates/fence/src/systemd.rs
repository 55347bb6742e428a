//! Units of systemd that run only with a ticket (docs/fencing.md, "systemd units").
//!
//! Everything that speaks to systemd does so in a process of its own, `sitegate-fenced systemd …`, run and killed as any other
//! program of a resource: no bus that hangs, and no library that speaks to it, comes near the loop that fences. `members.rs` says
//! which units belong, `manager.rs` is the way to systemd, `stop.rs`, `start.rs` and `look.rs` are what is done with both.
//! `teardown.rs`, `ledger.rs` and `defects.rs` decide whether units that are down are proven stopped.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

mod call;
pub mod check;
mod defects;
mod groups;
mod ledger;
mod look;
mod manager;
mod members;
mod properties;
mod shutdown;
mod start;
mod stop;
mod teardown;
pub(crate) mod ticket;
mod unit;

pub use call::{Call, SUBCOMMAND};
pub use unit::UnitName;

use crate::verb::{NOT_RUNNING, Verb, time_to_tell};

/// Does what the arguments (those after the subcommand) say, and prints one line: what was done, or why it was not.
#[must_use]
pub fn run(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let Some(call) = Call::from_arguments(arguments) else {
        eprintln!("sitegate-fenced systemd: this is for sitegate-fenced itself");
        return ExitCode::from(2);
    };
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            println!("cannot make a runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    let (tickets, until) = (Path::new(ticket::DIRECTORY), time_to_tell(call.within));
    let done = runtime.block_on(async {
        match call.verb {
            Verb::Start => start::start(&call, tickets, until).await,
            Verb::Stop => stop::stop(&call, tickets, until).await,
            Verb::Fence => stop::fence(&call, tickets, until).await,
            Verb::Test => look::test(&call, tickets, until).await,
            Verb::Status => match look::running(&call, tickets, until).await {
                Ok(None) => return Err(ExitCode::from(NOT_RUNNING)),
                Ok(Some(what)) => Ok(what),
                Err(why) => Err(why),
            },
        }
        .map_err(|why| {
            println!("{why}");
            ExitCode::FAILURE
        })
    });
    match done {
        Ok(what) => {
            println!("{what}");
            ExitCode::SUCCESS
        }
        Err(code) => code,
    }
}
