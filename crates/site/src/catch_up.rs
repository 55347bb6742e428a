//! Asks the fence daemon to let replicas catch up. A move and the stop that follows it share one run.

use std::collections::BTreeMap;
use std::time::Duration;

use sitegate_fence_client::Client;
use sitegate_fence_client::site::Request;
use sitegate_protocol::{TicketName, Token};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// For how long a replica counts as caught up.
const FRESH_FOR: Duration = Duration::from_secs(5);

/// When a run has ended, and why it has failed.
type Ended = Option<(Instant, Option<String>)>;

/// The last run of each replica.
#[derive(Debug, Default)]
pub(super) struct CatchUps(BTreeMap<TicketName, (Token, watch::Receiver<Ended>)>);

impl CatchUps {
    /// Ends when the replica has caught up, or else with why it has not `within` that time.
    pub(super) fn join(
        &mut self,
        (ticket, token): (&TicketName, Token),
        within: Duration,
        client: &Client,
    ) -> impl Future<Output = Option<String>> + use<> {
        let counts = |(of, run): &&(Token, watch::Receiver<Ended>)| {
            *of == token
                && run
                    .borrow()
                    .as_ref()
                    .is_none_or(|(at, failure)| failure.is_none() && at.elapsed() < FRESH_FOR)
        };
        let mut run = self.0.get(ticket).filter(counts).map_or_else(
            || {
                let within_ms = within.as_millis().try_into().unwrap_or(u64::MAX);
                let reply = client.run(Request::CatchUp { resource: ticket.clone(), token, within_ms });
                let (ended, run) = watch::channel(None);
                tokio::spawn(async move {
                    // The fence daemon is of an older release, or the resource no longer runs.
                    let failure = reply.await.unwrap_or_default();
                    ended.send_replace(Some((Instant::now(), failure)));
                });
                run
            },
            |(_, run)| run.clone(),
        );
        self.0.insert(ticket.clone(), (token, run.clone()));
        async move {
            let ended = async { run.wait_for(Option::is_some).await.ok()?.clone()?.1 };
            timeout(within, ended)
                .await
                .unwrap_or_else(|_| Some(format!("it took longer than {} s", within.as_secs())))
        }
    }
}
