//! The rights of an `[[attribute-writer]]`: it may read its ticket's status, and read, set and delete that
//! ticket's attributes.

use axum::body::{Body, to_bytes};
use axum::extract::{Query, Request};
use axum::http::Method;
use percent_encoding::percent_decode_str;
use sitegate_api::{Command, CommandRequest, StatusQuery};

use super::error::ApiError;
use super::http::read_body;
use super::state::Api;
use super::who::Who;

/// Returns `request` with its body read, if the user with `uid` may make it.
pub(super) async fn admit(api: &Api, uid: u32, request: Request) -> Result<Request, ApiError> {
    let who = Who::AttributeWriter { uid };
    // Commands count too, so that a writer cannot keep the member's disk busy.
    api.limits.count(&who).map_err(ApiError::too_many)?;
    let configuration = api.shared.configuration.get();
    let tickets = configuration.local.attribute_writers.tickets_of(uid);
    if tickets.is_empty() {
        let hint =
            "become root or a member of the socket's group, or add an [[attribute-writer]] to member.toml";
        return Err(ApiError::forbidden(format!("{who} may not use this member"), hint));
    }
    let (head, body) = read_body(request).await?.into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
    let ticket = match (&head.method, head.uri.path()) {
        (&Method::GET, "/v1/status") => Query::<StatusQuery>::try_from_uri(&head.uri)
            .ok()
            .and_then(|Query(query)| query.consistent.or(query.ticket)),
        (&Method::GET, path) => path
            .strip_prefix("/v1/attributes/")
            .map(|name| percent_decode_str(name).decode_utf8_lossy().into_owned()),
        (&Method::POST, "/v1/commands") => serde_json::from_slice(&body).ok().and_then(written_ticket),
        _ => None,
    };
    if ticket.is_some_and(|ticket| tickets.iter().any(|allowed| allowed.as_str() == ticket)) {
        return Ok(Request::from_parts(head, Body::from(body)));
    }
    Err(ApiError::forbidden(
        format!(
            "{who} may only use the attributes and the status of {}",
            sitegate_host::few::few(tickets.iter())
        ),
        "see [[attribute-writer]] in member.toml; other commands need root or the socket's group",
    ))
}

/// The ticket of a command that writes one attribute.
fn written_ticket(asked: CommandRequest) -> Option<String> {
    let is_write = matches!(asked.command, Command::SetAttribute | Command::DeleteAttribute);
    asked.ticket.filter(|_| is_write && asked.tickets.is_empty())
}
