//! `sitegate report`.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde_json::Value;
use sitegate_api::{Client, Error, MetricsQuery, Status, StatusQuery, Story, StoryQuery};
use sitegate_config::{Configuration, FENCED_FILE, FORMATION_FILE, Local, MEMBER_FILE};
use sitegate_host::causes::with_causes;
use sitegate_host::diagnostic::{ConfigError, Diagnostic, Source};
use sitegate_host::errln;
use sitegate_host::message::headline;
use sitegate_host::text::one_line;
use sitegate_member::events::{Merger, Reader, Selection};
use sitegate_member::journal::{read_all, redacted};
use tokio::process::Command;
use tokio::time::timeout;

use super::history::{line_in, story};
use crate::api::client::client_of;
use crate::api::place::{Place, PlaceArgs};
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;

mod archive;

use archive::Archive;
use sitegate_setup::redact::{self, Secrets};

const REPORT: &str = "\
Examples:
  sitegate report
  sitegate report --output /tmp/outage.tar.gz

The archive has the status, the history and the journals of all reachable members, and this host's configuration, fence status
and log. Keys, passwords, tokens, arguments of commands and comments are left out. Host names, addresses, user names and
reasons are not. It also works while the daemon is down; README.txt in the archive lists what is missing.";

/// How long a program, or the transfer of one journal, may take.
const STEP_WITHIN: Duration = Duration::from_secs(60);
/// The largest journal that is taken from a member, in bytes: twice what a member keeps.
const JOURNAL_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The number of events in the history: the most that a member returns.
const EVENTS_MAX: usize = 5000;
/// The options that choose a member. They are passed on to the commands whose output is collected.
const PLACE_OPTIONS: [&str; 5] = ["--socket", "--member", "--cert", "--key", "--ca"];
/// Selects the PostgreSQL agent's own entries by the name of its process, which the kernel cuts to 15 bytes.
const POSTGRES_AGENT: &str = "_COMM=sitegate-postgr";
const JOURNALCTL: [&str; 5] =
    ["--since=-7d", "--lines=50000", "--output=short-iso-precise", "--no-pager", "--quiet"];

/// `sitegate report`.
#[derive(Debug, Args)]
#[command(after_long_help = REPORT)]
pub(crate) struct ReportArgs {
    /// The file to create [default: sitegate-report-TIME.tar.gz]
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    place: PlaceArgs,
}

/// A report that is being written.
struct BugReport {
    archive: Archive,
    secrets: Secrets,
    /// Notes on the parts that are missing or altered, with the reasons.
    notes: Vec<String>,
}

/// Writes the archive, and prints its path.
///
/// # Errors
/// The archive cannot be written. Whatever cannot be collected is only noted.
pub(crate) async fn run(args: &ReportArgs) -> Result<(), Failure> {
    let place = args.place.resolve()?;
    let now = Timestamp::now();
    let top = format!("sitegate-report-{}", now.strftime("%Y%m%dT%H%M%SZ"));
    let path = args.output.clone().unwrap_or_else(|| format!("{top}.tar.gz").into());
    let mut report =
        BugReport { archive: Archive::create(path, top)?, secrets: Secrets::default(), notes: Vec::new() };
    let directory = (!matches!(place, Place::Member(..))).then(|| args.place.directory());
    match &directory {
        // The host comes first, because its configuration identifies the secrets to remove from the rest.
        Some(directory) => report.add_host(directory).await?,
        None => {
            report.notes.push("the member's own files and log: run `sitegate report` on its host".to_owned());
        }
    }
    let client = client_of(place);
    let status = client.status(&StatusQuery::default()).json().await;
    let status =
        report.add_json("status.json", status)?.and_then(|json| serde_json::from_value::<Status>(json).ok());
    match (&status, &directory) {
        (Some(status), _) => report.add_formation(&client, status).await?,
        (None, Some(directory)) => report.add_stored(directory)?,
        (None, None) => {}
    }
    let BugReport { mut archive, secrets, notes } = report;
    let notes: Vec<String> = notes.iter().map(|note| secrets.remove(&one_line(note))).collect();
    archive.add("README.txt", &readme(now, status.as_ref(), &notes))?;
    let path = archive.finish()?;
    notes.iter().for_each(|note| errln!("warning: incomplete: {note}"));
    print(&format!("{}\n", path.display()))
}

impl BugReport {
    /// Adds the file `name`, or notes why it is missing.
    fn add(&mut self, name: &str, text: Result<String, String>) -> Result<(), Failure> {
        match text {
            Ok(text) => return self.archive.add(name, &self.secrets.remove(&text)),
            Err(why) => self.notes.push(format!("{name}: {why}")),
        }
        Ok(())
    }

    fn add_json(&mut self, name: &str, json: Result<Value, Error>) -> Result<Option<Value>, Failure> {
        let json = json.map_err(|error| Failure::from(error).text().to_owned());
        self.add(name, json.as_ref().map(|json| format!("{json:#}\n")).map_err(Clone::clone))?;
        Ok(json.ok())
    }

    fn add_configuration(
        &mut self,
        name: &str,
        text: Result<String, String>,
        directory: &Path,
    ) -> Result<(), Failure> {
        let invalid =
            || "it is not valid TOML, so its secrets cannot be removed; see `sitegate check`".to_owned();
        let text = text.and_then(|text| self.secrets.configuration(&text, directory).ok_or_else(invalid));
        self.add(&format!("config/{name}"), text)
    }

    /// Adds this host's files and logs, whether or not its daemon runs.
    async fn add_host(&mut self, directory: &Path) -> Result<(), Failure> {
        let is_site = directory.join(FENCED_FILE).exists();
        for name in [MEMBER_FILE].into_iter().chain(is_site.then_some(FENCED_FILE)).chain([FORMATION_FILE]) {
            let text = Source::read(&directory.join(name)).map(|source| source.text().to_owned());
            let why = |error: ConfigError| error.diagnostics().iter().map(Diagnostic::cause).collect();
            self.add_configuration(name, text.map_err(why), directory)?;
        }
        if let Some(local) = local(directory) {
            let [cert, ca] = [&local.tls.cert, &local.tls.ca].map(|file| file.as_os_str());
            self.add("certificates.txt", sitegate(&["pki", "show"], [cert, ca]).await)?;
            if is_site {
                self.add_fence([OsStr::new("--fenced-socket"), local.fence_socket.as_os_str()]).await?;
            }
        } else {
            self.notes.push(format!("certificates and fence status: {MEMBER_FILE} is missing or invalid"));
        }
        let journal =
            async |selection| output(Command::new("journalctl").args(JOURNALCTL).arg(selection)).await;
        let log = journal("--unit=sitegate*").await.and_then(|log| match log.trim() {
            "" => Err("it has no entries of sitegate that this user may read".to_owned()),
            log => Ok(redact::log(&redact::without_postgres(log))),
        });
        self.add("log.txt", log.map_err(|why| format!("cannot read the systemd journal: {why}")))?;
        match journal(POSTGRES_AGENT).await {
            Ok(log) if !log.trim().is_empty() => self.add("log-postgres.txt", Ok(redact::log(&log))),
            _ => Ok(()),
        }
    }

    async fn add_fence(
        &mut self,
        place: impl IntoIterator<Item: AsRef<OsStr>> + Clone,
    ) -> Result<(), Failure> {
        self.add("fence-status.txt", sitegate(&["fence", "status"], place.clone()).await)?;
        self.add("fence-status.json", sitegate(&["fence", "status", "--json"], place.clone()).await)?;
        self.add("fence-history.txt", sitegate(&["fence", "history"], place).await)
    }

    /// Adds the information from a running member.
    async fn add_formation(&mut self, client: &Client, status: &Status) -> Result<(), Failure> {
        let place = place_options();
        self.add("status.txt", sitegate(&["status"], &place).await)?;
        let is_remote = place.iter().any(|word| word.as_encoded_bytes().starts_with(b"--member"));
        if is_remote && status.role.as_str() == "site" {
            self.add_fence(&place).await?;
        }
        let why = |error: Error| with_causes(&error);
        self.add_story(story(client, &story_query()).await.map_err(why))?;
        self.add("metrics.txt", client.metrics(&MetricsQuery::default()).await.map_err(why))?;
        let in_force = client.config(None).await.map(|config| config.text).map_err(why);
        self.add_configuration("formation-in-force.toml", in_force, Path::new(""))?;
        self.add_json("config/history.json", client.config_history().json().await)?;
        for member in &status.members {
            let journal =
                timeout(STEP_WITHIN, journal(client, &member.name, member.name == status.member)).await;
            self.add_journal(
                &member.name,
                journal.unwrap_or_else(|_| Err(format!("timed out after {STEP_WITHIN:?}"))),
            )?;
        }
        Ok(())
    }

    /// Adds this member's journal and history from the state directory.
    fn add_stored(&mut self, directory: &Path) -> Result<(), Failure> {
        self.notes.push(
            "metrics and the other members' journals: run `sitegate report` on a member that is up"
                .to_owned(),
        );
        let Some(local) = local(directory) else { return Ok(()) };
        let mut text = String::new();
        let read = read_all(&local.state_dir.join("journal"), |line| {
            text.extend([&line, "\n"]);
            true
        });
        if let (Ok(configuration), Some(selection)) =
            (Configuration::load(directory), Selection::of(&story_query()))
        {
            let me = configuration.me();
            let mut merger = Merger::default();
            let mut reader = Reader::new(me.name.to_string(), me.id.get(), selection.clone());
            text.lines().for_each(|line| reader.take_line(line));
            merger.add(me.id.get(), reader.finish());
            let members = configuration
                .formation
                .members
                .iter()
                .map(|member| (member.id.get(), member.name.to_string()));
            self.add_story(Ok(merger.tell_alone(&selection, me.id.get(), &members.collect())))?;
        }
        self.add_journal(local.name.as_str(), read.map(|()| text).map_err(|error| with_causes(&error)))
    }

    fn add_story(&mut self, story: Result<Story, String>) -> Result<(), Failure> {
        let lines = |story: &Story| {
            story.events.iter().map(|event| line_in(event, &TimeZone::UTC, true) + "\n").collect()
        };
        self.add("history.txt", story.as_ref().map(lines).map_err(Clone::clone))?;
        story.map_or(Ok(()), |story| {
            self.add("history.json", serde_json::to_string_pretty(&story).map_err(|error| error.to_string()))
        })
    }

    fn add_journal(&mut self, member: &str, text: Result<String, String>) -> Result<(), Failure> {
        let name = format!("journals/{member}.jsonl");
        match text {
            Ok(text) if self.secrets.remove(&text) != text => {
                let (text, is_changed) = redacted(text.lines(), |text| self.secrets.remove(text));
                let note = format!("{name}: a secret was removed, so its hashes differ from the member's");
                self.notes.extend(is_changed.then_some(note));
                self.archive.add(&name, &text)
            }
            text => self.add(&name, text),
        }
    }
}

fn local(directory: &Path) -> Option<Local> {
    Source::read(&directory.join(MEMBER_FILE)).and_then(|file| Local::parse(&file, None)).ok()
}

fn story_query() -> StoryQuery {
    StoryQuery { limit: Some(EVENTS_MAX), ..StoryQuery::default() }
}

async fn journal(client: &Client, member: &str, is_asked: bool) -> Result<String, String> {
    let lines = if is_asked { client.journal().await } else { client.journal_of(member).await };
    let mut lines = lines.map_err(|error| match error.is_not_found() {
        true => format!("the daemon is too old to fetch it; run `sitegate report` on {member}"),
        false => with_causes(&error),
    })?;
    let mut bytes = Vec::new();
    while let Some(line) = lines.next_bytes().await.map_err(|error| with_causes(&error))? {
        bytes.extend(line);
        if bytes.len() > JOURNAL_BYTES_MAX {
            return Err(format!("it is larger than {} MiB", JOURNAL_BYTES_MAX >> 20));
        }
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The [`PLACE_OPTIONS`] of this command line, with their values.
fn place_options() -> Vec<OsString> {
    let mut words = std::env::args_os();
    let mut found = Vec::new();
    while let Some(word) = words.next() {
        let text = word.to_string_lossy().into_owned();
        let (option, value) =
            text.split_once('=').map_or((&*text, None), |(option, value)| (option, Some(value)));
        if PLACE_OPTIONS.contains(&option) {
            found.push(word);
            found.extend(value.is_none().then(|| words.next()).flatten());
        }
    }
    found
}

/// The output of another command of this program.
async fn sitegate(words: &[&str], more: impl IntoIterator<Item: AsRef<OsStr>>) -> Result<String, String> {
    let program = std::env::current_exe().map_err(|error| format!("cannot find this program: {error}"))?;
    output(Command::new(program).args(words).args(more).env("TZ", "UTC")).await
}

/// The output of `command`. A command that fails but prints something has found a problem, so its output is
/// kept.
async fn output(command: &mut Command) -> Result<String, String> {
    let program = command.as_std().get_program().to_string_lossy().into_owned();
    let output = timeout(STEP_WITHIN, command.stdin(Stdio::null()).kill_on_drop(true).output()).await;
    let output = output.map_err(|_| format!("{program} timed out after {STEP_WITHIN:?}"))?;
    let output = output.map_err(|error| format!("cannot run {program}: {error}"))?;
    if output.status.success() || !output.stdout.is_empty() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let error = String::from_utf8_lossy(&output.stderr);
    Err(error.lines().next().map_or_else(|| output.status.to_string(), |line| headline(line).to_owned()))
}

fn readme(now: Timestamp, status: Option<&Status>, notes: &[String]) -> String {
    let system = rustix::system::uname();
    let [host, kernel, machine] =
        [system.nodename(), system.release(), system.machine()].map(|text| text.to_string_lossy());
    let mut text = format!(
        "Written at {now:.0} by sitegate {} on {host} (Linux {kernel}, {machine}). All times are UTC, except in log.txt.\n",
        env!("CARGO_PKG_VERSION")
    );
    if let Some(status) = status {
        text += &format!("Asked {} of formation {}.\n\nVersions:\n", status.member, status.formation);
        let versions = status
            .members
            .iter()
            .map(|member| (&member.name, member.version.as_deref().unwrap_or("unknown")));
        text.extend(versions.map(|(name, version)| format!("  {name}: {}\n", one_line(version))));
    }
    text += "\nStart with status.txt and history.txt. To check that no ticket ran at two sites:\n  sitegate verify journals/*.jsonl\n";
    if !notes.is_empty() {
        text += "\nIncomplete:\n";
        text.extend(notes.iter().map(|note| format!("  {note}\n")));
    }
    text
}
