//! A ticket's service: all that Pacemaker would stop if the ticket were revoked (docs/dev/internals.md, "The service").
//!
//! Only `crm_simulate` reads the constraints here. The proof for a receipt has its own, stricter reading.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use crate::cib::Cib;
use crate::error::ToolError;
use crate::gates::{GatedState, Gates};
use crate::simulation::{Simulation, with_tickets};
use crate::tools::{SCRATCH, Tools, parse_on_thread};

mod at_best;
mod graph;
pub(crate) mod intent;
pub(crate) mod known;

use at_best::{Remarks, Switches};
pub(crate) use graph::Chain;
use graph::Graph;

/// Each layer of guest or remote nodes needs a further transition.
const TRANSITIONS_MAX: usize = 4;
/// A simulation that starts hundreds of resources takes this long on a busy node.
const SIMULATION_WITHIN: Duration = Duration::from_secs(60);

/// The scheduler's answer for one ticket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Service {
    /// The resources that stop or are demoted, except those with `critical=false`.
    pub(crate) members: Gates,
    /// How long that may take.
    pub(crate) stop: Chain,
}

/// A copy of a cluster that has all its tickets and no faults, and has started all that it can.
#[derive(Debug)]
pub(crate) struct Scheduler {
    tools: Tools,
    cib: Cib,
    remarks: Remarks,
    settled: String,
}

impl Scheduler {
    pub(crate) async fn new(tools: &Tools, text: String) -> Result<Self, ToolError> {
        let prepare = |text: &str| Ok((Cib::parse(text)?, at_best::copy(text, Switches::Cleared)?));
        let (cib, (settled, remarks)) = parse_on_thread(text, prepare).await?;
        Self { tools: tools.with_limit(SIMULATION_WITHIN), cib, remarks, settled }.settle(&[]).await
    }

    /// What the cluster `text` would run if it had no fault and all its nodes, but still the administrator's switches.
    async fn as_intended(tools: &Tools, text: String) -> Result<Simulation, ToolError> {
        let prepare = |text: &str| Ok((Cib::parse(text)?, at_best::copy(text, Switches::Kept)?));
        let (cib, (settled, remarks)) = parse_on_thread(text, prepare).await?;
        // `shutdown-lock` makes a resource wait for a node that is down on purpose.
        let lost = cib.nodes.iter().filter(|it| !it.online && !it.remote && !it.has_locks);
        let returns = Vec::from_iter(lost.map(|it| format!("--node-up={}", it.name)));
        let this = Self { tools: tools.with_limit(SIMULATION_WITHIN), cib, remarks, settled };
        let Self { tools, settled, .. } = this.settle(&returns).await?;
        let status = tools.run("crm_simulate", &["--xml-pipe", "--output-as=xml"], &settled).await?;
        let parse = |text: &str| Simulation::parse_section(text, "cluster_status");
        parse_on_thread(status.success("crm_simulate")?, parse).await
    }

    /// Starts all that can start after the `events`, which are options of `crm_simulate`.
    async fn settle(mut self, mut events: &[String]) -> Result<Self, ToolError> {
        for _ in 0..TRANSITIONS_MAX {
            let graph;
            (graph, self.settled) = self.transition(self.settled.clone(), &[], Some(events)).await?;
            events = &[];
            if graph.resources("start").chain(graph.resources("promote")).next().is_none() {
                break;
            }
        }
        Ok(self)
    }

    /// The service that stops if the cluster loses `tickets`.
    pub(crate) async fn service(&self, tickets: &[&str]) -> Result<Service, ToolError> {
        let (graph, _) = self.transition(self.settled.clone(), tickets, None).await?;
        let mut gates = Gates::default();
        tickets.iter().filter_map(|it| self.cib.gated.get(*it)).for_each(|it| gates.join(&it.gates));
        Ok(Service::of(&graph, &gates, &self.remarks))
    }

    /// How long the service of `ticket` may take to start from nothing.
    pub(crate) async fn start(&self, ticket: &str) -> Result<Chain, ToolError> {
        let (_, stopped) = self.transition(self.settled.clone(), &[ticket], Some(&[])).await?;
        let (graph, _) = self.transition(stopped, &[], None).await?;
        Ok(graph.longest(&["start", "promote", "notify"], |_| true))
    }

    /// The next transition of the cluster `text` with all tickets but the `lost` ones. With `events`, it is executed after them,
    /// and the CIB after it follows.
    async fn transition(
        &self,
        text: String,
        lost: &[&str],
        events: Option<&[String]>,
    ) -> Result<(Graph, String), ToolError> {
        let failed = |error| ToolError::host("cannot pass files to crm_simulate", error);
        let text = with_tickets(&text, self.cib.gated.keys().map(|it| (it, !lost.contains(&it.as_str()))))?;
        let scratch = tempfile::tempdir_in(SCRATCH).map_err(failed)?;
        let [graph, after] = ["graph", "after"].map(|name| scratch.path().join(name).display().to_string());
        let work: &[&str] =
            if events.is_some() { &["--simulate", "--save-output", &after] } else { &["--run"] };
        let mut arguments = [&["--xml-pipe", "--quiet", "--save-graph", &graph], work].concat();
        arguments.extend(events.into_iter().flatten().map(String::as_str));
        self.tools.run("crm_simulate", &arguments, &text).await?.success("crm_simulate")?;
        let after = events.map(|_| fs::read_to_string(&after)).transpose().map_err(failed)?;
        let graph = parse_on_thread(fs::read_to_string(graph).map_err(failed)?, Graph::parse).await?;
        Ok((graph, after.unwrap_or_default()))
    }
}

impl Service {
    /// Reads the transition that follows the loss of the ticket that has these `gates`.
    fn of(graph: &Graph, gates: &Gates, remarks: &Remarks) -> Self {
        let mut members = Gates::default();
        for (ends, begins, state) in
            [("stop", "start", GatedState::Running), ("demote", "promote", GatedState::Promoted)]
        {
            // Such a resource only moves or restarts.
            let returns = BTreeSet::from_iter(graph.resources(begins));
            let lost = graph.resources(ends).filter(|id| !returns.contains(id));
            lost.filter(|id| remarks.critical.contains(*id)).for_each(|id| members.gate(id, state));
        }
        let would_run = |id: &str| gates.of(id).is_some() || !remarks.disabled.contains(id);
        Self { members, stop: graph.longest(&["stop", "demote", "notify"], would_run) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A transition in which each action, such as `stop db 20`, waits for the one before it.
    fn in_turn(actions: &[&str]) -> Graph {
        let synapse = |(id, action): (usize, &&str)| {
            let [operation, resource, seconds] = Vec::from_iter(action.split(' '))[..] else {
                panic!("{action}")
            };
            format!(
                "<synapse><action_set><rsc_op id='{}' operation='{operation}'><primitive id='{resource}'/>\
                 <attributes CRM_meta_timeout='{seconds}000'/></rsc_op></action_set>\
                 <inputs><trigger><rsc_op id='{id}'/></trigger></inputs></synapse>",
                id + 1
            )
        };
        let synapses = String::from_iter(actions.iter().enumerate().map(synapse));
        Graph::parse(&format!("<transition_graph>{synapses}</transition_graph>")).unwrap()
    }

    #[test]
    fn what_stops_before_the_demotion_belongs_to_the_service_and_takes_time() {
        let graph = in_turn(&[
            "stop report 7",
            "stop old 600",
            "stop server 120",
            "stop mover 1",
            "demote disk:0 90",
            "start mover 500",
        ]);
        let names = |text: &str| text.split(' ').map(str::to_owned).collect();
        let remarks = Remarks { critical: names("old server mover disk"), disabled: names("old disk") };
        let Service { members, stop } = Service::of(&graph, &Gates::parse("disk:promoted"), &remarks);
        assert_eq!(members, Gates::parse("old server disk:promoted"));
        assert_eq!(stop, Some((Duration::from_secs(218), "disk".to_owned())));
    }
}
