//! `sitegate site`: the nodes of a site that is a cluster.

use clap::{Args, Subcommand};

use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json};

mod join;
mod leave;
mod seat;
mod text;
mod vouch;

use super::status::nodes;

/// The commands of `sitegate site`.
#[derive(Debug, Subcommand)]
pub(crate) enum SiteCommand {
    /// Show the active node and the deputies
    #[command(after_long_help = text::STATUS)]
    Status(SiteStatusArgs),
    /// Add this node to its site
    #[command(long_about = text::JOIN_ABOUT, after_long_help = text::JOIN)]
    Join(join::HereArgs),
    /// Move sitegated to this node
    #[command(long_about = text::SEAT_ABOUT, after_long_help = text::TAKE)]
    Take(seat::SeatArgs),
    /// Move sitegated to another node
    #[command(long_about = text::SEAT_ABOUT, after_long_help = text::GIVE)]
    Give(seat::GiveArgs),
    /// Hand this site's tickets over before this host goes down
    #[command(long_about = text::LEAVE_ABOUT, after_long_help = text::LEAVE)]
    Leave(leave::LeaveArgs),
    /// Let this site take tickets again after `sitegate site leave`
    #[command(after_long_help = text::RETURN)]
    Return(join::HereArgs),
    /// Declare that this node has the site's newest store
    #[command(long_about = text::VOUCH_ABOUT, after_long_help = text::VOUCH)]
    Vouch(vouch::VouchArgs),
}

/// `sitegate site status`.
#[derive(Debug, Args)]
pub(crate) struct SiteStatusArgs {
    /// Print the nodes as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    place: PlaceArgs,
}

/// Runs a `site` command.
///
/// # Errors
/// As the individual commands.
pub(crate) async fn run(command: &SiteCommand) -> Result<(), Failure> {
    match command {
        SiteCommand::Status(args) => status(args).await,
        SiteCommand::Join(args) => join::run(args).await,
        SiteCommand::Take(args) => seat::take(args).await,
        SiteCommand::Give(args) => seat::give(args).await,
        SiteCommand::Leave(args) => leave::leave(args).await,
        SiteCommand::Return(args) => leave::come_back(args).await,
        SiteCommand::Vouch(args) => vouch::run(args),
    }
}

async fn status(args: &SiteStatusArgs) -> Result<(), Failure> {
    let status = seat::ask(&client_of(args.place.resolve_one()?)).await?;
    if args.json {
        return print_json(&serde_json::json!(status.nodes));
    }
    print(&nodes(&status.nodes).to_string())
}
