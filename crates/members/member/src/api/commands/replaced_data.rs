//! Before the `resume` of an unmanaged ticket, the agents of its group check whether their data was replaced. If so, they
//! disqualify the standby while the ticket is still paused.

use std::collections::BTreeSet;
use std::time::Duration;

use sitegate_api::Progress;
use sitegate_api::postgres::{DATA_ASKED, DATA_CHECK, DATA_REPLACED, IN_SYNC, Names};
use sitegate_protocol::{Author, Caller, Change, Command, Date, MemberId, OnlyIf, TicketName, is_unmanaged};
use tokio::time::{Instant, sleep};

use super::messages::LOOK_EVERY;
use super::unmanaged::submit;
use crate::api::error::ApiError;
use crate::api::state::Api;
use crate::wire::VERSION_HAND_BACK;

/// An agent that is stopped must not block the command.
const ANSWER_WITHIN: Duration = Duration::from_secs(6);

/// Asks the agents, and returns a warning for each that reports a replacement or does not answer.
pub(super) async fn warnings(api: &Api, commands: &[&Command]) -> Result<Vec<Progress>, ApiError> {
    let replicas = replicas(api, commands).await?;
    let until = Instant::now() + ANSWER_WITHIN;
    let at = Date(sitegate_host::clock::unix_ms());
    let question =
        Change { name: DATA_CHECK.into(), value: Some(DATA_ASKED.into()), at, only_if: OnlyIf::NONE };
    let questions =
        replicas.iter().map(|(name, site)| Command::Attribute(name.clone(), *site, question.clone()));
    // Without a quorum, the `resume` reports that.
    submit(api, questions.collect(), &Caller { who: Author::AUTOMATIC.into(), ..Caller::default() }, until)
        .await?;
    loop {
        let snapshot = api.look().await?.snapshot;
        let answers = Vec::from_iter(replicas.iter().filter_map(|(name, site)| {
            let answer = snapshot.ticket(name)?.attributes_at(*site)?.of.get(DATA_CHECK)?;
            Some((name, api.shared.names.name(*site), answer.value == DATA_REPLACED))
        }));
        if answers.iter().all(|(.., is_replaced)| *is_replaced) || Instant::now() >= until {
            let warning = |(name, site, is_replaced)| {
                let text = if is_replaced {
                    format!(
                        "warning: the data of {name} at {site} was replaced, so nothing fails over; run `sitegate ticket adopt {name}`"
                    )
                } else {
                    format!(
                        "warning: the agent at {site} does not answer; if you have restored {name}, run `sitegate ticket hand-back {name}`"
                    )
                };
                Progress::Note { text }
            };
            return Ok(answers.into_iter().map(warning).collect());
        }
        sleep(LOOK_EVERY).await;
    }
}

/// The replicas in the groups of the unmanaged tickets, each with the site of its last lease.
async fn replicas(api: &Api, commands: &[&Command]) -> Result<Vec<(TicketName, MemberId)>, ApiError> {
    let (observed, settings) = (api.look().await?, api.shared.settings.get());
    let mut members = api.members(&observed);
    members.retain(|it| it.reachable && it.protocol_version >= Some(VERSION_HAND_BACK));
    let groups = BTreeSet::from_iter(commands.iter().filter_map(|command| {
        let (name, mut sites) = (command.ticket()?, members.iter().filter_map(|it| MemberId::new(it.id)));
        let ticket = observed.snapshot.ticket(name)?;
        let site = sites.find(|it| {
            is_unmanaged(
                ticket.intent.as_ref().is_some_and(|it| it.paused),
                ticket.ownership.token(),
                ticket.attributes_at(*it),
            )
        })?;
        Some((settings.dependencies.head(name), site))
    }));
    let has_agent = |(name, site): &(TicketName, MemberId)| {
        let attributes = observed.snapshot.ticket(name).and_then(|it| it.attributes_at(*site));
        let has = |name| attributes.is_some_and(|it| it.of.contains_key(name));
        has(IN_SYNC) && (has(Names::POSTGRES.role) || has(Names::RECIPE.role))
    };
    let all = groups.into_iter().flat_map(|(head, site)| {
        settings.dependencies.with_followers(head).map(move |it| (it.clone(), site))
    });
    Ok(all.filter(has_agent).collect())
}
