//! Why a ticket is where it is, and what happens next: sentences made from this member's state.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use sitegate_api::{
    Aim, CheckState, Explanation, Forecast, FreeReason, LocalState, MemberStatus, NextStep, Problem,
    ProblemId, Role, ServiceState, Severity, Standby, Takeover, TicketStatus, Vote, Wanted,
};
use sitegate_assess::{Outcome, Quorum, Voter};
use sitegate_host::clock::length;
use sitegate_protocol::{StandingView, TicketName, TicketRefusal};

use super::conditions::kept_away;
use super::dependencies::{Relations, Wait};
use super::error::ApiError;
use super::state::{Api, Observed};
use crate::journal::suspension_reason;

#[cfg(test)]
mod tests;

pub(super) async fn explain(
    State(api): State<Arc<Api>>,
    Path(name): Path<String>,
) -> Result<Json<Explanation>, ApiError> {
    let unknown = || {
        ApiError::not_found(format!("there is no ticket {name}"), "`sitegate status --all` lists the tickets")
    };
    let ticket = TicketName::new(&name).map_err(|_| unknown())?;
    let observed = api.look().await?;
    let problems = api.problems(&observed);
    let mut explainer = Explainer::of(&api, &ticket, &observed).ok_or_else(unknown)?;
    explainer.problems =
        problems.iter().filter(|problem| affects(problem, &explainer.status)).cloned().collect();
    Ok(Json(explainer.explanation()))
}

/// Whether `problem` is about the ticket, its holder, or the quorum that its lease depends on.
fn affects(problem: &Problem, status: &TicketStatus) -> bool {
    if let Some(ticket) = &problem.ticket {
        return *ticket == status.ticket;
    }
    let is_at_holder = problem.member.is_some() && problem.member == status.holder;
    // One problem stands for many tickets without naming them, so the ticket's own state decides.
    match problem.id {
        ProblemId::QuorumLost | ProblemId::QuorumAtRisk => status.wanted != Wanted::Manual,
        ProblemId::TicketNotRunning => {
            status.wanted == Wanted::Managed && status.holder.is_none() && !status.paused
        }
        ProblemId::ServiceDown => is_at_holder && status.service == Some(ServiceState::Down),
        ProblemId::NoFailoverTarget => {
            status.forecast.as_ref().is_some_and(|forecast| forecast.successor.is_none())
        }
        ProblemId::AutoPaused => status.paused,
        ProblemId::NearAutoPause => status.takeovers > 0,
        ProblemId::GrantedTwice => status.holders.len() > 1,
        _ => is_at_holder,
    }
}

/// The obstacle of a command about `ticket`, in one sentence; `None` if the ticket is unknown.
pub(super) fn obstacle(api: &Api, ticket: &TicketName, observed: &Observed) -> Option<String> {
    let explainer = Explainer::of(api, ticket, observed)?;
    Some(explainer.obstacle().unwrap_or_else(|| explainer.headline()))
}

/// The facts that an explanation is made from.
struct Explainer {
    status: TicketStatus,
    /// The member that explains.
    me: String,
    members: Vec<MemberStatus>,
    quorum: usize,
    takeover_limit: Option<u32>,
    /// Why this member does not vote, if it does not.
    not_voting: Option<String>,
    /// Why this site has suspended renewals, if it has.
    suspension: Option<&'static str>,
    fence_up: bool,
    /// The sites that the ticket's conditions exclude, and why.
    kept_away: Vec<(String, String)>,
    /// Whether this site rests after a failure of the ticket.
    is_resting: bool,
    /// Which site acquires the ticket, or why none does; `None` if its holder keeps it.
    destination: Option<String>,
    /// The ticket's dependencies, a sentence each.
    dependencies: Vec<String>,
    /// The tickets that it waits for.
    waits: Vec<Wait>,
    /// The problems that affect the ticket.
    problems: Vec<Problem>,
}

impl Explainer {
    /// An explainer without problems; `None` if `ticket` is unknown.
    fn of(api: &Api, ticket: &TicketName, observed: &Observed) -> Option<Self> {
        let known = observed.snapshot.tickets.get(ticket)?;
        let settings = api.shared.settings.get();
        let votes = observed.snapshot.view.standing == StandingView::Voting;
        let outlook = api.outlook(observed).ok()?;
        let relations = Relations::of(api, observed, &outlook);
        let facts = outlook.facts(&observed.snapshot);
        Some(Self {
            dependencies: relations.rules(ticket),
            waits: relations.waits(ticket),
            status: api.ticket(ticket, known, observed),
            me: api.shared.names.name(api.shared.names.me()),
            members: api
                .members_as_believed(observed)
                .into_iter()
                .filter(|member| member.membership != Vote::Joining)
                .collect(),
            quorum: settings.majority(),
            takeover_limit: settings.tickets.get(ticket).map(|ticket| ticket.takeover_limit),
            not_voting: (!votes).then(|| api.standing_detail(observed)),
            suspension: observed.snapshot.view.suspension.map(suspension_reason),
            fence_up: observed.snapshot.view.fence_up,
            kept_away: kept_away(ticket, facts.rules(), &api.shared.names),
            is_resting: facts.own_refusal(ticket) == Some(TicketRefusal::Resting),
            destination: match facts.settle(ticket) {
                Outcome::Runs(_) => None,
                outcome @ Outcome::Starts(_) => {
                    Some(format!("{}.", outlook.prospects.describe_outcome(&outcome)))
                }
                Outcome::Nowhere(why) => {
                    Some(format!("No site starts {ticket}: {}.", outlook.prospects.describe(&why)))
                }
            },
            problems: Vec::new(),
        })
    }

    fn explanation(self) -> Explanation {
        let (headline, reasons, next) = match (&self.status.lost_holder, &self.status.wanted) {
            (Some(holder), _) => self.of_removed_holder(holder),
            (None, Wanted::Manual) => (self.manual_headline(), self.manual_reasons(), self.manual_next()),
            (None, _) => (self.headline(), self.reasons(), self.next()),
        };
        let problems = self.problems.iter().map(|problem| {
            let severity = if problem.severity == Severity::Critical { "CRITICAL" } else { "Warning" };
            format!("{severity}: {}. See {}", problem.text.trim_end_matches('.'), problem.runbook)
        });
        Explanation {
            ticket: self.status.ticket.clone(),
            headline: if self.is_healthy() { format!("Healthy: {headline}") } else { headline },
            reasons: problems.chain(reasons).collect(),
            next,
            waits_for: self.waits.iter().map(|wait| wait.ticket.to_string()).collect(),
            status: self.status,
        }
    }

    /// After a recovery, the register names the lost site until another site takes the ticket.
    fn of_removed_holder(&self, holder: &str) -> (String, Vec<String>, Vec<NextStep>) {
        let TicketStatus { ticket, token, paused, .. } = &self.status;
        let what = if *paused {
            format!("After `sitegate resume {ticket}`, another site can take the ticket.")
        } else {
            format!("Another site can take {ticket}.")
        };
        (
            format!(
                "{ticket} is not running: its last known holder, {holder} (token {token}), is no longer a member."
            ),
            paused.then(|| format!("{ticket} is paused.")).into_iter().collect(),
            vec![NextStep { what, in_ms: None }],
        )
    }

    /// Whether a reachable site runs the ticket as desired, and nothing is known to be wrong.
    fn is_healthy(&self) -> bool {
        let status = &self.status;
        let is_settled = status.chosen && status.wanted != Wanted::Revoked && self.ending().is_none();
        let can_tell = self.not_voting.is_none() && self.suspension.is_none() && self.has_quorum();
        let runs = status.service == Some(ServiceState::Running) && status.holders.len() <= 1;
        let is_reachable = status.holder.as_ref().is_some_and(|holder| self.is_reachable(holder));
        is_settled && can_tell && runs && is_reachable && !status.paused && self.problems.is_empty()
    }

    fn is_reachable(&self, name: &str) -> bool {
        self.members.iter().any(|member| member.name == name && member.reachable)
    }

    fn has_quorum(&self) -> bool {
        Quorum::count(self.quorum, self.members.iter().map(Voter::of)).spare().is_some()
    }

    fn headline(&self) -> String {
        if let Some(ending) = self.ending() {
            return ending;
        }
        let TicketStatus { ticket, holder, token, chosen, paused, .. } = &self.status;
        let sure = if *chosen { "" } else { ", as far as this member knows" };
        match (holder, &self.status.wanted) {
            (Some(holder), Wanted::Revoked) => {
                format!("{ticket} is revoked, but {holder} still holds it, with token {token}{sure}.")
            }
            (Some(holder), _) => {
                format!("{holder} holds {ticket}, with token {token}{sure}{}.", self.caveat(holder))
            }
            (None, _) if let Some(state) = &self.status.handed_back => {
                format!("{ticket} is handed back to {}{sure}.", state.site)
            }
            (None, Wanted::Revoked) => format!("{ticket} is revoked, and no site holds it{sure}."),
            (None, Wanted::Unset) if self.not_voting.is_some() => {
                format!("The state of {ticket} is unknown here, because {} is not voting.", self.me)
            }
            (None, Wanted::Unset) => format!("{ticket} has never been granted{sure}."),
            (None, _) if *paused => format!("{ticket} is paused, and NOT RUNNING anywhere{sure}."),
            (None, _) => format!("{ticket} is granted, but NOT RUNNING anywhere{sure}."),
        }
    }

    /// The caveat on the service's state at `holder`, as the end of a sentence.
    fn caveat(&self, holder: &str) -> &'static str {
        match self.status.service {
            _ if !self.is_reachable(holder) => ", but is UNREACHABLE",
            Some(ServiceState::Down) => ", but the service is DOWN",
            Some(ServiceState::Starting) if !self.waits.is_empty() => ", and waits for another ticket",
            Some(ServiceState::Starting) => ", and is starting the service",
            _ => "",
        }
    }

    /// How this site gives the ticket up. Until a quorum has agreed, the register still names this site.
    fn ending(&self) -> Option<String> {
        let local = self.status.local.as_ref().filter(|_| self.status.holder.as_ref() == Some(&self.me))?;
        let ticket = &self.status.ticket;
        let token = self.status.token;
        let me = &self.me;
        match local.state {
            LocalState::Stopping => Some(format!("{me} is stopping {ticket} (token {token}) to give it up.")),
            LocalState::Fencing if !self.fence_up => Some(format!(
                "{ticket} (token {token}) MAY STILL RUN at {me}: it must be fenced, but the fence daemon does not answer."
            )),
            LocalState::Fencing => Some(format!("{me} is fencing {ticket} (token {token}).")),
            LocalState::Stopped => Some(format!(
                "{me} has fenced {ticket} (token {token}); a quorum has yet to confirm the release."
            )),
            _ => None,
        }
    }

    fn reasons(&self) -> Vec<String> {
        let mut reasons = Vec::new();
        reasons.extend(self.about_waits());
        reasons.extend(self.about_desired_state());
        reasons.extend(self.dependencies.iter().cloned());
        reasons.extend(self.about_this_member());
        reasons.extend(self.about_members());
        reasons.extend(self.about_holder());
        reasons.extend(self.kept_away.iter().map(|(_, why)| why.clone()));
        reasons.extend(self.about_local());
        reasons.extend(self.about_lease());
        reasons.extend(self.about_round());
        reasons
    }

    fn about_waits(&self) -> Vec<String> {
        self.waits.iter().map(|wait| wait.text.clone()).collect()
    }

    /// Why the preferred site does not take the ticket.
    fn about_preferred(&self) -> Vec<String> {
        let preferred = self.status.preferred.as_ref();
        self.kept_away
            .iter()
            .filter(|(site, _)| Some(site) == preferred)
            .map(|(_, why)| why.clone())
            .collect()
    }

    /// The reason that matters most to a waiting command, provided that there is a quorum.
    fn obstacle(&self) -> Option<String> {
        if self.status.wanted == Wanted::Manual {
            return self.about_this_member().into_iter().next().or_else(|| Some(self.manual_headline()));
        }
        let active = self.status.local.as_ref().filter(|local| local.state != LocalState::Idle);
        let order = [
            self.about_this_member(),
            self.about_waits(),
            active.map(|_| self.about_local()).unwrap_or_default(),
            if self.status.no_deadline { self.about_holder() } else { Vec::new() },
            self.about_round(),
            self.about_lease(),
            self.about_preferred(),
            self.about_local(),
            self.about_holder(),
        ];
        order.into_iter().flatten().next()
    }

    fn about_desired_state(&self) -> Vec<String> {
        let TicketStatus { ticket, intent_by, intent_reason, intent_version, paused, takeovers, .. } =
            &self.status;
        if *intent_version == 0 {
            return Vec::new();
        }
        let desired = match (&self.status.wanted, &self.status.preferred) {
            _ if self.status.handed_back.is_some() => "Handed back.".to_owned(),
            (Wanted::Revoked, _) => "Revoked.".to_owned(),
            (_, Some(site)) => format!("Granted. Preferred site: {site}."),
            (_, None) => "Granted, with no preferred site.".to_owned(),
        };
        let because = if intent_reason.is_empty() { String::new() } else { format!(" ({intent_reason})") };
        let mut sentences = vec![format!("{desired} Last changed by {intent_by}{because}.")];
        if *paused {
            sentences.push(format!(
                "Paused: no site acquires {ticket} until `sitegate resume {ticket}`. A current holder keeps the ticket."
            ));
        }
        if let Some(limit) = self.takeover_limit.filter(|_| *takeovers > 0) {
            sentences.push(format!(
                "Failovers since the last command: {takeovers}. After {limit}, no site takes {ticket} over from one that is lost."
            ));
        }
        sentences
    }

    fn about_this_member(&self) -> Vec<String> {
        let me = &self.me;
        let not_voting =
            self.not_voting.as_ref().map(|why| format!("This member ({me}) is not voting: {why}."));
        let suspension =
            self.suspension.map(|why| format!("This site ({me}) has suspended renewals: {why}."));
        not_voting.into_iter().chain(suspension).collect()
    }

    fn about_members(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        let gone: Vec<&str> = self.members.iter().filter(|m| !m.reachable).map(|m| m.name.as_str()).collect();
        if !self.has_quorum() {
            sentences.push(format!(
                "{} has lost quorum: it reaches {} of {} members, and needs {} that vote.",
                self.me,
                self.members.len() - gone.len(),
                self.members.len(),
                self.quorum
            ));
        }
        if !gone.is_empty() {
            sentences.push(format!("Unreachable from {}: {}.", self.me, gone.join(", ")));
        }
        for MemberStatus { name, quarantined, standby, .. } in &self.members {
            sentences.extend(quarantined.then(|| format!("{name} is in quarantine and does not vote.")));
            sentences.extend(match standby {
                Some(Standby::Keep) => Some(format!("{name} is on standby: it takes no new tickets.")),
                Some(Standby::Vacate) => {
                    Some(format!("{name} is on standby: it gives up its tickets and takes none."))
                }
                _ => None,
            });
        }
        sentences
    }

    fn about_holder(&self) -> Vec<String> {
        let TicketStatus { ticket, holder, takeover, proof, no_deadline, .. } = &self.status;
        let lost =
            holder.as_ref().filter(|holder| !self.is_reachable(holder) && *takeover == Takeover::Confirmed);
        let confirmed = lost.map(|holder| {
            let why = if *no_deadline {
                format!("{holder} needs no quorum for {ticket}, and may still run it")
            } else {
                "Takeover is `confirmed`".to_owned()
            };
            format!(
                "{why}: no site takes {ticket} over without a fence receipt from {holder} or \
                 `sitegate attest-dead {holder}`."
            )
        });
        let proof = proof.as_ref().and_then(|proof| match proof {
            FreeReason::Receipt => Some("the last holder has fenced it, and has a receipt"),
            FreeReason::Waited => Some("the last holder has had the time to fence it"),
            FreeReason::Attested => Some("an operator has declared the last holder dead"),
            _ => None,
        });
        confirmed.into_iter().chain(proof.map(|why| format!("{ticket} is free: {why}."))).collect()
    }

    fn about_local(&self) -> Vec<String> {
        let Some(local) = &self.status.local else { return Vec::new() };
        let ticket = &self.status.ticket;
        let me = &self.me;
        let token = local.token.unwrap_or_default();
        let mut sentences = Vec::from_iter(match local.state {
            LocalState::Resuming => {
                Some(format!("{me} has restarted, and is asking a quorum to let it keep {ticket}."))
            }
            LocalState::Arming => {
                Some(format!("{me} has acquired {ticket} (token {token}), and is arming its fence daemon."))
            }
            LocalState::Stopping if !self.waits.is_empty() => None,
            LocalState::Stopping => Some(format!("{me} is still running the stop hook of {ticket}.")),
            LocalState::Fencing if !self.fence_up => Some(format!(
                "{me} must fence {ticket}, but its fence daemon does not answer: start sitegate-fenced."
            )),
            LocalState::Fencing => Some(format!("{me} is still fencing {ticket}.")),
            LocalState::Stopped => {
                Some(format!("{me} has a fence receipt for {ticket}, and is releasing the ticket."))
            }
            _ => None,
        });
        if local.fence_failing {
            sentences.push(format!(
                "FENCING FAILS at {me}: every level of the plan has failed. {me} keeps retrying."
            ));
        }
        if let Some(refusal) = &local.refusal {
            sentences.push(if self.is_resting {
                format!("{me} takes {ticket} only if no other site can: {refusal}.")
            } else {
                format!("{me} cannot take {ticket}: {refusal}.")
            });
        }
        match local.check {
            CheckState::Running => sentences.push(format!("{me} is running the before-acquire check.")),
            CheckState::Failed => {
                let why = local.check_failed.as_ref().map(|why| format!(" ({why})")).unwrap_or_default();
                sentences.push(format!("The last before-acquire check at {me} failed{why}."));
            }
            _ => {}
        }
        if !self.fence_up && local.refusal.is_none() {
            sentences.push(format!(
                "The fence daemon at {me} does not answer, so {me} acquires and renews no tickets."
            ));
        }
        sentences
    }

    /// The holder's lease, if a takeover waits for it. A lease that is being renewed is no news.
    fn about_lease(&self) -> Vec<String> {
        if self.status.no_deadline {
            return Vec::new();
        }
        let TicketStatus { ticket, holder, guard_remaining_ms, parked, .. } = &self.status;
        let is_renewed = holder.as_ref().is_some_and(|holder| self.is_reachable(holder));
        let holder = holder.as_deref().unwrap_or("the last holder");
        let waits = guard_remaining_ms.filter(|_| holder != self.me && (!is_renewed || !parked.is_empty()));
        let by = if parked.is_empty() { String::new() } else { format!(" by {}", parked.join(" or ")) };
        Vec::from_iter(waits.map(|ms| {
            format!("Takeover of {ticket}{by} waits {} for the lease of {holder} to expire.", length(ms))
        }))
    }

    fn about_round(&self) -> Vec<String> {
        let Some(round) = &self.status.round else { return Vec::new() };
        let ticket = &self.status.ticket;
        let me = &self.me;
        let waits = round.leased.iter().filter(|_| !self.status.no_deadline).map(|leased| {
            let left = length(leased.remaining_ms);
            format!(
                "{} waits {left} for the lease of {} to expire before voting for {me}.",
                leased.by, leased.holder
            )
        });
        let aim = match &round.aim {
            Aim::Wish => "change the desired state of",
            Aim::Settle => "confirm the state of",
            Aim::Resume => "keep",
            other => other.as_str(),
        };
        let agreed = round.agreed.len();
        let votes =
            format!("{me} is asking a quorum to {aim} {ticket}, and has {agreed} of {} votes.", self.quorum);
        waits.chain([votes]).collect()
    }

    fn next(&self) -> Vec<NextStep> {
        let TicketStatus { ticket, holder, wanted, paused, forecast, .. } = &self.status;
        let what = match (holder, wanted) {
            (Some(holder), Wanted::Revoked) if self.is_reachable(holder) => {
                format!("{holder} stops and fences {ticket}, then releases the ticket.")
            }
            (Some(holder), Wanted::Revoked) if self.status.no_deadline => {
                format!("{holder} may keep running {ticket} until it is reachable again.")
            }
            (Some(holder), Wanted::Revoked) => format!("{holder} fences {ticket} when its lease expires."),
            (Some(holder), _)
                if let Some(destination) = self.destination.clone().filter(|_| self.is_reachable(holder)) =>
            {
                destination
            }
            (Some(_), _) if self.ending().is_some() => {
                format!("Another site can acquire {ticket} once {} has released it.", self.me)
            }
            (Some(holder), _) => {
                return Vec::from_iter(forecast.as_ref().map(|forecast| failover(forecast, holder)));
            }
            (None, _) if self.status.handed_back.is_some() => {
                format!("Nothing, until you run `sitegate ticket adopt {ticket}`.")
            }
            (None, Wanted::Managed) if *paused => {
                format!("Nothing, until you run `sitegate resume {ticket}`.")
            }
            (None, Wanted::Unset) if self.not_voting.is_some() => return Vec::new(),
            (None, Wanted::Managed) => {
                return Vec::from_iter(self.destination.clone().map(|what| NextStep { what, in_ms: None }));
            }
            (None, _) => format!("Nothing, until you run `sitegate grant {ticket} --site SITE`."),
        };
        vec![NextStep { what, in_ms: None }]
    }

    fn manual_headline(&self) -> String {
        let ticket = &self.status.ticket;
        let me = &self.me;
        let state = self.status.local.as_ref().map(|local| &local.state);
        match (state, &self.status.holders[..]) {
            (Some(LocalState::Asking), _) => {
                format!("{me} is asking the other sites whether they hold {ticket}.")
            }
            (Some(LocalState::Stopping | LocalState::Fencing), _) => {
                format!("{me} is stopping {ticket} to give it up.")
            }
            (_, []) => format!("No site holds {ticket}."),
            (_, [holder]) => {
                format!("{holder} holds {ticket}, with token {}{}.", self.status.token, self.caveat(holder))
            }
            (_, several) => format!("SPLIT BRAIN: {} hold {ticket} at once.", several.join(" and ")),
        }
    }

    fn manual_reasons(&self) -> Vec<String> {
        let ticket = &self.status.ticket;
        let mut reasons =
            vec![format!("{ticket} is a manual ticket: it never fails over, and only operators move it.")];
        reasons.extend(self.about_this_member());
        let silent = self.members.iter().filter(|member| !member.reachable && member.role == Role::Site);
        reasons.extend(silent.map(|site| {
            let held = if self.status.holders.contains(&site.name) { "held" } else { "did not hold" };
            format!("{} is unreachable; at the last contact it {held} {ticket}.", site.name)
        }));
        reasons
    }

    fn manual_next(&self) -> Vec<NextStep> {
        let ticket = &self.status.ticket;
        let asks = self.status.local.as_ref().is_some_and(|local| local.state == LocalState::Asking);
        let what = match &self.status.holders[..] {
            _ if asks => format!(
                "{} takes {ticket} once all other sites have confirmed that they do not hold it.",
                self.me
            ),
            [] => format!("Nothing, until you run `sitegate grant {ticket} --site SITE`."),
            [holder] => format!("If {holder} fails, no site takes over until you move {ticket}."),
            _ => {
                format!("The site with the lower token fences {ticket}, unless `granted-twice` is \"alarm\".")
            }
        };
        vec![NextStep { what, in_ms: None }]
    }
}

/// The failover that is under way, or the one that a failure of `holder` would cause. Only the former has a
/// time.
fn failover(forecast: &Forecast, holder: &str) -> NextStep {
    let mut what = format!("{}.", forecast.describe(holder).trim_end_matches('.'));
    if forecast.holder_unreachable_ms.is_none() {
        what[..1].make_ascii_uppercase();
    }
    NextStep { what, in_ms: forecast.holder_unreachable_ms.and(forecast.within_ms) }
}
