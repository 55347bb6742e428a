//! What the cluster would run if its tickets were granted, by `crm_simulate`.

use std::collections::BTreeMap;

use crate::cib::Cib;
use crate::error::ToolError;
use crate::gates::{GatedState, primitive_of};
use crate::tools::{Tools, parse_on_thread};
use crate::view::Resource;
use crate::xml;

/// The most elements, attributes and texts of a simulation.
const NODES_MAX: u32 = 20_000_000;

#[derive(Debug)]
pub(crate) struct Simulation {
    /// The CIB before the grants.
    pub(crate) cib: Cib,
    /// The instances of each primitive after them.
    pub(crate) instances: BTreeMap<String, Vec<Resource>>,
    /// The primitives of each resource, group, clone and bundle.
    pub(crate) members: BTreeMap<String, Vec<String>>,
}

impl Simulation {
    /// Grants all tickets, which does no harm in a copy.
    pub(crate) async fn run(tools: &Tools) -> Result<Self, ToolError> {
        let prepare = |text: &str| {
            let cib = Cib::parse(text)?;
            with_tickets(text, cib.gated.keys().map(|it| (it, true))).map(|granted| (cib, granted))
        };
        let (cib, granted) = parse_on_thread(tools.stdout("cibadmin", &["-Q"]).await?, prepare).await?;
        let simulated = tools.run("crm_simulate", &["--xml-pipe", "-S", "--output-as=xml"], &granted).await?;
        Ok(Self { cib, ..parse_on_thread(simulated.success("crm_simulate")?, Self::parse).await? })
    }

    pub(crate) fn parse(text: &str) -> Result<Self, ToolError> {
        Self::parse_section(text, "revised_cluster_status")
    }

    /// Reads the state before the simulation, `cluster_status`, or the one after it.
    pub(crate) fn parse_section(text: &str, section: &str) -> Result<Self, ToolError> {
        let document = xml::document(text, NODES_MAX)
            .map_err(|why| ToolError::Xml("cannot parse the output of crm_simulate", why))?;
        let after = document.descendants().find(|node| node.has_tag_name(section));
        let after = after.ok_or(ToolError::Simulation("the output of crm_simulate lacks the status"))?;
        let mut parsed = Self { cib: Cib::default(), instances: BTreeMap::new(), members: BTreeMap::new() };
        for node in after.descendants().filter(|node| node.has_tag_name("resource")) {
            let resource = Resource::parse(node)?;
            let id = primitive_of(&resource.id).to_owned();
            for around in node.ancestors().filter_map(|node| node.attribute("id")) {
                parsed.members.entry(primitive_of(around).to_owned()).or_default().push(id.clone());
            }
            parsed.instances.entry(id).or_default().push(resource);
        }
        Ok(parsed)
    }

    /// The primitives that `before` has in a role on a node, and this simulation has not.
    pub(crate) fn disturbed_since<'s>(&'s self, before: &'s Self) -> impl Iterator<Item = &'s str> {
        let is_kept = |id: &str, old: &Resource| {
            self.instances
                .get(id)
                .into_iter()
                .flatten()
                .any(|new| (&new.role, &new.on) == (&old.role, &old.on))
        };
        let disturbed = before
            .instances
            .iter()
            .filter(move |(id, all)| all.iter().any(|it| it.active && !is_kept(id, it)));
        disturbed.map(|(id, _)| id.as_str())
    }

    /// Whether any instance of a primitive satisfies the predicate `is`.
    pub(crate) fn any(&self, id: &str, is: fn(&Resource) -> bool) -> bool {
        self.instances.get(id).is_some_and(|all| all.iter().any(is))
    }

    /// Why a primitive would not reach the `state` that its ticket allows.
    pub(crate) fn why_not(&self, id: &str, state: GatedState) -> Option<String> {
        if self.any(id, |it| it.active) {
            let is_unpromoted = state == GatedState::Promoted && !self.any(id, Resource::is_promoted);
            return is_unpromoted
                .then(|| format!("{id} could not be promoted on any node if its ticket were granted"));
        }
        let cause = if self.any(id, |it| it.disabled) {
            "; it is disabled".to_owned()
        } else if self.any(id, |it| !it.managed) {
            "; it is unmanaged, or the cluster is in maintenance-mode".to_owned()
        } else if self.cib.nodes.iter().any(|node| node.failures.contains(id)) {
            format!("; it has failed, and `crm_resource --cleanup --resource {id}` makes Pacemaker try again")
        } else {
            String::new()
        };
        Some(format!("{id} could not run on any node if its ticket were granted{cause}"))
    }
}

/// A copy of the CIB in which each of `tickets` is granted or revoked, and not on standby.
///
/// `crm_simulate --ticket-grant` cannot do this: since Pacemaker 2.1.8, that option drops the result from the
/// XML output.
pub(crate) fn with_tickets<'t>(
    cib: &str,
    tickets: impl Iterator<Item = (&'t String, bool)>,
) -> Result<String, ToolError> {
    // The status section comes last and holds no comments, and `<` is escaped in its values.
    let (configuration, status) =
        cib.rsplit_once("<status>").ok_or(ToolError::Simulation("the cluster has no status yet"))?;
    let without_tickets = status.split_once("<tickets").and_then(|(before, rest)| {
        let (_, after) = rest.split_once("</tickets>").or_else(|| rest.split_once("/>"))?;
        Some((before, after))
    });
    let (before, after) = without_tickets.unwrap_or(("", status));
    let states: Vec<String> = tickets
        .map(|(id, is_granted)| {
            format!(
                "<ticket_state id=\"{}\" granted=\"{is_granted}\" last-granted=\"1\" standby=\"false\"/>",
                xml::escaped(id)
            )
        })
        .collect();
    Ok(format!("{configuration}<status>{before}<tickets>{}</tickets>{after}", states.concat()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::CIB;

    #[test]
    fn grants_tickets_in_a_copy_of_the_cib() {
        let names = ["T", "a\"<&b"].map(str::to_owned);
        let revoked = CIB.replace("granted=\"true\"", "granted=\"false\" standby=\"true\"");
        let absent = CIB.replace("tickets>", "other>");
        let empty = absent.replace("<other>", "<tickets sitegate-write=\"1\"/><other>");
        for text in [revoked, absent, empty] {
            let cib = Cib::parse(&with_tickets(&text, names.iter().map(|it| (it, true))).unwrap()).unwrap();
            assert!(cib.tickets.keys().eq(&names));
            assert!(cib.tickets.values().all(|ticket| ticket.granted && !ticket.standby));
            assert_eq!(cib.nodes.len(), 2);
        }
        assert!(
            with_tickets("<cib><status/></cib>", names.iter().map(|it| (it, true)))
                .unwrap_err()
                .to_string()
                .contains("no status")
        );
    }
}
