//! What a conditional write of an attribute needs before the protocol sees it.

use sitegate_api::{Command, CommandRequest, Progress, RefusalCode, Vote};

use crate::api::error::ApiError;
use crate::api::state::Api;
use crate::wire::VERSION_CONDITIONS;

/// Refuses conditions where they would be ignored or meaningless.
pub(super) fn check(asked: &CommandRequest) -> Result<(), ApiError> {
    if !matches!(asked.command, Command::SetAttribute | Command::DeleteAttribute) {
        let error = "`token` and `if_version` are only for `set-attribute` and `delete-attribute`";
        return Err(ApiError::bad_request(error, "leave them out"));
    }
    if !asked.tickets.is_empty() {
        return Err(ApiError::bad_request(
            "a token or a version belongs to one ticket",
            "use `ticket` in place of `tickets`",
        ));
    }
    Ok(())
}

/// The refusal of a conditional write while a voter is known to run a release that cannot store it. A voter whose release is
/// unknown is no obstacle, because a failover must work while the other site is down.
pub(super) async fn needs_upgrade(api: &Api, asked: &CommandRequest) -> Result<Option<Progress>, ApiError> {
    if !asked.is_conditional() {
        return Ok(None);
    }
    let older = api.members(&api.look().await?).into_iter().filter(|member| {
        member.membership == Vote::Voter
            && member.protocol_version.is_some_and(|version| version < VERSION_CONDITIONS)
    });
    let older: Vec<String> = older.map(|member| member.name).collect();
    Ok((!older.is_empty()).then(|| Progress::Refused {
        code: RefusalCode::UpgradeNeeded,
        text: format!(
            "an older release of sitegate, which lacks conditional writes, runs on {}",
            older.join(", ")
        ),
        hint: format!(
            "upgrade first: `sitegate member list` must show protocol {VERSION_CONDITIONS} for every member"
        ),
    }))
}
