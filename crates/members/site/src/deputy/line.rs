//! The deputy's connection to the seat's API, over mutual TLS with the site's own certificate.

use std::path::{Path, PathBuf};
use std::time::Duration;

use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::HOST;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use sitegate_api::{MEMBER_DNS_NAME, SiteIdentity};
use sitegate_config::{Committed, Configuration};
use sitegate_fence_client::status::{Deadlines, Status};
use sitegate_fence_client::wire::Incarnation;
use sitegate_member::net::Resolver;
use sitegate_member::peers::Pace;
use tokio::time::sleep;

use super::error::SeatError;
use crate::active::Fitness;
use crate::nodes::deputies::{FITNESS_HEADER, LACKING_HEADER};
use crate::seat::{SeatChain, WayToSeat};

/// The longest answer, in bytes: the status of 10 000 tickets is a fifth of this.
const ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;

pub(super) struct Line {
    directory: PathBuf,
    way: WayToSeat,
    resolver: Resolver,
    connection: Option<Connection>,
    /// How long an open connection may leave a question unanswered until a new one is tried beside it.
    answer_within: Duration,
    /// Whether the connection is new, so that another process may be at its other end.
    pub(super) is_new: bool,
    /// How this node's fence plans compare with the seat's, once that is known.
    pub(super) plans: Option<String>,
    /// A plan that the seat has, and this node lacks.
    pub(super) lacking: Option<sitegate_fence_client::wire::Name>,
    /// How well this node suits the active role, if it takes part in the choice.
    pub(super) fitness: Option<Fitness>,
}

struct Connection {
    sender: SendRequest<Empty<Bytes>>,
    chain: SeatChain,
}

impl Line {
    pub(super) fn new(
        directory: &Path,
        configuration: &Configuration,
        resolver: &Resolver,
    ) -> Result<Self, SeatError> {
        Ok(Self {
            directory: directory.to_path_buf(),
            way: WayToSeat::of(configuration).map_err(SeatError::connect)?,
            resolver: resolver.clone(),
            connection: None,
            answer_within: Pace::of(&configuration.formation).unanswered_max,
            is_new: true,
            plans: None,
            lacking: None,
            fitness: None,
        })
    }

    /// Applies a new configuration. Closes the connection only if that no longer trusts the seat. Returns whether a
    /// connection is left.
    pub(super) fn reload(&mut self, configuration: &Configuration) -> Result<bool, SeatError> {
        let new = Self::new(&self.directory, configuration, &self.resolver)?;
        let connection = self.connection.take().filter(|open| new.way.trusts(&open.chain));
        *self = Self { connection, ..new };
        Ok(self.connection.is_some())
    }

    /// The deadlines at the seat. The request names this node, and reports whether it is `in_step` with the
    /// last reply.
    pub(super) async fn deadlines(&mut self, node: &str, in_step: bool) -> Result<Deadlines, SeatError> {
        self.ask(&format!("/v1/fence/deadlines?node={node}&in-step={in_step}")).await
    }

    /// The status of the seat's fence daemon.
    pub(super) async fn status(&mut self) -> Result<Status, SeatError> {
        self.ask("/v1/fence/status").await
    }

    /// How much time the leases leave for fencing.
    pub(super) async fn allowances(&mut self) -> Result<Vec<sitegate_host::reload::Allowance>, SeatError> {
        self.ask("/v1/fence/allowances").await
    }

    /// The committed members and configuration, unless they still have this `tag`.
    pub(super) async fn committed(&mut self, tag: &str) -> Result<Option<Committed>, SeatError> {
        self.ask(&format!("/v1/site/committed?tag={tag}")).await
    }

    async fn ask<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, SeatError> {
        let body = self.ask_for_bytes(path, self.answer_within).await?;
        serde_json::from_slice(&body).map_err(SeatError::Malformed)
    }

    async fn ask_for_bytes(&mut self, path: &str, within: Duration) -> Result<Bytes, SeatError> {
        let (code, body) = self.get(path, within).await?;
        if code.is_success() {
            Ok(body)
        } else {
            Err(SeatError::Refused { code, body: String::from_utf8_lossy(&body).into_owned() })
        }
    }

    /// The seat's store, once it is handed over to `node`.
    pub(super) async fn store(&mut self, node: &str) -> Result<Bytes, SeatError> {
        // The seat delays this reply on purpose.
        self.ask_for_bytes(&format!("/v1/site/store?node={node}"), Duration::MAX).await
    }

    /// Whether the seat's member votes.
    pub(super) async fn votes(&mut self) -> Result<bool, SeatError> {
        Ok(self.get("/healthz", self.answer_within).await?.0.is_success())
    }

    /// The incarnation of the seat's member.
    pub(super) async fn life(&mut self) -> Result<Incarnation, SeatError> {
        let identity: SiteIdentity = self.ask("/v1/site/identity").await?;
        Ok(Incarnation(identity.incarnation))
    }

    /// Sends the request on the open connection. If no reply begins `within` this time, sends it on a new connection
    /// too, and keeps the connection that answers first.
    async fn get(&mut self, path: &str, within: Duration) -> Result<(StatusCode, Bytes), SeatError> {
        let fitness = self.fitness.map(|it| (FITNESS_HEADER, (it as u8).to_string()));
        let lacking = self.lacking.as_ref().map(|it| (LACKING_HEADER, it.to_string()));
        let headers = Vec::from_iter(
            self.plans.clone().map(|it| (crate::plans::HEADER, it)).into_iter().chain(fitness).chain(lacking),
        );
        let open = self.connection.take().filter(|open| open.sender.is_ready());
        let delay = open.is_some().then_some(within);
        let on_new = async {
            if let Some(delay) = delay {
                sleep(delay).await;
            }
            self.connect().await?.request(path, &headers).await
        };
        let (connection, answer) = match open {
            Some(open) => tokio::select! {
                answered = open.request(path, &headers) => answered?,
                Ok(answered) = on_new => answered,
            },
            None => on_new.await?,
        };
        let code = answer.status();
        let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect().await;
        let body = body.map_err(SeatError::Body)?.to_bytes();
        self.connection = Some(connection);
        Ok((code, body))
    }

    async fn connect(&mut self) -> Result<Connection, SeatError> {
        // Certificates and addresses may have been replaced. If the files are invalid now, the old ones stay
        // in use.
        if let Ok(Ok(found)) = Configuration::load(&self.directory).map(|found| WayToSeat::of(&found)) {
            self.way = found;
        }
        self.is_new = true;
        let stream = self.way.call(&self.resolver).await.map_err(SeatError::connect)?;
        let chain = SeatChain::of(&stream);
        let (sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(SeatError::connect)?;
        // The task ends with the connection, and its error reaches the requests as well.
        tokio::spawn(async move { connection.await.ok() });
        Ok(Connection { sender, chain })
    }

    /// Closes the connection, so that the next request opens a new one.
    pub(super) fn hang_up(&mut self) {
        self.connection = None;
    }
}

impl Connection {
    async fn request(
        mut self,
        path: &str,
        headers: &[(&str, String)],
    ) -> Result<(Self, Response<Incoming>), SeatError> {
        let mut request = Request::get(path).header(HOST, MEMBER_DNS_NAME);
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        let request = request.body(Empty::new())?;
        let answer = self.sender.send_request(request).await.map_err(SeatError::Request)?;
        Ok((self, answer))
    }
}
