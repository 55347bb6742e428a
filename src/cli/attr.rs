//! `sitegate attr`: a ticket's attributes at each site.

use clap::{Args, Subcommand};
use sitegate_api::{AttributeStatus, Command, CommandRequest, Role, Status, StatusQuery, TicketStatus};
use sitegate_host::clock::length;
use sitegate_host::errln;
use sitegate_member::config::{MemberName, parse_attribute, parse_ticket};
use sitegate_protocol::TicketName;

use super::command::{HowArgs, give};
use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use crate::terminal::exit::Exit;
use crate::terminal::failure::Failure;
use crate::terminal::output::{print, print_json};
use crate::terminal::table::Table;

const ABOUT: &str = "\
Say something about a ticket at a site

An attribute is a name and a value: `replica` is `ok`, `lag` is `3`. All members remember it. `prerequisites` of the ticket in \
formation.toml say what must be said at a site before it may hold the ticket. Scripts that watch over a replica set it, and so do people.";

const SET: &str = "\
Examples:
  sitegate attr set db replica ok
  sitegate attr set db lag 3 --site lyon --timeout 5s

Waits until a majority knows it: no site that begins to acquire the ticket after that overlooks it.

Exit codes: 0 it is set, 1 refused, 3 nobody answers, 4 not yet: it may still take effect.";

const GET: &str = "\
Example:
  sitegate attr get db replica --site lyon

Exit codes: 0 it is set, 1 it is not, 3 nobody answers.";

/// The commands of `sitegate attr`.
#[derive(Debug, Subcommand)]
pub(crate) enum AttrCommand {
    /// Say something about a ticket at a site
    #[command(long_about = ABOUT, after_long_help = SET)]
    Set(SetArgs),
    /// Print what is said
    #[command(after_long_help = GET)]
    Get(GetArgs),
    /// Show all that is said, where, and for how long
    List(ListArgs),
    /// Take back what was said
    Delete(DeleteArgs),
}

/// Which attribute.
#[derive(Debug, Args)]
pub(crate) struct WhichArgs {
    /// The ticket
    #[arg(value_parser = parse_ticket)]
    ticket: TicketName,
    /// The attribute's name
    #[arg(value_parser = parse_attribute)]
    name: String,
    /// At which site [default: that of the member that is asked]
    #[arg(long)]
    site: Option<MemberName>,
}

/// `sitegate attr set`.
#[derive(Debug, Args)]
pub(crate) struct SetArgs {
    #[command(flatten)]
    which: WhichArgs,
    /// What it is from now on
    value: String,
    #[command(flatten)]
    how: HowArgs,
}

/// `sitegate attr delete`.
#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    which: WhichArgs,
    #[command(flatten)]
    how: HowArgs,
}

/// `sitegate attr get`.
#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    #[command(flatten)]
    which: WhichArgs,
    #[command(flatten)]
    place: PlaceArgs,
}

/// `sitegate attr list`.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// The ticket
    #[arg(value_parser = parse_ticket)]
    ticket: TicketName,
    /// Only at this site
    #[arg(long)]
    site: Option<MemberName>,
    /// Print what the member answers, as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    place: PlaceArgs,
}

/// Carries out a command about attributes.
///
/// # Errors
/// It was refused, nobody answers, or there is no such attribute.
pub(crate) async fn run(command: &AttrCommand) -> Result<(), Failure> {
    match command {
        AttrCommand::Set(SetArgs { which, value, how }) => {
            give(request(Command::SetAttribute, which, Some(value), how), &how.wait).await
        }
        AttrCommand::Delete(DeleteArgs { which, how }) => {
            give(request(Command::DeleteAttribute, which, None, how), &how.wait).await
        }
        AttrCommand::Get(args) => get(args).await,
        AttrCommand::List(args) => list(args).await,
    }
}

fn request(command: Command, which: &WhichArgs, value: Option<&String>, how: &HowArgs) -> CommandRequest {
    CommandRequest {
        ticket: Some(which.ticket.to_string()),
        site: which.site.as_ref().map(ToString::to_string),
        attribute: Some(which.name.clone()),
        value: value.cloned(),
        reason: how.reason.clone(),
        ..CommandRequest::new(command)
    }
}

async fn get(args: &GetArgs) -> Result<(), Failure> {
    let WhichArgs { ticket, name, site } = &args.which;
    let (status, found) = ask(&args.place, ticket).await?;
    let site = match site {
        Some(site) => site.to_string(),
        None if status.role == Role::Site => status.member,
        None => {
            return Err(
                Failure::new(Exit::Usage, "an arbitrator has no attributes").hint("name a site with --site")
            );
        }
    };
    let mut attributes = found.attributes.into_iter();
    match attributes.find(|attribute| attribute.site == site && attribute.name == name.as_str()) {
        Some(attribute) => print(&format!("{}\n", attribute.value)),
        None => Err(Failure::new(Exit::Refused, format!("`{name}` of {ticket} is not set at {site}"))
            .hint(format!("`sitegate attr list {ticket}` shows what is set"))),
    }
}

async fn list(args: &ListArgs) -> Result<(), Failure> {
    let (_, found) = ask(&args.place, &args.ticket).await?;
    let wanted =
        |attribute: &AttributeStatus| args.site.as_ref().is_none_or(|site| site.as_str() == attribute.site);
    let attributes: Vec<AttributeStatus> = found.attributes.into_iter().filter(wanted).collect();
    if args.json {
        return print_json(&attributes);
    }
    if attributes.is_empty() {
        errln!("nothing is said about {}", args.ticket);
        return Ok(());
    }
    let mut table = Table::new(&["SITE", "ATTRIBUTE", "VALUE", "SET"]);
    for AttributeStatus { site, name, value, age_ms, .. } in attributes {
        table.row([site, name, value, format!("{} ago", length(age_ms))]);
    }
    print(&table.to_string())
}

async fn ask(place: &PlaceArgs, ticket: &TicketName) -> Result<(Status, TicketStatus), Failure> {
    let client = client_of(place.resolve()?);
    let mut status = client.status(&StatusQuery::matching(&[ticket.to_string()])).await?;
    let found = status.tickets.pop().ok_or_else(|| {
        Failure::new(Exit::Refused, format!("there is no ticket `{ticket}`"))
            .hint("`sitegate status` lists them")
    })?;
    Ok((status, found))
}
