//! `sitegate history`.

use std::fmt::Write as _;

use clap::Args;
use sitegate_api::HistoryQuery;
use sitegate_host::errln;
use sitegate_host::text::one_line;
use sitegate_member::config::parse_ticket;
use sitegate_protocol::TicketName;

use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use crate::terminal::failure::Failure;
use crate::terminal::output::{print, print_json_line};

const HISTORY: &str = "\
Examples:
  sitegate history
  sitegate history db --limit 20
  sitegate history --json | jq .text

Every member keeps its own history: what it decided and why, and who gave which command.";

/// `sitegate history`.
#[derive(Debug, Args)]
#[command(after_long_help = HISTORY)]
pub(crate) struct HistoryArgs {
    /// Only entries about this ticket
    #[arg(value_parser = parse_ticket)]
    ticket: Option<TicketName>,
    /// How many entries to show, the newest ones
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: usize,
    /// Print every entry as one JSON object a line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    place: PlaceArgs,
}

/// Says what happened lately.
///
/// # Errors
/// Nobody answers, or the member refuses.
pub(crate) async fn run(args: &HistoryArgs) -> Result<(), Failure> {
    let client = client_of(args.place.resolve()?);
    let query =
        HistoryQuery { ticket: args.ticket.as_ref().map(ToString::to_string), limit: Some(args.limit) };
    let history = client.history(&query).await?;
    if args.json {
        return history.entries.iter().try_for_each(print_json_line);
    }
    if history.entries.is_empty() {
        errln!("nothing yet");
    }
    let mut text = String::new();
    for entry in &history.entries {
        let ticket = entry.ticket.as_deref().unwrap_or("-");
        writeln!(text, "{}  {ticket:12}  {}", entry.at, one_line(&entry.text))
            .expect("writing to a String cannot fail");
    }
    print(&text)
}
