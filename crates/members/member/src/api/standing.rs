//! Whether this member votes, and what a change of the members waits for, in words.

use sitegate_api::Standing;
use sitegate_host::few::few;
use sitegate_protocol::{Obstacle, StandingView, Suspension};

use super::members::obstacles::{Blocked, name};
use super::state::{Api, Observed};

impl Api {
    pub(super) fn standing_detail(&self, observed: &Observed) -> String {
        let names = &self.shared.names;
        match &observed.snapshot.view.standing {
            StandingView::Bootstrapping { left_over, .. } if !left_over.is_empty() => format!(
                "bootstrapping waits until sitegate-fenced has fenced what an earlier formation left running here: {}; `sitegate fence status` shows the deadlines",
                few(left_over.iter().map(ToString::to_string))
            ),
            StandingView::Bootstrapping { met, .. } => {
                let missing: Vec<String> = names
                    .others()
                    .filter(|(id, _)| !met.contains(id))
                    .map(|(_, name)| name.to_string())
                    .collect();
                if missing.is_empty() {
                    "bootstrapping; waiting for the other members to connect to each other".into()
                } else {
                    format!("bootstrapping; waiting for {} to connect", missing.join(", "))
                }
            }
            StandingView::Recovering => {
                let wait = self.shared.configuration.get().formation.recovery_wait;
                let trust = if observed.snapshot.view.may_trust_disk {
                    format!("; if too few answer within {wait:?}, it votes from its own store")
                } else {
                    "; it cannot vote until enough of them answer".to_owned()
                };
                format!("recovering state from peers, because its own may be stale{trust}")
            }
            StandingView::Settling => "readmitted; waiting for earlier leases to expire".into(),
            StandingView::Voting if self.is_learner(observed) => {
                "it is a learner: its votes do not count".into()
            }
            StandingView::Voting => "it votes".into(),
            StandingView::Retired => {
                "it was removed from the formation; stop its daemons. To use this host again, run \
                `sitegate member add` on a current member, and `init` with an empty state directory here"
                    .into()
            }
            StandingView::Quarantined => format!(
                "in quarantine because of an unknown identity; if it was reinstalled, run `sitegate member readmit {}` \
                 on another member",
                names.name(names.me())
            ),
        }
    }

    /// The obstacle of a pending change of the members. Only the member that drives the change may know it
    /// exactly.
    pub(super) fn change_waits_for(&self, observed: &Observed) -> Option<String> {
        let view = &observed.snapshot.view;
        let text = |obstacle: &Obstacle| Blocked::new(self, observed, obstacle).waiting();
        view.obstacle.as_ref().map(text).or_else(|| {
            let membership = view.membership.as_ref()?;
            let joining =
                membership.with_status(sitegate_protocol::MemberStatus::Joining).next().map(|member| {
                    let is_seen = membership.identities.of.contains_key(&member);
                    if is_seen { Obstacle::CatchingUp(member) } else { Obstacle::NotSeen(member) }
                });
            let leaving = membership.with_status(sitegate_protocol::MemberStatus::Leaving).next();
            let obstacle = (!membership.is_settled()).then_some(Obstacle::Unsettled).or(joining);
            obstacle.as_ref().map(text).or_else(|| Some(format!("{} is leaving", name(leaving?, membership))))
        })
    }

    fn is_learner(&self, observed: &Observed) -> bool {
        let view = &observed.snapshot.view;
        view.membership.as_ref().is_some_and(|membership| {
            membership.status(view.me) != Some(sitegate_protocol::MemberStatus::Voter)
        })
    }
}

pub(super) const fn standing(standing: &StandingView) -> Standing {
    match standing {
        StandingView::Bootstrapping { .. } => Standing::Unborn,
        StandingView::Recovering => Standing::Recovering,
        StandingView::Settling => Standing::Settling,
        StandingView::Voting => Standing::Voting,
        StandingView::Quarantined => Standing::Quarantined,
        StandingView::Retired => Standing::Retired,
    }
}

pub(super) const fn suspension(suspension: Suspension) -> sitegate_api::Bar {
    match suspension {
        Suspension::Disk => sitegate_api::Bar::Disk,
        Suspension::Fence => sitegate_api::Bar::Fence,
        Suspension::Unheard => sitegate_api::Bar::Unheard,
    }
}
