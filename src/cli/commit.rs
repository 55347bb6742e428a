//! Waits for services to start by asking their holders directly. This also works with members that lack
//! `GET /v1/starts`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sitegate_api::{LocalState, Status, StatusQuery, TicketStatus};
use sitegate_config::Configuration;
use sitegate_member::tls::Credentials;
use tokio::time::{Instant, sleep};

use crate::api::client::client_of;
use crate::api::place::{Place, PlaceArgs};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::progress::Waiting;

const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Waits until the holders report that the services of `tickets` have started.
///
/// # Errors
/// A site has given its ticket up again, cannot be asked, or takes longer than `patience`.
pub(crate) async fn wait(tickets: &[String], place: &PlaceArgs, patience: Duration) -> Result<(), Failure> {
    let client = client_of(place.resolve()?);
    let query = StatusQuery::matching(tickets);
    let until = Instant::now() + patience;
    let mut shown = Waiting::new();
    let mut first = None;
    loop {
        let here = client.status(&query).await?;
        let holders = holders(&here);
        let held = first.get_or_insert_with(|| holders.clone());
        if let Some((ticket, site)) = held.iter().find(|(ticket, site)| holders.get(*ticket) != Some(site)) {
            return Err(Failure::new(Exit::Failed, format!("{site} has given up {ticket} again"))
                .hint(format!("the start may have failed; `sitegate history {ticket}` shows why")));
        }
        let (what, late) = match first_unstarted(&here, &query, place).await {
            Ok(None) => {
                shown.clear();
                return Ok(());
            }
            Ok(Some(what)) => {
                let late = Failure::timed_out(patience, &what);
                (what, late)
            }
            Err(Unasked::Never(failure)) => return Err(failure),
            // The cause may be packet loss, so keep trying.
            Err(Unasked::NotNow(failure)) => (failure.text().to_owned(), failure),
        };
        if Instant::now() > until {
            return Err(late);
        }
        shown.waits_for(&what);
        sleep(LOOK_EVERY).await;
    }
}

/// Why a site's progress is unknown.
enum Unasked {
    /// This host cannot ask the site at all.
    Never(Failure),
    /// The site did not answer this time.
    NotNow(Failure),
}

fn holders(status: &Status) -> BTreeMap<String, String> {
    let holders = status.tickets.iter().map(|ticket| (ticket.ticket.clone(), ticket.holder.clone()));
    holders.filter_map(|(ticket, holder)| Some((ticket, holder?))).collect()
}

/// The first service that has not started, according to its own site.
async fn first_unstarted(
    here: &Status,
    query: &StatusQuery,
    place: &PlaceArgs,
) -> Result<Option<String>, Unasked> {
    let sites: BTreeSet<&String> = here.tickets.iter().filter_map(|ticket| ticket.holder.as_ref()).collect();
    for site in sites {
        let there;
        let status = if *site == here.member {
            here
        } else {
            there = ask(site, query, place).await?;
            &there
        };
        let mut own = status.tickets.iter().filter(|ticket| ticket.holder.as_ref() == Some(site));
        if let Some(TicketStatus { ticket, .. }) = own.find(|ticket| !has_started(ticket)) {
            return Ok(Some(format!("{site} holds {ticket}; waiting for the service to start")));
        }
    }
    Ok(None)
}

fn has_started(ticket: &TicketStatus) -> bool {
    ticket.local.as_ref().is_some_and(|local| local.state == LocalState::Held && !local.starting)
}

/// Fetches the status of `site`, with the certificate of this host's member.
async fn ask(site: &str, query: &StatusQuery, place: &PlaceArgs) -> Result<Status, Unasked> {
    let unseen = |why: &str| {
        let text =
            format!("{site} holds the ticket, but cannot be asked whether the service has started: {why}");
        Failure::new(Exit::Unreachable, text)
            .hint("run the command as root on a member's host, or check `sitegate status` at the holder")
    };
    let never = |why: &str| Unasked::Never(unseen(why));
    let configuration = Configuration::load(&place.directory()).map_err(|error| never(&error.to_string()))?;
    let member = configuration.formation.members.iter().find(|member| member.name.as_str() == site);
    let member = member.ok_or_else(|| never("formation.toml does not list the site"))?;
    let mut why = String::new();
    for address in &member.addresses {
        let credentials =
            Credentials::load(&configuration.local.tls).map_err(|error| never(&error.to_string()))?;
        let client =
            client_of(Place::Member(vec![address.clone()], Box::new(credentials), place.ssh.clone()));
        match client.status(query).await {
            Ok(status) => return Ok(status),
            Err(error @ sitegate_api::Error::Decode { .. }) => return Err(Unasked::Never(error.into())),
            Err(error) => Failure::from(error).text().clone_into(&mut why),
        }
    }
    Err(Unasked::NotNow(unseen(&why)))
}
