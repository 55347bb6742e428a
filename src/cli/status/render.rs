//! A status as text.

use std::collections::BTreeMap;

use jiff::{Timestamp, ZonedDateTime};
use sitegate_api::postgres::{Database, ServerRole, size, unreplayed};
use sitegate_api::{
    Aim, Cause, FenceDaemon, Forecast, Impact, LocalState, MemberStatus, NodeStatus, Overall, Problem,
    ProblemId, Role, ServiceState, Severity, Standby, Standing, Status, TicketStatus, Urgency, Vote, Wanted,
};
use sitegate_host::clock::length;
use sitegate_host::text::one_line;

use crate::cli::verdict::{counted, counts, first_line, impact};
use sitegate_terminal::style::Style;
use sitegate_terminal::table::Table;

/// How to render a status.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) style: Style,
    /// The time, in the zone that start times are shown in.
    pub(super) now: ZonedDateTime,
    /// The most problems to list. Further ones are only counted.
    pub(super) problems_max: usize,
    /// Whether the user has not chosen the tickets.
    pub(super) is_overview: bool,
    /// Finds a page of the manual.
    pub(super) locate: fn(&str) -> String,
}

/// The verdict, the problems, the members and the tickets. Each line ends with a newline.
pub(super) fn render(status: &Status, layout: &Layout) -> String {
    let verdict = Overall::of(status);
    let word = coloured(verdict.state, verdict.state.word(), layout.style);
    let mut text = format!("{word}: {}\n", layout.style.bold(&one_line(&first_line(&verdict, status))));
    if !verdict.problems.is_empty() {
        text.push_str(&format!("{}, {}\n", counts(status), counted(verdict.problems.len(), "problem")));
    }
    let Impact { outage, loss, next } = impact(status, layout.now.timestamp());
    let is_handed_back =
        status.problems.iter().flatten().any(|it| it.id == sitegate_api::ProblemId::HandedBack);
    let unwatched =
        if is_handed_back { "; sitegate cannot tell whether a handed-back service runs" } else { "" };
    let unaffected =
        || status.impact.is_some().then(|| format!("all granted tickets are running{unwatched}"));
    for (label, clause) in [("Clients", outage.or_else(unaffected)), ("Data", loss), ("Next", next)] {
        text.extend(clause.map(|clause| format!("{label}: {}\n", one_line(&clause))));
    }
    text.push('\n');
    let problems = problems(&verdict, layout);
    if !problems.is_empty() {
        text.push_str(&format!("{problems}\n"));
    }
    text.push_str(&viewpoint(status, layout.style));
    // A retired member's view is no longer kept up to date.
    if status.standing != Standing::Retired {
        text.push_str(&format!("\n{}\n", members(status, &verdict)));
        if !status.nodes.is_empty() {
            text.push_str(&format!("{}\n", nodes(&status.nodes)));
        }
        text.push_str(&tickets(status, layout.is_overview));
        text.extend(databases(status, layout.is_overview).map(|table| format!("\n{table}")));
    }
    text
}

fn coloured(state: Urgency, text: &str, style: Style) -> String {
    match state {
        Urgency::Ok => style.good(text),
        Urgency::Warning => style.warn(text),
        Urgency::Critical | Urgency::Unknown => style.bad(text),
    }
}

/// Each cause in full, and its consequences in short unless all problems are asked for.
fn problems(verdict: &Overall, layout: &Layout) -> String {
    let mut text = String::new();
    let causes = verdict.causes();
    for cause in causes.iter().take(layout.problems_max) {
        text.push_str(&problem(cause.problem, cause.severity(), "", layout));
        if layout.problems_max == usize::MAX {
            text.extend(cause.consequences.iter().map(|it| problem(it, &it.severity, "  ", layout)));
        } else if !cause.consequences.is_empty() {
            text.push_str(&format!("{:8}  {}\n", "", one_line(&consequences(cause))));
        }
    }
    let more: usize = causes.iter().skip(layout.problems_max).map(|it| it.problems().count()).sum();
    if more > 0 {
        text.push_str(&format!("and {more} more; `sitegate status --all` lists every problem\n"));
    }
    text
}

fn problem(problem: &Problem, severity: &Severity, indent: &str, layout: &Layout) -> String {
    let severity =
        coloured(Urgency::of(severity), &format!("{:8}", one_line(severity.as_str())), layout.style);
    let mut text = format!("{indent}{severity}  {}\n", one_line(&problem.text));
    if !problem.runbook.is_empty() {
        let runbook = (layout.locate)(&problem.runbook);
        text.push_str(&format!(
            "{indent}{:8}  {}see {}\n",
            "",
            since(problem, &layout.now),
            one_line(&runbook)
        ));
    }
    text
}

fn consequences(cause: &Cause<'_>) -> String {
    let mut ids = Vec::from_iter(cause.consequences.iter().map(|it| it.id.as_str()));
    ids.dedup();
    let count = counted(cause.consequences.len(), "more problem");
    format!("it causes {count} ({}); --all shows the details", ids.join(", "))
}

fn since(problem: &Problem, now: &ZonedDateTime) -> String {
    let Ok(start) = problem.started_at.parse::<Timestamp>() else { return String::new() };
    let age_ms = u64::try_from(now.timestamp().as_millisecond() - start.as_millisecond()).unwrap_or_default();
    let start = start.to_zoned_datetime(now.time_zone().clone());
    let format = if start.date() == now.date() { "%H:%M:%S" } else { "%Y-%m-%d %H:%M:%S" };
    format!("since {} ({} ago); ", start.strftime(format), length(age_ms))
}

/// The line that names the answering member.
fn viewpoint(status: &Status, style: Style) -> String {
    let is_learner =
        status.members.iter().any(|member| member.name == status.member && learner(member).is_some());
    let standing = match &status.standing {
        Standing::Voting if is_learner => "learner".to_owned(),
        Standing::Voting => "voting".to_owned(),
        Standing::Unborn => style.bad("bootstrapping"),
        other => style.bad(other.as_str()),
    };
    let version = match status.config_version {
        0 => String::new(),
        version => format!(", configuration version {version}"),
    };
    format!(
        "Formation {}{version}, as seen by {} ({}, {standing})\n",
        status.formation, status.member, status.role
    )
}

fn members(status: &Status, verdict: &Overall) -> Table {
    let mut table =
        Table::new(&["MEMBER", "ROLE", "REACHABLE", "VERSION", "FENCE DAEMON", "SERVICES", "NOTES"]);
    for member in &status.members {
        table.row([
            member.name.clone(),
            member.role.to_string(),
            reachable(member, member.name == status.member),
            version(member),
            fence_daemon(member, status),
            services(member, status, verdict),
            member_notes(member).join(", "),
        ]);
    }
    table
}

/// A site's nodes: which runs sitegated, and which follow its deadlines.
pub(crate) fn nodes(nodes: &[NodeStatus]) -> Table {
    let mut table = Table::new(&["NODE", "RUNS", "KEEPS DEADLINES"]);
    for node in nodes {
        let runs = if node.seat { "sitegated" } else { "sitegate-deputy" };
        let ago =
            node.asked_ago_ms.map(|ago| format!(", last contact {} ago", length(ago))).unwrap_or_default();
        let keeps = match (node.in_step, node.silent) {
            (true, _) => "yes",
            (false, true) => "NO CONTACT",
            (false, false) => "not yet",
        };
        table.row([node.name.clone(), runs.to_owned(), format!("{keeps}{ago}")]);
    }
    table
}

fn reachable(member: &MemberStatus, is_asked: bool) -> String {
    match (member.reachable, member.heard_ago_ms) {
        _ if is_asked => "this member".to_owned(),
        (true, _) => "yes".to_owned(),
        (false, Some(ago)) => format!("NO, for {}", length(ago)),
        (false, None) => "NO, never seen".to_owned(),
    }
}

fn fence_daemon(member: &MemberStatus, status: &Status) -> String {
    let reported = member.report.as_ref().filter(|_| member.reachable).map(|report| &report.fence);
    match if member.name == status.member { Some(&status.fence) } else { reported } {
        _ if member.role == Role::Arbitrator => "-",
        Some(FenceDaemon::Down) => "DOWN",
        Some(state) => state.as_str(),
        None => "unknown",
    }
    .to_owned()
}

/// Summarises the services of all tickets that `member` holds.
fn services(member: &MemberStatus, status: &Status, verdict: &Overall) -> String {
    let Some(held) = status.summary.held.get(&member.name) else { return "-".to_owned() };
    let is_down = |problem: &Problem| {
        matches!(problem.id, ProblemId::ServiceDown | ProblemId::TicketNotRunning)
            && problem.member.as_ref() == Some(&member.name)
    };
    match held {
        _ if !member.reachable => format!("{held} UNKNOWN"),
        1 if verdict.problems.iter().any(is_down) => "1 DOWN".to_owned(),
        _ if verdict.problems.iter().any(is_down) => format!("{held}, some DOWN"),
        _ if member.report.is_some() => format!("{held} ok"),
        _ => held.to_string(),
    }
}

/// The program's version, and that of the members' protocol.
pub(crate) fn version(member: &MemberStatus) -> String {
    match member.protocol_version {
        Some(protocol) => format!("{} (protocol {protocol})", member.version.as_deref().unwrap_or("older")),
        None => "-".to_owned(),
    }
}

/// Why a member's votes do not count.
pub(crate) fn learner(member: &MemberStatus) -> Option<&Vote> {
    Some(&member.membership).filter(|vote| **vote != Vote::Voter)
}

fn member_notes(member: &MemberStatus) -> Vec<String> {
    let mut notes = Vec::from_iter(learner(member).map(|state| format!("learner, {state}")));
    match &member.standby {
        Some(Standby::Keep) => notes.push("standby, keeps its tickets".to_owned()),
        Some(Standby::Vacate) => notes.push("standby".to_owned()),
        Some(Standby::Other(mode)) => notes.push(format!("standby: {mode}")),
        Some(Standby::Online) | None => {}
    }
    if member.quarantined {
        notes.push("QUARANTINED: unknown identity (reinstalled?)".to_owned());
    }
    if let Some(report) = member.report.as_ref().filter(|_| member.reachable) {
        notes.extend(
            report
                .refusal
                .as_ref()
                .filter(|_| notes.is_empty())
                .map(|why| format!("takes no tickets: {why}")),
        );
        notes.extend(report.bar.as_ref().map(|_| "RENEWALS SUSPENDED".to_owned()));
        notes.extend((report.fence_failing > 0).then(|| "FENCING FAILS".to_owned()));
    }
    if member.clock_off {
        notes.push("clock drifts".to_owned());
    }
    notes.extend(member.problem.clone());
    notes
}

fn tickets(status: &Status, is_overview: bool) -> String {
    if status.summary.tickets == 0 && status.tickets.is_empty() {
        return "No tickets are configured.\n".to_owned();
    }
    let mut text = String::new();
    if status.summary.tickets > status.tickets.len() {
        text.push_str(&summary(status));
        if is_overview {
            let which = match (status.tickets.len(), &status.more) {
                (0, _) => String::new(),
                (_, None) => "These need attention. ".to_owned(),
                (listed, Some(_)) => format!("These are the first {listed} that need attention. "),
            };
            text.push_str(&format!("{which}To list others, add a pattern or --all.\n"));
        }
    }
    if status.tickets.is_empty() {
        return text;
    }
    let mut table = Table::new(&["TICKET", "HOLDER", "TOKEN", "DESIRED", "STATE"]);
    for ticket in by_group(&status.tickets) {
        // The state of a member that does not vote may be stale.
        let is_unknown = ticket.wanted == Wanted::Unset && status.standing != Standing::Voting;
        let is_member = |name: &String| status.members.iter().any(|member| member.name == *name);
        // An older member reports a removed site as the holder.
        let lost = ticket.lost_holder.as_ref().or(ticket.holder.as_ref().filter(|holder| !is_member(holder)));
        let state = match (lost, &ticket.holder) {
            (Some(_), _) => "NOT RUNNING: the holder was removed".to_owned(),
            (None, Some(holder)) => held_state(ticket, holder, status),
            (None, None) if let Some(state) = &ticket.handed_back => {
                format!("{} at {}", if state.stopped { "STOPPED" } else { "UNPROTECTED" }, state.site)
            }
            (None, None) if is_unknown => "unknown".to_owned(),
            (None, None) if ticket.wanted == Wanted::Managed => "NOT RUNNING".to_owned(),
            (None, None) => "stopped".to_owned(),
        };
        table.row([
            ticket.ticket.clone(),
            lost.map(|holder| format!("{holder} (LOST)"))
                .or_else(|| ticket.holder.clone())
                .unwrap_or_else(|| "-".to_owned()),
            if ticket.token == 0 { "-".to_owned() } else { ticket.token.to_string() },
            if is_unknown { "unknown".to_owned() } else { desired(ticket) },
            [state].into_iter().chain(ticket_notes(ticket, &status.member)).collect::<Vec<_>>().join("; "),
        ]);
    }
    format!("{text}{}{table}", if text.is_empty() { "" } else { "\n" })
}

/// `tickets`, with each one's followers directly after it.
fn by_group(tickets: &[TicketStatus]) -> Vec<&TicketStatus> {
    let leaders: BTreeMap<&String, &String> =
        tickets.iter().filter_map(|it| Some((&it.ticket, it.with.as_ref()?))).collect();
    let mut sorted = Vec::from_iter(tickets);
    sorted.sort_by_cached_key(|ticket| {
        let chain = std::iter::successors(Some(&ticket.ticket), |name| leaders.get(name).copied());
        let mut path = Vec::from_iter(chain.take(leaders.len() + 1));
        path.reverse();
        path
    });
    sorted
}

/// The servers of the replicated tickets. An overview has all pairs, even if it only counts their tickets.
fn databases(status: &Status, is_overview: bool) -> Option<Table> {
    let is_shown = |database: &&Database| {
        is_overview || status.tickets.iter().any(|ticket| ticket.ticket == database.ticket)
    };
    let mut shown = status.databases.iter().filter(is_shown).peekable();
    shown.peek()?;
    let heading =
        if shown.clone().all(|database| database.recipe.is_none()) { "POSTGRESQL" } else { "REPLICATED" };
    let mut table = Table::new(&[heading, "SITE", "ROLE", "SYNC STATE", "LAG"]);
    for Database { ticket, mode, lag_bytes, replay_lag_bytes, servers, .. } in shown {
        for server in servers {
            let (state, lag) = match (&server.role, mode) {
                (Some(ServerRole::Primary), Some(mode)) => (format!("mode {mode}"), None),
                _ => (server.sync_state(mode.as_ref()).to_owned(), *lag_bytes),
            };
            let role = server.role.as_ref().map_or("UNKNOWN", ServerRole::as_str).to_owned();
            table.row([
                ticket.clone(),
                server.site.clone(),
                role,
                state + &one_line(&server.notes()),
                lag.map_or_else(|| "-".to_owned(), |lag| size(lag) + &unreplayed(*replay_lag_bytes)),
            ]);
        }
    }
    Some(table)
}

/// The counts of all tickets.
fn summary(status: &Status) -> String {
    let summary = &status.summary;
    let held = summary.held.iter().map(|(site, count)| {
        let is_lost = status.members.iter().any(|member| member.name == *site && !member.reachable);
        format!("{count} held by {site}{}", if is_lost { " (UNREACHABLE)" } else { "" })
    });
    let rest = [
        (summary.unserved, "NOT RUNNING"),
        (summary.free.saturating_sub(summary.unserved), "stopped"),
        (summary.paused, "paused"),
        (summary.fence_failing, "FAILING TO FENCE here"),
    ];
    let rest =
        rest.into_iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count} {what}"));
    let parts: Vec<String> = held.chain(rest).collect();
    format!("{} tickets: {}\n", summary.tickets, parts.join(", "))
}

/// The state of the service at the holder, and the failover that is in progress or would follow a failure.
fn held_state(ticket: &TicketStatus, holder: &str, status: &Status) -> String {
    if ticket.holders.len() > 1 {
        return format!("SPLIT BRAIN: held by {}", ticket.holders.join(" and "));
    }
    let lost = status.members.iter().find(|member| member.name == holder && !member.reachable);
    let service = match &ticket.service {
        Some(ServiceState::Down) => "SERVICE DOWN",
        Some(state) => state.as_str(),
        None => "held",
    };
    let is_ending = ticket.local.as_ref().is_some_and(|local| activity(&local.state).is_some())
        && holder == status.member;
    match (&ticket.forecast, lost) {
        _ if is_ending => "held".to_owned(),
        (Some(forecast), Some(_))
            if let Some(leader) = ticket.with.as_ref().filter(|it| fails_over_with(forecast, it, status)) =>
        {
            format!("{holder} unreachable; follows {leader}")
        }
        (Some(forecast), _) if forecast.holder_unreachable_ms.is_some() => forecast.describe(holder),
        (_, Some(member)) => {
            let silent = member.heard_ago_ms.map(|ms| format!(" for {}", length(ms))).unwrap_or_default();
            let lease = ticket.guard_remaining_ms.map(|ms| format!("; a takeover waits {}", length(ms)));
            format!("{holder} unreachable{silent}{}", lease.unwrap_or_default())
        }
        (Some(forecast), None) => format!("{service}; {}", forecast.describe(holder)),
        (None, None) => service.to_owned(),
    }
}

/// Whether the row of `leader` already has the countdown of a follower's `forecast`.
fn fails_over_with(forecast: &Forecast, leader: &str, status: &Status) -> bool {
    let leader =
        status.tickets.binary_search_by_key(&leader, |it| &it.ticket).map(|index| &status.tickets[index]);
    let theirs = leader.ok().and_then(|it| it.forecast.as_ref());
    theirs.is_some_and(|it| it.holder_unreachable_ms.is_some() && it.successor == forecast.successor)
}

fn desired(ticket: &TicketStatus) -> String {
    match (&ticket.wanted, &ticket.preferred) {
        (Wanted::Managed, _) if let Some(leader) = &ticket.with => {
            format!("with {leader}{}", if ticket.critical { ", critical" } else { "" })
        }
        (Wanted::Managed, Some(site)) => format!("prefers {site}"),
        (Wanted::Managed, None) => "any site".to_owned(),
        _ if ticket.handed_back.is_some() => "handed back".to_owned(),
        (Wanted::Unset, _) => "never granted".to_owned(),
        (other, _) => other.to_string(),
    }
}

/// Further notes on the ticket, from the view of member `me`.
fn ticket_notes(ticket: &TicketStatus, me: &str) -> Vec<String> {
    let mut notes = Vec::new();
    if ticket.paused {
        notes.push(if ticket.unmanaged { "PAUSED, UNMANAGED" } else { "PAUSED" }.to_owned());
    }
    if ticket.takeovers > 0 {
        notes.push(format!("failed over {}×", ticket.takeovers));
    }
    if let Some(local) = &ticket.local {
        notes.extend(activity(&local.state).map(|activity| format!("{me} is {activity}")));
        if local.fence_failing {
            notes.push(format!("FENCING FAILS at {me}"));
        }
        if local.unfenced {
            notes.push("unfenced".to_owned());
        }
        if let (Some(why), None) = (&local.refusal, &ticket.holder) {
            notes.push(format!("{me} cannot take it: {why}"));
        }
    }
    // A candidate keeps waiting after the holder has renewed its lease again.
    let is_renewed = ticket.forecast.as_ref().is_some_and(|it| it.holder_unreachable_ms.is_none());
    if !ticket.parked.is_empty() && !is_renewed && !ticket.no_deadline {
        notes.push(format!("{} waiting for the lease to expire", ticket.parked.join(", ")));
    }
    if ticket.round.as_ref().is_some_and(|round| round.aim != Aim::Renew) {
        notes.push("a vote is under way".to_owned());
    }
    notes
}

/// A site's activity, unless it simply holds the ticket or is idle.
fn activity(state: &LocalState) -> Option<&str> {
    match state {
        LocalState::Idle | LocalState::Held => None,
        LocalState::Resuming => Some("resuming after a restart"),
        LocalState::Arming => Some("arming its fence daemon"),
        LocalState::Stopped => Some("releasing the fenced ticket"),
        LocalState::Asking => Some("asking the other sites"),
        LocalState::Stopping | LocalState::Fencing | LocalState::Other(_) => Some(state.as_str()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::api::view::read;
    use sitegate_terminal::exit::Exit;

    fn shown(change: impl FnOnce(&mut Value)) -> String {
        let mut answer = serde_json::from_str(include_str!("answer.json")).unwrap();
        change(&mut answer);
        let now = "2026-03-01T20:31:43Z".parse::<Timestamp>().unwrap();
        let now = now.to_zoned_datetime(jiff::tz::TimeZone::fixed(jiff::tz::offset(1)));
        render(
            &read(&answer).unwrap(),
            &Layout { locate: str::to_owned, style: Style::plain(), now, problems_max: 2, is_overview: true },
        )
    }

    #[track_caller]
    fn assert_has(shown: &str, parts: &[&str]) {
        for part in parts {
            assert!(shown.contains(part), "{part} is not in\n{shown}");
        }
    }

    #[test]
    fn the_verdict_and_the_problems_come_first() {
        assert_eq!(
            shown(|_| {}),
            "\
WARNING: lyon is unreachable
1 of 2 tickets held, 2 of 3 members reachable, 1 problem

warning   lyon is unreachable
          since 21:30:41 (62 s ago); see docs/runbooks.md#member-unreachable

Formation acme, as seen by paris (site, voting)

MEMBER    ROLE        REACHABLE     VERSION             FENCE DAEMON  SERVICES  NOTES
paris     site        this member   0.1.0 (protocol 2)  up            1 ok
lyon      site        NO, for 12 s  -                   unknown       -         standby, QUARANTINED: unknown identity (reinstalled?), connection refused
tiebreak  arbitrator  yes           older (protocol 1)  -             -

TICKET     HOLDER  TOKEN  DESIRED        STATE
db         paris   257    prefers paris  running; if paris fails now, no site takes over: lyon is unreachable
web/front  -       -      never granted  stopped; PAUSED; paris cannot take it: its check failed; a vote is under way
"
        );
    }

    #[test]
    fn an_unreachable_holder_reads_like_an_outage() {
        let lose = |answer: &mut Value| {
            answer["summary"]["held"] = json!({"lyon": 1});
            answer["tickets"][0]["holder"] = json!("lyon");
            answer["tickets"][0]["forecast"] =
                json!({"holder_unreachable_ms": 62_000, "successor": "paris", "within_ms": 27_000});
        };
        assert_has(
            &shown(lose),
            &[
                "\nNext: paris takes db over within 27 s\n",
                "1 UNKNOWN",
                "  lyon unreachable for 62 s; failover to paris in 27 s\n",
            ],
        );
        let older = shown(|answer| {
            lose(answer);
            answer["problems"] = Value::Null;
            answer["tickets"][0]["forecast"] = Value::Null;
        });
        let opening = "UNKNOWN: paris runs a release that is too old";
        assert_has(&older, &[opening, "  lyon unreachable for 12 s; a takeover waits 4.9 s\n"]);
    }

    #[test]
    fn status_of_a_dead_service_leads_with_the_count_and_the_next_step() {
        let dead = shown(|answer| {
            let started: Timestamp = answer["problems"][0]["started_at"].as_str().unwrap().parse().unwrap();
            answer["summary"]["running"] = json!(0);
            let changes = json!({
                "id": "service-down", "severity": "critical", "ticket": "db", "member": "paris",
                "text": "paris holds db, but its service is down: exit 3; more",
                "handover_at": (started + std::time::Duration::from_secs(80)).to_string(),
            });
            changes
                .as_object()
                .unwrap()
                .iter()
                .for_each(|(key, value)| answer["problems"][0][key] = value.clone());
        });
        let opening = "CRITICAL: paris holds db, but its service is down\n0 of 2 tickets running, 2 of 3 members reachable, 1 problem\n\
                       Next: paris hands db over or restarts it in about 18 s\n";
        assert!(dead.starts_with(opening), "{dead}");
    }

    #[test]
    fn the_cause_leads_although_its_consequence_is_more_urgent() {
        let shown = shown(|answer| {
            let cause = answer["problems"][0].clone();
            let mut effect = cause.clone();
            (effect["id"], effect["severity"]) = (json!("ticket-not-running"), json!("critical"));
            (effect["occurrence"], effect["caused_by"]) = (json!("1"), cause["occurrence"].clone());
            answer["problems"] = json!([effect, cause]);
            answer["impact"] = json!({ "outage": "db is down", "loss": "db loses nothing", "next": null });
        });
        let opening = "\
CRITICAL: lyon is unreachable
1 of 2 tickets held, 2 of 3 members reachable, 2 problems
Clients: db is down
Data: db loses nothing

critical  lyon is unreachable
          since 21:30:41 (62 s ago); see docs/runbooks.md#member-unreachable
          it causes 1 more problem (ticket-not-running); --all shows the details

";
        assert!(shown.starts_with(opening), "{shown}");
    }

    #[test]
    fn many_tickets_and_problems_are_summed_up() {
        let many = shown(|answer| {
            answer["problems"] = json!(vec![answer["problems"][0].clone(); 5000]);
            answer["summary"] = json!({
                "tickets": 12_000, "held": {"paris": 11_990, "lyon": 7}, "free": 3, "unserved": 2, "paused": 0, "fence_failing": 0
            });
        });
        let summary = "12000 tickets: 7 held by lyon (UNREACHABLE), 11990 held by paris, 2 NOT RUNNING, 1 stopped\n\
                       These need attention. To list others, add a pattern or --all.\n\nTICKET ";
        assert_has(&many, &[", 5000 problems\n", "\nand 4998 more; ", summary]);
        assert!(many.lines().count() < 25, "{many}");
    }

    #[test]
    fn values_of_a_newer_member_are_shown_as_they_are() {
        let newer = shown(|answer| {
            answer["standing"] = json!("draining");
            answer["problems"][0]["severity"] = json!("fatal");
            answer["members"][2]["membership"] = json!("observing");
            answer["tickets"][0]["local"]["state"] = json!("migrating");
        });
        assert_has(
            &newer,
            &["CRITICAL: ", "fatal     lyon", "(site, draining)", "learner, observing", "paris is migrating"],
        );
    }

    #[test]
    fn an_answer_of_another_kind_is_an_error() {
        let failure = read::<Status>(&json!({"member": "paris"})).unwrap_err();
        assert_eq!(failure.exit, Exit::Failed);
    }
}
