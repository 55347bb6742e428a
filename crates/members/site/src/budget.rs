//! The errors that `sitegate check` finds in a site's files. A reload refuses them. A start only reports
//! them, because the formation needs this member's vote, and the site keeps what it holds.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::time::Duration;

use sitegate_api::ProblemId;
use sitegate_config::{Configuration, FENCED_FILE};
use sitegate_host::diagnostic::{ConfigError, Diagnostic, Diagnostics};
use sitegate_host::text::one_line;
use sitegate_member::site::OwnProblem;
use sitegate_protocol::TicketName;

/// Checks `configuration` against the fence daemon's file, if this daemon may read it. Returns warnings.
///
/// # Errors
/// Everything that `sitegate check` calls an error in these files.
pub fn check(directory: &Path, configuration: &Configuration) -> Result<Vec<String>, ConfigError> {
    if let Some(warning) = unreadable(directory) {
        return Ok(vec![warning]);
    }
    // The error goes to the log and to callers, and commands in the file may contain passwords.
    let checked =
        sitegate_check::check_loaded(directory, configuration, true).map_err(ConfigError::without_text)?;
    let mut diagnostics = Diagnostics::new();
    checked.problems.iter().for_each(|problem| diagnostics.add(Diagnostic::of_file(directory, problem)));
    // A withheld plan is normal while a ticket is being added. If it stays, the site raises `cannot-acquire`.
    diagnostics.finish(Some(checked.without(sitegate_check::Topic::Withheld).warnings))
}

fn unreadable(directory: &Path) -> Option<String> {
    let fenced = directory.join(FENCED_FILE);
    File::open(&fenced).err().map(|error| {
        format!(
            "{} cannot be read ({error}): skipped the check that acquire-after leaves this site enough time to fence",
            fenced.display()
        )
    })
}

/// The part of a follower's `failover_after` that is left when this site learns of its failure. That takes
/// two checks.
fn left_when_noticed(failover_after: Duration) -> Duration {
    const NOTICED_WITHIN: Duration = Duration::from_secs(5);
    failover_after.saturating_sub(NOTICED_WITHIN.min(failover_after / 4))
}

/// The errors that a site runs with.
#[derive(Debug, Default)]
pub(crate) struct Errors {
    /// The tickets for which the configuration gives no proof, each with the error. A leader is freed only
    /// after its followers, so it is among them.
    pub(crate) void: BTreeMap<TicketName, String>,
    others: Vec<String>,
    /// How long each follower may be down once that is noticed. The fence daemon's status lacks it, so it is read
    /// with the errors.
    pub(crate) failover_after: BTreeMap<TicketName, Duration>,
    /// How long each start may take, which is read for the same reason.
    pub(crate) start_within: BTreeMap<TicketName, Duration>,
    /// The same goes for the checksums of the plans.
    pub(crate) checksums: BTreeMap<String, u32>,
}

impl Errors {
    /// Reads `fenced.toml`, and no other file that the user has named.
    pub(crate) fn find(directory: &Path, configuration: &Configuration) -> Self {
        if unreadable(directory).is_some() {
            return Self::default();
        }
        let checked = match sitegate_check::check_loaded(directory, configuration, false) {
            Ok(checked) => checked,
            Err(error) => return Self { others: vec![error.without_text().to_string()], ..Self::default() },
        };
        let mut void = BTreeMap::new();
        for (ticket, error) in checked.voiding.iter().rev() {
            let leaders = configuration.formation.dependencies.leaders(ticket);
            void.extend(leaders.chain([ticket]).map(|name| (name.clone(), error.clone())));
        }
        let followers = checked.tickets.iter().filter(|ticket| ticket.with.is_some());
        let failover_after = followers
            .filter_map(|ticket| {
                TicketName::new(&ticket.name).ok().zip(ticket.failover_after.map(left_when_noticed))
            })
            .collect();
        let start_within = checked
            .tickets
            .iter()
            .filter_map(|it| TicketName::new(&it.name).ok().zip(it.start_within))
            .collect();
        let mut others = checked.problems;
        others.retain(|problem| checked.voiding.iter().all(|(_, error)| error != problem));
        Self { void, others, failover_after, start_within, checksums: crate::checksums::read(directory) }
    }

    /// Takes the errors that were found after a reload. The daemons reload one after the other, and their
    /// files need not fit in between, so the only new errors that count are those that void a proof.
    pub(crate) fn update(&mut self, mut found: Self) {
        if self.others.is_empty() {
            found.others.clear();
        }
        *self = found;
    }

    /// The errors as problems of `site`.
    pub(crate) fn problems(&self, site: &str) -> impl Iterator<Item = OwnProblem> {
        let void = self.void.iter().map(move |(ticket, error)| {
            (
                Some(ticket.clone()),
                format!("{site} gives no proof that {ticket} has stopped, because of an error: {error}"),
            )
        });
        let other = self.others.first().map(|error| {
            (None, format!("{site} runs with an error in its configuration: {}", one_line(error)))
        });
        void.chain(other).map(|(ticket, text)| OwnProblem::new(ProblemId::ConfigError, ticket, text))
    }
}
