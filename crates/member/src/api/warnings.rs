//! What an operator should know of a member, in sentences.

use std::collections::BTreeMap;
use std::time::SystemTime;

use sitegate_api::MemberStatus;
use sitegate_host::few::few;
use sitegate_protocol::{ATTRIBUTE_REGISTERS_MAX, MemberId, Obstacle, REGISTERS_MAX, StandingView};

use super::members::obstacles::{Blocked, name, survives};
use super::state::{Api, Observed};
use crate::peers::LinkState;

mod tickets;

impl Api {
    pub(super) fn standing_detail(&self, observed: &Observed) -> String {
        let names = &self.shared.names;
        match &observed.snapshot.view.standing {
            StandingView::Unborn { left_over, .. } if !left_over.is_empty() => format!(
                "bootstrapping waits until sitegate-fenced has fenced what an earlier formation left running here: {}; `sitegate fence status` shows the deadlines",
                few(left_over.iter().map(ToString::to_string))
            ),
            StandingView::Unborn { met, .. } => {
                let missing: Vec<String> = names
                    .others()
                    .filter(|(id, _)| !met.contains(id))
                    .map(|(_, name)| name.to_string())
                    .collect();
                if missing.is_empty() {
                    "it has met all members, and waits until they have all met each other".into()
                } else {
                    format!("not all members have met yet; it waits for {}", missing.join(", "))
                }
            }
            StandingView::Recovering => {
                let wait = self.shared.configuration.get().formation.recovery_wait;
                let trust = if self.shared.configuration.get().formation.trust_disk {
                    format!("; if too few answer within {wait:?}, it trusts its disk")
                } else {
                    String::new()
                };
                format!("it may have forgotten, and asks the others what they know first{trust}")
            }
            StandingView::Settling => {
                "it was readmitted, and waits until every lease that it may have supported is over".into()
            }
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
                "the others know another identity for this member; if it has lost its disk, run `sitegate member readmit {}` \
                 on another member",
                names.name(names.me())
            ),
        }
    }

    pub(super) fn warnings(
        &self,
        observed: &Observed,
        members: &[MemberStatus],
        links: &BTreeMap<MemberId, LinkState>,
    ) -> Vec<String> {
        let names = &self.shared.names;
        let mut warnings = Vec::new();
        if observed.snapshot.view.standing != StandingView::Voting {
            warnings.push(format!("this member does not vote: {}", self.standing_detail(observed)));
        }
        if observed.snapshot.view.standing == StandingView::Retired {
            return warnings;
        }
        warnings.extend(self.formation_warnings(observed));
        if observed.snapshot.view.departing {
            warnings.push(
                "this site has handed its tickets over and takes none, because it is shutting down, its Pacemaker was stopped, or \
                 `sitegate site leave` was run; `sitegate site return` ends that"
                    .into(),
            );
        }
        for (id, link) in links {
            if let Some(why) = &link.refused {
                warnings.push(format!("{} and this member refuse each other: {why}", names.name(*id)));
            } else if link.is_one_way() {
                warnings.push(format!(
                    "this member reaches {0}, but {0} does not reach it: look at its `address` in formation.toml, at a firewall, and for \
                     another host with its name",
                    names.name(*id)
                ));
            } else if let Some(why) = link.outdated() {
                warnings.push(format!(
                    "{} is only reached over a connection from before the last reload; a new one fails: {why}",
                    names.name(*id)
                ));
            }
            warnings.extend(link.black_hole.map(|black_hole| black_hole.warning(&names.name(*id))));
        }
        for member in members.iter().filter(|member| member.name != names.name(names.me())) {
            if member.quarantined {
                warnings.push(format!(
                    "{0} is in quarantine: it speaks with another identity; `sitegate member readmit {0}` takes it back",
                    member.name
                ));
            }
            if member.clock_off {
                warnings.push(format!("the clock of {} drifts by more than max-clock-drift", member.name));
            }
        }
        let now = SystemTime::now();
        for (id, _) in names.all() {
            if let Some(validity) =
                self.certificate(id, links.get(&id)).filter(|validity| validity.is_due(now))
            {
                let days = validity.days_left(now);
                let when = if days < 0 { "has ended".into() } else { format!("ends in {days} days") };
                warnings
                    .push(format!("the certificate of {} {when}: run `sitegate pki renew`", names.name(id)));
            }
        }
        warnings.extend(self.authority_warning());
        warnings.extend(register_warning(observed.snapshot.view.registers));
        if self.shared.tls.get().credentials.reports().iter().any(|report| report.by_authfile) {
            warnings.push(
                "whoever has booth's authfile can be any member: give everybody a certificate of its own with `sitegate pki init`".into(),
            );
        }
        warnings.extend(tickets::troubles(observed, members));
        warnings.extend(self.shared.site().findings.iter().map(|finding| finding.text.clone()));
        warnings
    }

    fn authority_warning(&self) -> Option<String> {
        let tls = self.shared.tls.get();
        let authorities = tls.credentials.reports().iter().skip(1);
        let now = SystemTime::now();
        let due = authorities.map(|report| report.validity).filter(|validity| validity.is_due(now));
        let days = due.map(|validity| validity.days_left(now)).min()?;
        Some(format!("the certificate of the CA ends in {days} days: replace it"))
    }

    fn formation_warnings(&self, observed: &Observed) -> Vec<String> {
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

/// From four fifths of the lower limit on: there is time to act before a command is refused.
fn register_warning(registers: usize) -> Option<String> {
    (registers >= ATTRIBUTE_REGISTERS_MAX / 5 * 4).then(|| {
        format!(
            "this member stores {registers} registers: new attributes are refused from {ATTRIBUTE_REGISTERS_MAX} on, and new tickets \
             from {REGISTERS_MAX}; `sitegate ticket forget` frees the registers of tickets that are no longer configured"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_registers_is_warned_of_before_it_is_reached() {
        assert_eq!(register_warning(79_999), None);
        assert!(register_warning(80_000).is_some_and(|warning| warning.contains("100000")));
    }
}
