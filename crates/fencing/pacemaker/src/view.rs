//! A view of the whole cluster while it is idle: the CIB, and the status that Pacemaker derives from it.

use std::sync::Arc;

use roxmltree::Node;
use tokio::sync::{mpsc, oneshot};
use tokio::try_join;

use crate::cib::{Cib, Epoch, parse_version};
use crate::error::ToolError;
use crate::gates::primitive_of;
use crate::tools::{Tools, parse_on_thread};
use crate::turns::Turns;
use crate::xml;

/// The most elements, attributes and texts in status.
const NODES_MAX: u32 = 20_000_000;

#[derive(Clone, Debug)]
pub(crate) struct View {
    /// The name of this node. It is queried each time, because the cluster may rename the node without
    /// notice.
    pub(crate) here: String,
    pub(crate) cib: Cib,
    /// Why the view may be about to change, if an earlier transition is under way.
    pub(crate) busy: Option<String>,
    pub(crate) members: Vec<Member>,
    pub(crate) resources: Vec<Resource>,
}

/// A node of the cluster, remote and guest nodes included.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) online: bool,
    pub(crate) unclean: bool,
    pub(crate) pending: bool,
    pub(crate) maintenance: bool,
}

/// A resource as Pacemaker sees it; each instance of a clone is one.
#[derive(Clone, Debug)]
pub(crate) struct Resource {
    pub(crate) id: String,
    /// The resource's agent, as `class:provider:type`.
    pub(crate) agent: String,
    /// The id and the image of the bundle that it is a part of.
    pub(crate) bundle: Option<(String, String)>,
    pub(crate) role: String,
    pub(crate) active: bool,
    pub(crate) failed: bool,
    pub(crate) blocked: bool,
    pub(crate) managed: bool,
    /// Whether its `target-role` is `Stopped`.
    pub(crate) disabled: bool,
    /// Whether it is an instance of a promotable clone.
    pub(crate) promotable: bool,
    pub(crate) on: Vec<String>,
}

impl Resource {
    pub(crate) fn is_promoted(&self) -> bool {
        self.active && matches!(self.role.as_str(), "Promoted" | "Master")
    }

    /// Reads an element `resource` of the output of `crm_mon` or `crm_simulate`.
    pub(crate) fn parse(node: Node<'_, '_>) -> Result<Self, ToolError> {
        Ok(Self {
            id: name(node, "id"),
            agent: name(node, "resource_agent"),
            bundle: node
                .ancestors()
                .find(|around| around.has_tag_name("bundle"))
                .map(|bundle| (name(bundle, "id"), name(bundle, "image"))),
            role: name(node, "role"),
            active: is(node, "active")?,
            failed: is(node, "failed")?,
            blocked: is(node, "blocked")?,
            managed: is(node, "managed")?,
            disabled: name(node, "target_role").eq_ignore_ascii_case("stopped"),
            promotable: node.ancestors().any(|around| around.attribute("multi_state") == Some("true")),
            on: node.children().filter_map(|on| Some(on.attribute("name")?.to_owned())).collect(),
        })
    }
}

impl View {
    /// Takes a view. This node's CIB must match the DC's before and after the DC is asked whether it is idle,
    /// and the DC must be idle before and after the status is read. Then no start is under way that was
    /// decided earlier. The history alone does not show that (`record-pending=false`).
    pub(crate) async fn take(tools: &Tools) -> Result<Self, ToolError> {
        let (here, cib) = try_join!(tools.node(), tools.cib())?;
        let dc = cib.dc.clone().ok_or(ToolError::NoController)?;
        let mut busy = why_unsettled(tools, &dc, cib.epoch).await?;
        let (members, resources) = parse_on_thread(status(tools).await?, parse).await?;
        if busy.is_none() {
            busy = why_unsettled(tools, &dc, cib.epoch).await?;
        }
        Ok(Self { here, cib, busy, members, resources })
    }

    /// Whether the DC computes or executes a transition, all of whose actions have timeouts.
    pub(crate) fn is_working(&self) -> bool {
        self.busy
            .as_ref()
            .is_some_and(|busy| ["S_TRANSITION_ENGINE", "S_POLICY_ENGINE"].iter().any(|it| busy.contains(it)))
    }

    /// The instances of a primitive.
    pub(crate) fn instances(&self, id: &str) -> impl Iterator<Item = &Resource> {
        self.resources.iter().filter(move |resource| primitive_of(&resource.id) == id)
    }
}

/// Why the DC is not idle at `epoch`. A revoke raises the epoch, so a DC with the same epoch has the revoke.
async fn why_unsettled(tools: &Tools, dc: &str, epoch: Epoch) -> Result<Option<String>, ToolError> {
    let of_dc = tools.stdout("cibadmin", &["-Q", "-n", "-N", dc]).await?;
    if parse_version(&of_dc)?.0 != epoch {
        return Ok(Some("the configuration has just changed".to_owned()));
    }
    let state = tools.stdout("crmadmin", &["-S", dc]).await?;
    Ok((!state.contains("S_IDLE")).then(|| format!("the DC is busy: {}", state.trim())))
}

async fn status(tools: &Tools) -> Result<String, ToolError> {
    let what = ["-1", "-r", "--output-as=xml", "--include=none,nodes,resources"];
    tools.stdout("crm_mon", &what).await
}

fn parse(text: &str) -> Result<(Vec<Member>, Vec<Resource>), ToolError> {
    let document = xml::document(text, NODES_MAX)
        .map_err(|why| ToolError::Xml("cannot parse the output of crm_mon", why))?;
    let root = document.root_element();
    let under = |tag: &'static str| root.children().filter(move |node| node.has_tag_name(tag));
    let members = under("nodes").flat_map(|nodes| nodes.children()).filter(|node| node.has_tag_name("node"));
    let members = members.map(|node| {
        Ok(Member {
            name: name(node, "name"),
            online: is(node, "online")?,
            unclean: is(node, "unclean")?,
            pending: is(node, "pending")?,
            maintenance: is(node, "maintenance")?,
        })
    });
    let resources =
        under("resources").flat_map(|all| all.descendants()).filter(|node| node.has_tag_name("resource"));
    let resources = resources.map(Resource::parse);
    Ok((members.collect::<Result<_, ToolError>>()?, resources.collect::<Result<_, ToolError>>()?))
}

fn is(node: Node<'_, '_>, attribute: &str) -> Result<bool, ToolError> {
    match node.attribute(attribute) {
        Some("true") => Ok(true),
        Some("false") => Ok(false),
        // This is the only attribute that crm_mon's schema makes optional.
        None if attribute == "blocked" => Ok(false),
        _ => Err(ToolError::NotBoolean {
            attribute: attribute.to_owned(),
            element: node.tag_name().name().to_owned(),
        }),
    }
}

fn name(node: Node<'_, '_>, attribute: &str) -> String {
    node.attribute(attribute).unwrap_or_default().to_owned()
}

/// A view, or why none could be taken.
pub(crate) type Viewed = Result<Arc<View>, ToolError>;

/// Takes views for all callers. Each view begins after it was requested, and only one runs at a time unless
/// it hangs.
#[derive(Clone, Debug)]
pub(crate) struct Viewer {
    asked: mpsc::Sender<oneshot::Sender<Viewed>>,
}

/// How many callers may wait for a view.
const WAITING_MAX: usize = 1024;
/// How many views may hang before further ones have to wait.
const LOOKS_AT_ONCE: usize = 4;

impl Viewer {
    pub(crate) fn start(tools: Tools) -> Self {
        let (asked, mut asking) = mpsc::channel::<oneshot::Sender<Viewed>>(WAITING_MAX);
        tokio::spawn(async move {
            let turns = Turns::new(LOOKS_AT_ONCE);
            while let Some(first) = asking.recv().await {
                let mut all = vec![first];
                while let Ok(next) = asking.try_recv() {
                    all.push(next);
                }
                let tools = tools.clone();
                let look = async move {
                    let seen = View::take(&tools).await.map(Arc::new);
                    for one in all {
                        // The caller may have stopped waiting.
                        let _ = one.send(seen.clone());
                    }
                };
                turns.take(look).await;
            }
        });
        Self { asked }
    }

    pub(crate) async fn look(&self) -> Viewed {
        let (answer, seen) = oneshot::channel();
        let gone = || ToolError::Bug("the task that queries Pacemaker has ended");
        self.asked.send(answer).await.map_err(|_| gone())?;
        seen.await.unwrap_or_else(|_| Err(gone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::STATUS;

    #[test]
    fn output_of_crm_mon_2_1_5_is_parsed() {
        let (members, resources) = parse(STATUS).unwrap();
        assert!(members.iter().all(|member| member.online && !member.unclean && !member.pending));
        let promoted: Vec<&Resource> =
            resources.iter().filter(|resource| resource.role == "Promoted").collect();
        assert_eq!((promoted[0].id.as_str(), promoted[0].on[0].as_str()), ("r_db", "paris2"));
        assert_eq!(resources.iter().filter(|resource| resource.id == "r_c").count(), 2);
    }

    #[test]
    fn a_state_that_is_missing_or_unknown_is_an_error() {
        for (known, unknown) in [(" active=\"true\"", ""), ("unclean=\"false\"", "unclean=\"maybe\"")] {
            assert!(
                parse(&STATUS.replace(known, unknown))
                    .unwrap_err()
                    .to_string()
                    .contains("neither true nor false")
            );
        }
    }
}
