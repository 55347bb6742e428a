//! The pods of one namespace that name a ticket. Their Deployments and StatefulSets are never written to.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, ResourceExt};
use serde_json::json;
use sitegate_backend::drivers::kubernetes::TICKET_KEY;
use sitegate_fence_client::wire::Token;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tracing::info;

use super::hooks::{Outage, Stuck, report_stuck};
use super::revisions::{self, Outdated, Owner};
use super::storage::{Storage, Volume, Waiting};
use super::tenures::{Tenure, Tenures, Tickets};
use super::trouble::{Trouble, request};
use crate::program::Fatal;

/// The annotation from which a pod can take `SITEGATE_TOKEN`.
const TOKEN_KEY: &str = "sitegate.internal/token";
/// How often failed requests are repeated, and waiting pods are compared with their owners.
const REVIEW_EVERY: Duration = Duration::from_secs(3);
/// A short pause: when the API server returns, a ticket may be waiting for its pods.
const WATCH_AGAIN_AFTER: Duration = Duration::from_millis(500);
/// For this long after a lease has begun, only the newest version of a Deployment starts. After that the
/// rollout counts as stuck, and the old version is better than none.
const NEWEST_FIRST_FOR: Duration = Duration::from_secs(60);
/// How long the pods of a lease may take to reach the scheduler, and to be replaced after the lease.
const STUCK_AFTER: Duration = Duration::from_secs(10);
/// For so long after an outage of the API server, the kubelets and the control plane may still be backing
/// off.
const CATCH_UP_FOR: Duration = Duration::from_secs(60);
const REQUESTS_AT_ONCE: usize = 16;

/// The relevant state of a pod that has not finished.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Known {
    uid: String,
    ticket: String,
    is_gated: bool,
    is_deleted: bool,
    token: Option<String>,
    /// Whether a scheduler has placed the pod, or has tried to.
    is_seen: bool,
    owner: Option<Owner>,
    volumes: Vec<Volume>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Ungate(Token),
    Delete,
}

impl Known {
    fn of(pod: &Pod) -> Option<Self> {
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        if matches!(phase, Some("Succeeded" | "Failed")) {
            return None;
        }
        let mut gates = pod.spec.iter().flat_map(|spec| spec.scheduling_gates.iter().flatten());
        let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
        Some(Self {
            uid: pod.uid()?,
            ticket: pod.labels().get(TICKET_KEY)?.clone(),
            is_gated: gates.any(|gate| gate.name == TICKET_KEY),
            is_deleted: pod.metadata.deletion_timestamp.is_some(),
            token: pod.annotations().get(TOKEN_KEY).cloned(),
            is_seen: conditions
                .any(|it| it.type_ == "PodScheduled" && it.reason.as_deref() != Some("SchedulingGated")),
            owner: Owner::of(pod),
            volumes: Volume::all_of(pod),
        })
    }

    /// The action that a pod needs. A gate cannot be put back, so a pod of an ended lease is deleted, and its
    /// owner makes a gated one.
    fn action(&self, tenure: Tenure) -> Option<Action> {
        match (tenure, self.is_gated) {
            (Tenure::Open(token), true) => Some(Action::Ungate(token)),
            (Tenure::Open(token), false) => (self.token != Some(token.to_string())).then_some(Action::Delete),
            (Tenure::Over, false) => Some(Action::Delete),
            (Tenure::Over | Tenure::Unsettled, _) => None,
        }
    }
}

/// The state of one namespace.
#[derive(Default)]
struct Namespace {
    pods: BTreeMap<String, Known>,
    /// The pods of a list that is still being read. Until it is complete, the old ones are the better guess.
    listed: BTreeMap<String, Known>,
    outdated: Outdated,
    /// The token of each open lease, and since when it is known.
    opened: BTreeMap<String, (Token, Instant)>,
    /// The tickets whose lease is over.
    over: BTreeSet<String>,
    /// Since when no pod of a ticket has reached the scheduler, or, if its lease is over, waits for the next
    /// one.
    waiting: BTreeMap<(String, bool), Instant>,
}

pub(super) async fn tend(
    storage: Storage,
    tickets: Arc<Tickets>,
    mut tenures: watch::Receiver<Tenures>,
    mut outage: watch::Receiver<Outage>,
) {
    let Storage { cluster, namespace: name, .. } = storage.clone();
    let (waiting, reviewed) = watch::channel(Waiting::new());
    tokio::spawn(storage.clone().keep_reviewed(reviewed));
    let api = Api::<Pod>::namespaced(cluster.clone(), &name);
    let mut events = pin!(watcher(api.clone(), watcher::Config::default().labels(TICKET_KEY)));
    let mut known = Namespace::default();
    let mut reviews = interval(REVIEW_EVERY);
    reviews.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut watching = Trouble::new("cannot watch pods");
    let mut writing = Trouble::new("cannot update a pod");
    // The pods that were written to since the last review. The watch may not show that yet.
    let mut handled = BTreeSet::new();
    let mut reporting = Trouble::new("cannot tell the seat about pods");
    let mut reported = None;
    loop {
        tokio::select! {
            Some(event) = events.next() => {
                let mut next = Some(event);
                while let Some(event) = watching.note(next.take().transpose().map_err(Fatal::from)).flatten() {
                    known.apply(event);
                    next = events.next().now_or_never().flatten();
                }
                if watching.last.is_some() {
                    sleep(WATCH_AGAIN_AFTER).await;
                }
            }
            Ok(()) = tenures.changed() => handled.clear(),
            Ok(()) = outage.changed() => {}
            _ = reviews.tick() => {
                handled.clear();
                let owners = known.owners();
                known.outdated = writing.note(revisions::review(&cluster, &name, owners).await).unwrap_or_default();
            }
        }
        let mut here = tenures.borrow().clone();
        if let Some(here) = &mut here {
            here.retain(|ticket, _| tickets.get(ticket).is_some_and(|allowed| allowed.contains(&name)));
            known.note(here);
        }
        let volumes = known.waiting_volumes();
        waiting.send_if_modified(|before| std::mem::replace(before, volumes.clone()) != volumes);
        let stuck = known.stuck(*outage.borrow());
        if reported.as_ref() != Some(&stuck) {
            reported = reporting.note(report_stuck(&name, &stuck).map(|()| stuck));
        }
        let Some(here) = here else { continue };
        let action = |(name, pod): (&String, &Known)| {
            let action = known.action(pod, *here.get(&pod.ticket)?)?;
            handled
                .insert(pod.uid.clone())
                .then(|| carry_out(api.clone(), storage.clone(), name.clone(), pod.clone(), action))
        };
        let actions: Vec<_> = known.pods.iter().filter_map(action).collect();
        known.outdated.replaceable.clear();
        for done in stream::iter(actions).buffer_unordered(REQUESTS_AT_ONCE).collect::<Vec<_>>().await {
            writing.note(done);
        }
    }
}

impl Namespace {
    fn apply(&mut self, event: Event<Pod>) {
        match event {
            Event::Init => self.listed.clear(),
            Event::InitApply(pod) => self.listed.extend(Known::of(&pod).map(|known| (pod.name_any(), known))),
            Event::InitDone => self.pods = std::mem::take(&mut self.listed),
            Event::Apply(pod) => drop(match Known::of(&pod) {
                Some(known) => self.pods.insert(pod.name_any(), known),
                None => self.pods.remove(&pod.name_any()),
            }),
            Event::Delete(pod) => drop(self.pods.remove(&pod.name_any())),
        }
    }

    fn note(&mut self, tenures: &BTreeMap<String, Tenure>) {
        self.opened.retain(|ticket, (token, _)| tenures.get(ticket) == Some(&Tenure::Open(*token)));
        self.over =
            tenures.iter().filter(|(_, it)| **it == Tenure::Over).map(|(ticket, _)| ticket.clone()).collect();
        for (ticket, tenure) in tenures {
            if let Tenure::Open(token) = tenure {
                self.opened.entry(ticket.clone()).or_insert_with(|| (*token, Instant::now()));
            }
        }
    }

    fn action(&self, pod: &Known, tenure: Tenure) -> Option<Action> {
        let is_among = |owners: &BTreeSet<Owner>| {
            pod.is_gated && pod.owner.as_ref().is_some_and(|it| owners.contains(it))
        };
        let is_new =
            self.opened.get(&pod.ticket).is_some_and(|(_, since)| since.elapsed() < NEWEST_FIRST_FOR);
        if pod.is_deleted {
            return None;
        }
        if is_among(&self.outdated.replaceable) {
            return Some(Action::Delete);
        }
        pod.action(tenure).filter(|_| !(is_new && is_among(&self.outdated.superseded)))
    }

    /// The owners of the waiting pods. While one of them is a `ReplicaSet`, all of those count: the newest
    /// may have no pod that waits.
    fn owners(&self) -> BTreeSet<&Owner> {
        let owned = || {
            self.pods
                .values()
                .filter(|pod| !pod.is_deleted)
                .filter_map(|pod| Some((pod.is_gated, pod.owner.as_ref()?)))
        };
        let is_set = |owner: &Owner| matches!(owner, Owner::ReplicaSet(_));
        let has_waiting_set = owned().any(|(is_gated, owner)| is_gated && is_set(owner));
        owned()
            .filter(|(is_gated, owner)| *is_gated || (has_waiting_set && is_set(owner)))
            .map(|(_, owner)| owner)
            .collect()
    }

    fn waiting_volumes(&self) -> Waiting {
        let gated = self.pods.values().filter(|pod| pod.is_gated && !pod.is_deleted);
        gated.flat_map(|pod| pod.volumes.iter().map(|it| (pod.ticket.clone(), it.clone()))).collect()
    }

    fn stuck(&mut self, outage: Outage) -> Stuck {
        let is_catching_up = outage.is_some_and(|at| at.elapsed() < CATCH_UP_FOR);
        let mut stuck = Stuck::new();
        for pod in self.pods.values() {
            let is_well = if self.over.contains(&pod.ticket) {
                pod.is_gated && !pod.is_deleted
            } else if self.opened.contains_key(&pod.ticket) && !pod.is_deleted {
                pod.is_seen
            } else {
                continue;
            };
            *stuck.entry(pod.ticket.clone()).or_insert(true) &= !is_well;
        }
        let before = std::mem::take(&mut self.waiting);
        for (ticket, is_stuck) in stuck.iter_mut().filter(|(_, is_stuck)| **is_stuck) {
            let is_over = self.over.contains(ticket);
            let key = (ticket.clone(), is_over);
            let since = before.get(&key).copied().unwrap_or_else(Instant::now);
            self.waiting.insert(key, since);
            *is_stuck = since.elapsed() >= STUCK_AFTER || is_over && is_catching_up;
        }
        stuck
    }
}

/// Opens a pod's gate or deletes the pod. The UID keeps either action from hitting a later pod of the same
/// name.
async fn carry_out(
    api: Api<Pod>,
    storage: Storage,
    name: String,
    pod: Known,
    action: Action,
) -> Result<(), Fatal> {
    let Known { uid, ticket, volumes, .. } = pod;
    match action {
        Action::Ungate(token) => {
            for volume in &volumes {
                storage.admit(&ticket, volume).await?;
            }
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

    #[test]
    fn a_ticket_whose_old_pods_are_not_replaced_is_stuck() {
        let old = Known { ticket: "shop".into(), is_deleted: true, ..Known::default() };
        let mut known = Namespace { pods: [("old".into(), old.clone())].into(), ..Namespace::default() };
        let mut later = |tenure, pods: &[Known]| {
            known.pods.extend(pods.iter().map(|pod| ("new".into(), pod.clone())));
            known.note(&[("shop".into(), tenure)].into());
            let at_first = known.stuck(None).remove("shop");
            known.waiting.values_mut().for_each(|since| *since -= STUCK_AFTER);
            (at_first, known.stuck(None).remove("shop"))
        };
        assert_eq!(later(Tenure::Open(Token(7)), &[]), (None, None));
        assert_eq!(later(Tenure::Over, &[]), (Some(false), Some(true)));
        let new = Known { is_gated: true, is_deleted: false, ..old };
        assert_eq!(later(Tenure::Open(Token(8)), &[new]), (Some(false), Some(true)));
        assert_eq!(later(Tenure::Over, &[]), (Some(false), Some(false)));
    }

    #[test]
    fn after_an_outage_old_pods_get_no_time_but_new_ones_do() {
        let is_stuck = |tenure, is_gated, ago| {
            let pod = Known { ticket: "shop".into(), is_gated, ..Known::default() };
            let mut known = Namespace { pods: [("pod".into(), pod)].into(), ..Namespace::default() };
            known.note(&[("shop".into(), tenure)].into());
            known.stuck(Instant::now().checked_sub(ago))["shop"]
        };
        assert!(is_stuck(Tenure::Over, false, Duration::ZERO));
        assert!(!is_stuck(Tenure::Over, false, CATCH_UP_FOR));
        assert!(!is_stuck(Tenure::Over, true, Duration::ZERO));
        assert!(!is_stuck(Tenure::Open(Token(7)), true, Duration::ZERO));
    }
}
