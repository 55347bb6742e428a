//! Decides whether a command that changes the members is done, is refused, or may take its first step.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::Now;

use crate::author::Author;
use crate::command::{Caller, CommandRefusal, Done, Reply};
use crate::ids::{Ballot, MemberId};
use crate::key::Key;
use crate::member::context::Context;
use crate::member::membership::purge;
use crate::member::membership::survey::Reports;
use crate::member::standing::Standing;
use crate::membership::{
    MemberChange, MemberRequest, MemberStatus, Membership, MembershipPhase, Obstacle, PURGED_MAX, Profile,
    Role,
};
use crate::quorum::majority;

/// A pending command.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Request {
    asked: MemberRequest,
    caller: Caller,
    given: Now,
    /// Whether the command's first step has been seen in force.
    recorded: bool,
    /// The registers that a purge deletes next, and how many of its tickets they complete.
    batch: (Vec<(Key, Ballot)>, usize),
}

/// The next action for a command.
pub(super) enum Outcome {
    /// Wait, possibly for this obstacle.
    Waits(Option<Obstacle>),
    /// Propose the command's first step.
    Propose(Membership),
    /// Enter the survivors' epoch.
    Recover(Membership),
    /// Reply that the change will complete even if the client stops waiting.
    Recorded,
    Ends(Reply),
}

/// The progress of a change.
enum Progress {
    /// The change has not begun, and this is its first step.
    Before(Membership),
    /// The change cannot begin yet.
    Blocked(Obstacle),
    Begun,
    Finished,
}

impl Request {
    pub(super) const fn new(asked: MemberRequest, caller: Caller, given: Now) -> Self {
        Self { asked, caller, given, recorded: false, batch: (Vec::new(), 0) }
    }

    pub(super) const fn is_recorded(&self) -> bool {
        self.recorded
    }

    pub(super) fn purged(&self) -> &[(Key, Ballot)] {
        &self.batch.0
    }

    /// Removes the tickets of a finished batch from a purge, and picks the next batch.
    fn next_batch(&mut self, cx: &Context, now: Now, current: &Membership) {
        let MemberChange::Purge(tickets) = &mut self.asked.change else { return };
        let (batch, count) = &mut self.batch;
        if !batch.is_empty() && current.purged == *batch {
            tickets.drain(..*count);
            self.given = now;
        }
        *batch = Vec::new();
        *count = 0;
        for values in tickets.iter().map(|ticket| purge::final_values(cx, ticket).unwrap_or_default()) {
            if batch.len() + values.len() > PURGED_MAX {
                break;
            }
            batch.extend(values);
            *count += 1;
        }
    }

    fn purge(&self, current: &Membership, reports: &Reports<'_>) -> Result<Progress, Obstacle> {
        if self.purged().is_empty() {
            return Ok(Progress::Finished);
        }
        if !current.is_settled() {
            return Ok(Progress::Blocked(Obstacle::Unsettled));
        }
        reports.check_finals(current.identities.of.keys().copied(), self.purged())?;
        let highest = reports.all().map(|report| report.highest).max().unwrap_or(0);
        Ok(Progress::Before(current.purging(self.purged().to_vec(), highest)))
    }

    pub(super) fn outcome(&mut self, cx: &Context, now: Now, reports: &Reports<'_>) -> Outcome {
        let refuse = |refusal| Outcome::Ends(Reply::Refused(refusal));
        let original =
            || Some(Arc::new(Membership::original(cx.memory.own().formation.clone()?, &self.asked.listed)));
        let Some(current) = cx.settings.membership.clone().or_else(original) else {
            return refuse(CommandRefusal::NotVoting);
        };
        self.next_batch(cx, now, &current);
        let is_recovery = matches!(self.asked.change, MemberChange::Recover(_));
        let may_act = cx.votes() || (is_recovery && matches!(cx.standing, Standing::Recovering(_)));
        match self.progress(cx, now, &current, reports) {
            Ok(Progress::Finished) => Outcome::Ends(Reply::Done(Done::Members(current))),
            _ if !may_act || !current.members.keys().eq(cx.settings.members.keys()) => {
                refuse(CommandRefusal::NotVoting)
            }
            Ok(Progress::Begun) if self.asked.dry_run => {
                Outcome::Ends(Reply::Done(Done::Members(self.result(&current))))
            }
            Ok(Progress::Begun) if core::mem::replace(&mut self.recorded, true) => Outcome::Waits(None),
            Ok(Progress::Begun) => Outcome::Recorded,
            _ if self.recorded => refuse(CommandRefusal::Overruled),
            Ok(Progress::Blocked(obstacle)) => Outcome::Waits(Some(obstacle)),
            Ok(Progress::Before(next)) if self.asked.dry_run => {
                Outcome::Ends(Reply::Done(Done::Members(self.result(&next))))
            }
            Ok(Progress::Before(next)) => {
                let author =
                    Author { who: Author::shorten(&self.caller.who, Author::LENGTH_MAX), via: Some(cx.me()) };
                let next = Membership {
                    author,
                    reason: Author::shorten(&self.caller.reason, Author::LENGTH_MAX),
                    ..next
                };
                if is_recovery { Outcome::Recover(next) } else { Outcome::Propose(next) }
            }
            // A report may still be in transit.
            Err(
                Obstacle::NoQuorum(_) | Obstacle::Silent(_) | Obstacle::Unsupported(_) | Obstacle::Holds(..),
            ) if !reports.is_complete || now.boot.since(self.given.boot) < cx.asks_again() => {
                Outcome::Waits(None)
            }
            Err(obstacle) => refuse(CommandRefusal::Members(obstacle)),
        }
    }

    fn progress(
        &self,
        cx: &Context,
        now: Now,
        current: &Membership,
        reports: &Reports<'_>,
    ) -> Result<Progress, Obstacle> {
        let progress = match &self.asked.change {
            MemberChange::Add(profile, id) => add(current, profile, *id)?,
            MemberChange::Remove(member) => remove(cx, current, reports, *member)?,
            MemberChange::Readdress(member, addresses) => readdress(current, *member, addresses)?,
            MemberChange::Purge(_) => self.purge(current, reports)?,
            MemberChange::Recover(dead) => return self.recover(cx, now, current, reports, dead),
        };
        if matches!(progress, Progress::Before(_) | Progress::Blocked(_)) {
            reports.check_quorum(&current.voters())?;
        }
        Ok(progress)
    }

    fn recover(
        &self,
        cx: &Context,
        now: Now,
        current: &Membership,
        reports: &Reports<'_>,
        dead: &BTreeSet<MemberId>,
    ) -> Result<Progress, Obstacle> {
        if let Some(unknown) =
            dead.iter().find(|id| !current.members.contains_key(id) && !current.retired.contains_key(id))
        {
            return Err(Obstacle::NoSuchMember(*unknown));
        }
        let dead: BTreeSet<MemberId> =
            dead.iter().copied().filter(|id| current.members.contains_key(id)).collect();
        if dead.is_empty() && current.recoveries > 0 {
            return Ok(if current.phase == MembershipPhase::AfterRecovery {
                Progress::Begun
            } else {
                Progress::Finished
            });
        }
        let is_heard =
            |id: &&MemberId| **id == cx.me() || reports.all().any(|report| report.heard.contains(id));
        if let Some(alive) = dead.iter().find(is_heard).filter(|_| !planted!(RecoversBesideLiving)) {
            return Err(Obstacle::Alive(*alive));
        }
        let survivors: BTreeSet<MemberId> = current.voters().difference(&dead).copied().collect();
        // Survivors of an unfinished recovery need each other, whatever their number.
        if survivors.len() >= majority(current.voters().len())
            && current.phase != MembershipPhase::AfterRecovery
        {
            return Err(Obstacle::HasMajority);
        }
        if !survivors.contains(&cx.me()) {
            return Err(Obstacle::NoQuorum(current.voters().into_iter().collect()));
        }
        if let Some(silent) = survivors.iter().find(|id| reports.get(**id).is_none()) {
            return Err(Obstacle::Silent(*silent));
        }
        let has_waited = now.certainly_past(self.given, cx.longest_guard()) || planted!(RecoversAtOnce);
        if !reports.is_complete || !(has_waited || self.asked.dry_run) {
            return Ok(Progress::Blocked(Obstacle::LeasesRun));
        }
        let own = cx.memory.durable().registers.values().map(|register| register.promised().round());
        let highest = reports.all().map(|report| report.highest).chain(own).max().unwrap_or(0);
        Ok(Progress::Before(current.recovering(&dead, highest)))
    }

    /// The members at the end of the change whose first step is `begun`.
    fn result(&self, begun: &Membership) -> Arc<Membership> {
        Arc::new(match &self.asked.change {
            MemberChange::Add(profile, _) => match begun.named(&profile.name) {
                Some(member) => begun.changing_voter(member, MemberStatus::Voter).settling(0),
                None => begun.clone(),
            },
            MemberChange::Remove(member) => begun.retiring([*member]).settling(0),
            MemberChange::Readdress(..) | MemberChange::Recover(_) | MemberChange::Purge(_) => {
                begun.settling(0)
            }
        })
    }
}

fn add(current: &Membership, profile: &Profile, id: Option<MemberId>) -> Result<Progress, Obstacle> {
    let Some((known, entry)) = current.members.iter().find(|(_, entry)| entry.profile.name == profile.name)
    else {
        return current.adding(profile, id).map(Progress::Before);
    };
    let is_meant = entry.profile.role == profile.role && id.is_none_or(|id| id == *known);
    match (entry.status, entry.profile == *profile) {
        (MemberStatus::Voter, true) if is_meant && current.is_settled() => Ok(Progress::Finished),
        (MemberStatus::Voter | MemberStatus::Joining, true) if is_meant => Ok(Progress::Begun),
        (MemberStatus::Joining, false) if is_meant => {
            Ok(Progress::Before(current.readdressing(*known, &profile.addresses)))
        }
        _ => Err(Obstacle::NameTaken(*known)),
    }
}

fn remove(
    cx: &Context,
    current: &Membership,
    reports: &Reports<'_>,
    member: MemberId,
) -> Result<Progress, Obstacle> {
    match current.status(member) {
        None if current.retired.contains_key(&member) => return Ok(Progress::Finished),
        None => return Err(Obstacle::NoSuchMember(member)),
        Some(MemberStatus::Leaving) => return Ok(Progress::Begun),
        Some(MemberStatus::Joining) => return Ok(Progress::Before(current.retiring([member]))),
        Some(MemberStatus::Voter) => {}
    }
    let next = current.changing_voter(member, MemberStatus::Leaving);
    let voters = next.voters();
    if voters.len() < 2 {
        return Err(Obstacle::TooFew);
    }
    let is_site =
        |id: &MemberId| current.members.get(id).is_some_and(|entry| entry.profile.role == Role::Site);
    if is_site(&member) && !voters.iter().any(is_site) {
        return Err(Obstacle::LastSite);
    }
    if !current.is_settled() && !planted!(ChangedWhileUnsettled) {
        return Ok(Progress::Blocked(Obstacle::Unsettled));
    }
    reports.check_quorum(&voters)?;
    reports.check_idle(cx, member)?;
    reports.check_leases(&voters, None)?;
    Ok(Progress::Before(next))
}

fn readdress(current: &Membership, member: MemberId, addresses: &[String]) -> Result<Progress, Obstacle> {
    let entry = current.members.get(&member).ok_or(Obstacle::NoSuchMember(member))?;
    Ok(if entry.profile.addresses == addresses {
        Progress::Finished
    } else {
        Progress::Before(current.readdressing(member, addresses))
    })
}
