//! A site's own part of a dry run or a move: which of the tickets it would decline, and how it would fence those that it holds.

use std::collections::BTreeSet;
use std::time::Duration;

use sitegate_api::{Command as Kind, CommandRequest, ProblemId, Progress, RefusalCode, SiteVerdict};
use sitegate_protocol::{Command, CommandRefusal, MemberId, Refusal, TicketName};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::api::error::ApiError;
use crate::api::refusal::refused;
use crate::api::selection::Selection;
use crate::api::state::Api;

/// The most `before-acquire` checks that one dry run starts.
const CHECKS_MAX: usize = 32;
/// How long a dry run waits for the checks. The member that has asked waits longer.
const CHECKS_WITHIN: Duration = Duration::from_secs(30);

/// How long a move waits to hear whether a holder can give a receipt. Without it, the move goes ahead.
const HOLDER_WITHIN: Duration = Duration::from_secs(2);
/// How far a site's findings may be behind its fence daemon's roll.
const FINDINGS_TRAIL: Duration = Duration::from_secs(2);

/// The verdict of `site`, or why there is none.
pub(super) async fn verdict_of(
    api: &Api,
    site: MemberId,
    asked: &CommandRequest,
) -> Result<SiteVerdict, String> {
    if site == api.shared.names.me() {
        return verdict(api, asked).await.map_err(|_| "it is shutting down".to_owned());
    }
    let peer = api.peer(site).ok_or("its address is not known")?;
    peer.check_command(asked).await.map_err(|error| match error {
        // An older member answers every POST of another member with 403.
        sitegate_api::Error::Refused { status, .. } if status == 403 => "it runs an older release".into(),
        error => error.to_string(),
    })
}

/// The refusal of a move that would stop a service and start it nowhere, because its holder can give no receipt.
pub(super) async fn stuck_move(api: &Api, asked: &CommandRequest) -> Option<Progress> {
    let outlook = api.monitor.outlook().filter(|_| asked.command == Kind::Move)?;
    let new_site = api.shared.names.id(asked.site.as_deref()?);
    // They are asked now, because their reports are some seconds old.
    let (selection, observed) = (selection(api, asked).ok()?, api.look().await.ok()?);
    let tickets = selection.page(&observed.snapshot, None, None).tickets.into_iter();
    let holders: BTreeSet<MemberId> = tickets.filter_map(|(_, it)| observed.snapshot.holder(it)).collect();
    for site in holders.into_iter().filter(|site| Some(*site) != new_site && outlook.is_reachable(*site)) {
        let refusal = || async {
            timeout(HOLDER_WITHIN, verdict_of(api, site, asked)).await.ok()?.ok()?.refusals.into_iter().next()
        };
        // The holder's findings trail an attestation, after which the move is usually the next command.
        let until = Instant::now() + FINDINGS_TRAIL;
        let mut last = refusal().await;
        while last.is_some() && Instant::now() < until {
            sleep(FINDINGS_TRAIL / 10).await;
            last = refusal().await;
        }
        if let Some(Progress::TicketRefused { code, text, hint, .. }) = last {
            let text = if asked.dry_run { format!("dry run: {text}") } else { text };
            return Some(Progress::Refused { code, text, hint });
        }
    }
    None
}

fn selection(api: &Api, asked: &CommandRequest) -> Result<Selection, ApiError> {
    let patterns: Vec<&str> = asked.ticket.iter().chain(&asked.tickets).map(String::as_str).collect();
    Selection::parse(Some(&patterns.join(",")), None, None, &api.shared.names)
}

/// What this site knows about `asked`, a grant or a move.
pub(super) async fn verdict(api: &Api, asked: &CommandRequest) -> Result<SiteVerdict, ApiError> {
    let (names, settings, facts) = (&api.shared.names, api.shared.settings.get(), api.shared.site());
    let selection = selection(api, asked)?;
    let observed = api.look().await?;
    let snapshot = &observed.snapshot;
    let is_new_site = asked.site.as_deref().and_then(|site| names.id(site)) == Some(names.me());

    // A ticket moves only after its followers.
    let unprovable = facts.unprovable.iter().filter(|name| {
        snapshot.tickets.get(*name).is_some_and(|ticket| snapshot.holder(ticket) == Some(names.me()))
    });
    let stuck: BTreeSet<&TicketName> =
        unprovable.flat_map(|name| settings.dependencies.leaders(name).chain([name])).collect();

    let (mut verdict, mut checks) = (SiteVerdict::default(), Vec::new());
    for (name, ticket) in selection.page(snapshot, None, None).tickets {
        if snapshot.holder(ticket) == Some(names.me()) {
            let plan = facts.runnable.as_ref().and_then(|plans| plans.get(name));
            let within_ms = plan.and_then(|plan| u64::try_from(plan.within.as_millis()).ok());
            verdict.fence_within_ms = verdict.fence_within_ms.max(within_ms);
            verdict.resets.extend(facts.resetting.get(name).map(ToString::to_string));
            if asked.command == Kind::Move && !is_new_site && stuck.contains(name) {
                verdict.refusals.push(cannot_finish(api, name));
            }
            continue;
        }
        let Some(local) = ticket.view.local.as_ref().filter(|_| is_new_site) else { continue };
        // A grant ends the rest that follows a failed health check.
        let is_final = |why: &Refusal| *why != Refusal::Resting || asked.command != Kind::Grant;
        let has_check = settings.local.get(name).is_some_and(|local| local.check.is_some());
        match snapshot.view.refusal(local).filter(is_final) {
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
            Ok(Ok(None)) => {}
            Ok(Ok(Some(error))) => {
                verdict.refusals.push(declined(api, name, Refusal::CheckFailed, Some(&error)));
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

fn declined(api: &Api, ticket: &TicketName, why: Refusal, error: Option<&str>) -> Progress {
    let names = &api.shared.names;
    let command = Command::Move(ticket.clone(), names.me());
    let mut line = refused(&command, &CommandRefusal::Unwilling(names.me(), why), names).of_ticket(ticket);
    if let (Progress::TicketRefused { text, .. }, Some(error)) = (&mut line, error) {
        text.push_str(&format!(" ({error})"));
    }
    line
}

fn cannot_finish(api: &Api, ticket: &TicketName) -> Progress {
    let facts = api.shared.site();
    let dependencies = &api.shared.settings.get().dependencies;
    let concerns = |name: &TicketName| name == ticket || dependencies.leaders(name).any(|it| it == ticket);
    let own = facts.findings.iter().find(|finding| {
        matches!(finding.id, ProblemId::PlanBroken | ProblemId::ConfigError)
            && finding.ticket.as_ref().is_some_and(concerns)
    });
    let why = own.or_else(|| facts.findings.iter().find(|finding| finding.id == ProblemId::RollIncomplete));
    let hint = match own.map(|finding| &finding.id) {
        Some(ProblemId::PlanBroken) => {
            "put the old programs back, or run `sitegate reload --replace-plan TICKET` at that site"
        }
        Some(_) => "correct what `sitegate check` reports at that site, and run `sitegate reload` there",
        None => {
            "bring the node back, or make sure that it is off and run `sitegate fence attest-nodes` at that site"
        }
    };
    Progress::Refused {
        code: RefusalCode::Unwilling,
        text: format!(
            "a move would stop {ticket} and start it nowhere: {}",
            why.map_or("its holder can give no receipt", |finding| &finding.text)
        ),
        hint: hint.into(),
    }
    .of_ticket(ticket)
}
