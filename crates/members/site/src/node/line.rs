//! The connection to the seat, with the certificate for the site's deputies.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::Request;
use hyper::body::Bytes;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{CONTENT_TYPE, HOST};
use hyper_util::rt::TokioIo;
use sitegate_api::{MEMBER_DNS_NAME, ROLL_PATH};
use sitegate_fence_client::request::REPLY_BYTES_MAX;
use sitegate_fence_client::roll::Report;
use sitegate_fence_client::wire::Name;
use sitegate_host::clock::boot_id;
use sitegate_host::diagnostic::{ConfigError, Diagnostic};
use sitegate_member::net::Resolver;
use sitegate_member::tls::{Credentials, Principal};
use tokio::time::timeout;

use super::config::NodeConfig;
use super::error::NodeError;
use crate::roll::{SeatAnswer, twins};
use crate::seat::{ADDRESSES_FILE, WayToSeat};

/// If an open connection takes longer to answer, it is replaced.
const ANSWER_WITHIN: Duration = Duration::from_millis(2500);

pub(super) struct Line {
    directory: PathBuf,
    site: Name,
    /// Identifies this boot and fence daemon. It is the same for all deputies that run with them.
    instance: u64,
    way: WayToSeat,
    resolver: Resolver,
    connection: Option<SendRequest<Full<Bytes>>>,
}

impl Line {
    pub(super) fn new(directory: &Path, config: &NodeConfig) -> Result<Self, ConfigError> {
        let (site, way) = way(config)?;
        let resolver = Resolver::for_daemon(config.state_dir.join(ADDRESSES_FILE));
        let mut hasher = DefaultHasher::new();
        (boot_id().ok(), std::path::absolute(&config.fence_socket).ok()).hash(&mut hasher);
        Ok(Self {
            directory: directory.to_owned(),
            site,
            instance: hasher.finish(),
            way,
            resolver,
            connection: None,
        })
    }

    pub(super) fn site(&self) -> Name {
        self.site.clone()
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Uses the addresses and certificates of `config` from the next question on.
    pub(super) fn follow(&mut self, config: &NodeConfig) -> Result<(), ConfigError> {
        self.way = way(config)?.1;
        self.connection = None;
        Ok(())
    }

    /// A question that fails or is cancelled takes its connection with it, so no answer is ever taken for
    /// that of another.
    pub(super) async fn ask(&mut self, report: &Report) -> Result<SeatAnswer, NodeError> {
        let mut connection = match self.connection.take().filter(|open| !open.is_closed()) {
            Some(open) => open,
            None => self.connect().await?,
        };
        let body = serde_json::to_vec(report).map_err(NodeError::seat)?;
        let request =
            Request::post(ROLL_PATH).header(HOST, MEMBER_DNS_NAME).header(CONTENT_TYPE, "application/json");
        let request = request.header(twins::HEADER, self.instance);
        let exchange = async {
            connection.ready().await?;
            let response = connection.send_request(request.body(Full::new(body.into()))?).await?;
            let code = response.status();
            let body = Limited::new(response.into_body(), REPLY_BYTES_MAX).collect().await?;
            Ok((code, body.to_bytes()))
        };
        let answered =
            timeout(ANSWER_WITHIN, exchange).await.map_err(|_| NodeError::TimedOut(ANSWER_WITHIN))?;
        let (code, body) = answered.map_err(NodeError::Seat)?;
        self.connection = Some(connection);
        if !code.is_success() {
            return Err(NodeError::Refused { code, body: String::from_utf8_lossy(&body).trim().to_owned() });
        }
        serde_json::from_slice(&body).map_err(NodeError::seat)
    }

    async fn connect(&mut self) -> Result<SendRequest<Full<Bytes>>, NodeError> {
        // Certificates and addresses may have been replaced. If the files are invalid now, the old ones stay
        // in use.
        if let Ok((_, way)) = NodeConfig::load(&self.directory).and_then(|config| way(&config)) {
            self.way = way;
        }
        let stream = self.way.call(&self.resolver).await.map_err(NodeError::seat)?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(NodeError::seat)?;
        tokio::spawn(connection);
        Ok(sender)
    }
}

fn way(config: &NodeConfig) -> Result<(Name, WayToSeat), ConfigError> {
    let credentials = Credentials::load(&config.tls)?;
    let principal = credentials.subject().principal.clone();
    match (Name::new(principal.name()), &principal) {
        (Ok(name), Principal::Deputy(site)) => {
            Ok((name, WayToSeat::new(site, config.seat.clone(), credentials)))
        }
        _ => Err(Diagnostic::of_file(&config.tls.cert, format!("this is the certificate of {principal}"))
            .hint("issue one for the nodes with `sitegate pki issue --deputy SITE`")
            .into()),
    }
}
