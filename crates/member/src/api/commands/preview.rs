//! Dry runs of `grant` and `move`: what would happen, by this member's state and the answers of the sites involved. Nothing here
//! reaches the protocol.

use std::collections::{BTreeMap, BTreeSet};

use sitegate_api::{CommandRequest, Progress, RefusalCode, SiteVerdict, at_most};
use sitegate_host::few::few;
use sitegate_protocol::{Command, CommandRefusal, MemberId, Refusal, TicketName};

use super::messages;
use super::verdict::verdict_of;
use crate::api::dependencies::Relations;
use crate::api::refusal::refused;
use crate::api::state::{Api, Observed};

mod rules;

use rules::{Route, Rules};

/// The lines of the answer to `asked`, which stands for `commands`. All of them give a ticket to `site`.
pub(super) async fn preview(
    api: &Api,
    observed: &Observed,
    asked: &CommandRequest,
    site: MemberId,
    commands: &[(TicketName, Command)],
) -> Vec<Progress> {
    let (mut routes, mut refusals) = predict(api, observed, commands);
    let mut preview = Preview { api, site, notes: Vec::new() };
    let asked = CommandRequest { site: Some(api.shared.names.name(site)), ..asked.clone() };

    if routes.values().any(|route| *route != Route::Stays)
        && let Some(verdict) = preview.ask(site, &asked).await
    {
        preview.note_unchecked(verdict.unchecked);
        for refusal in verdict.refusals {
            let Progress::TicketRefused { ticket, .. } = &refusal else { continue };
            if TicketName::new(ticket).is_ok_and(|ticket| routes.remove(&ticket).is_some()) {
                refusals.push(refusal);
            }
        }
    }
    for (route, tickets) in by_route(&routes) {
        preview.describe(route, &tickets, observed, &asked).await;
    }
    preview.note_dependencies(&routes, observed);
    preview.lines(&routes, refusals)
}

/// The route of each ticket that this member would not refuse, and a [`Progress::TicketRefused`] for each of the rest.
fn predict(
    api: &Api,
    observed: &Observed,
    commands: &[(TicketName, Command)],
) -> (BTreeMap<TicketName, Route>, Vec<Progress>) {
    let settings = api.shared.settings.get();
    let members = api.members(observed);
    let absent = members.iter().filter(|member| !member.reachable || member.quarantined);
    let mut rules = Rules {
        arriving: BTreeSet::new(),
        snapshot: &observed.snapshot,
        settings: &settings,
        unreachable: absent.filter_map(|member| MemberId::new(member.id)).collect(),
    };
    let no_quorum = api.lacks_majority(observed).map(|who| Progress::Refused {
        code: RefusalCode::NoQuorum,
        text: format!("the command would wait for a quorum: {who}"),
        hint: "`sitegate status` shows which members are unreachable".into(),
    });
    let (mut routes, mut refusals) = (BTreeMap::new(), Vec::new());
    let outlook = api.monitor.outlook();
    let relations = Relations::of(api, observed, &settings, outlook.as_deref());
    let requested: BTreeSet<&TicketName> = commands.iter().map(|(ticket, _)| ticket).collect();
    // No ticket depends on a manual one.
    let is_out = |needed| !requested.contains(needed) && observed.snapshot.is_out(needed, false);
    for (ticket, command) in commands {
        let needs = settings.dependencies.needs(ticket);
        let route = rules.route(command).and_then(|route| match command {
            // The new site declines a move that would stop the service with no start in sight.
            Command::Move(_, site) if route != Route::Stays && awaits_start(&relations, &rules, ticket) => {
                Err(CommandRefusal::Unwilling(*site, Refusal::Dependency))
            }
            Command::Grant(_, site) if route != Route::Stays && needs.all().any(is_out) => {
                Err(CommandRefusal::Unwilling(*site, Refusal::Dependency))
            }
            _ => Ok(route),
        });
        if route.is_ok() {
            rules.arriving.insert(ticket.clone());
        }
        match (route, no_quorum.as_ref().filter(|_| !settings.is_manual(ticket))) {
            (Err(why), _) => refusals.push(refused(command, &why, &api.shared.names).of_ticket(ticket)),
            (Ok(_), Some(refusal)) => refusals.push(refusal.clone().of_ticket(ticket)),
            (Ok(route), None) => drop(routes.insert(ticket.clone(), route)),
        }
    }
    (routes, refusals)
}

/// Whether a ticket of `after` has not started, and is not part of the request.
fn awaits_start(relations: &Relations<'_>, rules: &Rules<'_>, ticket: &TicketName) -> bool {
    let after = &rules.settings.dependencies.needs(ticket).after;
    relations
        .unstarted(ticket)
        .iter()
        .any(|wait| after.contains(&wait.ticket) && !rules.arriving.contains(&wait.ticket))
}

fn by_route(routes: &BTreeMap<TicketName, Route>) -> BTreeMap<Route, Vec<&TicketName>> {
    let mut grouped: BTreeMap<Route, Vec<&TicketName>> = BTreeMap::new();
    for (ticket, route) in routes {
        grouped.entry(*route).or_default().push(ticket);
    }
    grouped
}

struct Preview<'a> {
    api: &'a Api,
    /// The site that would get the tickets.
    site: MemberId,
    notes: Vec<String>,
}

impl Preview<'_> {
    /// The verdict of `site`. Without one, a note says that the dry run is incomplete.
    async fn ask(&mut self, site: MemberId, asked: &CommandRequest) -> Option<SiteVerdict> {
        let name = self.api.shared.names.name(site);
        let incomplete = |why| format!("The dry run is incomplete, because {name} was not asked: {why}.");
        verdict_of(self.api, site, asked).await.map_err(|why| self.notes.push(incomplete(why))).ok()
    }

    fn note_unchecked(&mut self, unchecked: usize) {
        if unchecked > 0 {
            let (site, tickets) = (self.api.shared.names.name(self.site), messages::tickets(unchecked));
            self.notes.push(format!(
                "{site} has not run the before-acquire check of {tickets}, which may still fail."
            ));
        }
    }

    /// Notes the followers that would move too, and the first ticket that a start would wait for.
    fn note_dependencies(&mut self, routes: &BTreeMap<TicketName, Route>, observed: &Observed) {
        let (settings, outlook) = (self.api.shared.settings.get(), self.api.monitor.outlook());
        let moves = |ticket: &TicketName| routes.get(ticket).is_some_and(|route| *route != Route::Stays);
        let followers = (&observed.snapshot.tickets).into_iter().filter(|(name, ticket)| {
            ticket.is_granted()
                && !routes.contains_key(*name)
                && settings.dependencies.leaders(name).any(moves)
        });
        let followers = few(followers.map(|(name, _)| name));
        if !followers.is_empty() {
            let site = self.api.shared.names.name(self.site);
            self.notes.push(format!("{followers} would follow to {site}: stopped first, and started last."));
        }
        let relations = Relations::of(self.api, observed, &settings, outlook.as_deref());
        let mut waits =
            routes.keys().filter(|ticket| moves(ticket)).flat_map(|ticket| relations.unstarted(ticket));
        self.notes.extend(waits.find(|wait| !routes.contains_key(&wait.ticket)).map(|wait| wait.text));
    }

    /// Notes what would happen to `tickets`, and how long they would be down.
    async fn describe(
        &mut self,
        route: Route,
        tickets: &[&TicketName],
        observed: &Observed,
        asked: &CommandRequest,
    ) {
        let names = &self.api.shared.names;
        let (site, what) = (names.name(self.site), few(tickets.iter()));
        let (steps, downtime) = match route {
            Route::Stays => (format!("{site} already holds {what}."), "none".into()),
            Route::Free => (
                format!("{site} would acquire and start {what}."),
                "none beyond the start, because no site has to stop first".into(),
            ),
            Route::Forced(from) => (
                format!(
                    "{site} would start {what}, although {} is the holder: this risks split brain.",
                    names.name(from)
                ),
                "none".into(),
            ),
            Route::From(from) => {
                let verdict = self.ask(from, asked).await.unwrap_or_default();
                let bound = verdict
                    .fence_within_ms
                    .map(|ms| format!(" (at most {})", at_most(ms)))
                    .unwrap_or_default();
                let from = names.name(from);
                let resets: Vec<String> =
                    verdict.resets.iter().map(|when| format!(" At {from}, {when}.")).collect();
                (
                    format!(
                        "{from} would stop and fence {what}, then {site} would take over.{}",
                        resets.concat()
                    ),
                    format!("the time to stop at {from}, to fence{bound}, and to start at {site}"),
                )
            }
            Route::AfterLease(from) => (
                format!(
                    "{} is unreachable, so {site} would take {what} over once the lease has expired.",
                    names.name(from)
                ),
                format!(
                    "{} more, plus the time to start at {site}",
                    at_most(lease_left_ms(tickets, observed))
                ),
            ),
            Route::AfterReceipt(from) => (
                format!(
                    "{} is unreachable, so {site} would wait for proof that {what} has stopped.",
                    names.name(from)
                ),
                format!(
                    "until {0} returns, or you run `sitegate attest-dead {0}`; make sure first that it is off, because it may still run {what}",
                    names.name(from)
                ),
            ),
        };
        self.notes.extend([steps, format!("Expected downtime: {downtime}.")]);
        let down = tickets.iter().find_map(|ticket| self.api.why_service_down(ticket, observed));
        self.notes.extend(down.map(|why| format!("Note: {why}.")));
    }

    fn lines(self, routes: &BTreeMap<TicketName, Route>, refusals: Vec<Progress>) -> Vec<Progress> {
        if let (true, [Progress::TicketRefused { code, text, hint, .. }]) = (routes.is_empty(), &refusals[..])
        {
            return vec![Progress::Refused {
                code: code.clone(),
                text: format!("dry run: {text}"),
                hint: hint.clone(),
            }];
        }
        let site = self.api.shared.names.name(self.site);
        let what = match routes.keys().next() {
            Some(ticket) if routes.len() == 1 => ticket.to_string(),
            _ => messages::tickets(routes.len()),
        };
        let last = match refusals.len() {
            0 => Progress::done(format!("dry run: {site} would hold {what}; nothing was changed")),
            refused if routes.is_empty() => Progress::Refused {
                code: RefusalCode::SomeRefused,
                text: format!("dry run: all {refused} tickets would be refused"),
                hint: messages::SEE_EACH_REFUSAL.into(),
            },
            refused => Progress::Refused {
                code: RefusalCode::SomeRefused,
                text: format!(
                    "dry run: {refused} of {} tickets would be refused, and {site} would hold {what}",
                    refused + routes.len()
                ),
                hint: messages::SEE_EACH_REFUSAL.into(),
            },
        };
        let notes = self.notes.into_iter().map(|text| Progress::Note { text });
        refusals.into_iter().chain(notes).chain([last]).collect()
    }
}

/// How long this member still waits for the last of the leases of `tickets`.
fn lease_left_ms(tickets: &[&TicketName], observed: &Observed) -> u64 {
    let snapshot = &observed.snapshot;
    let left = |ticket: &&TicketName| {
        snapshot.view.remaining(snapshot.ticket(ticket)?.guard.as_ref()?, observed.now)
    };
    tickets.iter().filter_map(left).max().unwrap_or_default().as_millis()
}
