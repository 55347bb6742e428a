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
Get and set ticket attributes

An attribute is a name and a value for one ticket at one site, such as `replica` = `ok` or `lag` = `3`. All members store \
the attributes. A ticket's `prerequisites` in formation.toml test them before a site may hold the ticket. Typically, a \
script that monitors a replica sets them.";

const SET: &str = "\
Examples:
  sitegate attr set db replica ok
  sitegate attr set db lag 3 --site lyon --timeout 5s

Waits until a quorum has stored the value. Every later acquisition of the ticket takes the value into account.

Exit codes: 0 the attribute is set, 1 refused, 3 no member answers, 4 timed out: the request may still take effect.";

const GET: &str = "\
Example:
  sitegate attr get db replica --site lyon

Exit codes: 0 the attribute is set, 1 it is not set, 3 no member answers.";

/// The commands of `sitegate attr`.
#[derive(Debug, Subcommand)]
pub(crate) enum AttrCommand {
    /// Set an attribute of a ticket at a site
    #[command(long_about = ABOUT, after_long_help = SET)]
    Set(SetArgs),
    /// Print the value of an attribute
    #[command(after_long_help = GET)]
    Get(GetArgs),
    /// List a ticket's attributes, with their sites and ages
    List(ListArgs),
    /// Delete an attribute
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
    /// The site [default: the member that answers]
    #[arg(long)]
    site: Option<MemberName>,
}

/// `sitegate attr set`.
#[derive(Debug, Args)]
pub(crate) struct SetArgs {
    #[command(flatten)]
    which: WhichArgs,
    /// The new value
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
    /// List only the attributes at this site
    #[arg(long)]
    site: Option<MemberName>,
    /// Print the attributes as JSON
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
            .hint(format!("`sitegate attr list {ticket}` lists the attributes"))),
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
        errln!("{} has no attributes", args.ticket);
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
            .hint("`sitegate status --all` lists the tickets")
    })?;
    Ok((status, found))
}
