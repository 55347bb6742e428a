//! `sitegate ticket set --max-lag`.

use std::time::Duration;

use sitegate_api::postgres::{IN_SYNC, InSync};
use sitegate_api::replication::{BEHIND, Behind, Source as Teller, WATCH, Watch};
use sitegate_api::{Client, StatusQuery, TicketStatus};
use sitegate_config::{FORMATION_FILE, Formation};
use sitegate_host::diagnostic::{Period, Source};
use sitegate_host::errln;
use sitegate_host::text::one_line;
use sitegate_setup::gate::tables::{watched_within, with_max_lag};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use tokio::time::{Instant, sleep};

use super::{ChangeArgs, finish, releases, unchanged};
use crate::api::client::client_of;

/// How long the holder may take to store an attribute after a change of its configuration.
const STORED_WITHIN: Duration = Duration::from_secs(10);
const ASK_EVERY: Duration = Duration::from_millis(250);

pub(super) async fn set(limit: Period, change: &ChangeArgs) -> Result<(), Failure> {
    let ((wait, old), name) = (change.begin(false).await?, change.ticket.as_str());
    let Some(terms) = old.formation.tickets.get(&change.ticket) else {
        return Err(Failure::new(Exit::Usage, format!("there is no ticket {name}"))
            .hint("`sitegate status` lists the tickets"));
    };
    let client = client_of(wait.place.resolve()?);
    releases::require(
        &client.status(&StatusQuery::first(1)).await?.members,
        (0, 7),
        "`ticket set --max-lag`",
    )?;
    let text = with_max_lag(&old.file, name, limit)?;
    Formation::parse_candidate(&Source::new(FORMATION_FILE, &*text))?;
    let can_tell = |it: &TicketStatus| watch(it).filter(|it| it.source != Teller::Unknown);
    if terms.max_lag.is_none() && await_some(&client, name, can_tell).await?.is_none() {
        let text = format!("no holder of {name} reports DRBD or the command `in-sync`; nothing was changed");
        return Err(Failure::new(Exit::Refused, text).hint(
            "grant the ticket first; for other replication, add `in-sync` to member.toml at both sites; \
             the data that sitegate copies has its `max-lag` in fenced.toml",
        ));
    }
    let (summary, is_changed) =
        (format!("{name}: {}", watched_within(limit)), terms.max_lag != Some(limit.get()));
    if change.dry_run || !is_changed {
        return finish(&wait, &unchanged(&summary, change), is_changed, &[]);
    }
    change.apply(&wait, &old, text, "set the lag limit of").await?;
    if let Some(Some((site, why))) = await_some(&client, name, standby).await? {
        errln!("warning: {site} is out of sync now, so nothing fails over: {}", one_line(&why));
    }
    finish(&wait, &summary, true, &[])
}

fn watch(ticket: &TicketStatus) -> Option<Watch> {
    let is_holders = |site: &String| Some(site) == ticket.holder.as_ref();
    ticket
        .attributes
        .iter()
        .find(|it| it.name == WATCH && is_holders(&it.site))
        .map(|it| Watch::of(&it.value))
}

/// Once the holder has judged its standby: that site and the cause, if it is out of sync.
#[expect(clippy::option_option, reason = "the outer one is the wait's")]
fn standby(ticket: &TicketStatus) -> Option<Option<(String, String)>> {
    watch(ticket)?.limit_ms?;
    let mut others = ticket.attributes.iter().filter(|it| Some(&it.site) != ticket.holder.as_ref());
    others.find_map(|it| match &*it.name {
        IN_SYNC if it.value == InSync::Yes.as_str() => Some(None),
        BEHIND => Some(Some((it.site.clone(), Behind::of(&it.value).why))),
        _ => None,
    })
}

/// The first result of `find`; `None` if the ticket has no holder, or there is none in time.
async fn await_some<T>(
    client: &Client,
    name: &str,
    find: impl Fn(&TicketStatus) -> Option<T>,
) -> Result<Option<T>, Failure> {
    let until = Instant::now() + STORED_WITHIN;
    loop {
        let status = client.status(&StatusQuery::matching(&[name.to_owned()])).await?;
        let Some(ticket) = status.tickets.first().filter(|it| it.holder.is_some()) else { return Ok(None) };
        let found = find(ticket);
        if found.is_some() || Instant::now() >= until {
            return Ok(found);
        }
        sleep(ASK_EVERY).await;
    }
}
