//! The HTTP server on loopback.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::{Router, middleware};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::access::{Token, guard};
use crate::follow::{Follower, Members};
use crate::routes::router;

/// The most open connections; further ones wait. A browser opens about six.
const CONNECTIONS_MAX: usize = 256;
/// How long a connection may be idle, or take to send the head of a request.
const HEAD_WITHIN: Duration = Duration::from_secs(10);
/// The pause after `accept` has failed, as it does without a free file descriptor.
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// Whether the page may give commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Every command is refused.
    ReadOnly,
    /// The page may move, pause and resume a ticket, and put a site on standby or online.
    Operate,
}

/// Why a dashboard did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The port cannot be used.
    #[error("cannot listen on {0}")]
    Listen(SocketAddr, #[source] io::Error),
    /// The system provides no random numbers.
    #[error("cannot generate a token: {0}")]
    Random(getrandom::Error),
    /// No member answers. This is the error of the chosen one.
    #[error(transparent)]
    Member(sitegate_api::Error),
}

/// A dashboard that listens, and has had a first reply from a member. It answers browsers while
/// [`serve`](Self::serve) runs.
pub struct Dashboard {
    listener: TcpListener,
    address: SocketAddr,
    token: Token,
    follower: Follower,
    mode: Mode,
}

impl Dashboard {
    /// Listens on `port` of 127.0.0.1, or on any free port for 0.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(members: Members, port: u16, mode: Mode) -> Result<Self, StartError> {
        let wanted = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let failed = |error| StartError::Listen(wanted, error);
        let listener = TcpListener::bind(wanted).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let token = Token::random().map_err(StartError::Random)?;
        let follower = Follower::start(members).await.map_err(StartError::Member)?;
        Ok(Self { listener, address, token, follower, mode })
    }

    /// The URL of the page. It is a secret, because it contains the token.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}/{}/", self.address, self.token.as_str())
    }

    /// The port on 127.0.0.1.
    #[must_use]
    pub const fn port(&self) -> u16 {
        self.address.port()
    }

    /// Serves until the future is dropped, which also closes all connections.
    pub async fn serve(self) {
        let routes = router(self.follower.subscribe(), self.mode == Mode::Operate);
        let guarded = Router::new()
            .fallback_service(routes)
            .layer(middleware::from_fn_with_state(Arc::new(self.token), guard));
        tokio::join!(self.follower.run(), accept(self.listener, guarded));
    }
}

async fn accept(listener: TcpListener, routes: Router) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= CONNECTIONS_MAX {
            connections.join_next().await;
        }
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_AGAIN_AFTER).await;
            continue;
        };
        // If this fails, replies are only slower.
        let _ = stream.set_nodelay(true);
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(HEAD_WITHIN);
        connections
            .spawn(http.serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes.clone())));
    }
}
