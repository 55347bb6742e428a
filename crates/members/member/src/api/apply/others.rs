//! The requests that an apply sends to the other members, over their API port and with this member's
//! certificate.

use std::error::Error;
use std::time::Duration;

use sitegate_api::{CheckRequest, Client, RefusalCode, Verdict};
use sitegate_config::Member;
use sitegate_host::few::few;
use sitegate_host::message::unprefixed;
use sitegate_host::text::{printable, shortened};
use tokio::time::{Instant, sleep, timeout};

use crate::api::commands::{APPLIED_POLL, LOOK_EVERY};
use crate::api::configuration::verdict;
use crate::api::series::{Series, Stop};

/// How long a check may take, the transfer of the text included.
const CHECK_WITHIN: Duration = Duration::from_secs(30);
/// How long an apply waits until a reachable member runs with the new version.
const IN_FORCE_WITHIN: Duration = Duration::from_secs(5);
/// How much of a member's problem or warning is passed on.
const SHOWN_CHARS_MAX: usize = 4000;
/// How many warnings of one member are passed on.
const WARNINGS_SHOWN_MAX: usize = 5;

/// Checks the text on this member and the reachable ones of `members`, and refuses if one cannot run with it.
/// Returns their warnings.
pub(super) async fn check(series: &Series, text: &str, members: &[Member]) -> Result<Vec<String>, Stop> {
    let (reachable, mut unreachable) = Other::all(series, Some(members)).await?;
    let names = &series.api.shared.names;
    let me = names.name(names.me());
    let checking = [&me].into_iter().chain(reachable.iter().map(|other| &other.name));
    series.waits_for(format!("checking the configuration on {}", few(checking))).await;
    let ask = |other: Other| {
        let name = other.name.clone();
        let request = CheckRequest { text: text.to_owned() };
        let asking = async move { other.client.check_config(&request).await.map_err(|error| cause(&error)) };
        (name, tokio::spawn(timeout(CHECK_WITHIN, asking)))
    };
    let asked: Vec<_> = reachable.into_iter().map(ask).collect();
    let mut notes = warnings(&me, verdict(&series.api, text.to_owned()).await)?;
    for (name, answer) in asked {
        let answer = answer.await.map_err(|_| Stop::Unavailable)?;
        match answer.unwrap_or_else(|_elapsed| Err(format!("no answer within {CHECK_WITHIN:?}"))) {
            Ok(verdict) => notes.extend(warnings(&name, verdict)?),
            Err(_) if has_just_failed(series, &name).await? => unreachable.push(name),
            Err(why) => {
                let text = format!("{name} could not be asked to check the configuration: {}", shown(&why));
                return Err(Stop::refused(
                    RefusalCode::Unreachable,
                    text,
                    "nothing was changed; check `sitegate status`, and try again",
                ));
            }
        }
    }
    if !unreachable.is_empty() {
        notes.push(format!(
            "not checked on {}: an unreachable member checks the configuration when it returns",
            unreachable.join(", ")
        ));
    }
    Ok(notes)
}

/// Calls the other members at their new addresses. Refuses if too few for a quorum answer there, and
/// otherwise returns a note for each that does not: it may be about to move.
pub(super) async fn try_addresses(series: &Series, members: &[Member]) -> Result<Vec<String>, Stop> {
    let api = &series.api;
    let configuration = series.api.shared.configuration.get();
    let has_moved = |listed: &&Member| {
        let now = configuration.formation.members.iter().find(|member| member.id == listed.id);
        listed.id != configuration.me().id && now.is_some_and(|now| now.addresses != listed.addresses)
    };
    let call = |member: &Member| {
        let client = api.clients().at(member, member.addresses.clone());
        (
            member.name.to_string(),
            tokio::spawn(timeout(IN_FORCE_WITHIN, async move { client.config_history().await.is_ok() })),
        )
    };
    let calls: Vec<_> = members.iter().filter(has_moved).map(call).collect();
    let mut silent = Vec::new();
    for (name, answer) in calls {
        if !matches!(answer.await, Ok(Ok(true))) {
            silent.push(name);
        }
    }
    if !silent.is_empty() && 2 * silent.len() >= members.len() {
        let text = format!(
            "nothing answers at the new address of {}, so there would be no quorum",
            few(silent.iter())
        );
        let hint = "nothing was changed; correct the addresses, or list each new one beside the old one until the member has moved";
        return Err(Stop::refused(RefusalCode::Unreachable, text, hint));
    }
    Ok(silent.iter().map(|name| format!("{name} does not answer at its new address")).collect())
}

/// Whether `member` turns out to be down. A member counts as reachable for a while after its last message.
async fn has_just_failed(series: &Series, member: &str) -> Result<bool, Stop> {
    let api = &series.api;
    let until = Instant::now() + api.reachable_for() + LOOK_EVERY;
    while api.members(&api.look().await?).iter().any(|status| status.name == member && status.reachable) {
        if Instant::now() >= until {
            return Ok(false);
        }
        sleep(LOOK_EVERY).await;
    }
    Ok(true)
}

/// The warnings of a member that accepts the text.
fn warnings(member: &str, Verdict { problem, warnings }: Verdict) -> Result<Vec<String>, Stop> {
    if let Some(problem) = problem {
        let problem = shown(unprefixed(&problem).trim_end());
        let text =
            format!("{member} cannot run with this configuration, so it was not committed:\n{problem}");
        return Err(Stop::refused(RefusalCode::CheckFailed, text, ""));
    }
    let first =
        warnings.iter().take(WARNINGS_SHOWN_MAX).map(|warning| format!("{member} warns: {}", shown(warning)));
    let more = warnings.len().saturating_sub(WARNINGS_SHOWN_MAX);
    Ok(first.chain((more > 0).then(|| format!("{member} has {more} more warnings"))).collect())
}

/// An error with its immediate cause.
fn cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}

fn shown(text: &str) -> String {
    shortened(&printable(text), SHOWN_CHARS_MAX).into_owned()
}

/// Waits until every reachable member runs with `version`, so that the next command can rely on it. Returns
/// those that do not.
pub(super) async fn await_version(series: &Series, version: u64) -> Result<Vec<String>, Stop> {
    let poll = |other: Other| {
        let name = other.name.clone();
        let polling = async move {
            let mut pause = APPLIED_POLL;
            let client = other.client;
            while client.config_history().await.ok().is_none_or(|has| has.version < version) {
                sleep(pause).await;
                pause += APPLIED_POLL;
            }
        };
        (name, tokio::spawn(timeout(IN_FORCE_WITHIN, polling)))
    };
    series.waits_for(format!("waiting until version {version} is in force on every reachable member")).await;
    let polled: Vec<_> = Other::all(series, None).await?.0.into_iter().map(poll).collect();
    let names = &series.api.shared.names;
    let mut behind = Vec::from_iter((series.api.config_version() < version).then(|| names.name(names.me())));
    for (name, polling) in polled {
        if !matches!(polling.await, Ok(Ok(()))) {
            behind.push(name);
        }
    }
    Ok(behind)
}

/// Another member's API.
#[derive(Debug)]
struct Other {
    name: String,
    client: Client,
}

impl Other {
    /// The reachable members, and the names of the rest. With `only`, just those members, also at the
    /// addresses there.
    async fn all(series: &Series, only: Option<&[Member]>) -> Result<(Vec<Self>, Vec<String>), Stop> {
        let api = &series.api;
        let configuration = api.shared.configuration.get();
        let statuses = api.members(&api.look().await?);
        let mut reachable = Vec::new();
        let mut unreachable = Vec::new();
        for member in
            configuration.formation.members.iter().filter(|member| member.id != configuration.me().id)
        {
            let listed = only.map_or(Some(member), |only| only.iter().find(|listed| listed.id == member.id));
            let Some(listed) = listed else { continue };
            if !statuses.iter().any(|status| status.id == member.id.get() && status.reachable) {
                unreachable.push(member.name.to_string());
                continue;
            }
            let known = configuration.addresses_of(member);
            let new = listed.addresses.iter().filter(|address| !known.contains(address));
            reachable.push(Self {
                name: member.name.to_string(),
                client: api.clients().at(member, known.iter().chain(new).cloned().collect()),
            });
        }
        Ok((reachable, unreachable))
    }
}
