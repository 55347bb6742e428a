//! Why a ticket is where it is, and what happens next: sentences made from what this member knows.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use sitegate_api::{
    CheckState, Explanation, FreeReason, LocalState, MemberStatus, NextStep, Role, Standby, Takeover,
    TicketStatus, Vote, Wanted,
};
use sitegate_protocol::{StandingView, TicketName};

use super::conditions::kept_away;
use super::error::ApiError;
use super::state::{Api, Observed};
use crate::journal::barred;

#[cfg(test)]
mod tests;

pub(super) async fn explain(
    State(api): State<Arc<Api>>,
    Path(name): Path<String>,
) -> Result<Json<Explanation>, ApiError> {
    let unknown =
        || ApiError::not_found(format!("there is no ticket {name}"), "`sitegate status` lists them");
    let ticket = TicketName::new(&name).map_err(|_| unknown())?;
    let observed = api.look().await?;
    let explainer = Explainer::of(&api, &ticket, &observed).ok_or_else(unknown)?;
    let is_retired = explainer.status.lost_holder.is_some();
    Ok(Json(if is_retired { of_retired_holder(explainer.status) } else { explainer.explanation() }))
}

/// After a recovery, the register names the lost site until another site takes the ticket.
fn of_retired_holder(status: TicketStatus) -> Explanation {
    let TicketStatus { ticket, lost_holder, token, paused, .. } = &status;
    let holder = lost_holder.as_deref().unwrap_or_default();
    let what = if *paused {
        format!("After `sitegate resume {ticket}`, another site can take it.")
    } else {
        format!("Another site can take {ticket}.")
    };
    Explanation {
        ticket: ticket.clone(),
        headline: format!(
            "{ticket} is not running: its last known holder, {holder} (token {token}), is no longer a member."
        ),
        reasons: paused.then(|| format!("{ticket} is paused.")).into_iter().collect(),
        next: vec![NextStep { what, in_ms: None }],
        status,
    }
}

/// What a command about `ticket` waits for, in one sentence; `None` if nobody has heard of the ticket.
pub(super) fn obstacle(api: &Api, ticket: &TicketName, observed: &Observed) -> Option<String> {
    let explainer = Explainer::of(api, ticket, observed)?;
    Some(explainer.obstacle().unwrap_or_else(|| explainer.headline()))
}

/// All that an explanation is made from.
struct Explainer {
    status: TicketStatus,
    /// The member that explains.
    me: String,
    members: Vec<MemberStatus>,
    majority: usize,
    takeover_limit: Option<u32>,
    /// Why this member does not vote, if it does not.
    not_voting: Option<String>,
    /// Why its heartbeats stop, if they do.
    bar: Option<&'static str>,
    fence_up: bool,
    /// Sites that do not take it, and why.
    kept_away: Vec<(String, String)>,
}

impl Explainer {
    /// For `ticket`; `None` if nobody has heard of it.
    fn of(api: &Api, ticket: &TicketName, observed: &Observed) -> Option<Self> {
        let known = observed.snapshot.tickets.get(ticket)?;
        let settings = api.shared.settings.get();
        let votes = observed.snapshot.view.standing == StandingView::Voting;
        Some(Self {
            status: api.ticket(ticket, known, observed),
            me: api.shared.names.name(api.shared.names.me()),
            members: api
                .members(observed)
                .into_iter()
                .filter(|member| member.membership != Vote::Joining)
                .collect(),
            majority: settings.majority(),
            takeover_limit: settings.tickets.get(ticket).map(|ticket| ticket.takeover_limit),
            not_voting: (!votes).then(|| api.standing_detail(observed)),
            bar: observed.snapshot.view.bar.map(barred),
            fence_up: observed.snapshot.view.fence_up,
            kept_away: kept_away(ticket, &known.view, &settings, &api.shared.names),
        })
    }

    fn explanation(self) -> Explanation {
        if self.status.wanted == Wanted::Manual {
            return self.manual_explanation();
        }
        Explanation {
            ticket: self.status.ticket.clone(),
            headline: self.headline(),
            reasons: self.reasons(),
            next: self.next(),
            status: self.status,
        }
    }

    fn headline(&self) -> String {
        if let Some(ending) = self.ending() {
            return ending;
        }
        let TicketStatus { ticket, holder, token, chosen, paused, preferred, .. } = &self.status;
        let wanted = &self.status.wanted;
        let sure = if *chosen { "" } else { ", as far as this member knows" };
        match (holder, wanted) {
            (Some(holder), Wanted::Revoked) => {
                format!("{ticket} is revoked, but {holder} holds it yet, with token {token}{sure}.")
            }
            (Some(holder), _) => format!("{holder} holds {ticket}, with token {token}{sure}."),
            (None, Wanted::Revoked) => format!("{ticket} is revoked, and nobody holds it{sure}."),
            (None, Wanted::Unset) if self.not_voting.is_some() => {
                format!("This member ({}) does not know how {ticket} stands: it does not vote.", self.me)
            }
            (None, Wanted::Unset) => {
                format!("Nobody has ever asked for {ticket}, and nobody holds it{sure}.")
            }
            (None, _) if *paused => format!("{ticket} is paused, and nobody holds it{sure}."),
            (None, _) => match preferred {
                Some(site) => {
                    format!("{ticket} should be held, preferably by {site}, but nobody holds it{sure}.")
                }
                None => format!("{ticket} should be held, but nobody holds it{sure}."),
            },
        }
    }

    /// How a tenure of this site ends; until a majority has agreed on that, the register still names this site.
    fn ending(&self) -> Option<String> {
        let local = self.status.local.as_ref().filter(|_| self.status.holder.as_ref() == Some(&self.me))?;
        let (ticket, token, me) = (&self.status.ticket, self.status.token, &self.me);
        match local.state {
            LocalState::Stopping => {
                Some(format!("{me} gives {ticket} up (token {token}): it is being stopped."))
            }
            LocalState::Fencing if !self.fence_up => Some(format!(
                "{ticket} (token {token}) MAY STILL RUN at {me}, which may run it no more: its fence daemon does not answer."
            )),
            LocalState::Fencing => {
                Some(format!("{me} has lost {ticket} or gives it up (token {token}): it is being fenced."))
            }
            LocalState::Stopped => Some(format!(
                "Nothing of {ticket} runs at {me} any more (token {token}); a majority has yet to learn of it."
            )),
            _ => None,
        }
    }

    fn reasons(&self) -> Vec<String> {
        let mut reasons = Vec::new();
        reasons.extend(self.about_desired_state());
        reasons.extend(self.about_this_member());
        reasons.extend(self.about_members());
        reasons.extend(self.about_tenure());
        reasons.extend(self.kept_away.iter().map(|(_, why)| why.clone()));
        reasons.extend(self.about_local());
        reasons.extend(self.about_guard());
        reasons.extend(self.about_round());
        reasons
    }

    /// Why the site that is to have it does not take it.
    fn about_preferred(&self) -> Vec<String> {
        let preferred = self.status.preferred.as_ref();
        self.kept_away
            .iter()
            .filter(|(site, _)| Some(site) == preferred)
            .map(|(_, why)| why.clone())
            .collect()
    }

    /// The reason that matters most to somebody who waits, as long as a majority can be reached.
    fn obstacle(&self) -> Option<String> {
        if self.status.wanted == Wanted::Manual {
            return self.about_this_member().into_iter().next().or_else(|| Some(self.manual_headline()));
        }
        let tenure = self.status.local.as_ref().filter(|local| local.state != LocalState::Idle);
        let order = [
            self.about_this_member(),
            tenure.map(|_| self.about_local()).unwrap_or_default(),
            self.about_round(),
            self.about_guard(),
            self.about_preferred(),
            self.about_local(),
            self.about_tenure(),
        ];
        order.into_iter().flatten().next()
    }

    fn about_desired_state(&self) -> Vec<String> {
        let TicketStatus { ticket, intent_by, intent_reason, intent_version, paused, .. } = &self.status;
        if *intent_version == 0 && self.not_voting.is_some() {
            return Vec::new();
        }
        if *intent_version == 0 {
            return vec![format!("It waits for a first `sitegate grant {ticket} --site SITE`.")];
        }
        let mut sentences = Vec::new();
        let because = if intent_reason.is_empty() { String::new() } else { format!(": {intent_reason}") };
        let wish = match (&self.status.wanted, &self.status.preferred) {
            (Wanted::Revoked, _) => "nobody should hold it".to_owned(),
            (_, Some(site)) => format!("{site} should hold it, or else another site"),
            (_, None) => "some site should hold it".to_owned(),
        };
        sentences
            .push(format!("The wish (version {intent_version}, by {intent_by}{because}) is that {wish}."));
        if *paused {
            sentences.push(format!(
                "It is paused: no site begins a new tenure until `sitegate resume {ticket}`; one that runs goes on."
            ));
        }
        if let Some(limit) = self.takeover_limit
            && self.status.takeovers > 0
        {
            sentences.push(format!(
                "It was taken over {}× since the last command; after {limit}× it is paused.",
                self.status.takeovers
            ));
        }
        sentences
    }

    fn about_this_member(&self) -> Vec<String> {
        let not_voting =
            self.not_voting.as_ref().map(|why| format!("This member ({}) does not vote: {why}.", self.me));
        let bar = self.bar.map(|why| format!("This site sends no heartbeats, and so renews nothing: {why}."));
        not_voting.into_iter().chain(bar).collect()
    }

    fn has_majority(&self) -> bool {
        self.members.iter().filter(|member| member.reachable && !member.quarantined).count() >= self.majority
    }

    fn about_members(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        let (n, reachable) =
            (self.members.len(), self.members.iter().filter(|member| member.reachable).count());
        let gone: Vec<&str> = self.members.iter().filter(|m| !m.reachable).map(|m| m.name.as_str()).collect();
        if !self.has_majority() {
            sentences.push(format!(
                "Only {reachable} of {n} members can be reached from here, and it takes {} to decide anything; out of reach: {}.",
                self.majority,
                gone.join(", ")
            ));
        } else if !gone.is_empty() {
            sentences.push(format!("Out of reach from here: {}.", gone.join(", ")));
        }
        for member in self.members.iter().filter(|member| member.quarantined) {
            sentences.push(format!("{} is in quarantine and does not vote.", member.name));
        }
        for member in &self.members {
            match member.standby {
                Some(Standby::Keep) => {
                    sentences.push(format!("{} is on standby: it takes no tickets.", member.name));
                }
                Some(Standby::Vacate) => {
                    sentences.push(format!(
                        "{} is on standby: it takes no tickets and gives up its own.",
                        member.name
                    ));
                }
                _ => {}
            }
        }
        sentences
    }

    fn about_tenure(&self) -> Vec<String> {
        let TicketStatus { ticket, holder, takeover, proof, .. } = &self.status;
        let mut sentences = Vec::new();
        if let Some(holder) = holder {
            let reachable = self.members.iter().any(|member| member.name == *holder && member.reachable);
            if !reachable && *takeover == Takeover::Confirmed {
                sentences.push(format!(
                    "{holder} is out of reach, and takeover is `confirmed`: nobody takes {ticket} over without its fence receipt or \
                     `sitegate attest-dead {holder}`."
                ));
            } else if !reachable {
                sentences.push(format!(
                    "{holder} is out of reach: once its lease and its time to fence are over, another site takes {ticket} over."
                ));
            }
        }
        let proof = proof.as_ref().and_then(|proof| match proof {
            FreeReason::Receipt => Some("its last holder has proven that nothing runs there any more"),
            FreeReason::Waited => Some("its last holder has had the time to fence"),
            FreeReason::Attested => Some("an operator vouches that nothing of its last holder runs"),
            _ => None,
        });
        sentences.extend(proof.map(|why| format!("It is free: {why}.")));
        sentences
    }

    fn about_local(&self) -> Vec<String> {
        let Some(local) = &self.status.local else { return Vec::new() };
        let mut sentences = Vec::new();
        let token = local.token.unwrap_or_default();
        let here = match local.state {
            LocalState::Resuming => {
                Some("held it before its restart and asks a majority to go on".to_owned())
            }
            LocalState::Arming => {
                Some(format!("was agreed on and has its fence daemon armed (token {token})"))
            }
            LocalState::Held => Some(format!("holds it (token {token})")),
            LocalState::Stopping => Some(format!("gives it up: the stop hook runs (token {token})")),
            LocalState::Fencing if !self.fence_up => Some(format!(
                "is to fence it (token {token}), but its fence daemon does not answer: start sitegate-fenced"
            )),
            LocalState::Fencing => Some(format!("fences it (token {token})")),
            LocalState::Stopped => {
                Some(format!("has stopped it, by receipt, and tells the others (token {token})"))
            }
            _ => None,
        };
        sentences.extend(here.map(|what| format!("This site ({}) {what}.", self.me)));
        if local.fence_failing {
            sentences.push(
                "FENCING FAILS here: every level of the plan failed, and it is tried again; the ticket stays here until it succeeds."
                    .into(),
            );
        }
        if let Some(refusal) = &local.refusal {
            sentences.push(format!("This site ({}) would not take it: {refusal}.", self.me));
        }
        match local.check {
            CheckState::Running => sentences.push("Its check before acquiring is running here.".into()),
            CheckState::Failed => {
                let why = local.check_failed.as_ref().map(|why| format!(" ({why})")).unwrap_or_default();
                sentences.push(format!("Its check before acquiring failed here{why}; it is tried again."));
            }
            _ => {}
        }
        if !self.fence_up && local.refusal.is_none() {
            sentences.push(
                "The fence daemon of this site does not answer: nothing is acquired or renewed.".into(),
            );
        }
        sentences
    }

    fn about_guard(&self) -> Vec<String> {
        let Some(remaining) = self.status.guard_remaining_ms else { return Vec::new() };
        let holder = self.status.holder.as_deref().unwrap_or("its last holder");
        if holder == self.me {
            return Vec::new();
        }
        let mut sentences = vec![format!(
            "This member has promised {holder} its lease: it votes for nobody else for {} unless {holder} gives the ticket up.",
            seconds(remaining)
        )];
        if !self.status.parked.is_empty() {
            sentences.push(format!("Until then it lets {} wait.", self.status.parked.join(" and ")));
        }
        sentences
    }

    fn about_round(&self) -> Vec<String> {
        let Some(round) = &self.status.round else { return Vec::new() };
        let mut sentences = Vec::new();
        for leased in &round.leased {
            sentences.push(format!(
                "{} has promised {} its lease, and does not vote for this site for {} more.",
                leased.by,
                leased.holder,
                seconds(leased.remaining_ms)
            ));
        }
        let asks = if round.accepting { "votes" } else { "promises" };
        let agreed = if round.agreed.is_empty() {
            "nobody has".to_owned()
        } else {
            format!("{} did", round.agreed.join(", "))
        };
        sentences.push(format!(
            "This site asks for {asks} to {} it (ballot {}): {agreed} so far, and it takes {}.",
            round.aim, round.ballot, self.majority
        ));
        sentences
    }

    fn next(&self) -> Vec<NextStep> {
        let mut next = Vec::new();
        let mut step = |what: String, in_ms: Option<u64>| next.push(NextStep { what, in_ms });
        let ticket = &self.status.ticket;
        if let Some(local) = &self.status.local
            && let Some(remaining) = local.remaining_ms
        {
            step(
                format!("Unless it is renewed until then, {} loses {ticket} and fences it.", self.me),
                Some(remaining),
            );
        }
        if let Some(round) = &self.status.round
            && let Some(first) = round.leased.iter().map(|leased| leased.remaining_ms).max()
        {
            step(
                format!("The last of these leases ends, and {} may acquire {ticket}.", self.me),
                Some(first),
            );
        }
        match (&self.status.holder, &self.status.wanted) {
            (Some(holder), Wanted::Revoked) => {
                step(format!("{holder} stops it, fences it and gives it up."), None);
            }
            (Some(holder), _) if *holder != self.me => {
                if let Some(guard) = self.status.guard_remaining_ms {
                    let what = if self.status.takeover == Takeover::Confirmed {
                        format!(
                            "Unless {holder} renews, its lease ends; {ticket} then waits for its receipt or an attestation."
                        )
                    } else {
                        format!(
                            "Unless {holder} renews, its lease ends, and another site may take {ticket} over."
                        )
                    };
                    step(what, Some(guard));
                }
            }
            (None, Wanted::Managed) if self.status.paused => {
                step(format!("Somebody runs `sitegate resume {ticket}`."), None);
            }
            (None, Wanted::Unset) if self.not_voting.is_some() => {}
            (None, Wanted::Managed) => step(format!("The best site that wants {ticket} acquires it."), None),
            (None, _) => step(format!("Somebody runs `sitegate grant {ticket} --site SITE`."), None),
            _ => {}
        }
        next
    }

    fn manual_explanation(self) -> Explanation {
        let ticket = &self.status.ticket;
        let mut reasons = vec![format!(
            "{ticket} is a manual ticket: people grant, move and revoke it, and no site takes it over."
        )];
        reasons.extend(self.about_this_member());
        let silent = self.members.iter().filter(|member| !member.reachable && member.role == Role::Site);
        reasons.extend(silent.map(|site| {
            let holds = self.status.holders.contains(&site.name);
            let said = if holds { "held" } else { "did not hold" };
            format!("{} does not answer; when it was heard last it {said} {ticket}.", site.name)
        }));
        let asks = self.status.local.as_ref().is_some_and(|local| local.state == LocalState::Asking);
        let next = match &self.status.holders[..] {
            _ if asks => format!("Once all have said that they do not hold {ticket}, {} takes it.", self.me),
            [] => format!("Somebody runs `sitegate grant {ticket} --site SITE`."),
            [holder] => format!("{holder} holds it until somebody revokes or moves it."),
            _ => "Unless `granted-twice` is \"alarm\", the site with the lower token fences it.".to_owned(),
        };
        Explanation {
            ticket: ticket.clone(),
            headline: self.manual_headline(),
            reasons,
            next: vec![NextStep { what: next, in_ms: None }],
            status: self.status,
        }
    }

    fn manual_headline(&self) -> String {
        let ticket = &self.status.ticket;
        let state = self.status.local.as_ref().map(|local| &local.state);
        match (state, &self.status.holders[..]) {
            (Some(LocalState::Asking), _) => {
                format!("{} asks the other sites whether they hold {ticket}.", self.me)
            }
            (Some(LocalState::Stopping | LocalState::Fencing), _) => {
                format!("{} gives {ticket} up: it is being stopped.", self.me)
            }
            (_, []) => format!("Nobody holds {ticket}."),
            (_, [holder]) => format!("{holder} holds {ticket}, with token {}.", self.status.token),
            (_, several) => format!("{ticket} IS HELD BY {} AT ONCE.", several.join(" AND ")),
        }
    }
}

fn seconds(ms: u64) -> String {
    format!("{}.{} s", ms / 1000, ms % 1000 / 100)
}
