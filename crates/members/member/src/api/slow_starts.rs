//! Stores how long a slow service took to start, so that every member's forecast includes it.

use std::sync::Arc;
use std::time::Duration;

use sitegate_protocol::{Change, Command, Date, OnlyIf, SLOW_START};

use super::state::Api;

/// A quicker start is not worth a vote.
const SLOW_FROM: Duration = Duration::from_secs(10);
/// With more tickets, starts are slow because they wait for each other, and the votes would add to that.
const TICKETS_MAX: usize = 256;

/// Runs until the daemon ends. A write that fails is not repeated.
pub(crate) async fn record_slow_starts(api: Arc<Api>) {
    let mut changes = api.shared.measured_starts.subscribe();
    while changes.wait_for(|it| !it.is_empty()).await.is_ok() {
        let measured = api.shared.measured_starts.send_replace([].into());
        let Some(snapshot) = api.handle.latest() else { continue };
        let me = snapshot.view.me;
        for (name, took) in measured.into_iter().filter(|_| snapshot.tickets.len() <= TICKETS_MAX) {
            let value = (took >= SLOW_FROM).then(|| took.as_millis().div_ceil(1000).to_string());
            let stored = snapshot.ticket(&name).and_then(|it| it.attributes_at(me)?.of.get(SLOW_START));
            if stored.map(|it| &it.value) != value.as_ref() {
                let at = Date(sitegate_host::clock::unix_ms());
                let change = Change { name: SLOW_START.to_owned(), value, at, only_if: OnlyIf::default() };
                drop(api.ask_once(Command::Attribute(name, me, change)).await);
            }
        }
    }
}
