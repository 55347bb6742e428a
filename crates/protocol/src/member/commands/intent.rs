//! The intent that each command asks for, or why the command is refused.

use core::cmp::Ordering;

use sitegate_mutant::planted;

use super::pending::Pending;
use crate::attributes::Occasion;
use crate::command::{Command, CommandRefusal, Revocation};
use crate::ids::{MemberId, TicketName};
use crate::member::conditions;
use crate::member::context::Context;
use crate::ownership::Ownership;
use crate::value::{Intent, StandbyMode, Wanted};

/// The intent that a command asks for: it changes its own fields and no other.
pub(super) fn next_intent(
    cx: &Context,
    pending: &Pending,
    ticket: &TicketName,
    current: &Intent,
    ownership: &Ownership,
) -> Result<Intent, CommandRefusal> {
    let held = ownership.held();
    let given = |to: MemberId| {
        let goes_on = held.is_some_and(|t| t.site == to && current.vacate < Some(t.token))
            && current.wanted != Wanted::Revoked;
        let overrides =
            |ticket| conditions::unmet(cx, pending.given, ticket, to, Occasion::Takeover).is_some();
        // The site has what it is given. Others need not wait for it when that tenure ends.
        if goes_on && !pending.command.ticket().is_some_and(overrides) && !planted!(HolderGetsHeadStart) {
            return Wanted::Managed { preferred: Some(to) };
        }
        Wanted::Given { to, after: ownership.token() }
    };
    let attested = held.is_some_and(|t| current.attests(t.token));
    // A follower goes where its leader goes, without being told to.
    let follows = |ticket| cx.settings.dependencies.leader(ticket).is_some();
    match &pending.command {
        Command::Grant(ticket, site) => {
            if current.paused {
                return Err(CommandRefusal::Paused);
            }
            check_site(cx, pending, ticket, *site)?;
            let given = Intent { wanted: given(*site), ..current.clone() };
            match held {
                // It was given up, or never chosen: nobody may go on there, and nobody else would find that out.
                // Its holder may be stopping already, so a grant to the same site takes a new token, too.
                Some(t)
                    if (t.site != *site || !planted!(StoppingLeaseReported))
                        && (current.wanted == Wanted::Revoked || current.vacate >= Some(t.token)) =>
                {
                    Ok(Intent { vacate: Some(t.token), ..given })
                }
                Some(t) if t.site != *site && !attested && !follows(ticket) => {
                    Err(CommandRefusal::HeldElsewhere(t.site))
                }
                _ => Ok(given),
            }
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
        Command::Move(ticket, site) => {
            if current.paused {
                return Err(CommandRefusal::Paused);
            }
            if current.wanted == Wanted::Revoked {
                return Err(CommandRefusal::Revoked);
            }
            check_site(cx, pending, ticket, *site)?;
            if follows(ticket) {
                return Ok(Intent { wanted: given(*site), ..current.clone() });
            }
            let Some(t) = held else {
                // A move that is repeated between the release and the acquisition waits for the same outcome.
                let is_under_way = current.wanted.preferred() == Some(Some(*site));
                return if is_under_way { Ok(current.clone()) } else { Err(CommandRefusal::NotHeld) };
            };
            let vacate = if t.site == *site { current.vacate } else { Some(t.token) };
            Ok(Intent { wanted: given(*site), vacate, ..current.clone() })
        }
        Command::Pause(_) => Ok(Intent { paused: true, ..current.clone() }),
        Command::Resume(_) => Ok(Intent { paused: false, ..current.clone() }),
        Command::AttestDead(site, _, _) => {
            if cx.is_heard_since(*site, pending.given) {
                return Err(CommandRefusal::Heard(*site));
            }
            let dead = pending.attests(cx, ticket, ownership);
            if dead.is_none() {
                return Err(CommandRefusal::NothingHeld(*site));
            }
            Ok(Intent { attested: current.attested.max(dead), ..current.clone() })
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

/// Whether an administrator may give `ticket` to `site`.
fn check_site(
    cx: &Context,
    pending: &Pending,
    ticket: &TicketName,
    site: MemberId,
) -> Result<(), CommandRefusal> {
    let stands_by = cx.standby_mode(site) != StandbyMode::Online || !cx.lets_acquire(site);
    let unfit = conditions::unfit(cx, pending.given, ticket, site, stands_by, Occasion::Granted);
    unfit.map_or(Ok(()), |why| Err(why.refusal(site)))
}
