//! The command lines of booth's programs.

use clap::{Args, Parser, Subcommand};

const ABOUT: &str = "booth-compatible command line for sitegate";

/// `booth`.
#[derive(Debug, Parser)]
#[command(name = "booth", version, about = ABOUT, subcommand_required = true, arg_required_else_help = true)]
pub(super) struct Booth {
    #[command(subcommand)]
    pub(super) command: Command,
}

/// The commands of `booth`.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// List all tickets and their holders
    List(ShowArgs),
    /// Grant a ticket to a site, and wait until the site holds it
    Grant(ChangeArgs),
    /// Revoke a ticket, and wait until its resources have stopped
    Revoke(ChangeArgs),
    /// List the other members and the time of their last message
    Peers(ShowArgs),
    /// Show whether the daemon is running on this host
    Status(StatusArgs),
    /// Print the version
    Version,
}

/// The options that all commands take.
#[derive(Debug, Args)]
pub(super) struct CommonArgs {
    /// booth's configuration, by name or path; selects the instance [default: booth]
    #[arg(short = 'c', value_name = "CONF")]
    pub(super) conf: Option<String>,
    /// No effect
    #[arg(short = 'D', action = clap::ArgAction::Count)]
    pub(super) debug: u8,
}

/// The options of the commands that only show something.
#[derive(Debug, Args)]
pub(super) struct ShowArgs {
    #[command(flatten)]
    pub(super) common: CommonArgs,
    /// No effect: every member answers for all
    #[arg(short = 's', value_name = "SITE")]
    pub(super) site: Option<String>,
    /// Ignored, as by booth. Hawk passes a literal `2>/dev/null`
    #[arg(hide = true)]
    pub(super) ignored: Option<String>,
}

/// `booth status`. It takes the daemon's options, so that an agent can pass the same to both.
#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    pub(super) show: ShowArgs,
    /// The daemon's lock file [default: /run/booth/NAME.pid]
    #[arg(short = 'l', value_name = "FILE")]
    pub(super) lock: Option<String>,
    /// No effect
    #[arg(short = 'S', hide = true)]
    pub(super) foreground: bool,
}

/// `boothd`.
#[derive(Debug, Parser)]
#[command(
    name = "boothd",
    version,
    about = "booth-compatible daemon that keeps this host's sitegate member running",
    subcommand_required = true,
    arg_required_else_help = true
)]
pub(super) struct Boothd {
    #[command(subcommand)]
    pub(super) role: DaemonRole,
}

/// All roles behave the same, since the host's configuration decides its role.
#[derive(Debug, Subcommand)]
pub(super) enum DaemonRole {
    /// Run the daemon
    #[command(visible_aliases = ["site", "arbitrator", "start", "auto"])]
    Daemon(DaemonArgs),
}

/// The daemon's options.
#[derive(Debug, Args)]
pub(super) struct DaemonArgs {
    /// booth's configuration, by name or path [default: /etc/booth/booth.conf]
    #[arg(short = 'c', value_name = "CONF")]
    pub(super) conf: Option<String>,
    /// The lock file [default: /run/booth/NAME.pid]
    #[arg(short = 'l', value_name = "FILE")]
    pub(super) lock: Option<String>,
    /// Stay in the foreground
    #[arg(short = 'S')]
    pub(super) foreground: bool,
    /// No effect
    #[arg(short = 'D', action = clap::ArgAction::Count)]
    pub(super) debug: u8,
}

/// `booth grant` and `booth revoke`.
#[derive(Debug, Args)]
pub(super) struct ChangeArgs {
    #[command(flatten)]
    pub(super) common: CommonArgs,
    /// The site, by address or name; `other` selects the other of two sites [default: this site]
    #[arg(short = 's', value_name = "SITE")]
    pub(super) site: Option<String>,
    /// Grant only: grant a manual ticket without asking the other sites. No effect on other tickets
    #[arg(short = 'F')]
    pub(super) force: bool,
    /// No effect: the command always waits
    #[arg(short = 'w')]
    pub(super) wait: bool,
    /// Grant only: fail if this user cannot see whether another site has started the resources
    #[arg(short = 'C')]
    pub(super) wait_commit: bool,
    /// The ticket [default: the only ticket]
    #[arg(short = 't', value_name = "TICKET", conflicts_with = "last")]
    pub(super) ticket: Option<String>,
    /// The ticket, as an alternative to -t
    #[arg(value_name = "TICKET")]
    pub(super) last: Option<String>,
}

/// `geostore`.
#[derive(Debug, Parser)]
#[command(name = "geostore", version, about = ABOUT, subcommand_required = true, arg_required_else_help = true)]
pub(super) struct Geostore {
    #[command(subcommand)]
    pub(super) command: StoreCommand,
}

/// The commands of `geostore`.
#[derive(Debug, Subcommand)]
pub(super) enum StoreCommand {
    /// Set an attribute of a ticket at a site
    Set {
        #[command(flatten)]
        of: StoreArgs,
        /// The attribute's name
        attribute: String,
        /// The new value
        value: String,
    },
    /// Print an attribute
    Get {
        #[command(flatten)]
        of: StoreArgs,
        /// The attribute's name
        attribute: String,
    },
    /// Delete an attribute
    Delete {
        #[command(flatten)]
        of: StoreArgs,
        /// The attribute's name
        attribute: String,
    },
    /// List all attributes
    List {
        #[command(flatten)]
        of: StoreArgs,
    },
}

/// The ticket and the site of an attribute.
#[derive(Debug, Args)]
pub(super) struct StoreArgs {
    #[command(flatten)]
    pub(super) common: CommonArgs,
    /// The site, by address or name; `other` selects the other of two sites [default: this site]
    #[arg(short = 's', value_name = "SITE")]
    pub(super) site: Option<String>,
    /// The ticket [default: the only ticket]
    #[arg(short = 't', value_name = "TICKET")]
    pub(super) ticket: Option<String>,
}
