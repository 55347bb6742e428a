//! Feeds the problems to [`Incidents`], and publishes the messages that are due.

use std::collections::BTreeMap;

use serde_json::Value;
use sitegate_assess::{Incidents, Level};
use sitegate_config::Notified;
use sitegate_host::clock::unix_ms;
use sitegate_protocol::StandingView;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::api::state::{Api, Observed};
use crate::event_loop::now;
use crate::events::{Saved, alarm, page_id};
use crate::problems::ASSESS_EVERY;

/// Runs until the daemon ends. The `inherited` incidents count unless later ones have been saved.
pub(super) async fn follow_incidents(api: &Api, inherited: Incidents) {
    let saved = Saved::new(&api.shared.configuration.get().local.state_dir, "incidents");
    let incidents = saved.load().await.unwrap_or(inherited);
    let (state, mut changes) = watch::channel(Value::Null);
    // A disk that hangs must not delay the page about it.
    let keep_saved = async {
        while changes.changed().await.is_ok() {
            let state = changes.borrow_and_update().clone();
            saved.sync(state).await;
        }
    };
    tokio::join!(page(api, incidents, state), keep_saved);
}

async fn page(api: &Api, mut incidents: Incidents, state: watch::Sender<Value>) {
    let events = &api.shared.events;
    let mut current = api.shared.problems.subscribe();
    // Judging visits all tickets, so the result is kept until something changes.
    let (mut judged, mut groups) = (None, BTreeMap::new());
    loop {
        let problems = current.borrow_and_update().clone();
        let is_wanted = api.shared.configuration.get().local.notify.events == Notified::Incidents;
        let shared = api.monitor.share(incidents.ledger());
        if is_wanted
            && let (Some(problems), Some(snapshot), Some(outlook)) =
                (problems, api.handle.latest(), api.monitor.outlook())
        {
            let key =
                Some((snapshot.position, snapshot.view.standing == StandingView::Voting, outlook.generation));
            if std::mem::replace(&mut judged, key) != key {
                groups = outlook.unhealthy_groups(&snapshot);
            }
            let observed = Observed { snapshot, now: now() };
            let findings = outlook.findings(&groups, &problems);
            let notices = incidents.update(&findings, &shared, observed.now.boot.0 / 1_000_000);
            let impact = notices.first().and_then(|_| api.impact(&observed, &problems));
            events.publish(
                notices.into_iter().map(|it| alarm(it, &problems, impact.as_ref(), unix_ms())).collect(),
            );
            events.outage.send_replace(incidents.outage().map(|key| page_id(Level::Critical, key)));
            api.monitor.share(incidents.ledger());
            let new = serde_json::to_value(&incidents).expect("incidents have nothing that JSON cannot hold");
            if *state.borrow() != new {
                state.send_replace(new);
            }
        }
        tokio::select! {
            changed = current.changed() => if changed.is_err() { return },
            () = sleep(ASSESS_EVERY), if is_wanted && !incidents.is_idle() => {}
            // A reload may have changed `events`.
            () = events.retry.notified() => {}
        }
    }
}
