//! Read-only commands: `explain` and `member list`.

use clap::Args;
use jiff::tz::TimeZone;
use serde_json::json;
use sitegate_api::{Client, Event, EventKind, Explanation, Members, NextStep, StoryQuery, at_most};
use sitegate_config::parse_ticket;
use sitegate_host::clock::length;
use sitegate_host::text::one_line;
use sitegate_protocol::TicketName;

use super::history::{line_in, story};
use super::status::{learner, version};
use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use crate::api::view::read;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json};
use sitegate_terminal::style::Style;
use sitegate_terminal::table::Table;

/// The most events that a member returns.
const EVENTS_MAX: usize = 5000;

/// `sitegate explain`.
#[derive(Debug, Args)]
pub(crate) struct ExplainArgs {
    /// The ticket
    #[arg(value_parser = parse_ticket)]
    ticket: TicketName,
    /// Print the member's answer as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    place: PlaceArgs,
}

/// Shows why a ticket is where it is.
///
/// # Errors
/// No member answers, there is no such ticket, or the member refuses.
pub(crate) async fn explain(args: &ExplainArgs) -> Result<(), Failure> {
    let client = client_of(args.place.resolve()?);
    let ticket = args.ticket.as_str();
    let mut answer = client.explain(ticket).json().await?;
    let query =
        StoryQuery { ticket: Some(ticket.to_owned()), limit: Some(EVENTS_MAX), ..StoryQuery::default() };
    let events = story(&client, &query).await.map(|story| story.events).unwrap_or_default();
    let last = events.iter().rfind(|event| event.transfer.is_some());
    let drill = events.iter().rfind(|event| event.kind == EventKind::Drill);
    if args.json {
        if let Some(fields) = answer.as_object_mut() {
            fields.insert("last_transfer".into(), json!(last));
            fields.insert("last_drill".into(), json!(drill));
        }
        return print_json(&answer);
    }
    let Explanation { headline, reasons, next, .. } = read(&answer)?;
    let line = |event: &Event| line_in(event, &TimeZone::system(), false);
    let drill = drill.map(|event| format!("Last drill:\n  - {}\n", one_line(line(event).trim_end())));
    let text = in_sentences(&headline, &reasons, last.map(line).as_deref(), &next, Style::of_stdout());
    print(&(text + &drill.unwrap_or_default()))
}

/// The last change of the holder of `ticket`; `None` if there was none, or if the journals cannot be read.
pub(super) async fn last_transfer(client: &Client, ticket: &str) -> Option<Event> {
    story(client, &StoryQuery::last_transfer(ticket)).await.ok()?.events.pop()
}

fn in_sentences(
    headline: &str,
    reasons: &[String],
    last: Option<&str>,
    next: &[NextStep],
    style: Style,
) -> String {
    let mut text = format!("{}\n", style.bold(&one_line(headline)));
    text.extend(reasons.iter().map(|reason| format!("  - {}\n", one_line(reason))));
    if let Some(last) = last {
        text.push_str(&format!("Last change of holder:\n  - {}\n", one_line(last.trim_end())));
    }
    if !next.is_empty() {
        text.push_str("What happens next:\n");
    }
    for NextStep { what, in_ms } in next {
        // A forecast already includes its time.
        let when = in_ms.filter(|ms| *ms > 0 && !what.contains(&at_most(*ms)));
        let when = when.map(|ms| format!("in {}: ", length(ms))).unwrap_or_default();
        text.push_str(&format!("  - {when}{}\n", one_line(what)));
    }
    text
}

/// `sitegate member list`.
#[derive(Debug, Args)]
pub(crate) struct MemberListArgs {
    /// Print the member's answer as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    place: PlaceArgs,
}

/// Lists the members.
///
/// # Errors
/// No member answers, or the member refuses.
pub(crate) async fn members(args: &MemberListArgs) -> Result<(), Failure> {
    let client = client_of(args.place.resolve()?);
    if args.json {
        return print_json(&client.members().json().await?["members"]);
    }
    let Members { members, retired } = client.members().await?;
    let mut table =
        Table::new(&["MEMBER", "ID", "ROLE", "VOTES", "REACHABLE", "CERTIFICATE", "VERSION", "NOTES"]);
    for member in &members {
        let certificate = member.certificate_days_left.map(|days| format!("{days} days left"));
        let quarantined = member.quarantined.then(|| "QUARANTINED".to_owned());
        table.row([
            member.name.clone(),
            member.id.to_string(),
            member.role.to_string(),
            learner(member).map_or_else(|| "yes".to_owned(), |state| format!("no, {state}")),
            (if member.reachable { "yes" } else { "NO" }).to_owned(),
            certificate.unwrap_or_else(|| "-".to_owned()),
            version(member),
            quarantined.into_iter().chain(member.problem.clone()).collect::<Vec<_>>().join(", "),
        ]);
    }
    let retired: Vec<String> =
        retired.iter().map(|member| format!("{} (id {})", member.name, member.id)).collect();
    let retired = if retired.is_empty() {
        String::new()
    } else {
        format!("\nremoved: {}\n", one_line(&retired.join(", ")))
    };
    print(&format!("{table}{retired}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_explanation_reads_from_the_top() {
        let next = [
            NextStep { what: "the lease expires".into(), in_ms: Some(2_500) },
            NextStep { what: "failover to lyon in 27 s".into(), in_ms: Some(26_500) },
        ];
        assert_eq!(
            in_sentences(
                "paris holds db",
                &["Granted.".into()],
                Some("db moved lyon → paris\n"),
                &next,
                Style::plain()
            ),
            "paris holds db\n  - Granted.\nLast change of holder:\n  - db moved lyon → paris\nWhat happens next:\n  \
             - in 2.5 s: the lease expires\n  - failover to lyon in 27 s\n"
        );
    }
}
