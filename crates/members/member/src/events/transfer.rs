//! Changes of holders as events: their kind, cause and downtime.

use sitegate_api::{Downtime, Event, EventKind, Steps, Transfer};
use sitegate_protocol::Token;

use super::account::{Begin, Cause, Lease};
use super::downtime::{self, Stop, since, stopping_ms};
use super::time;

/// A ticket that is free for less than this, in ms, is on its way to another site: its release is not an
/// event of its own.
pub(super) const HANDOVER_MS_MAX: u64 = 5000;

/// The name of the site that a token belongs to.
pub(super) type SiteOf<'n> = &'n dyn Fn(Token) -> String;

/// Why a ticket left its holder.
struct Explanation {
    is_failure: bool,
    cause: String,
    silent_since_ms: Option<u64>,
    stop: Option<Stop>,
}

/// The event for the beginning of `lease`, which follows `previous`. That began with the `earlier` downtime.
pub(super) fn began(
    (previous, earlier): (Option<&Lease>, Option<Downtime>),
    lease: &Lease,
    begin: &Begin,
    site_of: SiteOf<'_>,
) -> Event {
    let ticket = &lease.ticket;
    let to = site_of(lease.token);
    let id = format!("held:{ticket}:{}", lease.token);
    let mut transfer = Transfer { to: Some(to.clone()), token: lease.token.0, ..Transfer::default() };
    let Some(previous) = previous.filter(|previous| !is_grant(previous, begin)) else {
        let author = begin.grant.as_ref().map_or("", |grant| &grant.author);
        let text = format!("{ticket} granted to {to}{author}");
        transfer.cause = format!("granted{author}");
        return event(Event::new(id, time::format(begin.at_ms), EventKind::Granted, text), ticket, transfer);
    };
    let from = site_of(previous.token);
    let Explanation { is_failure, cause, silent_since_ms, stop } = explain(previous, begin, &from);
    let (down_ms, downtime) = (stop.map(|it| it.ms), downtime::downtime((previous, earlier), stop, begin));
    let (kind, what) = match (from == to, is_failure) {
        (true, _) => (EventKind::Reacquired, format!("reacquired by {to}")),
        (false, true) => (EventKind::FailedOver, format!("failed over {from} → {to}")),
        (false, false) => (EventKind::Moved, format!("moved {from} → {to}")),
    };
    let text = format!("{ticket} {what}: {cause}{}", downtime::clause(downtime));
    let silent_since = silent_since_ms.map(time::format);
    let end = &previous.end;
    let steps = Steps {
        drained_ms: end.draining_ms,
        released_ms: stopping_ms(previous, begin),
        start_ms: begin.starting_ms,
    };
    let steps = (steps != Steps::default()).then(|| steps.into());
    let transfer = Transfer { from: Some(from), cause, down_ms, downtime, silent_since, steps, ..transfer };
    event(Event::new(id, time::format(begin.at_ms), kind, text), ticket, transfer)
}

/// The event for a lease that left its ticket free at `at_ms`.
pub(super) fn released(lease: &Lease, at_ms: u64, site_of: SiteOf<'_>) -> Event {
    let ticket = &lease.ticket;
    let from = site_of(lease.token);
    let (cause, text) = if is_revoked(lease) {
        let author = lease.end.request.as_ref().map_or("", |request| &request.author);
        (format!("revoked{author}"), format!("{ticket} revoked at {from}{author}"))
    } else {
        let cause = given_up(lease, &from).map_or_else(|| format!("{from} gave it up"), |(_, cause)| cause);
        let text = format!("{ticket} stopped at {from}: {cause}");
        (cause, text)
    };
    let id = format!("released:{ticket}:{}", lease.token);
    let transfer = Transfer { from: Some(from), token: lease.token.0, cause, ..Transfer::default() };
    event(Event::new(id, time::format(at_ms), EventKind::Released, text), ticket, transfer)
}

/// Whether the lease ended because its ticket was revoked.
pub(super) fn is_revoked(lease: &Lease) -> bool {
    let end = &lease.end;
    end.cause == Some(Cause::Revoked) || end.request.as_ref().is_some_and(|request| request.is_revoke)
}

/// Whether the ticket was out of service on purpose between `previous` and `begin`.
pub(super) fn is_grant(previous: &Lease, begin: &Begin) -> bool {
    begin.grant.is_some() || is_revoked(previous) && was_released(previous, begin)
}

/// Whether the holder of `previous` released it before `begin`. A member may have no entry for the release,
/// but a takeover is counted, and waits for the lease to expire or for an attestation.
pub(super) fn was_released(previous: &Lease, begin: &Begin) -> bool {
    let end = &previous.end;
    let is_early = match (begin.silent.filter(|gap| gap.after == previous.token), end.expire_ms) {
        (Some(silent), Some(expire_ms)) => silent.ms < expire_ms,
        _ => end.request.is_some() && !begin.is_takeover,
    };
    end.freed_at_ms.is_some() || is_early && end.attestation.is_none()
}

fn event(event: Event, ticket: &str, transfer: Transfer) -> Event {
    let member = transfer.to.clone().or_else(|| transfer.from.clone());
    Event { ticket: Some(ticket.to_owned()), member, transfer: Some(transfer), ..event }
}

fn explain(previous: &Lease, begin: &Begin, from: &str) -> Explanation {
    let end = &previous.end;
    if was_released(previous, begin) {
        let unexplained = || match begin.is_takeover {
            true => (true, format!("{from} gave it up after a failure")),
            false => (false, format!("{from} handed it over")),
        };
        let (is_failure, cause) = given_up(previous, from).unwrap_or_else(unexplained);
        return Explanation {
            is_failure,
            cause,
            silent_since_ms: None,
            stop: Stop::released(previous, begin),
        };
    }
    if end.cause == Some(Cause::GrantedTwice) {
        let cause = format!("granted while {from} still held it");
        return Explanation { is_failure: false, cause, silent_since_ms: None, stop: None };
    }
    let silent_since_ms = since(begin.silent, previous).map(|ms| begin.at_ms.saturating_sub(ms));
    let mut cause = match (end.cause, silent_since_ms.map(time::in_text)) {
        (
            Some(
                cause @ (Cause::NoQuorum
                | Cause::DiskStalled
                | Cause::FenceDaemonLost
                | Cause::Drill
                | Cause::DaemonStopped),
            ),
            _,
        ) => describe(cause, from),
        (_, Some(since)) => format!("{from} silent since {since}"),
        (_, None) => format!("{from} stopped renewing its lease"),
    };
    if let Some(attestation) = &end.attestation {
        cause += &format!(", attested dead{}", attestation.author);
    }
    Explanation { is_failure: true, cause, silent_since_ms, stop: Stop::silent(previous, begin) }
}

/// Whether a holder released its ticket because of a failure, and the cause.
fn given_up(lease: &Lease, site: &str) -> Option<(bool, String)> {
    let end = &lease.end;
    match (end.cause, &end.request) {
        (None | Some(Cause::Moved), Some(request)) => Some((false, format!("requested{}", request.author))),
        (None, None) => None,
        (Some(cause), _) => {
            let is_planned = matches!(
                cause,
                Cause::Moved
                    | Cause::Revoked
                    | Cause::Standby
                    | Cause::Shutdown
                    | Cause::Removed
                    | Cause::Unconfigured
                    | Cause::Followed
            );
            let failure = end.failure.as_ref().map(|failure| format!(" ({failure})")).unwrap_or_default();
            Some((!is_planned, describe(cause, site) + &failure))
        }
    }
}

fn describe(cause: Cause, site: &str) -> String {
    match cause {
        Cause::Moved => "requested".to_owned(),
        Cause::Revoked => "revoked".to_owned(),
        Cause::Standby => format!("{site} went on standby"),
        Cause::Shutdown => format!("{site} was shut down"),
        Cause::Removed => format!("{site} is leaving the formation"),
        Cause::Unconfigured => format!("no longer configured at {site}"),
        Cause::GrantedTwice => format!("another site was granted it after {site}"),
        Cause::Prerequisite => format!("{site} no longer met a prerequisite"),
        Cause::Followed => "it follows the ticket that it is held with".to_owned(),
        Cause::StartFailed => format!("the service failed to start at {site}"),
        Cause::Unhealthy => format!("the service failed its check at {site}"),
        Cause::NoQuorum => format!("{site} lost quorum"),
        Cause::FenceDaemonLost => format!("{site} lost its fence daemon"),
        Cause::DiskStalled => format!("the disk of {site} stalled"),
        Cause::DaemonStopped => format!("the daemon at {site} was stopped"),
        Cause::Restarted => format!("the lease ended while {site} restarted"),
        Cause::Drill => format!("a drill at {site}"),
        Cause::Reset => format!("{site} was about to reset its host, because another ticket did not stop"),
        Cause::Lost => format!("{site} lost its lease"),
    }
}
