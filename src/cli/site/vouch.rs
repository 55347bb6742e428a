//! `sitegate site vouch`: an operator declares that a disk is this member's newest.

use clap::Args;
use sitegate_config::Configuration;
use sitegate_host::causes::with_causes;
use sitegate_member::store::older::{OlderError, vouch};

use super::join::HereArgs;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;

/// `sitegate site vouch`.
#[derive(Debug, Args)]
pub(crate) struct VouchArgs {
    #[command(flatten)]
    here: HereArgs,
    /// Confirm that no other node of this site has voted since this node did
    #[arg(long, required = true)]
    newest_disk: bool,
}

/// Vouches for the disk of the member that the configuration is for.
///
/// # Errors
/// The configuration is invalid, its daemon runs, or the store cannot be written.
pub(super) fn run(args: &VouchArgs) -> Result<(), Failure> {
    let configuration = Configuration::load(&args.here.config)?;
    let doubted = vouch(&configuration).map_err(|error| {
        Failure::new(Exit::Failed, with_causes(&error)).hint(match error {
            OlderError::Empty => "run this on the node where sitegated voted last",
            _ => "stop sitegated on this node first",
        })
    })?;
    print(if doubted {
        "this node's store now counts as the site's newest; start sitegated\n"
    } else {
        "this node's store is not marked as stale; nothing was changed\n"
    })
}
