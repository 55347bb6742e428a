//! The options `--prepare`, `--adopt` and `--data-from`.

use clap::{ArgGroup, Args};
use sitegate_config::MemberName;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

use crate::ssh::Host;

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
    pub(super) preparation: PrepareArgs,
    /// With --adopt or --prepare: the site whose data counts; the data at the other site is moved aside
    #[arg(long, value_name = "SITE", requires = "preparing")]
    pub(super) data_from: Option<MemberName>,
}

impl AdoptArgs {
    /// The options that `--adopt` alone selects.
    pub(crate) fn adopting() -> Self {
        Self { adopt: true, ..Self::default() }
    }

    /// Checks that all `hosts` can withhold a plan, and undo a step.
    ///
    /// # Errors
    /// One has a release before 0.5.0.
    pub fn refuse_old_releases<'h>(hosts: impl IntoIterator<Item = &'h Host>) -> Result<(), Failure> {
        for host in hosts {
            let printed = host.run("--version", &[])?.out;
            let release = printed.split_whitespace().nth(1).unwrap_or_default();
            if matches!(release.get(..4), Some("0.1." | "0.2." | "0.3." | "0.4.")) {
                let text = format!(
                    "{} has sitegate {release}, which cannot undo a failure; nothing was changed",
                    host.member
                );
                return Err(Failure::new(Exit::Refused, text).hint("upgrade all members first"));
            }
        }
        Ok(())
    }

    /// Whether the hosts are to be prepared.
    #[must_use]
    pub const fn prepares(&self) -> bool {
        self.adopt || self.preparation.prepare
    }
}
