//! The seat's hooks, and the controller's answers to them. They run in other containers, so it answers
//! through files in a shared directory.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use k8s_openapi::api::authorization::v1::SelfSubjectAccessReview;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{ListParams, PostParams};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use sitegate_backend::drivers::kubernetes::TICKET_KEY;
use sitegate_host::causes::with_causes;
use sitegate_host::durable::replace_with_mode;
use sitegate_host::modes::PUBLIC_FILE;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::tenures::Tickets;
use super::trouble::{Trouble, request};
use crate::program::{Fatal, NotRunning};

pub(super) const SHARED: &str = "/run/sitegate-controller";
/// The file that lists why each ticket's pods could not start. It is rewritten after each check.
const OBSTACLES: &str = "obstacles.json";
/// The extensions of each namespace's files.
const STUCK: &str = "stuck";
const UNDECLARED: &str = "undeclared";
const LOOK_EVERY: Duration = Duration::from_secs(2);
const VALID_FOR: Duration = Duration::from_secs(7);

/// For each ticket with pods in one namespace, whether all of them are stuck: before the scheduler, or after
/// their lease.
pub(super) type Stuck = BTreeMap<String, bool>;

/// When a request to the API server last failed.
pub(super) type Outage = Option<Instant>;

fn shared(name: &str) -> PathBuf {
    Path::new(SHARED).join(name)
}

fn asked_ticket() -> String {
    std::env::var("SITEGATE_TICKET").unwrap_or_default()
}

pub(super) fn ready() -> Result<(), Fatal> {
    let age = fs::metadata(shared(OBSTACLES))
        .and_then(|file| file.modified())
        .ok()
        .and_then(|at| at.elapsed().ok());
    age.filter(|age| *age < VALID_FOR)
        .ok_or("the controller is down or cannot reach the API server, so no pod could start")?;
    let mut obstacles: BTreeMap<String, String> = serde_json::from_slice(&fs::read(shared(OBSTACLES))?)?;
    let stuck = is_stuck()?
        .then(|| "the old pods are not replaced yet; check their nodes and the control plane".into());
    let obstacle = obstacles.remove(&asked_ticket()).or(reports(UNDECLARED)?.pop()).or(stuck);
    obstacle.map_or(Ok(()), |why| Err(format!("no pod could start: {why}").into()))
}

/// The `status` hook. Without a token, the fence daemon is looking for a resource that runs without its
/// ticket, and nothing runs at the seat.
pub(super) fn status() -> Result<(), Fatal> {
    if std::env::var("SITEGATE_TOKEN").ok().is_none_or(|token| token == "0") {
        return Err(NotRunning("this site does not hold the ticket").into());
    }
    if is_stuck()? {
        let why = "its pods stay gated or unscheduled; check the controller's log, the API server and the scheduler";
        return Err(NotRunning(why).into());
    }
    Ok(())
}

/// Whether the ticket's pods are stuck in every namespace in which it has any.
fn is_stuck() -> Result<bool, Fatal> {
    Ok(reports(STUCK)?.into_iter().min() == Some(true))
}

/// What the namespaces' files with this `extension` say about the ticket.
fn reports<T: DeserializeOwned>(extension: &str) -> Result<Vec<T>, Fatal> {
    let files = fs::read_dir(SHARED)?
        .flatten()
        .map(|entry| entry.path())
        .filter(|it| it.extension() == Some(extension.as_ref()));
    let read = |file: PathBuf| {
        serde_json::from_slice::<BTreeMap<String, T>>(&fs::read(file).ok()?).ok()?.remove(&asked_ticket())
    };
    Ok(files.filter_map(read).collect())
}

pub(super) fn report_stuck(namespace: &str, stuck: &Stuck) -> Result<(), Fatal> {
    report(&format!("{namespace}.{STUCK}"), stuck)
}

/// Records, by ticket, why a volume keeps one of its pods gated.
pub(super) fn report_undeclared(namespace: &str, obstacles: &BTreeMap<String, String>) -> Result<(), Fatal> {
    report(&format!("{namespace}.{UNDECLARED}"), obstacles)
}

fn report(file: &str, by_ticket: &impl Serialize) -> Result<(), Fatal> {
    Ok(replace_with_mode(&shared(file), &serde_json::to_vec(by_ticket)?, PUBLIC_FILE)?)
}

pub(super) async fn keep_ready(cluster: &kube::Client, tickets: &Tickets, outage: watch::Sender<Outage>) {
    let mut trouble = Trouble::new("cannot tell the seat whether pods could start");
    loop {
        let mut broken = BTreeMap::new();
        for namespace in tickets.values().flatten().collect::<BTreeSet<_>>() {
            broken
                .extend(probe(cluster, namespace).await.err().map(|error| (namespace, with_causes(&*error))));
        }
        if !broken.is_empty() {
            outage.send_replace(Some(Instant::now()));
        }
        let obstacles: BTreeMap<&String, &String> = tickets
            .iter()
            .filter_map(|(ticket, its)| Some((ticket, its.iter().find_map(|it| broken.get(it))?)))
            .collect();
        trouble.note(report(OBSTACLES, &obstacles));
        sleep(LOOK_EVERY).await;
    }
}

/// Tests the API server with a list without a version, which needs etcd's quorum. Asking for the server's own
/// version would not.
async fn probe(cluster: &kube::Client, namespace: &str) -> Result<(), Fatal> {
    let pods = Api::<Pod>::namespaced(cluster.clone(), namespace);
    request(pods.list_metadata(&ListParams::default().labels(TICKET_KEY).limit(1))).await?;
    let review: SelfSubjectAccessReview = serde_json::from_value(json!({
        "metadata": {}, "spec": { "resourceAttributes": { "namespace": namespace, "verb": "patch", "resource": "pods" } },
    }))?;
    let answer = request(Api::all(cluster.clone()).create(&PostParams::default(), &review)).await?;
    let allowed = answer.status.filter(|status| status.allowed);
    allowed.map(drop).ok_or_else(|| format!("the controller may not change pods in {namespace}").into())
}
