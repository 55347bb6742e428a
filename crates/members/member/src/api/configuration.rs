//! The formation's configuration: its text, its history, and the check of a new text against this host.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use sitegate_api::{CheckRequest, ConfigHistory, ConfigQuery, ConfigText, ConfigVersion, Verdict};
use sitegate_config::with_members;
use sitegate_host::message::printed;
use sitegate_protocol::Revision;

use super::conditions::moment;
use super::error::ApiError;
use super::query::ApiQuery;
use super::state::{Api, Observed};
use crate::reload::candidate;

/// The one POST that another member may send: it changes nothing.
pub(super) const CHECK_PATH: &str = "/v1/config/check";

pub(super) async fn show(
    State(api): State<Arc<Api>>,
    ApiQuery(question): ApiQuery<ConfigQuery>,
) -> Result<Json<ConfigText>, ApiError> {
    if let Some(version) = question.version {
        return Ok(Json(ConfigText { version, text: text_of(version, &api.look().await?)? }));
    }
    let configuration = api.shared.configuration.get();
    Ok(Json(ConfigText { version: configuration.version(), text: configuration.text().to_owned() }))
}

/// The text of a kept version, with the current members.
pub(super) fn text_of(version: u64, observed: &Observed) -> Result<String, ApiError> {
    let view = &observed.snapshot.view;
    let Some(revision) = view.revisions.iter().find(|revision| revision.version == version) else {
        let hint =
            format!("`sitegate config history` lists the versions; the last {} are kept", Revision::KEPT + 1);
        return Err(ApiError::bad_request(
            format!("this member has no version {version} of the configuration"),
            hint,
        ));
    };
    let text = &revision.text;
    Ok(view.membership.as_ref().map_or_else(|| text.clone(), |membership| with_members(text, membership)))
}

pub(super) async fn history(State(api): State<Arc<Api>>) -> Result<Json<ConfigHistory>, ApiError> {
    let observed = api.look().await?;
    let versions = observed.snapshot.view.revisions.iter().map(|revision| ConfigVersion {
        version: revision.version,
        at: moment(revision.at),
        by: revision.author.who.clone(),
        via: revision.author.via.map(|member| api.shared.names.name(member)),
        reason: revision.reason.clone(),
    });
    Ok(Json(ConfigHistory { version: api.config_version(), versions: versions.collect() }))
}

pub(super) async fn check(
    State(api): State<Arc<Api>>,
    body: Result<Json<CheckRequest>, JsonRejection>,
) -> Result<Json<Verdict>, ApiError> {
    let Json(asked) = body.map_err(|error| ApiError::bad_request(error.body_text(), "see docs/api.md"))?;
    Ok(Json(verdict(&api, asked.text).await))
}

/// Whether this host can run with `text`.
pub(super) async fn verdict(api: &Api, text: String) -> Verdict {
    match candidate::check(&api.shared, text).await {
        Ok(warnings) => Verdict { problem: None, warnings },
        Err(problem) => Verdict { problem: Some(printed(problem)), warnings: Vec::new() },
    }
}
