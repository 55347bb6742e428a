//! The nodes of a site's cluster. One runs `sitegated`, and on each of the others a deputy polls it for the
//! deadlines.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use sitegate_api::{NodeStatus, Successor};
use sitegate_fence_client::wire::Name;
use sitegate_sans_io::active::successor;
use tokio::sync::Notify;

/// The header in which a deputy reports its [`Fitness`](sitegate_sans_io::active::Fitness), as a number.
pub(crate) const FITNESS_HEADER: &str = "sitegate-fitness";
/// The header in which a deputy names a plan of the active node that it lacks.
pub(crate) const LACKING_HEADER: &str = "sitegate-lacks";
/// A command gives a new plan to one node after the other. A lack that lasts longer than this is a problem.
const LACKING_AFTER: Duration = Duration::from_secs(10);
/// The most node names that are tracked: more than any cluster has.
pub(super) const NODES_MAX: usize = 64;
/// A deputy that has not polled for this long counts as silent. It polls at least once a second.
const SILENT_AFTER: Duration = Duration::from_secs(5);

/// The deputies that have polled this process.
#[derive(Debug)]
pub(crate) struct Deputies {
    since: Instant,
    asked: Mutex<BTreeMap<String, Asked>>,
    /// For each node that lacks a plan: that plan, and since when it has lacked any.
    lacking: Mutex<BTreeMap<String, (Name, Instant)>>,
    plans_changed: Notify,
}

/// How a deputy's fence plans compare with those of the active node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PlanReport {
    /// A digest of the active node's plans that the deputy compared its own with.
    pub(crate) compared_with: u64,
    /// The most by which one of the deputy's plans is longer.
    pub(crate) excess: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Asked {
    at: Instant,
    in_step: bool,
    plans: Option<PlanReport>,
    /// `None` unless the deputy takes part in choosing the active node.
    fitness: Option<u8>,
}

impl Default for Deputies {
    fn default() -> Self {
        Self {
            since: Instant::now(),
            asked: Mutex::default(),
            lacking: Mutex::default(),
            plans_changed: Notify::new(),
        }
    }
}

impl Deputies {
    /// Records a poll of the deputy on `node`, and whether its fence daemon has the deadlines of the last
    /// reply.
    pub(crate) fn ask(&self, node: &str, in_step: bool, plans: Option<PlanReport>, fitness: Option<u8>) {
        let Ok(mut asked) = self.asked.lock() else { return };
        if asked.len() < NODES_MAX || asked.contains_key(node) {
            let before = asked.get(node).and_then(|before| before.plans);
            let plans = plans.or(before);
            asked.insert(node.to_owned(), Asked { at: Instant::now(), in_step, plans, fitness });
            if plans != before {
                self.plans_changed.notify_one();
            }
        }
    }

    /// Records a `plan` that the deputy on `node` lacks, or that it lacks none.
    pub(crate) fn note_lacking(&self, node: &str, plan: Option<Name>) {
        let Ok(mut lacking) = self.lacking.lock() else { return };
        let since = lacking.remove(node).map_or_else(Instant::now, |(_, since)| since);
        if let Some(plan) = plan.filter(|_| lacking.len() < NODES_MAX) {
            lacking.insert(node.to_owned(), (plan, since));
        }
    }

    /// A ticket and a warning for each of `nodes` that is up, and has lacked the ticket's plan for a while.
    pub(crate) fn without_plans(&self, site: &str, nodes: &[NodeStatus]) -> Vec<(Name, String)> {
        let Ok(lacking) = self.lacking.lock() else { return Vec::new() };
        let warning = |node: &NodeStatus| {
            let (ticket, _) = lacking.get(&node.name).filter(|(_, since)| since.elapsed() > LACKING_AFTER)?;
            let text = format!(
                "the node {} of {site} has no fence plan in force for {ticket}, so it cannot keep that deadline: repeat the command \
                 that has set {ticket} up, or copy fenced.toml there and run `sitegate reload`",
                node.name
            );
            Some((ticket.clone(), text))
        };
        nodes.iter().filter(|node| !node.seat && !node.silent).filter_map(warning).collect()
    }

    /// The fence plans that the deputy on `node` has last reported.
    pub(crate) fn plans(&self, node: &str) -> Option<PlanReport> {
        self.asked.lock().ok()?.get(node)?.plans
    }

    /// Waits until a deputy reports something new of its fence plans. Safe to cancel.
    pub(crate) async fn plans_changed(&self) {
        self.plans_changed.notified().await;
    }

    /// The one of `nodes` that could take the active role from `here` as `wanted`.
    pub(crate) fn successor(&self, nodes: &[String], here: &str, wanted: &Successor) -> Option<String> {
        let mut nodes = self.of(nodes, here);
        nodes.retain(|it| it.in_step && !it.seat && wanted.node.as_ref().is_none_or(|name| *name == it.name));
        let asked = self.asked.lock().ok()?;
        let with_fitness = |node: NodeStatus| Some((asked.get(&node.name)?.fitness?, node.name));
        successor(
            nodes.into_iter().filter_map(with_fitness).map(|(fitness, name)| (name, fitness)),
            wanted.fitter_than,
        )
    }

    /// The status of `nodes`, of which `here` is this one.
    pub(crate) fn of(&self, nodes: &[String], here: &str) -> Vec<NodeStatus> {
        let asked = self.asked.lock().map(|asked| asked.clone()).unwrap_or_default();
        let node = |name: &String| {
            let last = asked.get(name);
            let ago = last.map(|asked| asked.at.elapsed());
            let is_seat = name == here;
            let is_silent = ago.unwrap_or_else(|| self.since.elapsed()) > SILENT_AFTER;
            NodeStatus {
                name: name.clone(),
                seat: is_seat,
                in_step: is_seat || !is_silent && last.is_some_and(|asked| asked.in_step),
                silent: !is_seat && is_silent,
                asked_ago_ms: ago
                    .filter(|_| !is_seat)
                    .map(|ago| ago.as_millis().try_into().unwrap_or(u64::MAX)),
            }
        };
        nodes.iter().map(node).collect()
    }
}

/// Warnings about the nodes whose deputies are silent.
pub(crate) fn warnings(site: &str, nodes: &[NodeStatus]) -> impl Iterator<Item = String> {
    nodes.iter().filter(|node| node.silent).map(move |node| {
        format!(
            "sitegate-deputy on {} has stopped contacting the active node of {site}: if the node is up, check sitegate-deputy and \
             sitegate-fenced there",
            node.name
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deputy_that_does_not_ask_is_missed_after_a_while() {
        let nodes = ["a", "b", "c"].map(str::to_owned);
        let mut deputies = Deputies::default();
        deputies.ask("b", true, None, None);
        let seen = |deputies: &Deputies| {
            deputies.of(&nodes, "a").into_iter().map(|node| (node.in_step, node.silent)).collect::<Vec<_>>()
        };
        assert_eq!(seen(&deputies), [(true, false), (true, false), (false, false)], "c has had no time yet");
        deputies.since -= 2 * SILENT_AFTER;
        assert_eq!(seen(&deputies), [(true, false), (true, false), (false, true)]);
        deputies.ask("b", false, None, None);
        assert_eq!(seen(&deputies)[1], (false, false), "it is heard, and arms");
        assert_eq!(warnings("paris", &deputies.of(&nodes, "a")).count(), 1);
    }

    #[test]
    fn the_role_goes_to_the_fittest_node_that_is_in_step() {
        let nodes = ["a", "b", "c", "d", "e"].map(str::to_owned);
        let deputies = Deputies::default();
        for (node, in_step, fitness) in [
            ("a", true, Some(3)),
            ("b", true, Some(2)),
            ("c", false, Some(3)),
            ("d", true, None),
            ("e", true, Some(3)),
        ] {
            deputies.ask(node, in_step, None, fitness);
        }
        let next = |node: Option<&str>, fitter_than| {
            deputies.successor(&nodes, "a", &Successor { node: node.map(str::to_owned), fitter_than })
        };
        assert_eq!((next(None, 0).as_deref(), next(Some("b"), 1).as_deref()), (Some("e"), Some("b")));
        assert_eq!(
            [next(None, 3), next(Some("b"), 2), next(Some("c"), 0), next(Some("d"), 0)],
            [const { None }; 4]
        );
    }

    #[test]
    fn unknown_node_names_use_bounded_memory() {
        let deputies = Deputies::default();
        (0..1000).for_each(|n| deputies.ask(&n.to_string(), true, None, None));
        assert_eq!(deputies.asked.lock().unwrap().len(), NODES_MAX);
    }

    #[test]
    fn a_node_that_keeps_lacking_a_plan_is_reported() {
        let (deputies, nodes) = (Deputies::default(), ["a", "b"].map(str::to_owned));
        let count = || deputies.without_plans("paris", &deputies.of(&nodes, "a")).len();
        deputies.ask("b", true, None, None);
        deputies.note_lacking("b", Name::new("db").ok());
        assert_eq!(count(), 0, "the plan may be on its way");
        deputies.lacking.lock().unwrap().get_mut("b").unwrap().1 -= 2 * LACKING_AFTER;
        deputies.note_lacking("b", Name::new("db").ok());
        assert_eq!(count(), 1);
        deputies.note_lacking("b", None);
        assert_eq!(count(), 0);
    }
}
