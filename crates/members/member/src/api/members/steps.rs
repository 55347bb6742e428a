//! One change of the members as a step of a series, and the checks that come before it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use sitegate_api::{Outcome, Progress, RefusalCode, Vote};
use sitegate_config::Terms;
use sitegate_host::few::few;
use sitegate_protocol::{
    Command, CommandRefusal, Done, MemberChange, MemberId, MemberRequest, Membership, Obstacle, Profile,
    Reply, Role,
};
use tokio::time::{Instant, sleep};

use super::obstacles::{self, Blocked, survives, tolerance};
use crate::api::commands::LOOK_EVERY;
use crate::api::series::{Series, Stop};
use crate::api::state::Observed;
use crate::wire::VERSION_CHANGES;

/// How long a change is tried again while it lacks the answer of a member that is reachable.
const SLOW_ANSWER_MAX: Duration = Duration::from_secs(10);

/// The place of a change in its series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::api) enum Step {
    /// The change is only checked.
    DryRun,
    /// More changes follow, so the client has to stay.
    Earlier,
    /// Once this change is recorded, the formation finishes the series by itself.
    Last,
}

impl Step {
    /// The step of a series that has no other.
    pub(super) const fn only(dry_run: bool) -> Self {
        if dry_run { Self::DryRun } else { Self::Last }
    }
}

/// The names of the voters.
pub(in crate::api) fn voters(membership: &Membership) -> Vec<String> {
    membership.voters().into_iter().map(|voter| obstacles::name(voter, membership)).collect()
}

impl Series {
    /// Refuses while a member other than those `leaving` is known to run an older release.
    pub(in crate::api) async fn may_change(&self, leaving: &BTreeSet<MemberId>) -> Result<(), Stop> {
        let members = self.api.members(&self.api.look().await?);
        let older = members.into_iter().filter(|member| {
            member.protocol_version.is_some_and(|version| version < VERSION_CHANGES)
                && !leaving.iter().any(|id| id.get() == member.id)
        });
        let older: Vec<String> = older.map(|member| member.name).collect();
        if older.is_empty() {
            return Ok(());
        }
        let text = format!("an older release of sitegate runs on {}", older.join(", "));
        let hint = format!(
            "upgrade first: `sitegate member list` must show protocol {VERSION_CHANGES} for every member"
        );
        Err(Stop::refused(RefusalCode::UpgradeNeeded, text, hint))
    }

    /// Refuses an address that belongs to a member of another name.
    pub(in crate::api) async fn has_own_addresses(&self, profile: &Profile) -> Result<(), Stop> {
        let membership = self.api.membership(&self.api.look().await?);
        let others = membership.members.values().map(|entry| &entry.profile);
        for other in others.filter(|other| other.name != profile.name) {
            if let Some(address) = profile.addresses.iter().find(|address| other.addresses.contains(address))
            {
                let text = format!("{address} is an address of {}", other.name);
                return Err(Stop::refused(
                    RefusalCode::AddressTaken,
                    text,
                    "members on one host need different ports",
                ));
            }
        }
        Ok(())
    }

    /// Refuses to remove the only site that `never` leaves a ticket.
    pub(super) fn leaves_every_ticket_a_site(&self, leaving: MemberId) -> Result<(), Stop> {
        let configuration = self.api.shared.configuration.get();
        let formation = &configuration.formation;
        let rest = || formation.sites().filter(|site| site.id.get() != leaving.get());
        let is_stranded =
            |terms: &Terms| rest().next().is_some() && rest().all(|site| terms.never.contains(&site.name));
        let stranded =
            few(formation.tickets.iter().filter(|(_, terms)| is_stranded(terms)).map(|(name, _)| name));
        if stranded.is_empty() {
            return Ok(());
        }
        let text = format!("only {} may hold {stranded}", self.api.shared.names.name(leaving));
        let hint =
            "first change `never` or `only` with `sitegate config apply`, or run `sitegate ticket remove`";
        Err(Stop::refused(RefusalCode::LastSite, text, hint))
    }

    /// A member that has removed itself cannot carry out further steps.
    pub(in crate::api) fn is_not_this_member(&self, leaving: MemberId) -> Result<(), Stop> {
        let names = &self.api.shared.names;
        if leaving != names.me() {
            return Ok(());
        }
        let text =
            format!("this removes {}, which could not finish the remaining steps", names.name(leaving));
        Err(Stop::refused(
            RefusalCode::RemovesItself,
            text,
            "run the command on another member, or name one with --member",
        ))
    }

    /// Carries out one change and waits until it is settled.
    pub(in crate::api) async fn change(
        &self,
        change: MemberChange,
        step: Step,
    ) -> Result<Arc<Membership>, Stop> {
        match self.try_change(&change, step).await? {
            Ok(after) => Ok(after),
            Err(obstacle) => Err(self.blocked(&change, &obstacle).await?),
        }
    }

    /// Like [`change`](Self::change), but leaves an obstacle to the caller.
    pub(in crate::api) async fn try_change(
        &self,
        change: &MemberChange,
        step: Step,
    ) -> Result<Result<Arc<Membership>, Obstacle>, Stop> {
        let until = Instant::now() + SLOW_ANSWER_MAX;
        loop {
            let result = self.attempt(change, step).await?;
            let silent = match &result {
                Err(Obstacle::NoQuorum(silent)) => &silent[..],
                Err(Obstacle::Silent(member)) => std::slice::from_ref(member),
                _ => return Ok(result),
            };
            let members = self.api.members(&self.api.look().await?);
            let is_slow = members
                .iter()
                .any(|member| member.reachable && silent.iter().any(|id| id.get() == member.id));
            if !is_slow || Instant::now() >= until {
                return Ok(result);
            }
            sleep(LOOK_EVERY).await;
        }
    }

    async fn attempt(
        &self,
        change: &MemberChange,
        step: Step,
    ) -> Result<Result<Arc<Membership>, Obstacle>, Stop> {
        let current = self.api.membership(&self.api.look().await?);
        let listed: BTreeMap<_, _> =
            current.members.iter().map(|(id, entry)| (*id, entry.profile.clone())).collect();
        let request = MemberRequest { change: change.clone(), listed, dry_run: step == Step::DryRun };
        let mut given = self.give(Command::Members(Box::new(request)), self.caller.clone()).await?;
        loop {
            match self.reply(&mut given, |observed| self.obstacle(observed, step)).await? {
                Reply::Recorded => self.has_begun(change, step).await?,
                Reply::Done(Done::Members(after)) => {
                    if step != Step::DryRun && after.rank() > current.rank() {
                        self.until_applied(|observed| self.api.follows(observed, &after)).await?;
                    }
                    // No quorum was asked about a change that seems to be in force already.
                    let is_unasked =
                        after.rank() == current.rank() && matches!(change, MemberChange::Add(..));
                    if is_unasked && self.api.membership(&self.with_quorum().await?).rank() > after.rank() {
                        return Box::pin(self.attempt(change, step)).await;
                    }
                    return Ok(Ok(after));
                }
                Reply::Refused(CommandRefusal::Members(obstacle)) => return Ok(Err(obstacle)),
                Reply::Refused(CommandRefusal::NotVoting) => {
                    return Err(self.not_voting(&self.api.look().await?));
                }
                Reply::Refused(CommandRefusal::Overruled) => {
                    let text = "another command has changed the members meanwhile";
                    return Err(Stop::refused(
                        RefusalCode::Overruled,
                        text,
                        "`sitegate history` shows the other command",
                    ));
                }
                Reply::Refused(_) | Reply::Done(_) => {
                    return Err(Stop::refused(
                        RefusalCode::Busy,
                        "too many commands are waiting",
                        "try again in a moment",
                    ));
                }
            }
        }
    }

    /// The refusal of `change`.
    pub(in crate::api) async fn blocked(
        &self,
        change: &MemberChange,
        obstacle: &Obstacle,
    ) -> Result<Stop, Stop> {
        let observed = self.api.look().await?;
        let blocked = Blocked::new(&self.api, &observed, obstacle);
        Ok(Stop::refused(blocked.code(), blocked.text(), blocked.hint(change)))
    }

    async fn has_begun(&self, change: &MemberChange, step: Step) -> Result<(), Stop> {
        if let MemberChange::Add(profile, _) = change {
            let is_listed = |observed: &Observed| {
                let membership = self.api.membership(observed);
                membership.members.values().any(|entry| entry.profile == *profile)
                    && self.api.follows(observed, &membership)
            };
            let observed = self.until_applied(is_listed).await?;
            let members = self.api.members(&observed);
            let has_connected = |id: MemberId| {
                members.iter().any(|member| member.id == id.get() && member.protocol_version.is_some())
            };
            let membership = self.api.membership(&observed);
            let is_new = |id| !membership.identities.of.contains_key(&id) && !has_connected(id);
            if !self.has_bundle && membership.named(&profile.name).is_some_and(is_new) {
                for line in set_up(profile) {
                    self.note(line).await;
                }
            }
        }
        if step == Step::Last {
            self.recorded().await;
        }
        Ok(())
    }

    fn obstacle(&self, observed: &Observed, step: Step) -> Option<String> {
        if step == Step::DryRun {
            return Some("checking the change with the other members".to_owned());
        }
        let obstacle = observed.snapshot.view.obstacle.as_ref();
        obstacle
            .map(|obstacle| Blocked::new(&self.api, observed, obstacle).waiting())
            .or_else(|| self.lacks_quorum(observed))
    }

    /// The `voters` that are members now, and are unreachable or in quarantine.
    pub(super) async fn down(&self, voters: &[String]) -> Result<Vec<String>, Stop> {
        let members = self.api.members(&self.api.look().await?).into_iter();
        let down = members.filter(|it| it.membership == Vote::Voter && (!it.reachable || it.quarantined));
        Ok(down.map(|member| member.name).filter(|name| voters.contains(name)).collect())
    }

    /// The last line: `result`, and what a formation of these voters survives.
    pub(in crate::api) async fn done(
        &self,
        result: &str,
        voters: Vec<String>,
        dry_run: bool,
    ) -> Result<Progress, Stop> {
        let down = self.down(&voters).await?;
        Ok(self.done_with(result, voters, &down, dry_run))
    }

    /// Like [`done`](Self::done), for a caller that knows which voters are `down`.
    pub(super) fn done_with(
        &self,
        result: &str,
        voters: Vec<String>,
        down: &[String],
        dry_run: bool,
    ) -> Progress {
        let prefix = if dry_run { "dry run: " } else { "" };
        let text = format!("{prefix}{result}; {}", tolerance(voters.len(), down));
        let survives = survives(voters.len()).saturating_sub(down.len());
        let outcome = Outcome { survives, voters, config_version: self.api.config_version() };
        Progress::Done {
            text,
            holder: None,
            token: None,
            formation: Some(Box::new(outcome)),
            version: None,
            proof: None,
        }
    }
}

/// The instructions for setting up a new host by hand.
fn set_up(Profile { name, role, .. }: &Profile) -> [String; 5] {
    let (files, start) = match role {
        Role::Site => {
            ("member.toml and fenced.toml", "`sitegate init`, then start sitegate-fenced and sitegated")
        }
        Role::Arbitrator => ("member.toml", "`sitegate-arbitrator init`, then start sitegate-arbitrator"),
    };
    [
        format!("{name} is a learner, and votes once it has caught up. To set up its host:"),
        format!(
            "  1. run `sitegate pki issue --member {name}` where the CA is, and copy its files to /etc/sitegate/pki/"
        ),
        "  2. save the output of `sitegate config show` as /etc/sitegate/formation.toml".to_owned(),
        format!("  3. write {files}, with name = \"{name}\""),
        format!("  4. run {start}"),
    ]
}
