//! One HTTP/1.1 exchange on a connection of its own.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, HOST, RETRY_AFTER};
use hyper::{Method, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{sleep, timeout};

use super::connect::{Connect, Connection};
use super::error::Error;
use super::lines::Lines;
use crate::http::{BUNDLE_HEADER, ErrorBody, KEEP_ALIVE_HEADER, MEMBER_DNS_NAME, SUDO_HEADER};

/// How long a plain reply may take: the member may have to ask a quorum first.
const REPLY_WITHIN: Duration = Duration::from_secs(10);

/// A GET, or a POST of JSON.
pub(super) struct Request {
    uri: String,
    body: Option<Bytes>,
    within: Duration,
}

impl Request {
    pub(super) fn get(path: impl Into<String>) -> Self {
        Self { uri: path.into(), body: None, within: REPLY_WITHIN }
    }

    pub(super) fn post(path: &str, body: &impl Serialize) -> Self {
        let body = serde_json::to_vec(body).expect("a request has nothing that JSON cannot hold");
        Self { body: Some(body.into()), ..Self::get(path) }
    }

    pub(super) fn query(self, query: &impl Serialize) -> Self {
        let query = serde_urlencoded::to_string(query).expect("a query is a list of plain values");
        if query.is_empty() { self } else { Self { uri: format!("{}?{query}", self.uri), ..self } }
    }

    pub(super) fn within(self, within: Duration) -> Self {
        Self { within, ..self }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Transport {
    pub(super) connector: Arc<dyn Connect>,
    /// Whether to request keep-alive lines. A Unix socket needs none: the kernel reports when the peer is
    /// gone.
    pub(super) keep_alive: bool,
    pub(super) has_bundle: bool,
    pub(super) sudo_user: Option<String>,
    pub(super) reply_bytes_max: usize,
}

impl Transport {
    pub(super) fn name(&self) -> String {
        self.connector.name()
    }

    pub(super) async fn connect(&self) -> Result<Box<dyn Connection>, Error> {
        self.connector.connect().await.map_err(|source| Error::Connect { member: self.name(), source })
    }

    /// The body of a successful reply. The time for the first connection does not count towards the request's
    /// limit.
    pub(super) async fn bytes(&self, request: &Request) -> Result<Bytes, Error> {
        let connection = self.connect().await?;
        let reply = async {
            let mut response = self.send(connection, request).await?;
            while response.status() == StatusCode::TOO_MANY_REQUESTS {
                sleep(retry_after(&response)).await;
                response = self.send(self.connect().await?, request).await?;
            }
            self.read(self.successful(response).await?).await
        };
        timeout(request.within, reply)
            .await
            .map_err(|_| Error::Timeout { member: self.name(), after: request.within })?
    }

    pub(super) async fn stream<T: DeserializeOwned>(
        &self,
        request: &Request,
        line_bytes_max: usize,
    ) -> Result<Lines<T>, Error> {
        let response = self.send(self.connect().await?, request).await?;
        Ok(Lines::new(self.name(), self.successful(response).await?, line_bytes_max))
    }

    async fn send(
        &self,
        connection: Box<dyn Connection>,
        request: &Request,
    ) -> Result<Response<Incoming>, Error> {
        let mut head = hyper::Request::builder().uri(&request.uri).header(HOST, MEMBER_DNS_NAME);
        if request.body.is_some() {
            head = head.method(Method::POST).header(CONTENT_TYPE, "application/json");
        }
        if let Some(user) = &self.sudo_user {
            head = head.header(SUDO_HEADER, user);
        }
        if self.has_bundle {
            head = head.header(BUNDLE_HEADER, "1");
        }
        if self.keep_alive {
            head = head.header(KEEP_ALIVE_HEADER, "1");
        }
        let request =
            head.body(Full::new(request.body.clone().unwrap_or_default())).map_err(Error::Invalid)?;
        let closed = |source| Error::Closed { member: self.name(), source };
        let (mut sender, connection) = http1::handshake(TokioIo::new(connection)).await.map_err(closed)?;
        // The task ends with the connection, and its error reaches the request as well.
        tokio::spawn(async move { connection.await.ok() });
        sender.send_request(request).await.map_err(closed)
    }

    async fn successful(&self, response: Response<Incoming>) -> Result<Incoming, Error> {
        let status = response.status();
        if status.is_success() {
            return Ok(response.into_body());
        }
        let ErrorBody { error, hint } = serde_json::from_slice(&self.read(response.into_body()).await?)
            .unwrap_or_else(|_| ErrorBody {
                error: format!("the member at {} answered {status}", self.name()),
                hint: None,
            });
        Err(Error::Refused { status, error, hint })
    }

    async fn read(&self, body: Incoming) -> Result<Bytes, Error> {
        let body = Limited::new(body, self.reply_bytes_max).collect().await;
        Ok(body.map_err(|source| Error::Incomplete { member: self.name(), source })?.to_bytes())
    }
}

fn retry_after(response: &Response<Incoming>) -> Duration {
    let seconds = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
    Duration::from_secs(seconds.unwrap_or(1))
}
