//! The checks on a conditional write of an attribute, and on a hand-back, before they reach the protocol.

use std::time::Duration;

use sitegate_api::{Command, CommandRequest, Progress, RefusalCode, Vote};
use sitegate_protocol::majority;
use tokio::time::{Instant, sleep};

use super::messages::LOOK_EVERY;
use crate::api::error::ApiError;
use crate::api::state::Api;
use crate::wire::{VERSION_CONDITIONS, VERSION_HAND_BACK};

/// How long a write waits for a member that has just started to learn the versions of the others.
const CONNECTED_WITHIN: Duration = Duration::from_secs(5);

/// Refuses conditions where they would be ignored or meaningless.
pub(super) fn check(asked: &CommandRequest) -> Result<(), ApiError> {
    if !matches!(asked.command, Command::SetAttribute | Command::DeleteAttribute) {
        let error = "this command takes neither `token` nor `if_version`";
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

/// The refusal of such a command unless a majority of the voters can store it, and none is known to be
/// unable to. A minority whose release is unknown is no obstacle, because a failover must work while the
/// other site is down.
pub(super) async fn needs_upgrade(api: &Api, asked: &CommandRequest) -> Result<Option<Progress>, ApiError> {
    let (needed, feature) = match asked.command {
        Command::HandBack => (VERSION_HAND_BACK, "hand-backs"),
        _ if asked.is_conditional() => (VERSION_CONDITIONS, "conditional writes"),
        _ => return Ok(None),
    };
    let until = Instant::now()
        + asked.timeout_ms.map_or(CONNECTED_WITHIN, Duration::from_millis).min(CONNECTED_WITHIN);
    loop {
        let mut voters = api.members(&api.look().await?);
        voters.retain(|member| member.membership == Vote::Voter);
        let names = |has: &dyn Fn(Option<u16>) -> bool| -> Vec<&str> {
            voters
                .iter()
                .filter(|voter| has(voter.protocol_version))
                .map(|voter| voter.name.as_str())
                .collect()
        };
        let older = names(&|version| version.is_some_and(|version| version < needed));
        if !older.is_empty() {
            return Ok(Some(Progress::Refused {
                code: RefusalCode::UpgradeNeeded,
                text: format!(
                    "an older release of sitegate, which lacks {feature}, runs on {}",
                    older.join(", ")
                ),
                hint: format!(
                    "upgrade first: `sitegate member list` must show protocol {needed} for every member"
                ),
            }));
        }
        let unknown = names(&|version| version.is_none());
        if voters.len() - unknown.len() >= majority(voters.len()) {
            return Ok(None);
        }
        if Instant::now() >= until {
            return Ok(Some(Progress::Refused {
                code: RefusalCode::NoQuorum,
                text: format!(
                    "no answer from {} since this member started. Nothing was written",
                    unknown.join(", ")
                ),
                hint: "`sitegate status` shows the members; try again once there is a quorum".into(),
            }));
        }
        sleep(LOOK_EVERY).await;
    }
}
