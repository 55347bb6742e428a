//! `sitegate notify`.

use clap::{Args, Subcommand};
use sitegate_api::{Delivery, NotifyTest};
use sitegate_host::text::one_line;

use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json};

const TEST: &str = "\
Examples:
  sitegate notify test
  sitegate notify test --member tiebreak.example.net

The daemon sends the event, with its own permissions and the [notify] table that it has loaded.
Exits with 7 if a receiver fails.";

/// `sitegate notify`.
#[derive(Debug, Subcommand)]
pub(crate) enum NotifyCommand {
    /// Send a test event to this member's command and webhook
    #[command(after_long_help = TEST)]
    Test(TestArgs),
}

/// `sitegate notify test`.
#[derive(Debug, Args)]
pub(crate) struct TestArgs {
    /// Print the results as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    place: PlaceArgs,
}

/// Asks the daemon to send a test event, and prints each receiver's result.
///
/// # Errors
/// The member has no receiver, or one of them failed.
pub(crate) async fn run(NotifyCommand::Test(args): &NotifyCommand) -> Result<(), Failure> {
    let test = match client_of(args.place.resolve_one()?).notify_test().await {
        Err(error) if error.is_not_found() => {
            let failure =
                Failure::new(Exit::Refused, "this member's daemon is too old to send notifications");
            return Err(failure.hint("upgrade and restart it"));
        }
        test => test?,
    };
    if args.json {
        print_json(&test)?;
    } else {
        print(&test.receivers.iter().map(line).collect::<String>())?;
    }
    verdict(&test)
}

fn line(Delivery { receiver, error, took_ms }: &Delivery) -> String {
    let result = error
        .as_ref()
        .map_or_else(|| format!("delivered in {took_ms} ms"), |error| format!("FAILED: {error}"));
    format!("{}: {}\n", one_line(receiver), one_line(&result))
}

fn verdict(NotifyTest { receivers }: &NotifyTest) -> Result<(), Failure> {
    if receivers.is_empty() {
        let failure = Failure::new(Exit::Configuration, "this member has no receivers for notifications");
        return Err(
            failure.hint("set `command` or `webhook` in [notify] of member.toml, and run `sitegate reload`")
        );
    }
    match receivers.iter().filter(|delivery| delivery.error.is_some()).count() {
        0 => Ok(()),
        failed => Err(Failure::new(
            Exit::Failed,
            format!("{failed} of {} receivers failed", receivers.len()),
        )
        .hint(
            "the member's log has the output of a command; after editing member.toml, run `sitegate reload`",
        )),
    }
}
