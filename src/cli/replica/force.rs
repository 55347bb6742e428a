//! `sitegate postgres force` and `sitegate replica force`.

use clap::Args;
use sitegate_api::postgres::{IN_SYNC, InSync, LAG, Names, ServerRole, size};
use sitegate_api::replication::{BEHIND, Behind};
use sitegate_api::{
    AttributeWrite, AttributesQuery, Client, Command, CommandRequest, RefusalCode, ServiceState,
    SiteAttributes, Status, StatusQuery, Wanted, WriteOutcome,
};
use sitegate_config::{MemberName, parse_ticket};
use sitegate_host::clock::{length, unix_ms};
use sitegate_host::errln;
use sitegate_host::text::one_line;
use sitegate_protocol::TicketName;

use crate::api::client::client_of;
use crate::cli::command::HowArgs;
use crate::cli::give::{self, GiveArgs};
use sitegate_terminal::ask::{Questions, is_interactive};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The most attempts to write the mark while other attributes of the site keep changing.
const ATTEMPTS_MAX: usize = 5;

pub(crate) const ABOUT: &str = "\
Promote a standby that is not in sync, and lose what it lacks

Use this when the primary is lost for good, or for longer than you can wait, and its standby does not take over because it is not in \
sync. The command shows what is lost, and asks before it changes anything. It still waits for the old primary's lease to expire.

If the old primary returns, its agent keeps its data aside and copies the new primary's. With DRBD, you do that yourself.";

pub(crate) fn example(command: &str) -> String {
    format!(
        "Example:\n  sitegate {command} force db --to lyon\n\n\
         Exit codes: 0 the standby is primary, 1 refused, 2 not confirmed, 3 no member answers, 4 timed out, 7 the promotion failed."
    )
}

/// The arguments of `force`.
#[derive(Debug, Args)]
pub(crate) struct ForceArgs {
    /// The ticket
    #[arg(value_parser = parse_ticket)]
    ticket: TicketName,
    /// The site of the standby
    #[arg(long, value_name = "SITE")]
    to: MemberName,
    /// Do not ask for confirmation
    #[arg(long)]
    yes_lose_commits: bool,
    #[command(flatten)]
    how: HowArgs,
}

/// # Errors
/// Forcing is not needed or not possible, it is not confirmed, or the promotion fails.
pub(crate) async fn run(args: &ForceArgs) -> Result<(), Failure> {
    let ticket = args.ticket.as_str();
    let site = args.to.as_str();
    let client = client_of(args.how.wait.place.resolve()?);
    let all = client.attributes(ticket, &AttributesQuery { site: None }).await?;
    let status = client.status(&StatusQuery::matching(&[ticket.to_owned()])).await?;
    let has_server = |found: &&SiteAttributes| Names::of(|name| found.value(name)).is_some();
    let primary = all.sites.iter().filter(has_server).find(|other| other.site != site);
    // A site that has just been prepared has its mark before its agent reports.
    let is_marked = |found: &SiteAttributes| primary.is_some() && found.value(IN_SYNC).is_some();
    let is_watched = primary.is_none() && status.databases.iter().any(|it| it.ticket == ticket);
    let standby = all
        .at(site)
        .filter(|found| is_watched || has_server(found) || is_marked(found))
        .ok_or_else(|| {
            Failure::new(Exit::Refused, format!("{site} has no standby under {ticket}"))
                .hint("`sitegate status` lists the databases")
        })?;
    refuse_unless_needed(&status, ticket, standby)?;
    confirm(if is_watched { watched_loss(standby) } else { loss(standby, primary) }, args)?;

    mark_forced(&client, standby, args).await?;
    let is_granted =
        status.tickets.iter().any(|found| found.wanted == Wanted::Managed && found.holder.is_some());
    let request = CommandRequest {
        ticket: Some(ticket.to_owned()),
        site: Some(site.to_owned()),
        reason: args.how.reason.clone().or_else(|| Some("forced a standby that was not in sync".to_owned())),
        ..CommandRequest::new(if is_granted { Command::Move } else { Command::Grant })
    };
    give::run(request, &GiveArgs::until_started(), &args.how.wait).await
}

/// Replaces the mark that the operator has been shown, and no later one. The agent's other attributes may
/// change while the question is open.
async fn mark_forced(client: &Client, shown: &SiteAttributes, args: &ForceArgs) -> Result<(), Failure> {
    let ticket = args.ticket.as_str();
    let site = args.to.as_str();
    let mark = |at: &SiteAttributes| {
        at.attributes.iter().find(|it| it.name == IN_SYNC).map(|it| (it.value.clone(), it.set_at.clone()))
    };
    let refused = |text| Failure::new(Exit::Refused, text).hint("nothing was changed; repeat the command");
    for _ in 0..ATTEMPTS_MAX {
        let all = client.attributes(ticket, &AttributesQuery { site: Some(site.to_owned()) }).await?;
        let Some(current) = all.at(site).filter(|current| mark(current) == mark(shown)) else { break };
        let write = AttributeWrite::set(ticket, site, IN_SYNC, InSync::Forced.as_str());
        let write =
            AttributeWrite { if_version: Some(current.version), reason: args.how.reason.clone(), ..write };
        match client.write_attribute(&write).await? {
            WriteOutcome::Written { .. } => return Ok(()),
            WriteOutcome::Refused { code: RefusalCode::VersionMismatch, .. } => {}
            WriteOutcome::Refused { text, .. } => return Err(refused(text)),
            WriteOutcome::Unknown { text } => {
                return Err(Failure::timed_out(write.timeout, &text).hint("repeat the command"));
            }
        }
    }
    Err(refused(format!("the state of {site} has changed meanwhile")))
}

fn refuse_unless_needed(status: &Status, ticket: &str, standby: &SiteAttributes) -> Result<(), Failure> {
    let site = &standby.site;
    let refuse = |text: String, hint: String| Err(Failure::new(Exit::Refused, text).hint(hint));
    let ordinary =
        format!("run `sitegate move {ticket} --to {site}`, or `sitegate grant` if the ticket is free");
    let is_reachable =
        |name: &str| status.members.iter().any(|member| member.name == name && member.reachable);
    let running = status.tickets.iter().filter(|found| found.service != Some(ServiceState::Down));
    if standby.value(IN_SYNC) == Some(InSync::Yes.as_str()) {
        return refuse(format!("{site} is in sync, so it needs no force"), ordinary);
    }
    if let Some(holder) =
        running.filter_map(|found| found.holder.as_deref()).find(|holder| is_reachable(holder))
    {
        return refuse(
            format!("{holder} holds {ticket} and is reachable, so nothing has to be lost"),
            format!("once {site} is in sync, {ordinary}"),
        );
    }
    let names = Names::of(|name| standby.value(name)).unwrap_or(&Names::POSTGRES);
    let can_be_promoted = match standby.value(names.role).map(ServerRole::from) {
        // Before the first grant, PostgreSQL stays as the set-up has stopped it.
        Some(ServerRole::Stopped) | None => {
            let systems = [Names::POSTGRES.system, Names::RECIPE.system];
            status.tickets.iter().flat_map(|it| &it.attributes).all(|it| !systems.contains(&&*it.name))
        }
        role => role == Some(ServerRole::Standby),
    };
    if !is_reachable(site) || !can_be_promoted {
        let agent = Names::of(|name| standby.value(name)).map_or("sitegated", |names| names.agent);
        return refuse(
            format!("no standby runs at {site}"),
            format!("see `journalctl -u {agent}` at {site}"),
        );
    }
    Ok(())
}

/// Describes the commits that the operator gives up.
fn loss(standby: &SiteAttributes, primary: Option<&SiteAttributes>) -> String {
    let other = one_line(primary.map_or("the other site", |primary| &primary.site));
    let site = one_line(&standby.site);
    let age = |at: &SiteAttributes, name: &str| {
        at.attributes.iter().find(|it| it.name == name).map(|it| (it.set_at.clone(), length(it.age_ms)))
    };
    let marked = age(standby, IN_SYNC).filter(|_| standby.value(IN_SYNC) == Some(InSync::No.as_str()));
    let since =
        marked.map(|(at, ago)| format!(" It was last marked so at {at}, {ago} ago.")).unwrap_or_default();
    let lag = primary.and_then(|primary| {
        Some((primary.value(LAG)?.parse::<u64>().ok().filter(|bytes| *bytes > 0)?, age(primary, LAG)?.1))
    });
    let amount = match lag {
        Some((bytes, ago)) => format!(
            "{other} reported {ago} ago that {site} lacks {} of WAL, and may have written more since.",
            size(bytes)
        ),
        None => format!("How much that is, {other} has not reported."),
    };
    format!(
        "{site} is not in sync.{since}\nPromoting it LOSES every commit that {other} has acknowledged and {site} has not received.\n{amount}\n\
         If {other} returns, its data is kept aside and replaced by a copy.\n"
    )
}

/// Describes the writes that the operator gives up, if sitegate only watches the replication.
fn watched_loss(standby: &SiteAttributes) -> String {
    let site = one_line(&standby.site);
    let state = standby.attributes.iter().find(|it| it.name == BEHIND).map_or_else(
        || "has never been seen in sync".to_owned(),
        |found| {
            let behind = Behind::of(&found.value);
            format!("is {} ({})", behind.age(unix_ms(), found.age_ms), one_line(&behind.why))
        },
    );
    format!(
        "The copy at {site} {state}.\nPromoting it LOSES every write that it has not received.\n\
         If the other site returns, save what you need there, and then discard its data.\n"
    )
}

fn confirm(statement: String, args: &ForceArgs) -> Result<(), Failure> {
    if !args.yes_lose_commits && is_interactive() {
        let questions = vec![("Type the name of the site to promote: ".to_owned(), args.to.to_string())];
        return Questions { statement, questions }.ask();
    }
    errln!("{}", statement.trim_end());
    let unconfirmed =
        Failure::new(Exit::Usage, "this needs confirmation, but standard input is not a terminal");
    args.yes_lose_commits.ok_or_else(|| unconfirmed.hint("to accept the loss, add --yes-lose-commits"))
}
