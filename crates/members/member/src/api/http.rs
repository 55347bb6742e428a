//! HTTP/1.1 on one connection, with bounds on all of it.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::Method;
use axum::{Extension, Router};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use sitegate_protocol::Revision;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tracing::debug;

use super::error::ApiError;
use super::who::Who;

/// How long a client may take to send a request's head, and may keep a connection idle.
const HEAD_WITHIN: Duration = Duration::from_secs(10);
/// How much of a request is buffered, in bytes: its head must fit.
const BUFFER_BYTES_MAX: usize = 16 * 1024;
/// The most headers of a request.
const HEADERS_MAX: usize = 32;
/// The longest body of a request, in bytes: a command with a long reason is far shorter.
const BODY_BYTES_MAX: usize = 64 * 1024;
/// The longest body of a request with a formation.toml, whose quotes and line feeds take two bytes each in
/// JSON.
const TEXT_BODY_BYTES_MAX: usize = 2 * Revision::TEXT_BYTES_MAX + BODY_BYTES_MAX;
/// How long a client may take to send a request's body.
const BODY_WITHIN: Duration = Duration::from_secs(10);

/// Serves one connection of `who` until it ends.
pub async fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    router: Router,
    who: Who,
) {
    let service = TowerToHyperService::new(router.layer(Extension(who)));
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_WITHIN)
        .max_buf_size(BUFFER_BYTES_MAX)
        .max_headers(HEADERS_MAX)
        .serve_connection(TokioIo::new(stream), service)
        .await;
    if let Err(error) = served {
        debug!(%error, "an API connection closed early");
    }
}

/// Reads the whole body of a request.
pub(super) async fn read_body(request: Request) -> Result<Request, ApiError> {
    let (head, body) = request.into_parts();
    let has_text = head.method == Method::POST
        && (head.uri.path().starts_with("/v1/config") || head.uri.path() == sitegate_api::ROLL_PATH);
    let bytes_max = if has_text { TEXT_BODY_BYTES_MAX } else { BODY_BYTES_MAX };
    let cause = match timeout(BODY_WITHIN, to_bytes(body, bytes_max)).await {
        Ok(Ok(bytes)) => return Ok(Request::from_parts(head, Body::from(bytes))),
        Ok(Err(error)) => error.to_string(),
        Err(_elapsed) => "timed out".to_owned(),
    };
    Err(ApiError::bad_request(
        format!("cannot read the request body: {cause}"),
        format!("send at most {} KiB, within {BODY_WITHIN:?}", bytes_max / 1024),
    ))
}
