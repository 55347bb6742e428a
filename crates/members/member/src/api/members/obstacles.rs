//! Why a change of the members is refused or waits, and what to do first.

use std::sync::Arc;

use sitegate_api::RefusalCode;
use sitegate_host::clock::length;
use sitegate_protocol::{
    MEMBERS_MAX, MemberChange, MemberId, MemberStatus, Membership, MembershipPhase, Obstacle, TicketName,
    majority,
};

use crate::api::refusal::attest_advice;
use crate::api::state::{Api, Observed};

/// How many of so many voters may be lost without losing the quorum.
pub(in crate::api) const fn survives(voters: usize) -> usize {
    voters.saturating_sub(majority(voters))
}

/// Describes the fault tolerance, as in "4 voters: survives the loss of 1". The voters that are `down` are
/// lost already.
pub(in crate::api) fn tolerance(voters: usize, down: &[String]) -> String {
    let count = if voters == 1 { "1 voter".to_owned() } else { format!("{voters} voters") };
    let down_text =
        if down.is_empty() { String::new() } else { format!(", with {} down", down.join(" and ")) };
    match survives(voters).checked_sub(down.len()) {
        None => format!("{count}{down_text}: no quorum"),
        Some(0) => format!("{count}{down_text}: survives no loss"),
        Some(lost) => format!("{count}{down_text}: survives the loss of {lost}"),
    }
}

/// The name of a current or retired member.
pub(in crate::api) fn name(member: MemberId, membership: &Membership) -> String {
    let current = membership.members.get(&member).map(|entry| &entry.profile);
    let profile = current.or_else(|| membership.retired.get(&member));
    profile.map_or_else(|| format!("member {member}"), |profile| profile.name.clone())
}

/// An obstacle, with the context to explain it.
pub(in crate::api) struct Blocked<'a> {
    api: &'a Api,
    observed: &'a Observed,
    membership: Arc<Membership>,
    obstacle: &'a Obstacle,
}

impl<'a> Blocked<'a> {
    pub(in crate::api) fn new(api: &'a Api, observed: &'a Observed, obstacle: &'a Obstacle) -> Self {
        Self { api, observed, membership: api.membership(observed), obstacle }
    }

    pub(super) const fn code(&self) -> RefusalCode {
        match self.obstacle {
            Obstacle::NoSuchMember(_) => RefusalCode::NoSuchMember,
            Obstacle::NameTaken(_) => RefusalCode::NameTaken,
            Obstacle::IdTaken(_) => RefusalCode::IdTaken,
            Obstacle::TooMany => RefusalCode::TooManyMembers,
            Obstacle::TooFew => RefusalCode::TooFewMembers,
            Obstacle::LastSite => RefusalCode::LastSite,
            Obstacle::NoQuorum(_) | Obstacle::Unsupported(_) => RefusalCode::NoQuorum,
            Obstacle::Holds(..) => RefusalCode::HoldsTickets,
            Obstacle::Silent(_) => RefusalCode::Unreachable,
            Obstacle::Alive(_) => RefusalCode::Heard,
            Obstacle::HasMajority => RefusalCode::HasQuorum,
            Obstacle::NotSeen(_) | Obstacle::CatchingUp(_) | Obstacle::Unsettled | Obstacle::LeasesRun => {
                RefusalCode::Busy
            }
        }
    }

    /// The obstacle of a change that has begun. Most last for a moment, and must not read like a failure.
    pub(in crate::api) fn waiting(&self) -> String {
        let name = |id: &MemberId| name(*id, &self.membership);
        match self.obstacle {
            Obstacle::NoQuorum(silent) => {
                format!("no answer yet from {}", silent.iter().map(name).collect::<Vec<_>>().join(", "))
            }
            Obstacle::Silent(member) => format!("no answer yet from {}", name(member)),
            Obstacle::Unsupported(site) => {
                format!("{} has yet to renew its leases with the new voters", name(site))
            }
            _ => self.text(),
        }
    }

    pub(super) fn text(&self) -> String {
        let name = |id: &MemberId| name(*id, &self.membership);
        match self.obstacle {
            Obstacle::NoSuchMember(id) => format!("{} is not in the formation", name(id)),
            Obstacle::NameTaken(id) if self.membership.status(*id) == Some(MemberStatus::Leaving) => {
                format!("{} is still being removed", name(id))
            }
            Obstacle::NameTaken(id) => {
                format!("{} is already a member, with another role, id or address", name(id))
            }
            Obstacle::IdTaken(id) if self.membership.retired.contains_key(id) => {
                format!("id {id} belonged to {}, which was removed; ids are never reused", name(id))
            }
            Obstacle::IdTaken(id) => format!("id {id} belongs to {}", name(id)),
            Obstacle::TooMany => format!("the formation has {MEMBERS_MAX} members, or has used all 255 ids"),
            Obstacle::TooFew => "fewer than two voters would be left".to_owned(),
            Obstacle::LastSite => "no site would be left".to_owned(),
            Obstacle::NoQuorum(_) if let Some(who) = self.api.lacks_majority(self.observed) => {
                format!("the formation has lost its quorum: {who}")
            }
            Obstacle::NoQuorum(silent) => {
                let silent: Vec<String> = silent.iter().map(name).collect();
                format!(
                    "no answer from {}, and the other voters are too few for this change",
                    silent.join(", ")
                )
            }
            Obstacle::Holds(site, ticket) => {
                let held =
                    self.observed.snapshot.counts.holders.get(&Some(*site)).copied().unwrap_or_default();
                let more = if held > 1 { format!(" and {} more", held - 1) } else { String::new() };
                format!("{} holds {ticket}{more}", name(site))
            }
            Obstacle::Unsupported(site) => {
                format!(
                    "{} does not reach a quorum of the new voters, and would lose its tickets",
                    name(site)
                )
            }
            Obstacle::Silent(id) => format!("{} does not answer", name(id)),
            Obstacle::NotSeen(id) => {
                let problem = self.status(*id).and_then(|status| status.problem);
                let problem = problem.map(|problem| format!(" ({problem})")).unwrap_or_default();
                format!("{} has not connected yet{problem}", name(id))
            }
            Obstacle::CatchingUp(id) => format!("{} is catching up", name(id)),
            Obstacle::Unsettled if self.membership.phase == MembershipPhase::AfterRecovery => {
                "the survivors are merging their state and pausing the tickets".to_owned()
            }
            Obstacle::Unsettled => "the voters are copying their state to the new membership".to_owned(),
            Obstacle::Alive(id) if *id == self.api.shared.names.me() => {
                format!("this command runs on {}", name(id))
            }
            Obstacle::Alive(id) => format!("{} is reachable, so it is not dead", name(id)),
            Obstacle::HasMajority => {
                "the members that are not named dead have a quorum, so no recovery is needed".to_owned()
            }
            Obstacle::LeasesRun => {
                let longest = self.api.shared.configuration.get().formation.recovery_wait;
                let longest = length(u64::try_from(longest.as_millis()).unwrap_or(u64::MAX));
                format!("leases of the lost members may still be running (for up to {longest})")
            }
        }
    }

    pub(super) fn hint(&self, change: &MemberChange) -> String {
        let name = |id: &MemberId| name(*id, &self.membership);
        match self.obstacle {
            Obstacle::NoSuchMember(_) => "`sitegate member list` shows the members".to_owned(),
            Obstacle::NameTaken(id) if self.membership.status(*id) == Some(MemberStatus::Leaving) => {
                format!("`sitegate member remove {}` waits until the removal has finished", name(id))
            }
            Obstacle::NameTaken(id) => format!(
                "for a new host, run `sitegate member replace {} --address HOST`; for a new address of the same host, `sitegate config apply`",
                name(id)
            ),
            Obstacle::IdTaken(_) => {
                "start from the output of `sitegate config show`, and give a new member a new id".to_owned()
            }
            Obstacle::TooMany => "remove a member first".to_owned(),
            Obstacle::TooFew => "add a member first, under another name: `sitegate member add`".to_owned(),
            Obstacle::LastSite => "add a site first, under another name: `sitegate member add`".to_owned(),
            Obstacle::NoQuorum(_) if self.api.lacks_majority(self.observed).is_some() => {
                "bring the missing members back; if they are gone for good, see `sitegate recover --help`"
                    .to_owned()
            }
            Obstacle::NoQuorum(_) => "bring the missing members back, or remove them first".to_owned(),
            Obstacle::Holds(site, ticket) => self.vacate(*site, ticket),
            Obstacle::Unsupported(site) => {
                format!("run `sitegate status` at {}, and fix its connections first", name(site))
            }
            Obstacle::Silent(id) if matches!(change, MemberChange::Recover(_)) => {
                format!("every survivor must take part: start {}, or name it in --dead", name(id))
            }
            Obstacle::Silent(id) => format!("bring {} back, or remove it first", name(id)),
            Obstacle::Alive(_) => {
                "name only members that are gone for good, and run the command on a survivor".to_owned()
            }
            Obstacle::HasMajority if self.api.lacks_majority(self.observed).is_some() => {
                "some of them do not answer: bring those back, or name them in --dead too".to_owned()
            }
            Obstacle::HasMajority => "remove each dead member with `sitegate member remove`".to_owned(),
            Obstacle::NotSeen(_) | Obstacle::CatchingUp(_) | Obstacle::Unsettled | Obstacle::LeasesRun => {
                "wait for the running change; `sitegate status` shows its progress".to_owned()
            }
        }
    }

    /// How to get `ticket` away from `site`.
    fn vacate(&self, site: MemberId, ticket: &TicketName) -> String {
        let name = name(site, &self.membership);
        let is_reachable = self.status(site).is_some_and(|status| status.reachable);
        match (is_reachable, self.api.shared.settings.get().is_manual(ticket)) {
            (true, false) => {
                format!("run `sitegate standby {name}` or `sitegate move {ticket} --to SITE` first")
            }
            (true, true) => {
                format!("run `sitegate move {ticket} --to SITE` or `sitegate revoke {ticket}` first")
            }
            (false, _)
                if self.observed.snapshot.tickets.get(ticket).is_some_and(|it| it.has_no_deadline()) =>
            {
                format!("{name} needs no quorum for {ticket}, and may still run it: {}", attest_advice(&name))
            }
            (false, _) => format!("wait for the failover, or {}", attest_advice(&name)),
        }
    }

    fn status(&self, member: MemberId) -> Option<sitegate_api::MemberStatus> {
        self.api.members(self.observed).into_iter().find(|status| status.id == member.get())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_even_voter_adds_no_fault_tolerance() {
        assert_eq!(
            [1, 2, 3, 4, 5].map(|voters| tolerance(voters, &[])),
            [
                "1 voter: survives no loss",
                "2 voters: survives no loss",
                "3 voters: survives the loss of 1",
                "4 voters: survives the loss of 1",
                "5 voters: survives the loss of 2"
            ]
        );
    }
}
