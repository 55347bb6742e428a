//! `sitegate attr`: a ticket's attributes at each site.

use clap::{Args, Subcommand};
use hyper::StatusCode;
use serde::Serialize;
use sitegate_api::{
    AttributeStatus, AttributesQuery, Client, Command, CommandRequest, Error, Role, SiteAttributes, Status,
    StatusQuery, TicketStatus,
};
use sitegate_config::{MemberName, parse_attribute, parse_ticket};
use sitegate_host::clock::length;
use sitegate_host::errln;
use sitegate_protocol::TicketName;

use super::command::{HowArgs, give, older_release};
use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json};
use sitegate_terminal::table::Table;

const ABOUT: &str = "\
Get and set ticket attributes

An attribute is a name and a value for one ticket at one site, such as `replica` = `ok` or `lag` = `3`. All members store \
the attributes. A ticket's `prerequisites` in formation.toml test them before a site may hold the ticket. Typically, a \
script that monitors a replica sets them.";

const SET: &str = "\
Examples:
  sitegate attr set db replica ok
  sitegate attr set db lag 3 --site lyon --timeout 5s
  sitegate attr set db in-sync no --site lyon --token 257 --if-version 12

Waits until a quorum has stored the value. Every later acquisition of the ticket takes the value into account.

A write can take effect long after it was given, even after a later one. Use --token to keep a former holder from \
writing, and --if-version to keep a late write from replacing a newer value. A refused write never takes effect.

Exit codes: 0 the attribute is set, 1 refused, 3 no member answers, 4 timed out: the request may still take effect.";

const GET: &str = "\
Examples:
  sitegate attr get db replica --site lyon
  sitegate attr get db in-sync --with-version

Exit codes: 0 the attribute is set, 1 it is not set, 3 no member answers, 4 no quorum answers.";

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
    Delete(WriteArgs),
}

/// The arguments that select an attribute.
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
    write: WriteArgs,
    /// The new value
    #[arg(help_heading = None::<&str>)]
    value: String,
}

/// The arguments of `sitegate attr delete`, which `set` shares.
#[derive(Debug, Args)]
pub(crate) struct WriteArgs {
    #[command(flatten)]
    which: WhichArgs,
    /// Write only if this is the ticket's newest token; hooks get theirs in SITEGATE_TOKEN
    #[arg(long, value_name = "TOKEN")]
    token: Option<u64>,
    /// Write only if the site's attributes have this version, as printed by `get --with-version`
    #[arg(long, value_name = "VERSION")]
    if_version: Option<u64>,
    #[command(flatten)]
    how: HowArgs,
}

/// `sitegate attr get`.
#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    #[command(flatten)]
    which: WhichArgs,
    /// Read from a quorum instead of the member's own copy
    #[arg(long)]
    consistent: bool,
    /// Like --consistent, and print the version of the site's attributes before the value
    #[arg(long)]
    with_version: bool,
    /// Print the attribute as JSON
    #[arg(long)]
    json: bool,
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
    /// Read from a quorum instead of the member's own copy, and show each site's version and token
    #[arg(long)]
    consistent: bool,
    /// Print the attributes as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    place: PlaceArgs,
}

/// An attribute as `--json` prints it.
#[derive(Serialize)]
struct Listed {
    #[serde(flatten)]
    attribute: AttributeStatus,
    #[serde(flatten)]
    register: Option<Register>,
}

/// The fields that a quorum read adds to one site's attributes.
#[derive(Clone, Copy, Serialize)]
struct Register {
    version: u64,
    token: Option<u64>,
}

impl Register {
    const fn of(site: &SiteAttributes) -> Self {
        Self { version: site.version, token: site.token }
    }
}

/// The output of `get --json`, whether or not the attribute is set.
#[derive(Serialize)]
struct Got<'a> {
    site: &'a str,
    name: &'a str,
    value: Option<&'a str>,
    #[serde(flatten)]
    register: Option<Register>,
}

/// Runs an `attr` command.
///
/// # Errors
/// The command is refused, no member answers, or there is no such attribute.
pub(crate) async fn run(command: &AttrCommand) -> Result<(), Failure> {
    let about_one = match command {
        AttrCommand::Set(SetArgs { write, .. }) | AttrCommand::Delete(write) => {
            Some((&write.which, &write.how.wait.place))
        }
        AttrCommand::Get(args) => Some((&args.which, &args.place)),
        AttrCommand::List(_) => None,
    };
    if let Some((_, place)) = about_one.filter(|(which, _)| which.site.is_none()) {
        let with_hint =
            |it: Failure| if it.exit == Exit::Usage { it.hint("name the site with --site") } else { it };
        place.resolve_one().map_err(with_hint)?;
    }
    match command {
        AttrCommand::Set(SetArgs { value, write }) => {
            give(request(Command::SetAttribute, write, Some(value)), &write.how.wait).await
        }
        AttrCommand::Delete(write) => {
            give(request(Command::DeleteAttribute, write, None), &write.how.wait).await
        }
        AttrCommand::Get(args) => get(args).await,
        AttrCommand::List(args) => list(args).await,
    }
}

fn request(command: Command, write: &WriteArgs, value: Option<&String>) -> CommandRequest {
    let WriteArgs { which, token, if_version, how } = write;
    CommandRequest {
        ticket: Some(which.ticket.to_string()),
        site: which.site.as_ref().map(ToString::to_string),
        attribute: Some(which.name.clone()),
        value: value.cloned(),
        token: *token,
        if_version: *if_version,
        reason: how.reason.clone(),
        ..CommandRequest::new(command)
    }
}

async fn get(args: &GetArgs) -> Result<(), Failure> {
    let WhichArgs { ticket, name, site } = &args.which;
    let client = client_of(args.place.resolve()?);
    let (status, found) = ask(&client, ticket).await?;
    let mut site = match site {
        Some(site) => site.to_string(),
        None if status.role == Role::Site => status.member,
        None => {
            return Err(
                Failure::new(Exit::Usage, "an arbitrator has no attributes").hint("name a site with --site")
            );
        }
    };
    let mut attributes = found.attributes;
    let mut register = None;
    if args.consistent || args.with_version {
        let read = read(&client, ticket, Some(site)).await?.pop();
        let read = read.ok_or_else(|| Failure::new(Exit::Failed, "the member's reply names no site"))?;
        register = Some(Register::of(&read));
        site = read.site;
        attributes = read.attributes;
    }
    let attribute = attributes.iter().find(|attribute| attribute.site == site && attribute.name == *name);
    let value = attribute.map(|attribute| attribute.value.as_str());
    match (register.filter(|_| args.with_version), value) {
        _ if args.json => print_json(&Got { site: &site, name, value, register })?,
        (Some(Register { version, .. }), Some(value)) => print(&format!("{version} {value}\n"))?,
        (Some(Register { version, .. }), None) => print(&format!("{version}\n"))?,
        (None, Some(value)) => print(&format!("{value}\n"))?,
        (None, None) => {}
    }
    value.map(drop).ok_or_else(|| {
        Failure::new(Exit::Refused, format!("`{name}` of {ticket} is not set at {site}"))
            .hint(format!("`sitegate attr list {ticket}` lists the attributes"))
    })
}

async fn list(args: &ListArgs) -> Result<(), Failure> {
    let client = client_of(args.place.resolve()?);
    let (_, found) = ask(&client, &args.ticket).await?;
    let site = args.site.as_ref().map(ToString::to_string);
    let listed: Vec<Listed> = if args.consistent {
        let of_site = |site: SiteAttributes| {
            let register = Some(Register::of(&site));
            site.attributes.into_iter().map(move |attribute| Listed { attribute, register })
        };
        read(&client, &args.ticket, site).await?.into_iter().flat_map(of_site).collect()
    } else {
        let wanted = |attribute: &AttributeStatus| site.as_ref().is_none_or(|site| *site == attribute.site);
        found
            .attributes
            .into_iter()
            .filter(wanted)
            .map(|attribute| Listed { attribute, register: None })
            .collect()
    };
    if args.json {
        return print_json(&listed);
    }
    if listed.is_empty() {
        errln!("{} has no attributes", args.ticket);
        return Ok(());
    }
    let headings = ["SITE", "ATTRIBUTE", "VALUE", "SET", "VERSION", "TOKEN"];
    let mut table = Table::new(if args.consistent { &headings } else { &headings[..4] });
    for Listed { attribute: AttributeStatus { site, name, value, age_ms, .. }, register } in listed {
        let mut row = vec![site, name, value, format!("{} ago", length(age_ms))];
        if let Some(Register { version, token }) = register {
            row.extend([
                version.to_string(),
                token.map_or_else(|| "-".to_owned(), |token| token.to_string()),
            ]);
        }
        table.row(row);
    }
    print(&table.to_string())
}

/// A quorum read. The member is known to have the ticket, so "not found" means that it lacks the route.
async fn read(
    client: &Client,
    ticket: &TicketName,
    site: Option<String>,
) -> Result<Vec<SiteAttributes>, Failure> {
    match client.attributes(ticket.as_str(), &AttributesQuery { site }).await {
        Ok(read) => Ok(read.sites),
        Err(error) if error.is_not_found() => Err(older_release("quorum reads of attributes")),
        // Exit code 1 of `get` means that the attribute is not set.
        Err(error @ Error::Refused { status: StatusCode::SERVICE_UNAVAILABLE, .. }) => {
            let mut failure = Failure::from(error);
            failure.exit = Exit::Unfinished;
            Err(failure)
        }
        Err(error) => Err(error.into()),
    }
}

async fn ask(client: &Client, ticket: &TicketName) -> Result<(Status, TicketStatus), Failure> {
    let mut status = client.status(&StatusQuery::matching(&[ticket.to_string()])).await?;
    let found = status.tickets.pop().ok_or_else(|| {
        Failure::new(Exit::Refused, format!("there is no ticket `{ticket}`"))
            .hint("`sitegate status --all` lists the tickets")
    })?;
    Ok((status, found))
}
