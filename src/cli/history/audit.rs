//! `sitegate history --report`: fetches the journals, and writes the report.

use std::path::Path;

use jiff::Timestamp;
use sitegate_api::{Client, Error};
use sitegate_audit::{Lines, Report, Scope};
use sitegate_config::{FORMATION_FILE, Formation};
use sitegate_host::causes::with_causes;
use sitegate_host::clock::unix_ms;
use sitegate_host::diagnostic::Source;
use sitegate_host::errln;
use sitegate_protocol::TicketName;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Twice what a member keeps in its journal, or in its archive.
const BYTES_MAX: usize = 72 << 20;
/// The period without `--since`.
const YEAR_MS: u64 = 365 * 24 * 3_600_000;

pub(super) async fn write(
    client: &Client,
    ticket: Option<&TicketName>,
    since: Option<Timestamp>,
    file: &Path,
    is_json: bool,
) -> Result<(), Failure> {
    let formation =
        Formation::parse_candidate(&Source::new(FORMATION_FILE, client.config(None).await?.text))?;
    if let Some(ticket) = ticket.filter(|it| !formation.tickets.contains_key(*it)) {
        return Err(Failure::new(Exit::Usage, format!("there is no ticket {ticket}"))
            .hint("`sitegate status` lists the tickets"));
    }
    let (now_ms, mut lines) = (unix_ms(), Vec::new());
    let since_ms =
        since.map_or(now_ms.saturating_sub(YEAR_MS), |it| it.as_millisecond().try_into().unwrap_or(0));
    if since_ms >= now_ms {
        return Err(Failure::new(Exit::Usage, "--since is not in the past").hint("write it as in --since 1y"));
    }
    for member in formation.members.iter().map(|it| it.name.to_string()) {
        match fetch(client, &member).await {
            Ok((journal, archive)) => lines.push(Lines { member, journal, archive }),
            Err(why) => errln!("warning: the report lacks the journal of {member}: {why}"),
        }
    }
    let report = Report::of(Scope { formation: &formation, ticket, since_ms, now_ms }, lines);
    let text = if is_json || file.extension().is_some_and(|it| it == "json") {
        serde_json::to_string_pretty(&report).expect("a report has nothing that JSON cannot hold") + "\n"
    } else {
        report.html()
    };
    std::fs::write(file, text)
        .map_err(|error| Failure::machine(format!("write {}", file.display()), &error))?;
    errln!("wrote {}", file.display());
    Ok(())
}

/// The journal and the archive of `member`. Without its archive, the report shows a gap.
async fn fetch(client: &Client, member: &str) -> Result<(Vec<String>, Vec<String>), String> {
    let journal = all(client.journal_of(member).await).await?;
    let archive = all(client.archive_of(member).await).await;
    let warn = |why: &String| errln!("warning: the report lacks the archive of {member}: {why}");
    Ok((journal, archive.inspect_err(warn).unwrap_or_default()))
}

async fn all(stream: Result<sitegate_api::Lines<serde_json::Value>, Error>) -> Result<Vec<String>, String> {
    let why = |error: Error| with_causes(&error);
    let (mut stream, mut lines, mut bytes) = (stream.map_err(why)?, Vec::new(), 0);
    while let Some(line) = stream.next_bytes().await.map_err(why)? {
        bytes += line.len();
        if bytes > BYTES_MAX {
            return Err(format!("it is larger than {} MiB", BYTES_MAX >> 20));
        }
        lines.push(String::from_utf8_lossy(line.trim_ascii_end()).into_owned());
    }
    Ok(lines)
}
