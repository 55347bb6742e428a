//! The steps that follow a command: settle, retire a leaving member, and bind and promote a joining one.

use sitegate_mutant::planted;
use sitegate_types::Now;

use crate::ids::MemberId;
use crate::member::context::Context;
use crate::member::membership::identity;
use crate::member::membership::survey::Reports;
use crate::membership::{MemberStatus, Membership, MembershipPhase, Obstacle};
use crate::quorum::majority;

/// Whether no step is left.
pub(super) fn is_final(membership: &Membership) -> bool {
    membership.is_settled() && membership.members.values().all(|entry| entry.status == MemberStatus::Voter)
}

/// The next epoch, or the obstacle that it waits for.
pub(super) fn step(
    cx: &Context,
    now: Now,
    membership: &Membership,
    reports: &Reports<'_>,
) -> Result<Membership, Obstacle> {
    if !membership.is_settled() {
        return settle(membership, reports);
    }
    let leaving = membership.with_status(MemberStatus::Leaving).map(|member| {
        reports.check_quorum(&membership.voters())?;
        reports.check_idle(cx, member)?;
        Ok(membership.retiring([member]))
    });
    let joining = membership
        .with_status(MemberStatus::Joining)
        .map(|member| admit(cx, now, membership, reports, member));
    // One member that is stuck must not hold up another.
    let precedence =
        |step: &Result<Membership, Obstacle>| (step.is_err(), matches!(step, Err(Obstacle::NotSeen(_))));
    leaving.chain(joining).min_by_key(precedence).unwrap_or(Err(Obstacle::Unsettled))
}

fn settle(membership: &Membership, reports: &Reports<'_>) -> Result<Membership, Obstacle> {
    let voters = membership.voters();
    let needed = match membership.phase {
        _ if planted!(SettledByOne) => 1,
        MembershipPhase::AfterRecovery => voters.len(),
        _ => majority(voters.len()),
    };
    let done = || voters.iter().filter_map(|voter| reports.get(*voter)).filter(|report| report.carried_over);
    if done().count() < needed {
        return Err(Obstacle::Unsettled);
    }
    Ok(membership.settling(done().map(|report| report.highest).max().unwrap_or(0)))
}

fn admit(
    cx: &Context,
    now: Now,
    membership: &Membership,
    reports: &Reports<'_>,
    member: MemberId,
) -> Result<Membership, Obstacle> {
    // A joining member's votes have never counted, so any host with its certificate may take its place.
    if let Ok(identity) = identity::newcomer(cx, now, member) {
        let mut next = membership.next();
        next.identities.of.insert(member, identity);
        return Ok(next);
    }
    if !membership.identities.of.contains_key(&member) {
        return Err(Obstacle::NotSeen(member));
    }
    let next = membership.changing_voter(member, MemberStatus::Voter);
    if !reports.votes(member) && !planted!(PromotedAtOnce) {
        return Err(if reports.get(member).is_some() {
            Obstacle::CatchingUp(member)
        } else {
            Obstacle::Silent(member)
        });
    }
    reports.check_quorum(&next.voters())?;
    reports.check_leases(&next.voters(), Some(member))?;
    Ok(next)
}
