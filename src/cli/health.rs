//! `sitegate health`: a check for Nagios, Icinga and the like, by the Monitoring Plugins development
//! guidelines.

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::Args;
use jiff::Timestamp;
use serde::Serialize;
use sitegate_api::postgres::{Database, InSync};
use sitegate_api::{Impact, Overall, Problem, Status, StatusQuery, Urgency};
use sitegate_host::diagnostic::Period;
use sitegate_host::message::headline;
use sitegate_host::text::{one_line, shortened};
use tokio::time::timeout;

use super::verdict::{counted, counts, first_line, held, impact, reachable};
use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json_line};
use sitegate_terminal::timeout::parse_timeout;

/// The longest text before the performance data, in characters: the whole line fits the 1024 bytes of NRPE
/// version 2.
const TEXT_CHARS_MAX: usize = 500;
/// The longest problem text, in characters, which leaves room for the rest of the line.
const PROBLEM_CHARS_MAX: usize = 300;

/// `sitegate health`.
#[derive(Debug, Args)]
pub(crate) struct HealthArgs {
    /// Report UNKNOWN if the member has not answered after this long
    #[arg(long, short, value_name = "TIME", default_value = "8s", value_parser = parse_timeout)]
    timeout: Period,
    /// Print one JSON object, with all problems
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    place: PlaceArgs,
}

/// The result of a check, with the fields of `--json`.
#[derive(Debug, Serialize)]
struct Health {
    state: Urgency,
    text: String,
    /// The member that answered.
    member: Option<String>,
    problems: Vec<Problem>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    databases: Vec<Database>,
    #[serde(skip)]
    performance: Option<String>,
}

/// Prints the result, and returns its exit code. Every failure is `UNKNOWN`.
pub(crate) async fn run(args: &HealthArgs) -> ExitCode {
    let health = match fetch(args).await {
        Ok(status) => Health::of(&status),
        Err(failure) => Health::unknown(failure.text()),
    };
    health.print(args.json)
}

/// Whether `status` is OK, and the line of the check without its performance data.
pub(super) fn verdict(status: &Status) -> (bool, String) {
    let health = Health { performance: None, ..Health::of(status) };
    (health.state == Urgency::Ok, health.line())
}

/// Reports an invalid command line. The usual exit code for that, 2, would mean `CRITICAL`.
pub(super) fn invalid_usage(error: &str, json: bool) -> ExitCode {
    Health::unknown(error).print(json)
}

async fn fetch(args: &HealthArgs) -> Result<Status, Failure> {
    let client = client_of(args.place.resolve()?);
    let limit = args.timeout.get();
    let late = |_| Failure::new(Exit::Unreachable, format!("the member has not answered within {limit:?}"));
    let ask = async {
        let status = client.status(&StatusQuery::first(1)).await?;
        let lost =
            status.members.iter().find(|it| !it.reachable && status.summary.held.contains_key(&it.name));
        // The lost holder's tickets are needed for the time until the failover.
        match lost.map(|holder| holder.name.clone()) {
            None => Ok(status),
            holder => client.status(&StatusQuery { holder, ..StatusQuery::first(1) }).await,
        }
    };
    Ok(timeout(limit, ask).await.map_err(late)??)
}

/// The number of granted tickets whose service is not running. Held tickets count only if a problem names
/// them.
fn not_running(status: &Status, problems: &[Problem]) -> usize {
    let named: BTreeSet<_> = problems.iter().filter(|it| it.id.is_outage()).map(|it| &it.ticket).collect();
    status.summary.unserved.max(named.len())
}

impl Health {
    fn of(status: &Status) -> Self {
        let verdict = Overall::of(status);
        let text = match verdict.causes().first() {
            None => first_line(&verdict, status),
            Some(first) => {
                let others = verdict.problems.len() - 1;
                let more = (others > 0).then(|| format!(" (and {})", counted(others, "more problem")));
                let worst = shortened(&first.problem.text, PROBLEM_CHARS_MAX).into_owned()
                    + &more.unwrap_or_default();
                let Impact { outage, loss, next } = impact(status, Timestamp::now());
                let clauses =
                    [Some(worst), outage, loss, next.map(|it| format!("next: {it}")), Some(counts(status))];
                Vec::from_iter(clauses.into_iter().flatten()).join("; ")
            }
        };
        let tickets = status.summary.tickets;
        let members = status.members.len();
        // label=value;warn;crit;min;max. A threshold of 0 alerts above 0.
        let performance = format!(
            "critical={};;0;0 warnings={};0;;0 tickets_held={};;;0;{tickets} tickets_not_running={};;;0;{tickets} \
             members_reachable={};;;0;{members}",
            verdict.count(Urgency::Critical),
            verdict.count(Urgency::Warning),
            held(status),
            not_running(status, &verdict.problems),
            reachable(status),
        );
        let running = status.summary.running.map(|count| format!(" tickets_running={count};;;0;{tickets}"));
        let (databases_text, databases_performance) = databases(&status.databases);
        let member = Some(status.member.clone());
        Self {
            state: verdict.state,
            text: text + &databases_text,
            member,
            problems: verdict.problems,
            databases: status.databases.clone(),
            performance: Some(performance + &databases_performance + &running.unwrap_or_default()),
        }
    }

    fn unknown(error: &str) -> Self {
        let text = headline(error).to_owned();
        Self {
            state: Urgency::Unknown,
            text,
            member: None,
            problems: Vec::new(),
            databases: Vec::new(),
            performance: None,
        }
    }

    fn line(&self) -> String {
        // A pipe would begin the performance data.
        let text = shortened(&one_line(&self.text), TEXT_CHARS_MAX).replace('|', "/");
        let performance = self.performance.as_ref().map(|data| format!(" | {data}")).unwrap_or_default();
        format!("SITEGATE {}: {text}{performance}\n", self.state.word())
    }

    fn print(&self, json: bool) -> ExitCode {
        let printed = if json { print_json_line(self) } else { print(&self.line()) };
        ExitCode::from(printed.map_or(Urgency::Unknown, |()| self.state) as u8)
    }
}

/// The PostgreSQL part of the text and of the performance data.
fn databases(all: &[Database]) -> (String, String) {
    let is_in_sync = |database: &&Database| {
        database.servers.iter().filter(|server| server.in_sync == Some(InSync::Yes)).count() > 1
    };
    let count = all.len();
    let in_sync = all.iter().filter(is_in_sync).count();
    let text = match all {
        [] => return Default::default(),
        [only] => format!("; {}: {}", only.ticket, only.text),
        _ if all.iter().any(|database| database.recipe.is_some()) => {
            format!("; {in_sync} of {count} standbys in sync")
        }
        _ => format!("; {in_sync} of {count} PostgreSQL standbys in sync"),
    };
    let lag = all.iter().filter_map(|database| database.lag_bytes).max().unwrap_or_default();
    (text, format!(" standbys_in_sync={in_sync};;;0;{count} standby_lag={lag}B;;;0"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_has_the_worst_problem_and_performance_data() {
        let mut status: Status = serde_json::from_str(include_str!("status/answer.json")).unwrap();
        let mut worse = status.problems.clone().unwrap().remove(0);
        worse.severity = "critical".into();
        worse.text = "db is down: a|b\nc".into();
        status.problems.as_mut().unwrap().push(worse);
        assert_eq!(
            Health::of(&status).line(),
            "SITEGATE CRITICAL: db is down: a/b\\nc (and 1 more problem); 1 of 2 tickets held, 2 of 3 members reachable | critical=1;;0;0 warnings=1;0;;0 tickets_held=1;;;0;2 \
             tickets_not_running=0;;;0;2 members_reachable=2;;;0;3\n"
        );
    }
}
