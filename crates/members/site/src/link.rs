//! The connection to the fence daemon, which is reopened whenever it is lost.

use std::path::Path;
use std::time::Duration;

use sitegate_fence_client::request::Request;
use sitegate_fence_client::status::{ResourceState, Status};
use sitegate_fence_client::wire::Name;
use sitegate_fence_client::{Client, ClientError, Events};
use sitegate_member::site::NoReceipt;
use sitegate_protocol::FenceReason;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::convert::is_arming;

/// The shortest pause between attempts: the fence daemon may be just starting.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// The longest pause between attempts, which bounds how late a returning fence daemon is noticed.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long the fence daemon may take to answer `hello`. A frozen one never does.
const HELLO_WITHIN: Duration = Duration::from_secs(2);
/// How long to wait between questions while an arming is being recorded: about one commit.
const ARMING_PAUSE: Duration = Duration::from_millis(10);

/// A connection, with the status that it began with.
#[derive(Debug)]
pub(super) struct Linked {
    pub(super) client: Client,
    pub(super) events: Events,
    pub(super) status: Status,
}

/// Connects to the fence daemon at `path`, however long that takes.
pub(super) async fn connect(path: &Path, site: &str) -> Linked {
    let mut pause = PAUSE_MIN;
    let mut told: Option<String> = None;
    let mut waits = false;
    loop {
        let failure = match timeout(HELLO_WITHIN, hello(path, site)).await {
            Ok(Ok(linked)) if linked.status.deputy => match linked.client.seat(true).await {
                // The fence daemon restarts in the seat's role, in which its receipts cover the whole
                // cluster.
                Ok(_) | Err(ClientError::Closed) => {
                    if !std::mem::replace(&mut waits, true) {
                        info!("waiting for sitegate-fenced to restart as the active node's fence daemon");
                    }
                    None
                }
                Err(error) => Some(error.to_string()),
            },
            // The fence daemon may have been made a deputy a moment ago, and be waiting for a plan to end.
            Ok(Ok(linked)) if !linked.status.nodes.is_empty() && linked.client.seat(true).await.is_err() => {
                None
            }
            Ok(Ok(linked)) => {
                info!(version = linked.status.version, "connected to the fence daemon");
                return linked;
            }
            Ok(Err(error)) => Some(error.to_string()),
            Err(_elapsed) => Some(format!("sitegate-fenced did not answer within {HELLO_WITHIN:?}")),
        };
        if let Some(failure) = failure.filter(|failure| told.as_ref() != Some(failure)) {
            warn!("{failure}");
            told = Some(failure);
        }
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

async fn hello(path: &Path, site: &str) -> Result<Linked, ClientError> {
    let (client, events, mut status) = Client::connect(path, Name::new(site).ok(), true).await?;
    // An older fence daemon does not know this request, and merely sends more events.
    client.send(&Request::Quiet {}, drop);
    while is_arming(&status) {
        sleep(ARMING_PAUSE).await;
        status = client.status().await?;
    }
    Ok(Linked { client, events, status })
}

/// Fences all that is armed or being fenced, and waits for the receipts.
pub(super) async fn fence_all(socket: &Path) -> Result<(), NoReceipt> {
    /// Shorter than the wait of the member that has asked for this.
    const WITHIN: Duration = Duration::from_secs(35);
    let fencing = async {
        let client = Client::open(socket).await?;
        let mut fences = JoinSet::new();
        for resource in client.status().await?.resources {
            let (ResourceState::Arming { token }
            | ResourceState::Armed { token, .. }
            | ResourceState::Fencing { token, .. }) = resource.state
            else {
                continue;
            };
            let client = client.clone();
            fences.spawn(async move {
                client.fence(resource.name, token, FenceReason::Attested.into()).await.map(drop)
            });
        }
        fences.join_all().await.into_iter().collect::<Result<(), _>>()
    };
    timeout(WITHIN, fencing)
        .await
        .map_err(|_| NoReceipt::TimedOut(WITHIN))?
        .map_err(|error| NoReceipt::FenceDaemon(error.into()))
}
