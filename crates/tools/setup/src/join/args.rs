//! The command line of `join`.

use std::path::PathBuf;

use clap::Args;
use sitegate_config::DIRECTORY_DEFAULT;
use sitegate_host::diagnostic::Period;

use crate::environment::CONFIG_VARIABLE;
use crate::risk::RiskArgs;
use sitegate_terminal::timeout::parse_timeout;

/// `sitegate join`.
#[derive(Debug, Args)]
pub struct JoinArgs {
    /// The file that `sitegate create`, `bundle`, `member add` or `pki renew` wrote for this host; `-` reads
    /// standard input
    pub(super) bundle: PathBuf,
    /// Do not wait for the other members
    #[arg(long, group = "until")]
    no_wait: bool,
    /// Create the store, but do not start the daemons
    #[arg(long, group = "until")]
    no_start: bool,
    /// Only install and check the files
    #[arg(long, group = "until")]
    files_only: bool,
    /// How long to wait for the other members; the daemons keep running afterwards
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_timeout)]
    pub(super) timeout: Period,
    /// Replace configuration files that differ from the bundle's; the previous ones are kept as .old
    #[arg(long)]
    pub(super) overwrite: bool,
    /// Declare in fenced.toml that killing this unit's processes stops it, or that this mount is local; never
    /// for a unit that holds an address, a device or a container
    #[arg(long, value_name = "UNIT")]
    pub(super) kill_is_enough: Vec<String>,
    #[command(flatten)]
    pub(super) reset: RiskArgs,
    /// Set `crl` in member.toml if it is not set, so that the bundle's revocation list applies
    #[arg(long)]
    pub(super) use_crl: bool,
    /// On a new host, withhold the plans, so that its services keep running
    #[arg(long)]
    pub(super) withhold: bool,
    /// On a node of a cluster with `choose-active`: start the deputy, with the identity of the site's active node
    #[arg(long)]
    node: bool,
    /// On the first node of a new site: create the site's identity, and start the deputy
    #[arg(long, conflicts_with = "node")]
    pub(super) first_node: bool,
    /// Do not reload daemons that are running
    #[arg(long)]
    pub(super) no_reload: bool,
    /// Join although the member's address is not on this host, as with NAT or a floating address
    #[arg(long)]
    pub(super) any_host: bool,
    /// Show what would change, and change nothing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// The directory for the configuration
    #[arg(long, value_name = "DIR", default_value = DIRECTORY_DEFAULT, env = CONFIG_VARIABLE, hide_env_values = true)]
    pub(super) config: PathBuf,
    /// Print the result as JSON
    #[arg(long)]
    pub(super) json: bool,
}

/// The steps of `join`, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    Install,
    Init,
    Start,
    Wait,
}

impl JoinArgs {
    pub(super) const fn is_node(&self) -> bool {
        self.node || self.first_node
    }

    pub(super) fn last_step(&self) -> Step {
        let stops =
            [(self.files_only, Step::Install), (self.no_start, Step::Init), (self.no_wait, Step::Start)];
        stops.into_iter().find(|(is_given, _)| *is_given).map_or(Step::Wait, |(_, step)| step)
    }
}
