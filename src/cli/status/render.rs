//! A status as text.

use crate::terminal::style::Style;
use crate::terminal::table::Table;
use sitegate_api::{
    Aim, Bar, FenceDaemon, FreeReason, LocalState, MemberStatus, NodeStatus, Standby, Standing, Status,
    Summary, TicketStatus, Vote, Wanted,
};
use sitegate_host::clock::length;
use sitegate_host::text::one_line;

/// For people; each line with a newline.
pub(crate) fn render(status: &Status, style: Style) -> String {
    let is_learner =
        status.members.iter().any(|member| member.name == status.member && learner(member).is_some());
    let standing = match &status.standing {
        Standing::Voting if is_learner => "learner".to_owned(),
        Standing::Voting => style.good("voting"),
        other => style.bad(other.as_str()),
    };
    let mut text = format!(
        "formation {}, as {} ({}, {standing}) sees it\n",
        style.bold(&status.formation),
        style.bold(&status.member),
        status.role
    );
    if status.config_version > 0 {
        text.push_str(&format!("configuration version {}\n", status.config_version));
    }
    // What a retired member knows is no longer kept up to date.
    if status.standing != Standing::Retired {
        text.push_str(&format!("\n{}\n", members(status)));
        if !status.nodes.is_empty() {
            text.push_str(&format!("{}\n", nodes(&status.nodes)));
        }
        text.push_str(&tickets(status));
    }
    let warnings = warnings(status);
    if !warnings.is_empty() {
        text.push('\n');
        let word = style.bad("warning:");
        text.extend(warnings.iter().map(|warning| format!("{word} {}\n", one_line(warning))));
    }
    text
}

fn members(status: &Status) -> Table {
    let mut table = Table::new(&["MEMBER", "ROLE", "REACHABLE", "VERSION", "NOTES"]);
    for member in &status.members {
        table.row([
            member.name.clone(),
            member.role.to_string(),
            reachable(member, member.name == status.member),
            version(member),
            member_notes(member).join(", "),
        ]);
    }
    table
}

/// Who runs what, and who keeps the deadlines.
pub(crate) fn nodes(nodes: &[NodeStatus]) -> Table {
    let mut table = Table::new(&["NODE", "RUNS", "KEEPS DEADLINES"]);
    for node in nodes {
        let runs = if node.seat { "sitegated" } else { "sitegate-deputy" };
        let ago = node.asked_ago_ms.map(|ago| format!(", asked {} ago", length(ago))).unwrap_or_default();
        let keeps = match (node.in_step, node.silent) {
            (true, _) => "yes",
            (false, true) => "NOT HEARD",
            (false, false) => "not yet",
        };
        table.row([node.name.clone(), runs.to_owned(), format!("{keeps}{ago}")]);
    }
    table
}

fn reachable(member: &MemberStatus, is_asked: bool) -> String {
    match (member.reachable, member.heard_ago_ms) {
        _ if is_asked => "this one".to_owned(),
        (true, Some(ago)) => format!("yes, {} ago", length(ago)),
        // Two arbitrators have nothing to say to each other.
        (true, None) => "yes".to_owned(),
        (false, Some(ago)) => format!("NO, for {}", length(ago)),
        (false, None) => "NO, never heard".to_owned(),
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
        Some(Standby::Keep) => notes.push("standby, keeps what it has".to_owned()),
        Some(Standby::Vacate) => notes.push("standby".to_owned()),
        Some(Standby::Other(mode)) => notes.push(format!("standby: {mode}")),
        Some(Standby::Online) | None => {}
    }
    if member.quarantined {
        notes.push("QUARANTINED: its identity is not the formation's".to_owned());
    }
    if member.clock_off {
        notes.push("clock drifts".to_owned());
    }
    notes.extend(member.problem.clone());
    notes
}

fn tickets(status: &Status) -> String {
    let all = status.summary.tickets;
    let summary = if all > status.tickets.len() { summary(&status.summary) } else { String::new() };
    if status.tickets.is_empty() {
        return if all == 0 { "no tickets\n".to_owned() } else { summary };
    }
    let mut table = Table::new(&["TICKET", "HOLDER", "TOKEN", "UNTIL", "WANTED", "NOTES"]);
    for ticket in &status.tickets {
        let here = ticket.holder.as_ref() == Some(&status.member);
        // Who does not vote may have forgotten all of it.
        let unknown = ticket.wanted == Wanted::Unset && status.standing != Standing::Voting;
        let is_member = |name: &String| status.members.iter().any(|member| member.name == *name);
        // An older member reports a removed site as the holder.
        let lost = ticket.lost_holder.as_ref().or(ticket.holder.as_ref().filter(|holder| !is_member(holder)));
        table.row([
            ticket.ticket.clone(),
            lost.map(|holder| format!("{holder} (LOST)"))
                .or_else(|| ticket.holder.clone())
                .unwrap_or_else(|| "-".to_owned()),
            if ticket.token == 0 { "-".to_owned() } else { ticket.token.to_string() },
            if lost.is_some() { "-".to_owned() } else { until(ticket, here) },
            if unknown { "not known".to_owned() } else { wanted(ticket) },
            ticket_notes(ticket, unknown).join(", "),
        ]);
    }
    if summary.is_empty() { table.to_string() } else { format!("{summary}\n{table}") }
}

/// Of tickets that are not all listed.
fn summary(summary: &Summary) -> String {
    let held = summary.held.iter().map(|(site, count)| format!("{count} held by {site}"));
    let rest = [
        (summary.free, "free"),
        (summary.unserved, "SHOULD BE HELD AND ARE NOT"),
        (summary.paused, "paused"),
        (summary.fence_failing, "FENCE FAILING here"),
    ];
    let rest =
        rest.into_iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count} {what}"));
    let parts: Vec<String> = held.chain(rest).collect();
    format!("{} tickets: {}\n", summary.tickets, parts.join(", "))
}

/// Until when the holder may go on unless it renews: its own deadline if it was asked, else when others may take over.
fn until(ticket: &TicketStatus, here: bool) -> String {
    let own = ticket
        .local
        .as_ref()
        .filter(|local| local.state == LocalState::Held)
        .and_then(|local| local.remaining_ms);
    match (own, ticket.guard_remaining_ms) {
        (Some(left), _) => format!("{} more, or renewed", length(left)),
        (None, Some(left)) if !here => format!("guarded {}, or renewed", length(left)),
        (None, _) => "-".to_owned(),
    }
}

fn wanted(ticket: &TicketStatus) -> String {
    match (&ticket.wanted, &ticket.preferred) {
        (Wanted::Managed, Some(site)) => format!("prefers {site}"),
        (Wanted::Managed, None) => "at any site".to_owned(),
        (Wanted::Unset, _) => "never granted".to_owned(),
        (other, _) => other.to_string(),
    }
}

fn ticket_notes(ticket: &TicketStatus, unknown: bool) -> Vec<String> {
    let mut notes = Vec::new();
    if ticket.paused {
        notes.push("PAUSED".to_owned());
    }
    if ticket.takeovers > 0 {
        notes.push(format!("taken over {}×", ticket.takeovers));
    }
    if let Some(local) = &ticket.local {
        notes.extend(stage(&local.state).map(|stage| format!("here: {stage}")));
        if local.fence_failing {
            notes.push("FENCE FAILING here".to_owned());
        }
        if local.unfenced {
            notes.push("unfenced".to_owned());
        }
        if let (Some(why), None) = (&local.refusal, &ticket.holder) {
            notes.push(format!("not here: {why}"));
        }
    }
    if !ticket.parked.is_empty() {
        notes.push(format!("{} waits for the guard to end", ticket.parked.join(", ")));
    }
    if let Some(round) = ticket.round.as_ref().filter(|round| round.aim != Aim::Renew) {
        notes.push(format!("round to {}, agreed: {}", round.aim, list_or_nobody(&round.agreed)));
    }
    if let (None, Some(proof), false) = (&ticket.holder, &ticket.proof, unknown) {
        notes.push(free_because(proof).to_owned());
    }
    notes
}

/// What goes on, where that is more than holding or not.
fn stage(state: &LocalState) -> Option<&str> {
    match state {
        LocalState::Idle | LocalState::Held => None,
        LocalState::Resuming => Some("asks to go on after a restart"),
        LocalState::Arming => Some("arms its fence daemon"),
        LocalState::Stopping => Some("is being stopped"),
        LocalState::Fencing => Some("has to be fenced"),
        LocalState::Stopped => Some("fenced, not yet released"),
        LocalState::Asking | LocalState::Other(_) => Some(state.as_str()),
    }
}

fn list_or_nobody(names: &[String]) -> String {
    if names.is_empty() { "nobody yet".to_owned() } else { names.join(", ") }
}

const fn free_because(proof: &FreeReason) -> &'static str {
    match proof {
        FreeReason::Never => "never held",
        FreeReason::Receipt => "free: fenced with a receipt",
        FreeReason::Waited => "free: its holder had the time to fence",
        FreeReason::Attested => "free: its holder was attested dead",
        FreeReason::Other(_) => "free",
    }
}

fn warnings(status: &Status) -> Vec<String> {
    let mut warnings = status.warnings.clone();
    match status.bar {
        Some(Bar::Disk) => {
            warnings.push("this site renews nothing: its disk does not commit in time".to_owned());
        }
        Some(Bar::Unheard) => warnings.push("this site renews nothing: it hears no majority".to_owned()),
        _ => {}
    }
    if status.fence == FenceDaemon::Down {
        warnings
            .push("sitegate-fenced does not answer: this site takes no tickets and renews none".to_owned());
    }
    if !status.config_differs.is_empty() && !warnings.iter().any(|warning| warning.contains("formation.toml"))
    {
        warnings.push(format!("formation.toml differs on {}", status.config_differs.join(", ")));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::api::view::read;
    use crate::terminal::exit::Exit;

    fn answer() -> Value {
        serde_json::from_str(include_str!("answer.json")).unwrap()
    }

    #[test]
    fn the_table_says_who_holds_what_until_when() {
        let shown = render(&read(&answer()).unwrap(), Style::plain());
        assert_eq!(
            shown,
            "formation acme, as paris (site, voting) sees it\n\
             \n\
             MEMBER    ROLE        REACHABLE       VERSION             NOTES\n\
             paris     site        this one        0.1.0 (protocol 2)\n\
             lyon      site        NO, for 12 s    -                   standby, QUARANTINED: its identity is not the formation's, connection refused\n\
             tiebreak  arbitrator  yes, 0.2 s ago  older (protocol 1)\n\
             \n\
             TICKET     HOLDER  TOKEN  UNTIL                   WANTED         NOTES\n\
             db         paris   257    2.8 s more, or renewed  prefers paris  lyon waits for the guard to end\n\
             web/front  -       -      -                       never granted  PAUSED, not here: its check failed, \
             round to settle, agreed: nobody yet, never held\n\
             \n\
             warning: lyon is not reachable\n\
             warning: formation.toml differs on lyon\n"
        );
    }

    #[test]
    fn many_tickets_are_summed_up() {
        let mut many = answer();
        many["summary"] = json!({
            "tickets": 12_000, "held": {"paris": 11_990, "lyon": 7}, "armed": 11_990, "free": 3, "unserved": 2, "paused": 0, "fence_failing": 0
        });
        let shown = render(&read(&many).unwrap(), Style::plain());
        let line = "12000 tickets: 7 held by lyon, 11990 held by paris, 3 free, 2 SHOULD BE HELD AND ARE NOT\n\nTICKET ";
        assert!(shown.contains(line), "{shown}");
        many["tickets"] = json!([]);
        assert!(render(&read(&many).unwrap(), Style::plain()).contains("ARE NOT\n\nwarning"));
    }

    #[test]
    fn values_of_a_newer_member_are_shown_as_they_are() {
        let mut newer = answer();
        newer["standing"] = json!("draining");
        newer["members"][2]["membership"] = json!("observing");
        newer["tickets"][0]["local"]["state"] = json!("migrating");
        let shown = render(&read(&newer).unwrap(), Style::plain());
        for words in ["(site, draining)", "learner, observing", "here: migrating"] {
            assert!(shown.contains(words), "{shown}");
        }
    }

    #[test]
    fn an_answer_of_another_kind_is_an_error() {
        let failure = read::<Status>(&json!({"member": "paris"})).unwrap_err();
        assert_eq!(failure.exit, Exit::Failed);
    }
}
