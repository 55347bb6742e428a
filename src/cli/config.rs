//! `sitegate config`: the one configuration that the quorum commits.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde_json::json;
use sitegate_api::{ApplyRequest, ConfigText, Members};
use sitegate_config::{Formation, formation_file};
use sitegate_host::diagnostic::Source;
use sitegate_host::errln;
use sitegate_host::text::printable;
use sitegate_protocol::Revision;

use super::command::{Change, HowArgs, too_old};
use super::text;
use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use sitegate_terminal::ask::{Questions, is_interactive};
use sitegate_terminal::diff;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json, print_json_line};
use sitegate_terminal::style::Style;
use sitegate_terminal::table::Table;

/// The commands of `sitegate config`.
#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Check a formation.toml on every member, and commit it
    #[command(long_about = text::APPLY_ABOUT, after_long_help = text::APPLY)]
    Apply(ApplyArgs),
    /// Print the formation.toml in force, or an earlier version
    #[command(after_long_help = text::CONFIG_SHOW)]
    Show(ShowArgs),
    /// List the versions, with who applied them and why
    History(HistoryArgs),
    /// Commit an earlier version again
    #[command(after_long_help = text::ROLLBACK)]
    Rollback(RollbackArgs),
}

/// `sitegate config apply`.
#[derive(Debug, Args)]
pub(crate) struct ApplyArgs {
    /// The new formation.toml
    file: PathBuf,
    /// Refuse unless this version is in force: the one that your file is based on
    #[arg(long, value_name = "VERSION")]
    replaces: Option<u64>,
    /// Remove members that the file does not list without asking; required without a terminal
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    commit: CommitArgs,
}

/// `sitegate config rollback`.
#[derive(Debug, Args)]
pub(crate) struct RollbackArgs {
    /// The version to go back to [default: the one before the version in force]
    #[arg(id = "to", value_name = "VERSION")]
    version: Option<u64>,
    #[command(flatten)]
    commit: CommitArgs,
}

#[derive(Debug, Args)]
struct CommitArgs {
    /// Commit the configuration even if it stops held tickets, by dropping them or changing `manual`
    #[arg(long)]
    force: bool,
    /// Show the diff and check the configuration on every member, but change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    how: HowArgs,
}

/// `sitegate config show`.
#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// The version to print, with the current members [default: the one in force]
    #[arg(id = "which", value_name = "VERSION")]
    version: Option<u64>,
    /// Print version and text as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    place: PlaceArgs,
}

/// `sitegate config history`.
#[derive(Debug, Args)]
pub(crate) struct HistoryArgs {
    /// Print the member's answer as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    place: PlaceArgs,
}

pub(super) async fn run(command: &ConfigCommand) -> Result<(), Failure> {
    match command {
        ConfigCommand::Apply(args) => apply(args).await,
        ConfigCommand::Show(args) => show(args).await,
        ConfigCommand::History(args) => history(args).await,
        ConfigCommand::Rollback(args) => rollback(args).await,
    }
}

async fn apply(args: &ApplyArgs) -> Result<(), Failure> {
    let source = Source::read(&formation_file(&args.file))?;
    if source.text().len() > Revision::TEXT_BYTES_MAX {
        let text =
            format!("{} is longer than {} KiB", source.file().display(), Revision::TEXT_BYTES_MAX / 1024);
        return Err(Failure::new(Exit::Configuration, text).hint("move repeated keys into [ticket-defaults]"));
    }
    let formation = Formation::parse_candidate(&source)?;
    let client = client_of(args.commit.how.wait.place.resolve()?);
    let current = client.config(None).await.map_err(too_old)?;
    args.commit.show_diff(&current, &source.file().to_string_lossy(), source.text())?;
    let replaces = Some(args.replaces.unwrap_or(current.version));
    let request = ApplyRequest { text: Some(source.text().to_owned()), replaces, ..args.commit.request() };
    if !args.yes && !args.commit.dry_run {
        let members = client.members().await?;
        if let Some(questions) = removals(&members, &formation, source.file()) {
            let rehearsal = ApplyRequest { dry_run: true, ..request.clone() };
            Change::Config(rehearsal).rehearse(&args.commit.how.wait).await?;
            if !is_interactive() {
                let text = format!("{} There is no terminal to confirm it on", questions.statement);
                return Err(Failure::new(Exit::Usage, text).hint("if the file is outdated, start from `sitegate config show`; to remove the members, add --yes"));
            }
            questions.ask()?;
        }
    }
    args.commit.give(request).await
}

/// An outdated file lacks the members that were added since, and a removal cannot be rolled back.
fn removals(current: &Members, formation: &Formation, file: &Path) -> Option<Questions> {
    let is_listed = |id: u8| formation.members.iter().any(|member| member.id.get() == id);
    let removed = current.members.iter().filter(|member| !is_listed(member.id));
    let removed: Vec<String> = removed.map(|member| format!("{} (id {})", member.name, member.id)).collect();
    (!removed.is_empty()).then(|| Questions {
        statement: format!(
            "{} does not list {}. A rollback does not undo a removal.",
            file.display(),
            removed.join(", ")
        ),
        questions: vec![("Remove from the formation? Type `yes`: ".to_owned(), "yes".to_owned())],
    })
}

async fn rollback(args: &RollbackArgs) -> Result<(), Failure> {
    let client = client_of(args.commit.how.wait.place.resolve()?);
    let current = client.config(None).await.map_err(too_old)?;
    let Some(version) =
        args.version.or_else(|| current.version.checked_sub(1).filter(|version| *version > 0))
    else {
        return Err(Failure::new(Exit::Refused, "there is no earlier version to roll back to")
            .hint("`sitegate config history` lists the versions"));
    };
    let earlier = client.config(Some(version)).await.map_err(too_old)?;
    args.commit.show_diff(&current, &format!("version {version}"), &earlier.text)?;
    let request =
        ApplyRequest { rollback: Some(version), replaces: Some(current.version), ..args.commit.request() };
    args.commit.give(request).await
}

impl CommitArgs {
    fn request(&self) -> ApplyRequest {
        ApplyRequest {
            force: self.force,
            dry_run: self.dry_run,
            reason: self.how.reason.clone(),
            ..ApplyRequest::default()
        }
    }

    fn show_diff(&self, current: &ConfigText, name: &str, text: &str) -> Result<(), Failure> {
        let in_force = match current.version {
            0 => "formation.toml in force".to_owned(),
            version => format!("version {version}"),
        };
        let diff = diff::unified((&in_force, &current.text), (name, text));
        if self.how.wait.json {
            return print_json_line(&json!({"event": "diff", "text": diff}));
        }
        print(&diff::coloured(&printable(&diff), Style::of_stdout()))
    }

    async fn give(&self, request: ApplyRequest) -> Result<(), Failure> {
        Change::Config(request).give(&self.how.wait).await
    }
}

async fn show(args: &ShowArgs) -> Result<(), Failure> {
    let client = client_of(args.place.resolve()?);
    let call = client.config(args.version);
    if args.json {
        print_json(&call.json().await.map_err(too_old)?)
    } else {
        print(&call.await.map_err(too_old)?.text)
    }
}

async fn history(args: &HistoryArgs) -> Result<(), Failure> {
    let client = client_of(args.place.resolve()?);
    if args.json {
        return print_json(&client.config_history().json().await.map_err(too_old)?);
    }
    let history = client.config_history().await.map_err(too_old)?;
    if history.versions.is_empty() {
        errln!(
            "no version yet: each member runs with its own formation.toml until the first `sitegate config apply`"
        );
        return Ok(());
    }
    let mut table = Table::new(&["VERSION", "APPLIED", "BY", "VIA", "REASON"]);
    for entry in history.versions {
        let mark = if entry.version == history.version { " (in force)" } else { "" };
        table.row([
            format!("{}{mark}", entry.version),
            entry.at,
            entry.by,
            entry.via.unwrap_or_default(),
            entry.reason,
        ]);
    }
    print(&table.to_string())
}
