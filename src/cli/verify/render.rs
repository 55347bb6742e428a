//! Renders a verification as text.

use std::fmt::Write as _;

use sitegate_host::text::one_line;
use sitegate_verify::{Conclusion, Judged, Line, Verification};

use sitegate_terminal::style::Style;
use sitegate_terminal::table::Table;

/// The most reasons shown for a ticket that is only consistent. `--json` has them all.
const REASONS_SHOWN: usize = 3;

pub(super) fn text(found: &Verification, style: Style) -> String {
    let mut text = String::new();
    let mut journals = Table::new(&["JOURNAL", "ENTRIES", "FROM", "TO", "CHAIN", "SOURCE"]);
    let number = |number: Option<u64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
    for about in &found.journals {
        journals.row([
            about.member.clone(),
            about.entries.to_string(),
            number(about.first),
            number(about.last),
            about.chain.to_uppercase().replace("WHOLE", "whole").replace("ROTATED", "rotated"),
            about.source.clone(),
        ]);
    }
    let mut tickets = Table::new(&[
        "TICKET",
        "VERDICT",
        "LEASES",
        "LOSSES",
        "BY ORDER",
        "BY CLOCKS",
        "UNPROVEN",
        "SHORTEST GAP",
        "SITES",
    ]);
    for judged in &found.tickets {
        tickets.row([
            judged.ticket.clone(),
            word(judged.verdict).to_owned(),
            judged.tenures.to_string(),
            judged.losses.to_string(),
            judged.by_order.to_string(),
            judged.by_clocks.to_string(),
            judged.consistent.to_string(),
            judged.gap_min_ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.1} ms")),
            judged.sites.join(", "),
        ]);
    }
    put(&mut text, format_args!("{journals}\n{tickets}"));
    for missing in &found.missing {
        put_line(&mut text, &format!("missing: {missing}"));
    }
    for judged in &found.tickets {
        details(&mut text, judged, style);
    }
    let verdict = match found.verdict {
        Conclusion::Proven => style.good("PROVEN: no two holders of a ticket overlapped"),
        Conclusion::Consistent => {
            style.bold("CONSISTENT: no overlap was found, but the evidence is incomplete")
        }
        Conclusion::Violated => style.bad("VIOLATED: see above"),
    };
    put(&mut text, format_args!("\n{verdict}\n"));
    text
}

const fn word(verdict: Conclusion) -> &'static str {
    match verdict {
        Conclusion::Proven => "proven",
        Conclusion::Consistent => "consistent",
        Conclusion::Violated => "VIOLATED",
    }
}

fn details(text: &mut String, judged: &Judged, style: Style) {
    let unproven: Vec<_> = judged.successions.iter().filter_map(|s| Some((s, s.why.as_ref()?))).collect();
    for (succeeded, why) in unproven.iter().take(REASONS_SHOWN) {
        let from = &succeeded.from;
        let to = &succeeded.to;
        put_line(
            text,
            &format!(
                "{}: {} ({}) before {} ({}) is not proven: {why}",
                judged.ticket, from.token, from.site, to.token, to.site
            ),
        );
    }
    if let Some(more) = unproven.len().checked_sub(REASONS_SHOWN).filter(|more| *more > 0) {
        put_line(text, &format!("{}: and {more} more; --json lists them all", judged.ticket));
    }
    for finding in &judged.findings {
        put(text, format_args!("\n{} ", style.bad("FOUND")));
        put_line(text, &format!("{}: {}", judged.ticket, finding.text));
        finding.lines.iter().for_each(|line| show(text, line));
    }
}

fn show(text: &mut String, Line { member, seq, at, text: quoted }: &Line) {
    put_line(text, &format!("  {at}  {member:12} {seq:>7}  {quoted}"));
}

/// Appends a line that quotes a journal, which may contain control characters.
fn put_line(text: &mut String, line: &str) {
    put(text, format_args!("{}\n", one_line(line)));
}

fn put(text: &mut String, what: std::fmt::Arguments<'_>) {
    text.write_fmt(what).expect("writing to a String cannot fail");
}
