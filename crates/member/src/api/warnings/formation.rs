//! Warnings about the members and the configuration of the formation.

use sitegate_protocol::{MemberStatus, Obstacle};

use crate::api::members::obstacles::{Blocked, name, survives};
use crate::api::state::{Api, Observed};

impl Api {
    pub(super) fn formation_warnings(&self, observed: &Observed) -> Vec<String> {
        let mut warnings = Vec::new();
        // A formation that was set up with two members has chosen to be without fault tolerance.
        if let Some(membership) =
            observed.snapshot.view.membership.as_ref().filter(|all| !all.retired.is_empty())
        {
            let state = match membership.voters().len() {
                1 => Some("the formation has only one voter, and its state is lost with that member's disk"),
                voters if survives(voters) == 0 => {
                    Some("the formation has two voters, and loses its quorum if either fails")
                }
                _ => None,
            };
            warnings
                .extend(state.map(|state| format!("{state}; run `sitegate member add` until it has three")));
        }
        warnings.extend(
            self.change_waits_for(observed).map(|what| format!("a change of the members is waiting: {what}")),
        );
        warnings.extend(self.shared.configuration.get().warnings());
        warnings
    }

    /// What a change of the members waits for, if one is under way. Only the member that drives it may know the exact obstacle.
    pub(in crate::api) fn change_waits_for(&self, observed: &Observed) -> Option<String> {
        let view = &observed.snapshot.view;
        let text = |obstacle: &Obstacle| Blocked::new(self, observed, obstacle).waiting();
        view.obstacle.as_ref().map(text).or_else(|| {
            let membership = view.membership.as_ref()?;
            let joining = membership.with_status(MemberStatus::Joining).next().map(|member| {
                let is_seen = membership.identities.of.contains_key(&member);
                if is_seen { Obstacle::CatchingUp(member) } else { Obstacle::NotSeen(member) }
            });
            let leaving = membership.with_status(MemberStatus::Leaving).next();
            let obstacle = (!membership.is_settled()).then_some(Obstacle::Unsettled).or(joining);
            obstacle.as_ref().map(text).or_else(|| Some(format!("{} is leaving", name(leaving?, membership))))
        })
    }

    pub(super) fn is_learner(&self, observed: &Observed) -> bool {
        let view = &observed.snapshot.view;
        view.membership
            .as_ref()
            .is_some_and(|membership| membership.status(view.me) != Some(MemberStatus::Voter))
    }
}
