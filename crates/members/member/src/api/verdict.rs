//! A site's own part of a dry run or a voluntary stop: which of the tickets it would decline, and how it
//! would fence those that it holds.

use std::time::Duration;

use sitegate_api::{Command as Kind, CommandRequest, Progress, RefusalCode, SiteVerdict};
use sitegate_assess::{Change, Obstacle};
use sitegate_protocol::{Command, CommandRefusal, MemberId, TicketName, TicketRefusal};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::error::ApiError;
use super::refusal::refused;
use super::selection::Selection;
use super::state::Api;
use crate::event_loop::Request;

/// The most `before-acquire` checks that one dry run starts.
const CHECKS_MAX: usize = 32;
/// How long a dry run waits for the checks. The member that has asked waits longer.
const CHECKS_WITHIN: Duration = Duration::from_secs(30);

/// Why a site has given no verdict.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoVerdict {
    #[error("it is shutting down")]
    ShuttingDown,
    #[error("its address is not known")]
    NoAddress,
    #[error("it runs an older release")]
    OlderRelease,
    #[error("{0}")]
    Request(sitegate_api::Error),
}

/// The verdict of `site`, or why there is none.
pub(super) async fn verdict_of(
    api: &Api,
    site: MemberId,
    asked: &CommandRequest,
) -> Result<SiteVerdict, NoVerdict> {
    if site == api.shared.names.me() {
        return verdict(api, asked).await.map_err(|_| NoVerdict::ShuttingDown);
    }
    let peer = api.clients().of(site).ok_or(NoVerdict::NoAddress)?;
    peer.check_command(asked).await.map_err(|error| match error {
        // An older member answers every POST of another member with 403.
        sitegate_api::Error::Refused { status, .. } if status == 403 => NoVerdict::OlderRelease,
        error => NoVerdict::Request(error),
    })
}

pub(super) fn selection(api: &Api, asked: &CommandRequest) -> Result<Selection, ApiError> {
    let patterns: Vec<&str> = asked.ticket.iter().chain(&asked.tickets).map(String::as_str).collect();
    Selection::parse(Some(&patterns.join(",")), None, None, &api.shared.names)
}

/// This site's verdict on `asked`, a grant or a move.
pub(super) async fn verdict(api: &Api, asked: &CommandRequest) -> Result<SiteVerdict, ApiError> {
    let names = &api.shared.names;
    let settings = api.shared.settings.get();
    let facts = api.shared.site();
    let selection = selection(api, asked)?;
    let observed = api.look().await?;
    let snapshot = &observed.snapshot;
    let is_new_site = asked.site.as_deref().and_then(|site| names.id(site)) == Some(names.me());

    let outlook = api.outlook(&observed)?;
    let model = outlook.facts(snapshot).with(Change::Forced(asked.force));
    let mut verdict = SiteVerdict::default();
    let mut checks = Vec::new();
    for (name, ticket) in selection.page(snapshot, None, None).tickets {
        // The move itself waits a moment for the fence, which a dry run cannot count on.
        if asked.dry_run && asked.command == Kind::Move && is_new_site && model.fences_lost_lease(name) {
            let text = format!("{} is still fencing {name}", names.name(names.me()));
            let hint = format!("try again shortly; if this lasts, run `sitegate fence history {name}` there");
            verdict
                .refusals
                .push(Progress::Refused { code: RefusalCode::Unwilling, text, hint }.of_ticket(name));
            continue;
        }
        if snapshot.holder(ticket) == Some(names.me()) {
            let plan = facts.runnable.as_ref().and_then(|plans| plans.get(name));
            let within_ms = plan.and_then(|plan| u64::try_from(plan.within.as_millis()).ok());
            verdict.fence_within_ms = verdict.fence_within_ms.max(within_ms);
            verdict.sees_only_own_starts |= facts.sees_only_own_starts.contains(name);
            verdict.resets.extend(facts.resetting.get(name).map(ToString::to_string));
            if let Some(why) =
                model.own_lack_of_receipt(name).filter(|_| asked.command == Kind::Move && !is_new_site)
            {
                let text = outlook.prospects.describe(&Obstacle::NoReceipt(names.me(), why));
                verdict.refusals.push(
                    Progress::Refused { code: RefusalCode::Unwilling, text, hint: String::new() }
                        .of_ticket(name),
                );
            }
            continue;
        }
        if !is_new_site || ticket.view.local.is_none() {
            continue;
        }
        let has_check = settings.local.get(name).is_some_and(|local| local.check.is_some());
        let is_final = |why: &TicketRefusal| match why {
            // A grant or a move ends the back-off that follows a failed health check.
            TicketRefusal::Resting => false,
            // The caller tests `never` itself, possibly against a new configuration.
            TicketRefusal::NotConfigured => !settings.local.contains_key(name),
            _ => true,
        };
        match model.own_refusal(name).filter(is_final) {
            Some(why) => verdict.refusals.push(declined(api, name, why, None)),
            None if !has_check => {}
            None => match (checks.len() < CHECKS_MAX).then(|| begin_check(api, name)).flatten() {
                Some(result) => checks.push((name, result)),
                None => verdict.unchecked += 1,
            },
        }
    }

    let until = Instant::now() + CHECKS_WITHIN;
    for (name, result) in checks {
        match timeout_at(until, result).await {
            // Otherwise a command that follows at once would be refused for the protocol's own last check.
            Ok(Ok(None)) => drop(api.handle.ask(Request::CheckRecovered(name.clone())).await),
            Ok(Ok(Some(error))) => {
                verdict.refusals.push(declined(api, name, TicketRefusal::CheckFailed, Some(&error)));
            }
            Ok(Err(_)) | Err(_) => verdict.unchecked += 1,
        }
    }
    Ok(verdict)
}

/// Starts the `before-acquire` check of `ticket`; `None` if the site has no room for another.
fn begin_check(api: &Api, ticket: &TicketName) -> Option<oneshot::Receiver<Option<String>>> {
    let (reply, result) = oneshot::channel();
    api.shared.trial_checks.get()?.try_send((ticket.clone(), reply)).ok()?;
    Some(result)
}

fn declined(api: &Api, ticket: &TicketName, why: TicketRefusal, error: Option<&str>) -> Progress {
    let names = &api.shared.names;
    let command = Command::Move(ticket.clone(), names.me());
    let mut line = refused(&command, &CommandRefusal::Unwilling(names.me(), why), names).of_ticket(ticket);
    if let (Progress::TicketRefused { text, .. }, Some(error)) = (&mut line, error) {
        text.push_str(&format!(" ({error})"));
    }
    line
}
