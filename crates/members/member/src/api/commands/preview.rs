//! Dry runs of `grant` and `move`: what would happen, by this member's state and the answers of the sites
//! involved. Nothing here reaches the protocol.

use std::collections::{BTreeMap, BTreeSet};

use sitegate_api::{Command as Kind, CommandRequest, Progress, RefusalCode, SiteVerdict, at_most};
use sitegate_assess::{Change, Facts, Objection, Obstacle, Outlook, Route};
use sitegate_host::few::few;
use sitegate_protocol::{Command, MemberId, TicketName};

use super::messages;
use super::stops::is_starting;
use crate::api::dependencies::Relations;
use crate::api::refusal::refused_with_cause;
use crate::api::state::{Api, Observed};
use crate::api::verdict::verdict_of;

/// The lines of the answer to `asked`, which stands for `commands`. All of them give a ticket to `site`.
pub(super) async fn preview(
    api: &Api,
    (observed, outlook): (&Observed, &Outlook),
    asked: &CommandRequest,
    site: MemberId,
    commands: &[(TicketName, Command)],
) -> Vec<Progress> {
    if asked.command == Kind::Standby {
        return vec![Progress::done("dry run: nothing was changed".to_owned())];
    }
    // The site runs its checks below.
    let mut facts = outlook
        .facts(&observed.snapshot)
        .with(Change::Checked(BTreeSet::new()))
        .with(Change::Forced(asked.force));
    let (mut routes, mut refusals) = predict(api, (observed, outlook), &mut facts, commands);
    let mut preview = Preview { api, site, notes: Vec::new() };
    let asked = CommandRequest { site: Some(api.shared.names.name(site)), ..asked.clone() };

    // A move asks even the holder.
    if routes.values().any(|route| *route != Route::Stays || asked.command == Kind::Move)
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
    preview.note_dependencies(&routes, (observed, outlook), &facts);
    preview.lines(&routes, refusals)
}

/// The route of each ticket that this member would not refuse, and a [`Progress::TicketRefused`] for each of
/// the rest.
fn predict(
    api: &Api,
    (observed, outlook): (&Observed, &Outlook),
    facts: &mut Facts<'_>,
    commands: &[(TicketName, Command)],
) -> (BTreeMap<TicketName, Route>, Vec<Progress>) {
    let no_quorum =
        api.lacks_majority(observed).map(|who| format!("the command would wait for a quorum: {who}"));
    let blocked = |code, text| Progress::Refused {
        code,
        text,
        hint: "`sitegate status` shows the members and their problems".into(),
    };
    let mut routes = BTreeMap::new();
    let mut refusals = Vec::new();
    for (ticket, command) in commands {
        let no_quorum = no_quorum.clone().filter(|_| !outlook.prospects.settings.is_manual(ticket));
        let refusal = match (facts.give(command, is_starting(outlook, &observed.snapshot)), no_quorum) {
            (Err(Objection::Refused(why)), _) => refused_with_cause(command, &why, &api.shared.names, facts),
            (_, Some(text)) => blocked(RefusalCode::NoQuorum, text),
            (Err(Objection::Blocked(why)), None) => {
                let code = if matches!(why, Obstacle::Hindered(_)) {
                    RefusalCode::Unwilling
                } else {
                    RefusalCode::NoQuorum
                };
                blocked(code, outlook.prospects.describe(&why))
            }
            (Ok(route), None) => {
                routes.insert(ticket.clone(), route);
                continue;
            }
        };
        refusals.push(refusal.of_ticket(ticket));
    }
    (routes, refusals)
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
    /// Asks `site` for its verdict. Without one, adds a note that the dry run is incomplete.
    async fn ask(&mut self, site: MemberId, asked: &CommandRequest) -> Option<SiteVerdict> {
        let name = self.api.shared.names.name(site);
        let incomplete = |why| format!("The dry run is incomplete, because {name} was not asked: {why}.");
        verdict_of(self.api, site, asked).await.map_err(|why| self.notes.push(incomplete(why))).ok()
    }

    fn note_unchecked(&mut self, unchecked: usize) {
        if unchecked > 0 {
            let site = self.api.shared.names.name(self.site);
            let tickets = messages::tickets(unchecked);
            self.notes.push(format!(
                "{site} has not run the before-acquire check of {tickets}, which may still fail."
            ));
        }
    }

    /// Notes the followers that would move too, and the first ticket that a start would wait for.
    fn note_dependencies(
        &mut self,
        routes: &BTreeMap<TicketName, Route>,
        (observed, outlook): (&Observed, &Outlook),
        after: &Facts<'_>,
    ) {
        let moves = |ticket: &TicketName| routes.get(ticket).is_some_and(|route| *route != Route::Stays);
        let dependencies = &outlook.prospects.settings.dependencies;
        let followers: BTreeSet<&TicketName> = (routes.keys().filter(|ticket| moves(ticket)))
            .flat_map(|ticket| dependencies.with_followers(ticket))
            .filter(|name| !routes.contains_key(*name) && after.settle(name).site() == Some(self.site))
            .collect();
        let followers = few(followers.iter());
        if !followers.is_empty() {
            let site = self.api.shared.names.name(self.site);
            self.notes.push(format!("{followers} would follow to {site}: stopped first, and started last."));
        }
        let relations = Relations::of(self.api, observed, outlook);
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
        let site = names.name(self.site);
        let what = few(tickets.iter());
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
            Route::Receipt(from) => {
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
            Route::Unproven(from) => (
                format!(
                    "{} would stop {what} without a receipt, and {site} would take over once the lease has expired.",
                    names.name(from)
                ),
                format!(
                    "the time to stop, {} more, and the time to start at {site}",
                    at_most(lease_left_ms(tickets, observed))
                ),
            ),
            Route::Lease(from) => (
                format!(
                    "{} is unreachable, so {site} would take {what} over once the lease has expired.",
                    names.name(from)
                ),
                format!(
                    "{} more, plus the time to start at {site}",
                    at_most(lease_left_ms(tickets, observed))
                ),
            ),
            Route::Attestation(from) => (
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
        let is_unwatched = |name: &&&TicketName| {
            route != Route::Stays
                && observed.snapshot.tickets.get(name).is_some_and(|it| it.has_unwatched_data())
        };
        let unwatched = few(tickets.iter().filter(is_unwatched));
        if !unwatched.is_empty() {
            self.notes.push(format!(
                "Data loss: unknown, because sitegate does not watch the replication of {unwatched}."
            ));
        }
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
