//! `move --force`, which overrides a doubt about the target.

use sitegate_api::CommandRequest;
use sitegate_protocol::{Command, Hindrance, Occasion};

use crate::api::error::ApiError;
use crate::api::state::Api;
use crate::api::verdict::verdict_of;

/// Whether `asked` forces a move even if its site is not ready. To the protocol, such a site answers like one whose
/// `before-acquire` check fails. The service would stop for nothing in that case, so the site runs its check first.
/// Its last report may be out of date, and decides only if the verdict is incomplete.
pub(super) async fn ask_target(
    api: &Api,
    asked: &CommandRequest,
    commands: &[&Command],
) -> Result<bool, ApiError> {
    let (&Command::Move(_, site), true) = (commands[0], asked.force && !asked.dry_run) else {
        return Ok(false);
    };
    let reported: Vec<Option<Hindrance>> = {
        let observed = api.look().await?;
        let outlook = api.outlook(&observed)?;
        let facts = outlook.facts(&observed.snapshot);
        let tickets = commands.iter().filter_map(|command| command.ticket());
        let leased = tickets.filter(|it| !outlook.prospects.settings.is_manual(it));
        leased.map(|it| facts.hindrance(it, site, Occasion::Held)).collect()
    };
    if reported.iter().all(|why| *why == Some(Hindrance::Unreachable)) {
        return Ok(false);
    }
    let asked = CommandRequest { site: Some(api.shared.names.name(site)), ..asked.clone() };
    Ok(match verdict_of(api, site, &asked).await {
        Ok(verdict) if !verdict.refusals.is_empty() => false,
        Ok(verdict) if verdict.unchecked == 0 => true,
        _ => reported.iter().flatten().any(|why| !why.is_firm()),
    })
}
