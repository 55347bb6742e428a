//! The intent that each command asks for, or why the command is refused.

use core::cmp::Ordering;

use sitegate_mutant::planted;

use super::pending::Pending;
use crate::attributes::is_unmanaged;
use crate::command::{Command, CommandRefusal, Revocation};
use crate::hand_back::{HandBackStep, HandedBack};
use crate::ids::{MemberId, TicketName};
use crate::member::context::Context;
use crate::ownership::Ownership;
use crate::value::{Intent, Wanted};

/// The intent that a command asks for. Each command changes only its own fields.
pub(super) fn next_intent(
    cx: &Context,
    pending: &Pending,
    ticket: &TicketName,
    current: &Intent,
    ownership: &Ownership,
) -> Result<Intent, CommandRefusal> {
    // Another command has moved the ticket meanwhile, to a site that may be unable to give it up.
    let is_unjudged = |site| {
        pending.judged.zip(ownership.held()).is_some_and(|((token, version), lease)| {
            lease.site != site && lease.token > token && current.version > version
        })
    };
    match &pending.command {
        Command::Move(_, site) if is_unjudged(*site) => Err(CommandRefusal::Overruled),
        Command::Grant(..) | Command::Move(..) => {
            cx.rules(pending.given).give(&pending.command, current, ownership)
        }
        Command::HandBack(_, step) => hand_back(*step, cx.me(), current, ownership),
        // A revoke would report the service as stopped.
        Command::Revoke(_) | Command::RevokeWith(..) if let Some(state) = current.handed_back() => {
            Err(CommandRefusal::HandedBack(state.to))
        }
        Command::Revoke(_) | Command::RevokeWith(..) => {
            let Revocation { token, skips_stop } = pending.revocation;
            match token.filter(|_| !planted!(RevokesLaterToken)).map(|token| token.cmp(&ownership.token())) {
                Some(Ordering::Less) => Err(CommandRefusal::StaleToken(ownership.token())),
                Some(Ordering::Greater) => Err(CommandRefusal::UnknownToken),
                Some(Ordering::Equal) | None => Ok(current.revoked(skips_stop)),
            }
        }
        Command::Forget(_) => {
            let paused = current.paused && planted!(ForgetOnlyRevokes);
            Ok(Intent { paused, ..current.revoked(false) })
        }
        Command::Pause(_) => Ok(Intent { paused: true, ..current.clone() }),
        Command::Resume(_) => {
            // A lease that has ended during work by hand, as at a reboot, leaves the data at its site.
            let after = ownership.token();
            let is_lost = ownership.held().is_none() && !current.wanted.forbids_leases();
            let was_unmanaged =
                |site: &_| is_unmanaged(current.paused, after, cx.attributes(ticket, *site).map(|it| &**it));
            let last = cx.settings.sites().find(was_unmanaged).filter(|_| is_lost);
            let wanted = last.map_or(current.wanted, |to| Wanted::Given { to, after });
            Ok(Intent { paused: false, wanted, ..current.clone() })
        }
        Command::AttestDead(site, _, _) => {
            if cx.is_heard_since(*site, pending.given) {
                return Err(CommandRefusal::Heard(*site));
            }
            let dead = pending.attests(cx, ticket, current, ownership);
            if dead.is_none() {
                return Err(CommandRefusal::NothingHeld(*site));
            }
            let wanted = current.wanted.stopped_at(|to| to == *site);
            Ok(Intent { wanted, attested: current.attested.max(dead), ..current.clone() })
        }
        Command::Standby(..)
        | Command::Readmit(_)
        | Command::Attribute(..)
        | Command::ReadAttributes(..)
        | Command::GrantUnasked(..)
        | Command::RevokeAt(..)
        | Command::Members(_)
        | Command::Configure(_)
        | Command::Inspect(_) => Ok(current.clone()),
    }
}

/// The intent after `site` has taken `step`.
fn hand_back(
    step: HandBackStep,
    site: MemberId,
    current: &Intent,
    ownership: &Ownership,
) -> Result<Intent, CommandRefusal> {
    let holder = ownership.held().filter(|it| it.site != site && !current.attests(it.token));
    let wanted = match (step, current.handed_back()) {
        (_, Some(HandedBack { to, is_stopped }))
            if to != site && !(is_stopped && step == HandBackStep::Begin) =>
        {
            return Err(CommandRefusal::HandedBack(to));
        }
        (HandBackStep::Begin, None) if let Some(holder) = holder => {
            return Err(CommandRefusal::HeldElsewhere(holder.site));
        }
        (HandBackStep::Begin, _) => Wanted::HandedBack(HandedBack { to: site, is_stopped: false }),
        (_, None) => return Ok(current.clone()),
        (HandBackStep::Suspend, _) => current.wanted.stopped_at(|_| true),
        (HandBackStep::End, _) => Wanted::Revoked,
    };
    Ok(Intent { wanted, paused: false, vacate: current.vacated(), ..current.clone() })
}
