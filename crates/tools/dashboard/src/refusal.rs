//! Error responses, in the format of the members' API.

use std::error::Error;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use sitegate_api::ErrorBody;
use sitegate_host::message::headline;

/// Why a request was not served.
#[derive(Clone, Debug)]
pub(crate) struct RequestError {
    pub(crate) status: StatusCode,
    error: String,
    hint: Option<String>,
}

impl RequestError {
    pub(crate) fn new(status: StatusCode, error: impl Into<String>) -> Self {
        Self { status, error: error.into(), hint: None }
    }

    pub(crate) fn hint(self, hint: &str) -> Self {
        Self { hint: Some(hint.to_owned()), ..self }
    }
}

impl From<sitegate_api::Error> for RequestError {
    fn from(error: sitegate_api::Error) -> Self {
        match error {
            sitegate_api::Error::Refused { status, error, hint } => Self { status, error, hint },
            error => Self::new(StatusCode::BAD_GATEWAY, describe(&error)),
        }
    }
}

impl RequestError {
    /// The error as a sentence, for a request that a person has typed.
    pub(crate) fn into_page(self) -> Response {
        (self.status, format!("Sorry, {}: {}.\n", self.error, self.hint.unwrap_or_default())).into_response()
    }
}

impl IntoResponse for RequestError {
    fn into_response(self) -> Response {
        (self.status, Json(ErrorBody { error: self.error, hint: self.hint })).into_response()
    }
}

/// An error of the client in one line.
pub(crate) fn describe(error: &sitegate_api::Error) -> String {
    let Some(cause) = error.source().map(ToString::to_string) else { return error.to_string() };
    // The connectors of the command line fail with a whole message, and a hint in further lines.
    let is_whole =
        matches!(error, sitegate_api::Error::Connect { source, .. } if !source.is::<std::io::Error>());
    if is_whole { headline(&cause).to_owned() } else { format!("{error}: {}", headline(&cause)) }
}
