//! Commands that look at the formation: `explain`, `member list`.

use std::fmt::Write as _;

use clap::Args;
use sitegate_api::{Explanation, Members, NextStep};
use sitegate_host::clock::length;
use sitegate_host::text::one_line;
use sitegate_member::config::parse_ticket;
use sitegate_protocol::TicketName;

use super::status::{learner, version};
use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use crate::terminal::failure::Failure;
use crate::terminal::output::{print, print_json};
use crate::terminal::style::Style;
use crate::terminal::table::Table;

/// `sitegate explain`.
#[derive(Debug, Args)]
pub(crate) struct ExplainArgs {
    /// The ticket
    #[arg(value_parser = parse_ticket)]
    ticket: TicketName,
    /// Print what the member answers, as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    place: PlaceArgs,
}

/// Says why a ticket is where it is.
///
/// # Errors
/// Nobody answers, there is no such ticket, or the member refuses.
pub(crate) async fn explain(args: &ExplainArgs) -> Result<(), Failure> {
    let client = client_of(args.place.resolve()?);
    let call = client.explain(args.ticket.as_str());
    if args.json {
        return print_json(&call.json().await?);
    }
    let Explanation { headline, reasons, next, .. } = call.await?;
    print(&in_sentences(&headline, &reasons, &next, Style::of_stdout()))
}

fn in_sentences(headline: &str, reasons: &[String], next: &[NextStep], style: Style) -> String {
    let mut text = format!("{}\n", style.bold(&one_line(headline)));
    for reason in reasons {
        text.push_str("  - ");
        text.push_str(&one_line(reason));
        text.push('\n');
    }
    if !next.is_empty() {
        text.push_str("What happens next:\n");
    }
    for step in next {
        let when = step.in_ms.map(|ms| format!("in {}: ", length(ms))).unwrap_or_default();
        writeln!(text, "  - {when}{}", one_line(&step.what)).expect("writing to a String cannot fail");
    }
    text
}

/// `sitegate member list`.
#[derive(Debug, Args)]
pub(crate) struct MemberListArgs {
    /// Print what the member answers, as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    place: PlaceArgs,
}

/// Says who votes.
///
/// # Errors
/// Nobody answers, or the member refuses.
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
            NextStep { what: "the guard ends".into(), in_ms: Some(2_500) },
            NextStep { what: "lyon acquires".into(), in_ms: None },
        ];
        assert_eq!(
            in_sentences("db is free", &["tiebreak guards the lease of paris".into()], &next, Style::plain()),
            "db is free\n  - tiebreak guards the lease of paris\nWhat happens next:\n  \
             - in 2.5 s: the guard ends\n  - lyon acquires\n"
        );
    }
}
