//! The client of a member's API: HTTP/1.1 and JSON over its Unix socket, or over mutual TLS.

use std::error::Error as _;
use std::io;
use std::path::Path;
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, HOST, RETRY_AFTER};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use sitegate_member::api::{KEEP_ALIVE_HEADER, SUDO_HEADER, types};
use sitegate_member::config::{Address, Configuration};
use sitegate_member::net::Resolver;
use sitegate_member::site::WayToSeat;
use sitegate_member::tls::{Service, call, explain, is_tls};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

use super::place::Place;
use crate::terminal::exit::Exit;
use crate::terminal::failure::{Failure, with_causes};

/// How long a member may take to accept a connection. Looking up its name takes as long as the host's resolver allows.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// How long a plain answer may take: an arbitrator may ask another member first.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// How long a reload may take: longer than the member waits for the daemon that it asks.
const RELOAD_MAX: Duration = Duration::from_secs(40);

/// The largest answer, in bytes: the status of 10 000 tickets is a tenth of this.
const ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The code of a failure that the member answered with 404.
pub(crate) const NOT_FOUND: &str = "not-found";

/// What to do when either side does not accept the other's certificate.
const OTHER_PKI: &str = "look at our certificate and CA with `sitegate pki show`: are they of this formation, and of the same \
                         `sitegate pki init` as the members'?";

/// A member to ask. Every request has a connection of its own.
#[derive(Debug)]
pub(crate) struct Client {
    place: Place,
    resolver: Resolver,
}

impl Client {
    /// Of the member at `place`. Nothing is connected yet.
    #[must_use]
    pub(crate) fn new(place: Place) -> Self {
        Self { place, resolver: Resolver::for_command() }
    }

    /// The answer to a GET.
    ///
    /// # Errors
    /// Nobody answers, or the member refuses.
    pub(crate) async fn get(&self, path: &str) -> Result<Value, Failure> {
        self.whole(Method::GET, path, None).await
    }

    /// The answer to a GET that is plain text.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub(crate) async fn get_text(&self, path: &str) -> Result<String, Failure> {
        let bytes = self.bytes(Method::GET, path, None).await?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// The answer to a POST.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub(crate) async fn post(&self, path: &str, body: &Value) -> Result<Value, Failure> {
        self.whole(Method::POST, path, Some(body)).await
    }

    /// The answer to a POST, as it comes.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub(crate) async fn post_streaming(&self, path: &str, body: &Value) -> Result<Incoming, Failure> {
        let response = self.send(self.connect().await?, Method::POST, path, Some(body)).await?;
        if response.status().is_success() {
            return Ok(response.into_body());
        }
        let status = response.status();
        Err(self.refused(status, &self.read(response).await?))
    }

    /// The answer to a request that may take as long as a reload. `None` if the member does not know the route.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub(crate) async fn ask_if_known(&self, method: Method, path: &str) -> Result<Option<Value>, Failure> {
        let body = (method == Method::POST).then(|| Value::Object(serde_json::Map::new()));
        match self.exchange(method, path, body.as_ref(), RELOAD_MAX).await? {
            (StatusCode::NOT_FOUND, _) => Ok(None),
            (status, bytes) if !status.is_success() => Err(self.refused(status, &bytes)),
            (_, bytes) => serde_json::from_slice(&bytes).map(Some).map_err(|error| self.nonsense(&error)),
        }
    }

    /// Whether the member accepts a connection.
    pub(crate) async fn is_listening(&self) -> bool {
        self.connect().await.is_ok()
    }

    async fn whole(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value, Failure> {
        let bytes = self.bytes(method, path, body).await?;
        serde_json::from_slice(&bytes).map_err(|error| self.nonsense(&error))
    }

    async fn bytes(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Bytes, Failure> {
        let (status, bytes) = self.exchange(method, path, body, ANSWER_MAX).await?;
        if !status.is_success() {
            return Err(self.refused(status, &bytes));
        }
        Ok(bytes)
    }

    async fn exchange(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        within: Duration,
    ) -> Result<(StatusCode, Bytes), Failure> {
        let mut stream = self.connect().await?;
        let answer = async move {
            loop {
                let response = self.send(stream, method.clone(), path, body).await?;
                let status = response.status();
                if status == StatusCode::TOO_MANY_REQUESTS {
                    // Somebody asks in a loop under the same name: it is our turn soon.
                    sleep(retry_after(&response)).await;
                    stream = self.connect().await?;
                    continue;
                }
                return Ok((status, self.read(response).await?));
            }
        };
        timeout(within, answer).await.unwrap_or_else(|_| Err(self.silent(within)))
    }

    async fn send(
        &self,
        stream: Box<dyn Stream>,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Response<Incoming>, Failure> {
        let mut request = Request::builder().method(method).uri(path).header(HOST, "sitegate.invalid");
        if let Some(user) = sudo_user() {
            request = request.header(SUDO_HEADER, user);
        }
        if !matches!(self.place, Place::Socket(_)) {
            request = request.header(KEEP_ALIVE_HEADER, "1");
        }
        let bytes = body.map(|body| Bytes::from(body.to_string()));
        if bytes.is_some() {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        let request = request.body(Full::new(bytes.unwrap_or_default()));
        let request = request.map_err(|error| Failure::new(Exit::Usage, error.to_string()))?;
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(|e| self.lost(&e))?;
        // Ends with the connection; what it has to say comes out of the request as well.
        tokio::spawn(async move { connection.await.ok() });
        sender.send_request(request).await.map_err(|error| self.lost(&error))
    }

    async fn read(&self, response: Response<Incoming>) -> Result<Bytes, Failure> {
        let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect().await;
        let body = body.map_err(|error| {
            Failure::new(Exit::Unreachable, format!("{} broke off its answer: {error}", self.name()))
        })?;
        Ok(body.to_bytes())
    }

    async fn connect(&self) -> Result<Box<dyn Stream>, Failure> {
        match &self.place {
            Place::Socket(path) => {
                let stream = UnixStream::connect(path).await.map_err(|error| not_connected(path, &error))?;
                Ok(Box::new(stream))
            }
            Place::Here(path, directory) => match UnixStream::connect(path).await {
                Ok(stream) => Ok(Box::new(stream)),
                Err(error) => match call_other_node(directory, &error, &self.resolver).await {
                    Some(Ok(stream)) => Ok(Box::new(stream)),
                    Some(Err(why)) => Err(Failure::new(
                        Exit::Unreachable,
                        format!(
                            "cannot connect to {}: {error}; nor does sitegated answer at an address of this site: {why}",
                            path.display()
                        ),
                    )
                    .hint(
                        "see whether sitegated runs (where Pacemaker runs it, crm_mon says on which node), or ask another member with \
                         --member",
                    )),
                    None => Err(not_connected(path, &error)),
                },
            },
            Place::Member(address, credentials) => {
                let stream = call(&self.resolver, address, credentials.client_to_any(Service::Api), CONNECT_MAX).await;
                Ok(Box::new(stream.map_err(|error| not_connected_tls(address, &error))?))
            }
        }
    }

    /// Who is asked, for messages.
    fn name(&self) -> String {
        match &self.place {
            Place::Socket(path) | Place::Here(path, _) => format!("the member at {}", path.display()),
            Place::Member(address, _) => format!("the member at {address}"),
        }
    }

    fn silent(&self, after: Duration) -> Failure {
        let text = format!("{} does not answer within {} s", self.name(), after.as_secs());
        Failure::new(Exit::Unreachable, text).hint("ask another member with --member")
    }

    fn lost(&self, error: &hyper::Error) -> Failure {
        // In TLS 1.3 a certificate is refused after the handshake, with the first answer.
        if let Some(alert) = io_error_of(error).filter(|error| is_tls(error)) {
            let text = format!("{} ended the connection: {}", self.name(), explain(alert));
            return Failure::new(Exit::Forbidden, text).hint(OTHER_PKI);
        }
        let text = format!("{} closed the connection: {}", self.name(), with_causes(error));
        Failure::new(Exit::Unreachable, text).hint("check its log, or ask another member with --member")
    }

    fn nonsense(&self, error: &serde_json::Error) -> Failure {
        let text = format!("{} gave an answer that is not JSON: {error}", self.name());
        Failure::new(Exit::Failed, text).hint("check that it is a sitegate daemon of this version")
    }

    fn refused(&self, status: StatusCode, body: &[u8]) -> Failure {
        let exit = match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Exit::Forbidden,
            StatusCode::UNPROCESSABLE_ENTITY => Exit::Configuration,
            _ => Exit::Refused,
        };
        match serde_json::from_slice::<types::Failure>(body) {
            Ok(types::Failure { error, hint }) if error.starts_with("error: ") => {
                let hint = hint.map(|hint| format!("\n\nhint: {hint}")).unwrap_or_default();
                Failure::rendered(exit, format!("{}{hint}", error.trim_end()))
            }
            Ok(types::Failure { error, hint }) if status == StatusCode::NOT_FOUND => {
                Failure::new(exit, error).maybe_hint(hint).with_code(NOT_FOUND.to_owned())
            }
            Ok(types::Failure { error, hint }) => Failure::new(exit, error).maybe_hint(hint),
            Err(_) => Failure::new(exit, format!("{} answered {status}", self.name())),
        }
    }
}

fn retry_after(response: &Response<Incoming>) -> Duration {
    let seconds = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
    Duration::from_secs(seconds.unwrap_or(1))
}

/// What a connection must be able to do.
trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// Calls `sitegated` where it runs, if nobody listens here and the site has several nodes.
async fn call_other_node(
    directory: &Path,
    error: &io::Error,
    resolver: &Resolver,
) -> Option<Result<impl Stream + 'static, String>> {
    if !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) {
        return None;
    }
    let configuration = Configuration::load(directory).ok()?;
    if configuration.me().addresses.len() < 2 {
        return None;
    }
    // Without the site's key this is a question for the member of this host alone.
    Some(WayToSeat::of(&configuration).ok()?.call(resolver).await)
}

fn not_connected(path: &Path, error: &io::Error) -> Failure {
    let (exit, hint) = match error.kind() {
        io::ErrorKind::PermissionDenied => (
            Exit::Forbidden,
            "become root or a member of the socket's group, or use --member with a certificate",
        ),
        _ => (
            Exit::Unreachable,
            "see whether sitegated or sitegate-arbitrator runs here, or ask elsewhere with --socket or --member",
        ),
    };
    Failure::new(exit, format!("cannot connect to {}: {error}", path.display())).hint(hint)
}

fn not_connected_tls(address: &Address, error: &io::Error) -> Failure {
    let text = format!("cannot connect to {address}: {}", explain(error));
    if is_tls(error) {
        Failure::new(Exit::Forbidden, text).hint(OTHER_PKI)
    } else {
        Failure::new(Exit::Unreachable, text)
            .hint("check the address, DNS and the firewall, or ask another member")
    }
}

fn io_error_of(error: &hyper::Error) -> Option<&io::Error> {
    error.source()?.downcast_ref()
}

fn sudo_user() -> Option<String> {
    std::env::var("SUDO_USER").ok().filter(|user| !user.is_empty())
}
