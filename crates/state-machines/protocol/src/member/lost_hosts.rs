//! The tickets that a lost host may still be running (docs/dev/protocol.md, "Holders without a deadline").

use sitegate_mutant::planted;

use super::context::Context;
use super::manual::claims;
use crate::ids::{Epoch, MemberId, TicketName, Token};
use crate::key::Key;
use crate::ownership::Tenancy;

/// A ticket that the host of `site` may run however long it is silent, under a lease without a deadline, as
/// a manual ticket, or after a hand-back.
pub(super) fn ticket_at(cx: &Context, site: MemberId) -> Option<TicketName> {
    cx.known_tickets().into_iter().find(|ticket| {
        let lease = cx.ownership(ticket).held().filter(|tenancy| tenancy.site == site);
        lease.is_some_and(|tenancy| outlasts(cx, ticket, tenancy))
            || has_open_claim(cx, ticket, site)
            || cx.intent(ticket).is_some_and(|it| it.unleased_at() == Some(site))
    })
}

/// Whether `tenancy` has no deadline, and belongs to an earlier installation of this site. No receipt of the
/// current installation ends it.
pub(super) fn is_predecessors_lease(cx: &Context, ticket: &TicketName, tenancy: &Tenancy) -> bool {
    tenancy.site == cx.me()
        && Epoch::of(tenancy.incarnation) < Epoch::of(cx.life.incarnation)
        && outlasts(cx, ticket, tenancy)
}

/// Whether an earlier installation of this site has an open claim to the manual ticket.
pub(super) fn is_predecessors_claim(cx: &Context, ticket: &TicketName) -> bool {
    !claims::is_of_this_store(cx, ticket)
        && has_open_claim(cx, ticket, cx.me())
        && !planted!(ManualHolderReplaced)
}

fn outlasts(cx: &Context, ticket: &TicketName, tenancy: &Tenancy) -> bool {
    tenancy.may_outlast_silence(cx.intent(ticket)) && !planted!(LoneHolderReadmitted)
}

/// Whether `site` claims the manual ticket, and no operator has overruled that by an attestation or a forced
/// grant.
pub(super) fn has_open_claim(cx: &Context, ticket: &TicketName, site: MemberId) -> bool {
    let Some(claim) = cx.claim(ticket, site).filter(|claim| claim.held) else { return false };
    let mut others = cx.settings.sites().filter_map(|other| cx.claim(ticket, other));
    let tenancy = Tenancy { token: claim_version(cx, ticket, site), ..claim.tenancy(site) };
    !others.any(|other| other.token > claim.token) && tenancy.may_outlast_silence(cx.intent(ticket))
}

/// The ballot of a claim, which is what an attestation of it names. A holder that turns out to be alive voids
/// the attestation by claiming again, and need not restart its service for a new token.
pub(super) fn claim_version(cx: &Context, ticket: &TicketName, site: MemberId) -> Token {
    let claim = cx.memory.accepted(&Key::Claim(ticket.clone(), site));
    claim.map_or(Token(0), |claim| claim.ballot.token())
}
