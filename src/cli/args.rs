//! The commands, their arguments and their help. Other modules carry them out.

use std::env::args_os;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use sitegate_config::{MemberName, parse_ticket};
use sitegate_host::errln;
use sitegate_host::text::{printable, shortened};
use sitegate_protocol::TicketName;

use super::attr::AttrCommand;
use super::booth::{ExportCommand, ImportCommand};
use super::command::{HowArgs, WaitArgs};
use super::config::ConfigCommand;
use super::dashboard::DashboardArgs;
use super::drill::DrillArgs;
use super::fence::FenceCommand;
use super::give::GiveArgs;
use super::groups::grouped;
use super::health::{self, HealthArgs};
use super::history::HistoryArgs;
use super::host::CheckArgs;
use super::init::InitArgs;
use super::look::{ExplainArgs, MemberListArgs};
use super::member::{AddArgs, HostArgs, MemberArgs};
use super::notify::NotifyCommand;
use super::on_host::OnHostCommand;
use super::pattern::parse_pattern;
use super::postgres::PostgresCommand;
use super::recover::RecoverArgs;
use super::reload::ReloadArgs;
use super::replica::ReplicaCommand;
use super::report::ReportArgs;
use super::run::{RunArgs, RunJoinedArgs};
use super::site::SiteCommand;
use super::status::StatusArgs;
use super::text;
use super::ticket::{AddTicketArgs, EditSiteArgs, RemoveTicketArgs};
use super::tune::TuneArgs;
use super::verify::VerifyArgs;
use crate::simulate::SimulateArgs;
use sitegate_playground::{PlaygroundArgs, RecipeCommand, WriterCommand};
use sitegate_setup::create::CreateArgs;
use sitegate_setup::join::JoinArgs;
use sitegate_setup::pki::PkiCommand;
use sitegate_setup::repack::BundleArgs;
use sitegate_terminal::exit::Exit;

/// `sitegate`.
#[derive(Debug, Parser)]
#[command(
    name = "sitegate",
    version,
    about = "Run each service at only one site, with automatic failover",
    long_about = text::ABOUT,
    after_long_help = text::with_exit_codes(text::EXAMPLES),
    after_help = "`sitegate --help` lists all commands, with examples and exit codes.\n`sitegate COMMAND --help` explains a command.",
    subcommand_required = true,
    arg_required_else_help = true,
    max_term_width = 100
)]
pub(crate) struct Cli {
    /// The command to run.
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the verdict, the problems, the members and the tickets
    #[command(after_long_help = text::STATUS)]
    Status(StatusArgs),
    /// Print one line and exit with 0 to 3, as a monitoring plugin
    #[command(after_long_help = text::HEALTH)]
    Health(HealthArgs),
    /// Exit with 0 if this site runs a ticket, and with 1 if not
    #[command(after_long_help = text::HOLDS)]
    Holds(super::holds::HoldsArgs),
    /// Show why a ticket is where it is, and what happens next
    #[command(after_long_help = text::EXPLAIN)]
    Explain(ExplainArgs),
    /// Show recent moves, failovers and problems, with their causes
    History(HistoryArgs),
    /// Fail a ticket over on purpose, time it, and move it back
    Drill(DrillArgs),
    /// Recommend a lease length from past network outages
    Tune(TuneArgs),
    /// Serve a live web page of the formation on loopback
    Dashboard(DashboardArgs),
    /// Write an archive for a bug report or post-mortem, without secrets
    Report(ReportArgs),
    /// Test notifications
    #[command(subcommand)]
    Notify(NotifyCommand),
    /// The commands that change the desired state.
    #[command(flatten)]
    Control(ControlCommand),
    /// Add and remove tickets
    #[command(subcommand)]
    Ticket(TicketCommand),
    /// Get and set ticket attributes
    #[command(subcommand)]
    Attr(AttrCommand),
    /// Maintain, restart and repair a PostgreSQL pair
    #[command(subcommand)]
    Postgres(PostgresCommand),
    /// Repair a pair of MariaDB, of copied files, or of your own recipe
    #[command(subcommand)]
    Replica(ReplicaCommand),
    /// Test a recipe for replicated data
    #[command(subcommand)]
    Recipe(RecipeCommand),
    /// List, add, remove, replace and readmit members
    #[command(subcommand)]
    Member(MemberCommand),
    /// Show and change the configuration of the whole formation
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Continue after a majority of members is lost for good
    #[command(long_about = text::RECOVER_ABOUT, after_long_help = text::RECOVER)]
    Recover(RecoverArgs),
    /// Manage a site's nodes, and hand tickets over before a shutdown
    #[command(subcommand)]
    Site(SiteCommand),
    /// Run a command while this site holds a ticket
    #[command(long_about = text::RUN_ABOUT, after_long_help = text::RUN)]
    Run(RunArgs),
    /// Inspect this site's fence daemon, and test its plans
    #[command(subcommand)]
    Fence(FenceCommand),
    /// Validate the configuration, and show the worst-case failover
    #[command(after_long_help = text::CHECK)]
    Check(CheckArgs),
    /// Reload the configuration of the daemons on this host
    #[command(after_long_help = text::RELOAD)]
    Reload(ReloadArgs),
    /// Import a booth configuration
    #[command(subcommand)]
    Import(ImportCommand),
    /// Export the configuration for booth
    #[command(subcommand)]
    Export(ExportCommand),
    /// Create a formation's configuration, CA and bundles
    #[command(long_about = text::CREATE_ABOUT, after_long_help = text::CREATE)]
    Create(CreateArgs),
    /// Set this host up from a bundle, and start its daemons
    #[command(long_about = text::JOIN_HOST_ABOUT, after_long_help = text::JOIN_HOST)]
    Join(JoinArgs),
    /// Write the bundles again, after you have edited their files
    #[command(long_about = text::BUNDLE_ABOUT, after_long_help = text::BUNDLE)]
    Bundle(BundleArgs),
    /// Create this member's identity and store
    #[command(long_about = text::INIT_ABOUT, after_long_help = text::INIT)]
    Init(InitArgs),
    /// Forecast failover times and the effect of failures
    #[command(long_about = text::SIMULATE_ABOUT, after_long_help = text::SIMULATE)]
    Simulate(SimulateArgs),
    /// Check the members' journals for split brain
    #[command(long_about = text::VERIFY_ABOUT, after_long_help = text::VERIFY)]
    Verify(VerifyArgs),
    /// Create, renew and revoke certificates
    #[command(subcommand)]
    Pki(PkiCommand),
    /// Try a whole formation on this machine
    #[command(long_about = text::PLAYGROUND_ABOUT, after_long_help = text::PLAYGROUND)]
    Playground(PlaygroundArgs),
    /// Print a completion script for a shell
    #[command(after_long_help = text::COMPLETIONS)]
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Internal to `run`: joins the ticket and executes the command
    #[command(hide = true)]
    RunJoined(RunJoinedArgs),
    /// Internal to --ssh: the part of this host
    #[command(subcommand, hide = true)]
    OnHost(OnHostCommand),
    /// Internal to the playground: its hooks
    #[command(subcommand, hide = true)]
    PlaygroundWriter(WriterCommand),
}

/// The commands that change the desired state, and wait until it has taken effect.
#[derive(Debug, Subcommand)]
pub(crate) enum ControlCommand {
    /// Grant a ticket to a site, with automatic failover
    #[command(long_about = text::GRANT_ABOUT, after_long_help = text::GRANT)]
    Grant(GrantArgs),
    /// Revoke a ticket and stop its resources
    #[command(long_about = text::REVOKE_ABOUT, after_long_help = text::REVOKE)]
    Revoke(RevokeArgs),
    /// Move a ticket to another site
    #[command(long_about = text::MOVE_ABOUT, after_long_help = text::MOVE)]
    Move(MoveArgs),
    /// Disable failover of a ticket; the holder keeps it
    #[command(long_about = text::PAUSE_ABOUT, after_long_help = text::PAUSE)]
    Pause(PauseArgs),
    /// Enable failover of a paused ticket again
    #[command(after_long_help = text::RESUME)]
    Resume(TicketArgs),
    /// Move all tickets off a site, and keep them off
    #[command(long_about = text::STANDBY_ABOUT, after_long_help = text::STANDBY)]
    Standby(StandbyArgs),
    /// End a site's standby, so that it takes tickets again
    #[command(after_long_help = text::ONLINE)]
    Online(SiteArgs),
    /// Declare a site dead, so that takeovers need not wait
    #[command(long_about = text::ATTEST_ABOUT, after_long_help = text::ATTEST)]
    AttestDead(AttestArgs),
}

/// `sitegate grant`.
#[derive(Debug, Args)]
pub(crate) struct GrantArgs {
    /// The site to grant the ticket to; with two sites, `other` means the other one
    #[arg(long)]
    pub(crate) site: MemberName,
    /// For a manual ticket: do not ask the other sites. Use only if you know that the ticket is not running
    /// there
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) give: GiveArgs,
    #[command(flatten)]
    pub(crate) ticket: TicketArgs,
}

/// `sitegate revoke`.
#[derive(Debug, Args)]
pub(crate) struct RevokeArgs {
    /// For a manual ticket that several sites hold: the site that gives the ticket up
    #[arg(long)]
    pub(crate) site: Option<MemberName>,
    /// Refuse unless this is the ticket's newest token
    #[arg(long, conflicts_with = "site")]
    pub(crate) token: Option<u64>,
    /// Fence at once, without the `stop` hook; the plan may then reset the holder
    #[arg(long, conflicts_with = "site")]
    pub(crate) no_stop: bool,
    #[command(flatten)]
    pub(crate) ticket: TicketArgs,
}

/// `sitegate move`.
#[derive(Debug, Args)]
pub(crate) struct MoveArgs {
    /// The site to move the ticket to; with two sites, `other` is the other one (from a workstation: not the holder)
    #[arg(long, value_name = "SITE")]
    pub(crate) to: MemberName,
    /// Go ahead even if the site is not ready, the holder can give no receipt, or a dependent ticket would not start again
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) give: GiveArgs,
    #[command(flatten)]
    pub(crate) ticket: TicketArgs,
}

/// Commands about tickets.
#[derive(Debug, Args)]
pub(crate) struct TicketArgs {
    /// Ticket names, or quoted patterns with `*` and `?` [default: the formation's only ticket]
    #[arg(value_name = "TICKET", value_parser = parse_pattern)]
    pub(crate) tickets: Vec<String>,
    #[command(flatten)]
    pub(crate) how: HowArgs,
}

/// `sitegate pause`.
#[derive(Debug, Args)]
pub(crate) struct PauseArgs {
    /// Also leave the service to you: the holder neither restarts it nor acts on failed checks
    #[arg(long)]
    pub(crate) unmanaged: bool,
    #[command(flatten)]
    pub(crate) ticket: TicketArgs,
}

/// `sitegate standby`.
#[derive(Debug, Args)]
pub(crate) struct StandbyArgs {
    /// Keep the site's current tickets, and only decline new ones
    #[arg(long)]
    pub(crate) keep: bool,
    #[command(flatten)]
    pub(crate) site: SiteArgs,
}

/// Commands about a site.
#[derive(Debug, Args)]
pub(crate) struct SiteArgs {
    /// The site
    pub(crate) site: MemberName,
    #[command(flatten)]
    pub(crate) how: HowArgs,
}

/// `sitegate attest-dead`.
#[derive(Debug, Args)]
pub(crate) struct AttestArgs {
    /// The site that is dead
    pub(crate) site: MemberName,
    /// Attest only for this ticket [default: every ticket that the site holds]
    #[arg(long, value_name = "TICKET", value_parser = parse_ticket)]
    pub(crate) ticket: Option<TicketName>,
    /// Attest only the lease with this token, and none that the site has acquired since
    #[arg(long, requires = "ticket")]
    pub(crate) token: Option<u64>,
    /// Evidence that the site is dead; recorded in the history [default: ask for it]
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
    /// Skip the confirmation prompts, for scripts that have verified that the site is dead
    #[arg(long, requires = "reason")]
    pub(crate) yes_i_have_seen_it_dead: bool,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
}

/// The commands of `sitegate ticket`.
#[derive(Debug, Subcommand)]
pub(crate) enum TicketCommand {
    /// Add a ticket, with its fence plan and timers
    #[command(long_about = text::ADD_TICKET_ABOUT, after_long_help = text::ADD_TICKET)]
    Add(AddTicketArgs),
    /// Remove a revoked ticket from the formation and the sites
    Remove(RemoveTicketArgs),
    /// Change the time within which a ticket fails over, or its HTTP check
    #[command(
        after_long_help = "Examples:\n  sitegate ticket set db --default-timers --ssh\n  sitegate ticket set db --failover-within 20s --ssh\n  sitegate ticket set web --http-check http://localhost/ --ssh"
    )]
    Set(super::ticket::set::SetTicketArgs),
    /// Run a group without sitegate for a while, as for a restore
    #[command(long_about = text::HAND_BACK_ABOUT, after_long_help = text::HAND_BACK)]
    HandBack(super::ticket::ChangeArgs),
    /// Resume managing a group, or update its access rules
    #[command(long_about = text::ADOPT_ABOUT, after_long_help = text::HAND_BACK)]
    Adopt(super::ticket::adopt::AdoptTicketArgs),
    /// Internal to --ssh: edits this site's files as standard input says
    #[command(hide = true)]
    EditSite(EditSiteArgs),
    /// Delete the state of a ticket that is no longer configured
    #[command(long_about = text::FORGET_ABOUT, after_long_help = text::FORGET)]
    Forget(TicketArgs),
}

/// The commands of `sitegate member`.
#[derive(Debug, Subcommand)]
pub(crate) enum MemberCommand {
    /// List the members, with their versions and certificates
    List(MemberListArgs),
    /// Add a site or an arbitrator to the running formation
    #[command(long_about = text::ADD_ABOUT, after_long_help = text::ADD)]
    Add(AddArgs),
    /// Remove a member, dead or alive, from the running formation
    #[command(long_about = text::REMOVE_ABOUT, after_long_help = text::REMOVE)]
    Remove(MemberArgs),
    /// Replace a member with a new host of the same name and role
    #[command(long_about = text::REPLACE_ABOUT, after_long_help = text::REPLACE)]
    Replace(HostArgs),
    /// Readmit a member that has lost its disk
    #[command(long_about = text::READMIT_ABOUT, after_long_help = text::READMIT)]
    Readmit(ReadmitArgs),
}

/// `sitegate member readmit`.
#[derive(Debug, Args)]
pub(crate) struct ReadmitArgs {
    /// The member
    pub(crate) name: MemberName,
    #[command(flatten)]
    pub(crate) how: HowArgs,
}

impl Cli {
    /// Parses the command line.
    ///
    /// # Errors
    /// The exit code, after printing the help, the version or a usage error.
    pub(crate) fn from_command_line(version: &'static str) -> Result<Self, ExitCode> {
        /// Longer than any usage message that quotes a sensible argument.
        const CHARS_MAX: usize = 4000;
        // clap exits with 2 on a usage error, which must match our code.
        const { assert!(Exit::Usage.code() == 2) };
        let mut program =
            grouped(Self::command(), args_os().nth(1).is_none_or(|first| first == "-h")).version(version);
        let parsed = program
            .try_get_matches_from_mut(args_os())
            .and_then(|mut matches| Self::from_arg_matches_mut(&mut matches));
        parsed.map_err(|error| {
            if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand || !error.use_stderr() {
                error.exit();
            }
            let text = error.render().to_string();
            if args_os().nth(1).is_some_and(|command| command == "health") {
                return health::invalid_usage(&text, args_os().any(|argument| argument == "--json"));
            }
            let safe = shortened(&printable(&text), CHARS_MAX).into_owned();
            if safe == text {
                error.exit();
            }
            errln!("{}", safe.trim_end());
            Exit::Usage.into()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let mut program = Cli::command();
        program.build();
        let visible = program.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible = Vec::from_iter(visible.map(clap::Command::get_name));
        let mut listed = crate::cli::groups::listed();
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(visible, listed);
    }

    /// Collects the help lines of `command` and its subcommands that do not fit in 80 columns.
    fn too_wide(command: &clap::Command, found: &mut Vec<String>) {
        /// The narrowest terminal that the help must fit.
        const COLUMNS: usize = 80;
        let below: Vec<_> = command.get_subcommands().filter(|command| !command.is_hide_set()).collect();
        let names = below.iter().map(|command| command.get_name().len()).max().unwrap_or_default();
        for command in below {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            found.extend((2 + names + 2 + about.chars().count() > COLUMNS).then_some(about));
            too_wide(command, found);
        }
        let examples = command.get_after_long_help().map(ToString::to_string).unwrap_or_default();
        let written =
            examples.lines().filter(|line| line.starts_with("  ") && line.chars().count() > COLUMNS);
        found.extend(written.map(str::to_owned));
    }

    #[test]
    fn examples_and_summaries_fit_a_terminal() {
        let mut found = Vec::new();
        too_wide(&Cli::command(), &mut found);
        assert_eq!(found, [""; 0]);
    }
}
