//! The formation's part of `ticket remove --hand-back`: which site keeps the service.

use sitegate_api::postgres::InSync;
use sitegate_api::{Command, CommandRequest, Status, StatusQuery};
use sitegate_config::Formation;
use sitegate_protocol::TicketName;

use super::releases;
use crate::api::client::client_of;
use crate::cli::command::{WaitArgs, obtain};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The site at which the service of `ticket` runs on: its holder, or else the one that is `named`.
pub(super) fn site(
    ticket: &TicketName,
    named: &str,
    status: &Status,
    formation: &Formation,
) -> Result<String, Failure> {
    releases::require(&status.members, (0, 4), "--hand-back")?;
    let refuse = |text: String, hint: String| {
        Err(Failure::new(Exit::Refused, text + "; nothing was changed").hint(hint))
    };
    match status
        .tickets
        .iter()
        .find_map(|ticket| ticket.handed_back.as_ref().map(|it| &*it.site).or(ticket.holder.as_deref()))
    {
        Some(holder) if named.is_empty() || named == holder => Ok(holder.to_owned()),
        Some(holder) => refuse(
            format!("{holder} holds {ticket}"),
            format!("run `sitegate move {ticket} --to {named}` first"),
        ),
        None if formation.sites().any(|site| site.name.as_str() == named) => Ok(named.to_owned()),
        None => refuse(
            format!("no site holds {ticket}"),
            "name the site that has the data, with --hand-back=SITE".to_owned(),
        ),
    }
}

pub(super) fn announce(ticket: &TicketName, heir: &str) {
    sitegate_host::errln!(
        "handing {ticket} back at {heir}; if this is interrupted, repeat it with --hand-back={heir}"
    );
}

/// Revokes `ticket`, and fails unless `site` then has all its replicated data.
pub(super) async fn revoke(ticket: &TicketName, site: &str, wait: &WaitArgs) -> Result<(), Failure> {
    let reason = Some("hand-back".to_owned());
    obtain(
        CommandRequest { ticket: Some(ticket.to_string()), reason, ..CommandRequest::new(Command::Revoke) },
        wait,
    )
    .await?;
    let status =
        client_of(wait.place.resolve()?).status(&StatusQuery::matching(&[ticket.to_string()])).await?;
    let mut servers =
        status.databases.iter().filter(|it| it.ticket == ticket.as_str()).flat_map(|it| &it.servers);
    if servers
        .any(|server| server.site == site && server.in_sync.as_ref().is_some_and(|mark| *mark != InSync::Yes))
    {
        return Err(Failure::new(Exit::Refused, format!("{ticket} is revoked, but {site} is not in sync"))
            .hint("grant the ticket to the site that is, and repeat the command"));
    }
    Ok(())
}
