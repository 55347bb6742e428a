//! `sitegate import booth` and `sitegate export booth`: migration from booth, and back.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use clap::{Args, Subcommand};
use sitegate_booth::{Became, Choices, Conf, Imported, export};
use sitegate_config::{
    Address, DIRECTORY_DEFAULT, FENCED_FILE, FORMATION_FILE, Formation, Host, Local, MEMBER_FILE, MemberName,
};
use sitegate_host::diagnostic::{Period, Rejected, Source};
use sitegate_host::modes::{PUBLIC_DIRECTORY, create_directory};
use sitegate_host::{durable, errln};

use crate::api::place::PlaceArgs;
use sitegate_setup::booth::{Migration, convert};
use sitegate_setup::environment::CONFIG_VARIABLE;
use sitegate_setup::ssh::args::SshArgs;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;

const IMPORT_ABOUT: &str = "\
Import a booth configuration

Reads booth.conf and shows how each line was converted; `!` marks the lines to review. Prints formation.toml or, with --out, \
writes every member's files. The timing is chosen so that a lost site has fenced before another site takes over. Running \
daemons are not affected, except with --adopt.";

const IMPORT: &str = "\
Examples:
  sitegate import booth --adopt --name 10.0.0.1=paris --name 10.0.0.2=lyon
  sitegate import booth
  sitegate import booth --name 10.0.0.1=paris --name 10.0.0.2=lyon --out acme

docs/from-booth.md describes the next steps.

Exit codes: 0 success, 1 refused, 5 booth.conf is invalid or cannot be converted, 7 a step has failed.";

const EXPORT: &str = "\
Example:
  sitegate export booth > booth.conf

Settings that booth does not support are listed on standard error.

Exit codes: 0 success, 5 the configuration is invalid.";

/// The commands of `sitegate import`.
#[derive(Debug, Subcommand)]
pub(crate) enum ImportCommand {
    /// Import a booth configuration
    #[command(long_about = IMPORT_ABOUT, after_long_help = IMPORT)]
    Booth(ImportArgs),
}

/// The commands of `sitegate export`.
#[derive(Debug, Subcommand)]
pub(crate) enum ExportCommand {
    /// Print an equivalent booth.conf
    #[command(after_long_help = EXPORT)]
    Booth(ExportArgs),
}

/// `sitegate import booth`.
#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    /// The booth configuration file
    #[arg(default_value = "/etc/booth/booth.conf")]
    file: PathBuf,
    /// Write every member's files to this new directory, instead of printing formation.toml [default with --adopt: .]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Give the member at this address a name [default: site1, site2, arbitrator1, …]
    #[arg(long = "name", value_name = "ADDRESS=NAME", value_parser = parse_name)]
    names: Vec<(Host, MemberName)>,
    /// The longest time that Pacemaker may take to stop a ticket's resources; after that, the host is
    /// rebooted; with --adopt, it follows from the clusters' timeouts
    #[arg(long, value_name = "TIME", default_value = "20s", default_value_if("adopt", "true", None))]
    stop_within: Option<Period>,
    /// Replace the running booth over ssh, without restarting a resource; if that fails, booth gets the tickets back
    #[arg(long)]
    adopt: bool,
    /// With --adopt: check the hosts and list the changes, but make none
    #[arg(long, requires = "adopt")]
    dry_run: bool,
    #[command(flatten)]
    ssh: SshArgs,
}

/// `sitegate export booth`.
#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// The directory with formation.toml, and member.toml if there is one
    #[arg(value_name = "DIR", default_value = DIRECTORY_DEFAULT, env = CONFIG_VARIABLE, hide_env_values = true)]
    directory: PathBuf,
}

fn parse_name(text: &str) -> Result<(Host, MemberName), Rejected> {
    let shape = || {
        Rejected::new(
            format!("\"{text}\" is not of the form ADDRESS=NAME"),
            "write the address and the name, as in 10.0.0.1=paris",
        )
    };
    let (address, name) = text.split_once('=').ok_or_else(shape)?;
    Ok((Address::from_str(address)?.host, MemberName::from_str(name)?))
}

/// Converts a booth.conf into a formation.
///
/// # Errors
/// The file is invalid or cannot be converted, or writing fails.
pub(crate) async fn import_booth(args: &ImportArgs) -> Result<(), Failure> {
    let source = sitegate_booth::read(&args.file)?;
    let conf = Conf::parse(&source)?;
    let names: BTreeMap<Host, MemberName> = args.names.iter().cloned().collect();
    // Only --adopt has no limit yet, and it sets one before it writes a file.
    let choices = Choices { names, stop_within: args.stop_within.unwrap_or(Period::from_secs(1)) };
    let show = |imported: &Imported| errln!("{}", in_lines(&imported.became).trim_end());
    if args.adopt {
        let (directory, mut ssh) = (args.out.clone().unwrap_or_else(|| ".".into()), args.ssh.clone());
        ssh.imply(true);
        let ImportArgs { stop_within, dry_run, .. } = *args;
        let migration = Migration {
            source: &source,
            conf: &conf,
            choices,
            stop_within,
            directory: &directory,
            ssh,
            dry_run,
        };
        print(&migration.run(show)?)?;
        let mut place = PlaceArgs::default();
        place.setup = Some(directory);
        return if dry_run { Ok(()) } else { super::adopted::watch(&place, &[], false).await };
    }
    let imported = convert(&source, &conf, &choices, &BTreeMap::new())?;
    show(&imported);
    match &args.out {
        None => print(&imported.formation),
        Some(out) => write(&imported, out),
    }
}

/// Lists what each line of booth.conf has become, and marks those that need review.
fn in_lines(became: &[Became]) -> String {
    let width = became.iter().map(|line| line.setting_line.chars().count()).max().unwrap_or_default().min(40);
    let line = |Became { line, setting_line, now, attention }: &Became| {
        let mark = if *attention { "!" } else { " " };
        format!("{mark} {line:>4}  {setting_line:width$}  {now}\n")
    };
    became.iter().map(line).collect()
}

/// Each file with its text.
fn files<'i>(imported: &'i Imported, out: &Path) -> Vec<(PathBuf, &'i String)> {
    let mut files = Vec::new();
    for member in &imported.members {
        let directory = out.join(member.name.as_str());
        files.push((directory.join(FORMATION_FILE), &imported.formation));
        files.push((directory.join(MEMBER_FILE), &member.member));
        files.extend(member.fenced.iter().map(|text| (directory.join(FENCED_FILE), text)));
    }
    files
}

fn write(imported: &Imported, out: &Path) -> Result<(), Failure> {
    let files = files(imported, out);
    if files.iter().all(|(file, text)| Source::read(file).is_ok_and(|there| there.text() == text.as_str())) {
        errln!("\n{} already has these files; nothing was changed.", out.display());
        return Ok(());
    }
    create_directory(out, PUBLIC_DIRECTORY).map_err(|error| {
        Failure::new(Exit::Failed, format!("cannot create {}: {error}", out.display()))
            .hint("name a directory that does not exist yet")
    })?;
    let failed = |error: &dyn std::error::Error| Failure::new(Exit::Failed, error.to_string());
    let mut names = Vec::new();
    for member in &imported.members {
        create_directory(&out.join(member.name.as_str()), PUBLIC_DIRECTORY)
            .map_err(|error| failed(&error))?;
        names.push(member.name.as_str());
    }
    for (file, text) in files {
        durable::write(&file, text.as_bytes()).map_err(|error| failed(&error))?;
    }
    errln!(
        "\n{} has a directory for each of {}: copy it to /etc/sitegate on that member. docs/from-booth.md describes the next steps.",
        out.display(),
        names.join(", ")
    );
    Ok(())
}

/// Prints a booth.conf, and lists the settings that it cannot express.
///
/// # Errors
/// The configuration is invalid.
pub(crate) fn export_booth(args: &ExportArgs) -> Result<(), Failure> {
    let formation = Formation::parse(&Source::read(&args.directory.join(FORMATION_FILE))?)?;
    let member = args.directory.join(MEMBER_FILE);
    let local =
        if member.exists() { Some(Local::parse(&Source::read(&member)?, Some(&formation))?) } else { None };
    let exported = export(&formation, local.as_ref());
    for lost in &exported.lost {
        errln!("lost: {lost}");
    }
    print(&exported.conf)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_need_review_are_marked() {
        let line = |line, setting_line: &str, now: &str, attention| Became {
            line,
            setting_line: setting_line.into(),
            now: now.into(),
            attention,
        };
        assert_eq!(
            in_lines(&[
                line(3, "site = 10.0.0.1", "member paris", false),
                line(12, "weights = 1", "not kept", true)
            ]),
            "     3  site = 10.0.0.1  member paris\n!   12  weights = 1      not kept\n"
        );
        assert!(parse_name("10.0.0.1=paris").is_ok() && parse_name("paris").is_err());
    }
}
