//! The site's other nodes. Each keeps a request for the store pending, so that a planned move of the seat can
//! hand it over at once.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::deputies::NODES_MAX;

/// How long a request stays pending, because a node that is gone does not close its connection.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// The pending requests, by node name.
type Waiting = BTreeMap<String, oneshot::Sender<Vec<u8>>>;

/// The nodes that wait for the store.
#[derive(Debug, Default)]
pub(crate) struct Successors(watch::Sender<Waiting>);

impl Successors {
    /// The store, if it is handed over to `node` within five seconds.
    pub(crate) async fn ask(&self, node: String) -> Option<Vec<u8>> {
        let (give, given) = oneshot::channel();
        self.0.send_modify(|waiting| {
            if waiting.len() < NODES_MAX || waiting.contains_key(&node) {
                waiting.insert(node, give);
            }
        });
        timeout(ANSWER_WITHIN, given).await.ok()?.ok()
    }

    /// Waits until `node` asks.
    pub(crate) async fn asked_by(&self, node: &str) {
        self.wait_for(|waiting| waiting.get(node).is_some_and(|waiting| !waiting.is_closed())).await;
    }

    /// Sends `node` the store, and waits for its next request, which shows that it has finished with this
    /// one.
    pub(crate) async fn give(&self, node: &str, mut store: Vec<u8>) {
        loop {
            self.asked_by(node).await;
            let mut waiting = None;
            self.0.send_modify(|all| waiting = all.remove(node));
            match waiting.map(|waiting| waiting.send(store)) {
                // The node has just disconnected, and will ask again.
                Some(Err(back)) => store = back,
                _ => break,
            }
        }
        self.wait_for(|waiting| waiting.contains_key(node)).await;
    }

    async fn wait_for(&self, holds: impl FnMut(&Waiting) -> bool) {
        // The channel closes only with `self`.
        let _ = self.0.subscribe().wait_for(holds).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn the_node_that_is_named_gets_the_store_and_is_waited_for() {
        let all = Arc::new(Successors::default());
        let ask = |node: &str| {
            let all = Arc::clone(&all);
            let node = node.to_owned();
            tokio::spawn(async move { all.ask(node).await })
        };
        let other = ask("c");
        let first = ask("b");
        all.asked_by("b").await;
        all.asked_by("c").await;
        let again = ask("b");
        assert_eq!(first.await.unwrap(), None, "one question is enough");
        let giving = timeout(Duration::from_millis(50), all.give("b", vec![7]));
        assert!(giving.await.is_err(), "it has not said that it has it");
        assert_eq!(again.await.unwrap(), Some(vec![7]));
        let giver = Arc::clone(&all);
        let giving = tokio::spawn(async move { giver.give("c", vec![8]).await });
        assert_eq!(other.await.unwrap(), Some(vec![8]));
        let _next = ask("c");
        timeout(Duration::from_secs(10), giving).await.unwrap().unwrap();
    }
}
