//! Tells an agent's threads when their tickets may have changed, so that they need not poll the member.

use std::thread::JoinHandle;
use std::time::Duration;

use sitegate_api::{Client, StatusQuery, WatchQuery};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::debug;

use crate::error::Result;
use crate::pair::Pair;
use crate::service;

/// The interval of the signals while there is no watch.
const POLL_EVERY: Duration = Duration::from_millis(100);
const WATCH_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Signals that a ticket may have changed.
pub(crate) type Changes = watch::Receiver<()>;

/// Starts the thread that signals changes, and never ends. All pairs share one watch, because the member limits them.
pub(crate) fn spawn(pairs: &[&Pair]) -> Result<Option<(Changes, JoinHandle<()>)>> {
    let Some(socket) = pairs.first().map(|pair| pair.socket.clone()) else { return Ok(None) };
    let tickets = Vec::from_iter(pairs.iter().map(|pair| pair.ticket.clone()));
    let query = WatchQuery { ticket: StatusQuery::matching(&tickets).ticket, position: None };
    let (signal, changes) = watch::channel(());
    let thread =
        service::thread(async move || keep_signalling(&Client::unix(socket), &query, &signal).await)?;
    Ok(Some((changes, thread)))
}

async fn keep_signalling(client: &Client, query: &WatchQuery, signal: &watch::Sender<()>) {
    loop {
        if let Err(error) = follow(client, query, signal).await {
            debug!("cannot watch the tickets: {error}");
        }
        let ended = Instant::now();
        while ended.elapsed() < WATCH_AGAIN_AFTER {
            signal.send_replace(());
            sleep(POLL_EVERY).await;
        }
    }
}

async fn follow(client: &Client, query: &WatchQuery, signal: &watch::Sender<()>) -> Result<()> {
    let mut lines = client.watch(query).await?;
    while lines.next_bytes().await?.is_some() {
        signal.send_replace(());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn without_a_watch_the_signals_keep_coming() {
        let (signal, mut changes) = watch::channel(());
        let (client, query) = (Client::unix("/nowhere/api.sock"), WatchQuery::default());
        let receive = async {
            for _ in 0..3 {
                changes.changed().await.unwrap();
            }
        };
        tokio::select! {
            () = keep_signalling(&client, &query, &signal) => unreachable!(),
            () = receive => {}
        }
    }
}
