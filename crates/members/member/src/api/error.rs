//! Error responses.

use std::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::RETRY_AFTER;
use axum::response::{IntoResponse, Response};
use sitegate_api::ErrorBody;
use sitegate_host::text::{one_line, shortened};

/// An error with its HTTP status and a hint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    status: StatusCode,
    error: String,
    hint: String,
    /// When to ask again, in seconds.
    retry_after: Option<u64>,
}

impl ApiError {
    fn new(status: StatusCode, error: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { status, error: error.into(), hint: hint.into(), retry_after: None }
    }

    /// 400: the request is malformed.
    pub fn bad_request(error: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, quoting(error), hint)
    }

    /// 403: the caller lacks the right.
    pub fn forbidden(error: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, error, hint)
    }

    /// 404: the route or object does not exist.
    pub fn not_found(error: String, hint: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, quoting(error), hint)
    }

    /// 405: the route does not support this method.
    pub fn method_not_allowed(error: String, hint: impl Into<String>) -> Self {
        Self::new(StatusCode::METHOD_NOT_ALLOWED, error, hint)
    }

    /// 422: the request is well-formed, but invalid.
    pub fn unprocessable(error: String, hint: impl Into<String>) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, error, hint)
    }

    /// 429: the caller has exceeded the rate limit, and may retry after `wait`.
    pub fn too_many(wait: Duration) -> Self {
        let text = "too many requests: this caller has exceeded the rate limit";
        let error = Self::new(
            StatusCode::TOO_MANY_REQUESTS,
            text,
            "poll less often, or stream changes from /v1/watch",
        );
        Self { retry_after: Some(wait.as_secs() + 1), ..error }
    }

    /// 500: a fault of this member or its host.
    pub fn internal(error: String, hint: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, error, hint)
    }

    /// 503: the member cannot answer now.
    pub fn unavailable(error: String, hint: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, error, hint)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let hint = Some(self.hint).filter(|hint| !hint.is_empty());
        let retry = self.retry_after.map(|seconds| [(RETRY_AFTER, seconds.to_string())]);
        (self.status, retry, Json(ErrorBody { error: self.error, hint })).into_response()
    }
}

/// An error that quotes the request stays one short line.
fn quoting(error: impl Into<String>) -> String {
    const CHARS_MAX: usize = 600;
    shortened(&one_line(&error.into()), CHARS_MAX).into_owned()
}
