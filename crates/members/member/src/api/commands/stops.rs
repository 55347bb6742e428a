//! The running tickets that a command stops. A move is refused if one of them would not start again. A revoke
//! and a standby are meant to stop services, so they only list them. All are refused while the service is in maintenance.

use std::collections::BTreeSet;

use sitegate_api::{CommandRequest, Problem, ProblemId, Progress, RefusalCode, ServiceState};
use sitegate_assess::{Change, Objection, Obstacle, Outlook, Snapshot, Stop};
use sitegate_protocol::{Command, StandbyMode, TicketName};
use tokio::time::{Instant, timeout_at};

use crate::api::error::ApiError;
use crate::api::gate::{self, REPORTS_TRAIL};
use crate::api::refusal::refused_with_cause;
use crate::api::stand_down;
use crate::api::state::Api;

/// The notes about `commands`, or their refusal.
pub(super) async fn judge(
    api: &Api,
    asked: &CommandRequest,
    commands: &[&Command],
) -> Result<Result<Vec<Progress>, Progress>, ApiError> {
    if let Command::AttestDead(site, None, _) = commands[0] {
        return stand_down::before_attestation(api, *site).await;
    }
    if let Command::Resume(_) = commands[0] {
        return super::replaced_data::warnings(api, commands).await.map(Ok);
    }
    if asked.unmanaged {
        return super::unmanaged::warnings(api, asked, commands).await.map(Ok);
    }
    if let Command::Grant(_, site) = *commands[0] {
        return Ok(super::first_grant::refusal(api, site, commands).await?.map_or(Ok(Vec::new()), Err));
    }
    if !matches!(
        commands[0],
        Command::Move(..)
            | Command::Standby(_, StandbyMode::Vacate)
            | Command::Revoke(_)
            | Command::RevokeWith(..)
    ) {
        return Ok(Ok(Vec::new()));
    }
    let compared = match super::comparison::before_move(api, asked, commands).await {
        Ok(notes) => notes,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let until = Instant::now() + REPORTS_TRAIL;
    loop {
        let observed = api.look().await?;
        let outlook = api.outlook(&observed)?;
        let snapshot = &*observed.snapshot;
        let is_move = matches!(commands[0], Command::Move(..));
        let stops = if is_move {
            of_move(api, &outlook, snapshot, commands, asked.force).await
        } else {
            Ok(of_stop(&outlook, snapshot, commands))
        };
        let (text, hint) = match stops {
            _ if let Some(text) = maintenance(api, &api.problems(&observed), commands) => {
                (text, "end the maintenance in Pacemaker first; nothing was changed".to_owned())
            }
            Ok(stops) => {
                let stranded = || stops.iter().filter(|stop| !stop.is_safe());
                let mut notes = differences(api, &api.problems(&observed), commands);
                notes.retain(|it| !compared.contains(it));
                notes.extend_from_slice(&compared);
                let Some(first) = stranded().next() else { return Ok(Ok(notes)) };
                let what = gate::describe(api, &outlook, stranded());
                if !is_move || asked.force {
                    notes.push(Progress::Note {
                        text: format!("This stops, with no start in sight: {what}."),
                    });
                    return Ok(Ok(notes));
                }
                let hint = format!("{}; --force moves the ticket anyway", gate::remedy(api, first));
                (format!("a move would stop, with no start in sight: {what}"), hint)
            }
            Err(obstacle) => (outlook.prospects.describe(&obstacle), "nothing was changed".to_owned()),
        };
        if Instant::now() >= until {
            let (code, text, hint) = match predicted_refusal(api, &outlook, snapshot, commands) {
                Some(Progress::Refused { code, text: first, hint }) => {
                    (code, format!("{first}; besides, {text}"), hint)
                }
                _ => (RefusalCode::Unwilling, text, hint),
            };
            let text = if asked.dry_run { format!("dry run: {text}") } else { text };
            return Ok(Err(Progress::Refused { code, text, hint }));
        }
        drop(timeout_at(until, news(api, &outlook, snapshot)).await);
    }
}

/// Waits until this member knows more than `outlook` and `snapshot`.
async fn news(api: &Api, outlook: &Outlook, snapshot: &Snapshot) {
    let mut outlooks = api.monitor.outlook.subscribe();
    let report = outlooks.wait_for(|it| it.as_ref().is_some_and(|it| it.generation > outlook.generation));
    let mut handle = api.handle.clone();
    let vote = async { while handle.next().await.is_ok_and(|it| it.position <= snapshot.position) {} };
    tokio::select! {
        _ = report => {}
        () = vote => {}
    }
}

/// The problem of a service in maintenance that `commands` would stop.
fn maintenance(api: &Api, problems: &[Problem], commands: &[&Command]) -> Option<String> {
    let settings = api.shared.settings.get();
    let named = commands.iter().filter_map(|it| it.ticket());
    let stopped: BTreeSet<&str> =
        named.flat_map(|it| settings.dependencies.with_followers(it)).map(TicketName::as_str).collect();
    let is_affected = |problem: &&Problem| {
        let is_at = |site| problem.member == Some(api.shared.names.name(site));
        match *commands[0] {
            Command::Standby(site, _) => is_at(site),
            Command::Move(_, site) if is_at(site) => false,
            _ => problem.ticket.as_deref().is_some_and(|ticket| stopped.contains(ticket)),
        }
    };
    let mut unmanaged = problems.iter().filter(|it| it.id == ProblemId::ServiceUnmanaged);
    unmanaged.find(is_affected).map(|it| it.text.clone())
}

/// A note for each difference or obstacle that a moved ticket or a follower would meet at its new site.
fn differences(api: &Api, problems: &[Problem], commands: &[&Command]) -> Vec<Progress> {
    let Command::Move(_, site) = *commands[0] else { return Vec::new() };
    let (site, settings) = (api.shared.names.name(site), api.shared.settings.get());
    let moved = || {
        commands.iter().filter_map(|it| it.ticket()).flat_map(|it| settings.dependencies.with_followers(it))
    };
    let there = problems
        .iter()
        .filter(|it| matches!(it.id, ProblemId::SitesDiffer | ProblemId::CannotAcquire))
        .filter(|it| it.member.as_ref().is_none_or(|it| *it == site));
    let met = there
        .filter(|it| it.ticket.as_ref().is_none_or(|ticket| moved().any(|name| name.as_str() == ticket)));
    met.map(|it| Progress::Note { text: it.text.clone() }).collect()
}

/// How the protocol would refuse a single move unless its site recovers. `--force` does not help against that.
fn predicted_refusal(
    api: &Api,
    outlook: &Outlook,
    snapshot: &Snapshot,
    moves: &[&Command],
) -> Option<Progress> {
    let [command] = moves else { return None };
    let mut facts = outlook.facts(snapshot).with(Change::Checked(BTreeSet::new()));
    let Err(Objection::Refused(why)) = facts.give(command, |_| false) else { return None };
    Some(refused_with_cause(command, &why, &api.shared.names, &facts))
}

/// Whether the service of a ticket has not started yet.
pub(super) fn is_starting(outlook: &Outlook, snapshot: &Snapshot) -> impl Fn(&TicketName) -> bool + Copy {
    |name| {
        snapshot.tickets.get(name).is_some_and(|it| outlook.service(name, it) == Some(ServiceState::Starting))
    }
}

/// The stops of moves, or why the site of a single move is not ready. Other refusals are left to the
/// protocol, which asks a quorum. The site may recover and services may start while it does, so that is assumed.
async fn of_move(
    api: &Api,
    outlook: &Outlook,
    snapshot: &Snapshot,
    moves: &[&Command],
    is_forced: bool,
) -> Result<Vec<Stop>, Obstacle> {
    let before = outlook.facts(snapshot).with(Change::Checked(BTreeSet::new()));
    let mut after = before.clone().with(Change::Forced(is_forced));
    let mut moved = BTreeSet::new();
    for command in moves {
        if let Command::Move(_, site) = command {
            after = after.with(Change::Recovered(*site));
        }
        match after.give(command, |_| false) {
            Ok(_) => moved.extend(command.ticket()),
            Err(Objection::Blocked(why @ Obstacle::Hindered(_))) if moves.len() == 1 => return Err(why),
            Err(_) => {}
        }
    }
    let dependencies = &outlook.prospects.settings.dependencies;
    let stopped = moved.iter().flat_map(|ticket| dependencies.with_followers(ticket)).collect();
    Ok(gate::stops(api, (&before, &after), &stopped, |ticket| moved.contains(ticket)).await)
}

/// The stops of a standby, or those of revokes beyond the revoked tickets themselves.
fn of_stop(outlook: &Outlook, snapshot: &Snapshot, commands: &[&Command]) -> Vec<Stop> {
    let before = outlook.facts(snapshot);
    let settings = &outlook.prospects.settings;
    if let Command::Standby(site, mode) = *commands[0] {
        return before.stops(&before.clone().with(Change::Standby(site, mode)), settings.tickets.keys());
    }
    let revoked: BTreeSet<&TicketName> = commands.iter().filter_map(|command| command.ticket()).collect();
    let after = revoked.iter().fold(before.clone(), |facts, ticket| facts.with(Change::Revoked(ticket)));
    let followers: BTreeSet<_> =
        revoked.iter().flat_map(|ticket| settings.dependencies.with_followers(ticket)).collect();
    before.stops(&after, followers.difference(&revoked).copied())
}
