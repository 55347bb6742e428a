//! The options `--prepare`, `--adopt` and `--data-from`.

use clap::{ArgGroup, Args};
use sitegate_config::MemberName;

/// The option `--prepare`.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct PrepareArgs {
    /// Prepare PostgreSQL, MariaDB, copied files and units at the sites, which stops them until their grant; this lists
    /// every change, and asks on a terminal
    #[arg(long, requires = "ssh")]
    pub prepare: bool,
}

/// The options of a command that makes new tickets.
#[derive(Clone, Debug, Default, Args)]
#[command(group(ArgGroup::new("preparing").args(["prepare", "adopt"]).multiple(true)))]
pub struct AdoptArgs {
    /// Take a running application over: --ssh --prepare, and a grant where its data is; if it then does not serve, undo
    /// everything
    #[arg(long)]
    pub adopt: bool,
    #[command(flatten)]
    preparation: PrepareArgs,
    /// With --adopt or --prepare: the site whose data counts; the other site's is kept aside
    #[arg(long, value_name = "SITE", requires = "preparing")]
    pub(super) data_from: Option<MemberName>,
}

impl AdoptArgs {
    /// Whether the hosts are to be prepared.
    #[must_use]
    pub const fn prepares(&self) -> bool {
        self.adopt || self.preparation.prepare
    }
}
