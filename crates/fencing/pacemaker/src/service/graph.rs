//! A transition graph, as `crm_simulate --save-graph` writes it.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cib::NODES_MAX;
use crate::error::ToolError;
use crate::gates::primitive_of;
use crate::index::{children, number};
use crate::xml;

/// The longest chain of timeouts in a transition, and the resource at its end.
pub(crate) type Chain = Option<(Duration, String)>;

/// The actions by their ids.
#[derive(Debug)]
pub(super) struct Graph(BTreeMap<u64, Action>);

#[derive(Debug)]
struct Action {
    operation: String,
    /// The primitive; `None` for an action that only orders others.
    resource: Option<String>,
    timeout: Duration,
    waits_for: Vec<u64>,
}

impl Graph {
    pub(super) fn parse(text: &str) -> Result<Self, ToolError> {
        let document = xml::document(text, NODES_MAX)
            .map_err(|why| ToolError::Xml("cannot parse the transition graph", why))?;
        let actions = children(document.root_element(), "synapse").filter_map(|synapse| {
            let action = children(synapse, "action_set").next()?.first_element_child()?;
            let primitive = children(action, "primitive").next().filter(|_| action.has_tag_name("rsc_op"));
            let timeout = children(action, "attributes").find_map(|it| number(it, "CRM_meta_timeout"));
            let triggers = children(synapse, "inputs").flat_map(|it| children(it, "trigger"));
            let parsed = Action {
                operation: action.attribute("operation")?.to_owned(),
                resource: primitive.and_then(|it| Some(primitive_of(it.attribute("id")?).to_owned())),
                timeout: Duration::from_millis(timeout.unwrap_or(0)),
                waits_for: triggers.filter_map(|it| number(it.first_element_child()?, "id")).collect(),
            };
            Some((number(action, "id")?, parsed))
        });
        Ok(Self(actions.collect()))
    }

    /// The primitives that get this `operation`.
    pub(super) fn resources(&self, operation: &str) -> impl Iterator<Item = &str> {
        self.0.values().filter(move |it| it.operation == operation).filter_map(|it| it.resource.as_deref())
    }

    /// The longest chain of the timeouts of these `operations`, for the primitives that `count`.
    pub(super) fn longest(&self, operations: &[&str], counts: impl Fn(&str) -> bool) -> Chain {
        let mut followers = BTreeMap::<u64, Vec<u64>>::new();
        let mut waiting = BTreeMap::new();
        for (id, action) in &self.0 {
            let known = Vec::from_iter(action.waits_for.iter().filter(|it| self.0.contains_key(it)));
            waiting.insert(*id, known.len());
            known.into_iter().for_each(|first| followers.entry(*first).or_default().push(*id));
        }
        let mut ready = Vec::from_iter(waiting.iter().filter(|(_, count)| **count == 0).map(|(id, _)| *id));
        let (mut ends, mut longest) = (BTreeMap::<u64, Duration>::new(), None);
        while let Some(id) = ready.pop() {
            let Action { operation, resource, timeout, waits_for } = &self.0[&id];
            let mut end = waits_for.iter().filter_map(|it| ends.get(it)).max().copied().unwrap_or_default();
            if let Some(resource) =
                resource.as_ref().filter(|it| operations.contains(&operation.as_str()) && counts(it))
            {
                end += *timeout;
                longest = longest.max(Some((end, resource)));
            }
            ends.insert(id, end);
            for follower in followers.remove(&id).unwrap_or_default() {
                let count = waiting.entry(follower).or_insert(1);
                *count -= 1;
                ready.extend((*count == 0).then_some(follower));
            }
        }
        longest.map(|(time, id)| (time, id.clone()))
    }
}
