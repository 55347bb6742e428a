//! The seat's side of a site of several nodes: it answers deputies from the roll and the deadman, and stores
//! the roll.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sitegate_backend::config::Config;
use sitegate_backend::drivers::nodes::Nodes;
use sitegate_backend::{BoxFuture, leases, on_thread};
use sitegate_deadman::State;
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::roll::{Reply, Report, Tenure};
use sitegate_fence_client::wire::{Activity, Name, Now, Reason, Span};
use sitegate_host::causes::with_causes;
use sitegate_host::clock::duration_ns;
use sitegate_sans_io::roll::{NODES_MAX, Roll};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{error, warn};

use crate::backends::nodes::file::RollFiles;
use crate::backends::nodes::{self, NodesBackend};
use crate::daemon::pump::Pump;
use crate::daemon::socket::findings::Findings;

/// How long an answer waits for the disk.
const DURABLE_WITHIN: Duration = Duration::from_secs(2);
/// The pause after a failed write, and between two checks whether the proof is due.
const RETRY_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct SeatRoll {
    roll: Arc<watch::Sender<Roll>>,
    disk: watch::Receiver<Disk>,
}

#[derive(Clone, Debug)]
struct Disk {
    /// The version that is durable.
    version: u64,
    failure: Option<String>,
}

impl SeatRoll {
    /// A roll that cannot be read counts as lost. Needs the daemon's runtime.
    pub(crate) fn open(config: &Config) -> Self {
        let shared = |backend: &NodesBackend| Arc::clone(&backend.0);
        let roll = config.backends.backend().map_or_else(|| NodesBackend::default().0, shared);
        let files = RollFiles::of(config);
        let stored = files.read().unwrap_or_else(|error| {
            error!("the roll of enrolled nodes counts as lost: {}", with_causes(&error));
            None
        });
        let (writer, disk) =
            watch::channel(Disk { version: stored.as_ref().map_or(0, |it| it.version), failure: None });
        roll.send_replace(Roll::open(leases::now(), stored, files.proof()));
        tokio::spawn(keep_stored(roll.subscribe(), files, writer));
        Self { roll, disk }
    }

    pub(crate) fn hear(&self, report: &Report, config: &Config, pump: &Pump) -> BoxFuture<Reply> {
        let is_served = |name: &Name| config.resources.get(name).is_some_and(|it| it.plan.waits_for_nodes());
        if !config.resources.keys().any(is_served) {
            return refuse(
                "no resource in the seat's fenced.toml has a level with driver \"nodes\"".to_owned(),
            );
        }
        let now = leases::now();
        let tenures = tenures(now, config, pump);
        let mut answer = None;
        self.roll.send_modify(|roll| answer = roll.hear(now, report, tenures, is_served));
        match answer {
            Some(answer) => self.once_durable(Reply::Answer(answer)),
            None => refuse(format!("the seat has {NODES_MAX} nodes already")),
        }
    }

    /// Records the lease of `name` on the roll, if the resource runs on nodes and is armed or being fenced.
    pub(crate) fn note_lease(&self, name: &Name, config: &Config, pump: &Pump) {
        if !config.resources.get(name).is_some_and(|it| it.plan.waits_for_nodes()) {
            return;
        }
        let (token, is_inherited) = match pump.view(name).map(|view| view.state) {
            Some(State::Armed { token, .. }) => (token, false),
            Some(State::Fencing { token, reason, .. }) => {
                (token, reason == Reason::not_receipted() || reason.as_str() == "unknown")
            }
            _ => return,
        };
        self.roll.send_if_modified(|roll| roll.note_lease(name, token, is_inherited));
    }

    pub(crate) fn attest(&self, names: Option<&[String]>) -> BoxFuture<Reply> {
        let now = leases::now();
        let mut struck = Vec::new();
        if let Some(why) = objection(&self.roll.borrow(), now, names.unwrap_or_default()) {
            return refuse(why);
        }
        self.roll.send_modify(|roll| {
            struck = roll.attest(
                now,
                |node| names.is_none_or(|names| names.contains(&node.name)),
                names.is_none(),
            );
        });
        let nodes: Vec<String> = struck.into_iter().map(|node| node.name).collect();
        warn!(?nodes, all = names.is_none(), "an operator has attested that silent nodes run nothing");
        self.once_durable(Reply::Attested { nodes })
    }

    fn once_durable(&self, reply: Reply) -> BoxFuture<Reply> {
        let mut disk = self.disk.clone();
        let version = self.roll.borrow().stored().version;
        Box::pin(async move {
            let is_durable = timeout(DURABLE_WITHIN, disk.wait_for(|disk| disk.version >= version)).await;
            if is_durable.is_ok_and(|found| found.is_ok()) {
                return reply;
            }
            let why = disk.borrow().failure.clone();
            Reply::Error {
                why: why.unwrap_or_else(|| "the seat's disk is too slow to store the roll".to_owned()),
            }
        })
    }

    fn trust_silence(&self, config: &Config) {
        let now = leases::now();
        if self.roll.borrow().lapsed(now).is_empty() {
            return;
        }
        for (ticket, _) in
            config.resources.iter().filter(|(_, it)| Nodes::is_silence_trusted(it.plan.drivers()))
        {
            self.roll.send_if_modified(|roll| {
                let nodes = roll.trust_silence(now, ticket);
                for node in &nodes {
                    warn!(%ticket, node = node.name, "a node has been silent for its lease and plan, and counts as fenced");
                }
                !nodes.is_empty()
            });
        }
    }

    /// Reports the obstacles to a receipt of the site.
    pub(crate) fn review(&self, config: &Config, pump: &Pump, findings: &mut Findings) {
        self.trust_silence(config);
        let roll = self.roll.borrow();
        let is_lost = roll.stored().is_lost && config.resources.values().any(|it| it.plan.waits_for_nodes());
        let lost = self.disk.borrow().failure.clone().or_else(|| is_lost.then(|| nodes::LOST.to_owned()));
        let now = leases::now();
        let silence = nodes::silence(&roll, leases::now());
        let is_blocked = |name: &Name| {
            config.resources.get(name).is_some_and(|it| it.plan.depends_on_nodes())
                && roll.is_blocked(now, name)
        };
        let awaiting = |name: &Name| match pump.view(name)?.state {
            State::Fencing { token, .. } if roll.knows_contacts(now) && !roll.is_stopping(now, name) => {
                Some(token)
            }
            _ => None,
        };
        findings.end_where(|kind, name| match kind {
            Kind::NoReceipt => !is_blocked(name),
            Kind::AwaitsNodes => !is_blocked(name) || awaiting(name).is_none(),
            _ => false,
        });
        if is_lost || silence.is_some() || !roll.is_settled(now) {
            for name in config.resources.keys().filter(|name| is_blocked(name)) {
                findings.begin(Kind::NoReceipt, Some(name), None, "the roll is incomplete");
                if let Some(token) = awaiting(name) {
                    findings.restate(
                        Kind::AwaitsNodes,
                        Some(name),
                        Some(token),
                        "all nodes in contact have stopped it",
                    );
                }
            }
        }
        for (kind, why) in [(Kind::RollLost, lost), (Kind::NodeSilent, silence)] {
            match why {
                Some(why) => findings.restate(kind, None, None, &why),
                None => findings.end(&[kind], None),
            };
        }
    }
}

fn refuse(why: String) -> BoxFuture<Reply> {
    Box::pin(async { Reply::Error { why } })
}

/// Why these nodes cannot be attested now.
fn objection(roll: &Roll, now: Now, names: &[String]) -> Option<String> {
    if !roll.knows_contacts(now) {
        return Some(
            "it has just started, and has not heard from every node; try again in a few seconds".into(),
        );
    }
    let silent = roll.silent(now);
    let name = names.iter().find(|name| !silent.iter().any(|node| node.name == **name))?;
    Some(if roll.in_contact(now).any(|node| node.name == *name) {
        format!("{name} is in contact with the seat, so it is not dead")
    } else {
        format!("{name} is not on the roll")
    })
}

/// The leases for the roll. A ticket is open from the beginning of its `start` to the beginning of its `stop`
/// or fence.
fn tenures(now: Now, config: &Config, pump: &Pump) -> BTreeMap<Name, Tenure> {
    let all_at_once =
        (config.resources.len() > config.concurrency.get()).then(|| config.all_fenced_within(None));
    let served = config.resources.iter().filter(|(_, resource)| resource.plan.waits_for_nodes());
    let tenures = served.filter_map(|(name, resource)| {
        let State::Armed { token, deadline, activity, .. } = pump.view(name)?.state else { return None };
        let tenure = Tenure {
            token,
            is_open: matches!(activity, Activity::Starting | Activity::Started),
            left: deadline.remaining(now),
            fence_within: Span::from_nanos(duration_ns(
                all_at_once.unwrap_or_else(|| config.plan_within(&resource.plan)),
            )),
        };
        (!deadline.has_passed(now)).then(|| (name.clone(), tenure))
    });
    tenures.collect()
}

/// Writes each new version, and then its proof. A host without a roll writes nothing.
async fn keep_stored(mut roll: watch::Receiver<Roll>, files: RollFiles, disk: watch::Sender<Disk>) {
    let mut proven = files.proof();
    loop {
        let due = {
            let roll = roll.borrow_and_update();
            let durable = disk.borrow().version;
            let version = roll.stored().version;
            let proves = roll.is_settled(leases::now()) && version > 0 && proven != Some(version);
            (version > durable || proves).then(|| (roll.stored().clone(), version > durable, proves))
        };
        let Some((stored, is_new, proves)) = due else {
            if timeout(RETRY_AFTER, roll.changed()).await.is_ok_and(|changed| changed.is_err()) {
                return;
            }
            continue;
        };
        let files = files.clone();
        let version = stored.version;
        let write = move || {
            is_new.then(|| files.write(&stored)).transpose()?;
            proves.then(|| files.prove(version)).transpose()
        };
        let failure = match on_thread("roll", write) {
            Ok(written) => match written.await {
                Ok(written) => written.err().map(|error| with_causes(&error)),
                Err(error) => Some(error.to_string()),
            },
            Err(error) => Some(error.to_string()),
        };
        match failure {
            None => {
                proven = proves.then_some(version).or(proven);
                disk.send_replace(Disk { version, failure: None });
            }
            Some(why) => {
                disk.send_modify(|disk| disk.failure = Some(format!("cannot store the roll: {why}")));
                sleep(RETRY_AFTER).await;
            }
        }
    }
}
