//! The pods of one namespace that name a ticket. Only pods are written to, never what has created them.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, ResourceExt};
use serde_json::json;
use sitegate_backend::drivers::kubernetes::TICKET_KEY;
use sitegate_fence_client::wire::Token;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, sleep};
use tracing::info;

use super::tenures::{Tenure, Tenures, Tickets};
use super::trouble::{Trouble, request};
use crate::program::Fatal;

/// The annotation from which a pod can take `SITEGATE_TOKEN`.
const TOKEN_KEY: &str = "sitegate.internal/token";
/// How often failed requests are repeated, and waiting pods are compared with their StatefulSets.
const REVIEW_EVERY: Duration = Duration::from_secs(3);
/// A short pause: when the API server returns, a ticket may be waiting for its pods.
const WATCH_AGAIN_AFTER: Duration = Duration::from_millis(500);
const REQUESTS_AT_ONCE: usize = 16;

/// What matters of a pod that has neither finished nor been deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Known {
    uid: String,
    ticket: String,
    is_gated: bool,
    token: Option<String>,
    /// Its StatefulSet, and the revision that it was made from.
    revision: Option<(String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Ungate(Token),
    Delete,
}

impl Known {
    fn of(pod: &Pod) -> Option<Self> {
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        if pod.metadata.deletion_timestamp.is_some() || matches!(phase, Some("Succeeded" | "Failed")) {
            return None;
        }
        let mut gates = pod.spec.iter().flat_map(|spec| spec.scheduling_gates.iter().flatten());
        let set = pod.owner_references().iter().find(|owner| owner.kind == "StatefulSet");
        Some(Self {
            uid: pod.uid()?,
            ticket: pod.labels().get(TICKET_KEY)?.clone(),
            is_gated: gates.any(|gate| gate.name == TICKET_KEY),
            token: pod.annotations().get(TOKEN_KEY).cloned(),
            revision: set
                .map(|set| set.name.clone())
                .zip(pod.labels().get("controller-revision-hash").cloned()),
        })
    }

    /// A gate cannot be put back, so a pod of an ended tenure is deleted, and its owner makes a gated one.
    fn action(&self, tenure: Tenure) -> Option<Action> {
        match (tenure, self.is_gated) {
            (Tenure::Open(token), true) => Some(Action::Ungate(token)),
            (Tenure::Open(token), false) => (self.token != Some(token.to_string())).then_some(Action::Delete),
            (Tenure::Over, false) => Some(Action::Delete),
            (Tenure::Over | Tenure::Unsettled, _) => None,
        }
    }
}

pub(super) async fn tend(
    cluster: kube::Client,
    namespace: String,
    tickets: Arc<Tickets>,
    mut tenures: watch::Receiver<Tenures>,
) {
    let (api, sets) =
        (Api::<Pod>::namespaced(cluster.clone(), &namespace), Api::namespaced(cluster, &namespace));
    let mut events = pin!(watcher(api.clone(), watcher::Config::default().labels(TICKET_KEY)));
    let (mut pods, mut reviews) = (BTreeMap::<String, Known>::new(), interval(REVIEW_EVERY));
    reviews.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut watching, mut writing) =
        (Trouble::new("cannot watch pods"), Trouble::new("cannot update a pod"));
    // The pods that were written to since the last review. The watch may not show that yet.
    let mut handled = BTreeSet::new();
    loop {
        let mut outdated = BTreeSet::new();
        tokio::select! {
            Some(event) = events.next() => {
                let mut next = Some(event);
                while let Some(event) = watching.note(next.take().transpose().map_err(Fatal::from)).flatten() {
                    apply(&mut pods, event);
                    next = events.next().now_or_never().flatten();
                }
                if watching.last.is_some() {
                    sleep(WATCH_AGAIN_AFTER).await;
                }
            }
            Ok(()) = tenures.changed() => handled.clear(),
            _ = reviews.tick() => {
                handled.clear();
                outdated = writing.note(find_outdated(&sets, &pods).await).unwrap_or_default();
            }
        }
        let action = |(name, pod): (&String, &Known)| {
            tickets.get(&pod.ticket).filter(|allowed| allowed.contains(&namespace))?;
            let tenure = *tenures.borrow().as_ref()?.get(&pod.ticket)?;
            let action = pod.action(tenure).or_else(|| outdated.contains(name).then_some(Action::Delete))?;
            handled
                .insert(pod.uid.clone())
                .then(|| carry_out(api.clone(), name.clone(), pod.uid.clone(), action))
        };
        let actions: Vec<_> = pods.iter().filter_map(action).collect();
        for done in stream::iter(actions).buffer_unordered(REQUESTS_AT_ONCE).collect::<Vec<_>>().await {
            writing.note(done);
        }
    }
}

fn apply(pods: &mut BTreeMap<String, Known>, event: Event<Pod>) {
    match event {
        Event::Init => pods.clear(),
        Event::Apply(pod) | Event::InitApply(pod) => drop(match Known::of(&pod) {
            Some(known) => pods.insert(pod.name_any(), known),
            None => pods.remove(&pod.name_any()),
        }),
        Event::Delete(pod) => drop(pods.remove(&pod.name_any())),
        Event::InitDone => {}
    }
}

/// A StatefulSet replaces a pod only once that is ready, which a gated one never is. Left alone, its old version would start at a failover.
async fn find_outdated(
    sets: &Api<StatefulSet>,
    pods: &BTreeMap<String, Known>,
) -> Result<BTreeSet<String>, Fatal> {
    let (mut newest, mut outdated) = (BTreeMap::new(), BTreeSet::new());
    for (name, pod) in pods.iter().filter(|(_, pod)| pod.is_gated) {
        let Some((set, revision)) = &pod.revision else { continue };
        if !newest.contains_key(set) {
            newest.insert(set, request(sets.get_opt(set)).await?.and_then(rolled_out_revision));
        }
        outdated.extend(newest[set].as_ref().filter(|newest| *newest != revision).map(|_| name.clone()));
    }
    Ok(outdated)
}

/// The revision that all pods of `set` are to have, unless its owner stages the rollout.
fn rolled_out_revision(set: StatefulSet) -> Option<String> {
    let strategy = set.spec?.update_strategy?;
    let is_staged = strategy.rolling_update.and_then(|update| update.partition).is_none_or(|first| first > 0);
    set.status?.update_revision.filter(|_| !is_staged)
}

/// The UID keeps either from hitting a later pod of the same name.
async fn carry_out(api: Api<Pod>, name: String, uid: String, action: Action) -> Result<(), Fatal> {
    match action {
        Action::Ungate(token) => {
            let patch = json!({
                "metadata": { "uid": uid, "annotations": { TOKEN_KEY: token.to_string() } },
                "spec": { "schedulingGates": [{ "name": TICKET_KEY, "$patch": "delete" }] },
            });
            request(api.patch(&name, &PatchParams::default(), &Patch::Strategic(patch))).await?;
            info!(pod = name, %token, "removed the scheduling gate");
        }
        Action::Delete => {
            let preconditions = Preconditions { uid: Some(uid), resource_version: None };
            request(api.delete(&name, &DeleteParams::default().preconditions(preconditions))).await?;
            info!(pod = name, "deleted a pod of an ended tenure or an old revision");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_runs_under_one_token_and_waits_while_nothing_is_settled() {
        let pod = |is_gated, token: Option<&str>| Known {
            is_gated,
            token: token.map(Into::into),
            ..Known::default()
        };
        let actions =
            |pod: Known| [Tenure::Open(Token(7)), Tenure::Over, Tenure::Unsettled].map(|it| pod.action(it));
        assert_eq!(actions(pod(true, None)), [Some(Action::Ungate(Token(7))), None, None]);
        assert_eq!(actions(pod(false, Some("7"))), [None, Some(Action::Delete), None]);
        for token in [Some("6"), None] {
            assert_eq!(actions(pod(false, token)), [Some(Action::Delete), Some(Action::Delete), None]);
        }
    }
}
