//! A node that is about to stop its Pacemaker: whether the site goes down with it, and proof that nothing
//! gated runs on it any more.

use std::path::{Path, PathBuf};
use std::time::Duration;

use sitegate_backend::config::Config;
use sitegate_backend::drivers::pacemaker::Pacemaker;
use sitegate_backend::{Settings, off_loop};
use sitegate_host::durable;
use tokio::sync::watch::Receiver;
use tokio::time::{Instant, sleep};

use crate::cib::Version;
use crate::error::{PacemakerError, ToolError};
use crate::gates::Gates;
use crate::maintenance::is_unmanaged;
use crate::probe::probe_all;
use crate::proof::{Scope, is_proven, is_unwatched};
use crate::tools::Tools;
use crate::view::View;
use crate::xml;

/// The transient node attribute of a node that is about to stop.
const LEAVING: &str = "sitegate-leaving";
/// The interval between polls of the cluster.
const POLL: Duration = Duration::from_millis(200);
/// How long an idle cluster may keep running a gated resource on a node in standby.
const STUCK_AFTER: Duration = Duration::from_secs(15);
/// The most elements, attributes and texts in the status of the nodes.
const ELEMENTS_MAX: u32 = 1_000_000;

const DRAINED: &str = "Pacemaker proved that nothing gated ran on this node before it was stopped here, and it has not been started since";
const NEVER_RAN: &str = "Pacemaker has not run on this node since its boot";
/// The directory that `pacemakerd` creates before it starts any daemon, and never removes.
const STATE_DIRECTORY: &str = "/run/crm";
/// The exit code of Pacemaker's tools if it is not running (`CRM_EX_DISCONNECT`).
const NOT_CONNECTED: i32 = 102;

/// This node of a Pacemaker cluster.
#[derive(Debug)]
pub struct Node<'a> {
    config: &'a Config,
    tools: Tools,
}

impl<'a> Node<'a> {
    /// The node that `config` is for, unless no ticket there is a ticket of Pacemaker.
    #[must_use]
    pub fn of(config: &'a Config) -> Option<Self> {
        (!config.cluster_tickets(Pacemaker::DESCRIPTOR.name).is_empty())
            .then(|| Self { config, tools: Tools::default() })
    }

    /// Whether Pacemaker is certainly not running here.
    pub async fn is_stopped(&self) -> bool {
        is_stopped(&self.tools).await
    }

    /// Whether Pacemaker is stopped here, and this node was drained before or has run nothing since its boot.
    pub async fn is_drained(&self) -> bool {
        self.marks().proof(&self.tools).await.is_some()
    }

    /// Whether the cluster is in maintenance mode, in which stopping Pacemaker stops no resource.
    pub async fn is_in_maintenance(&self) -> bool {
        let query = ["--type", "crm_config", "--name", "maintenance-mode", "--query", "--quiet"];
        let value = self.tools.stdout("crm_attribute", &query).await.unwrap_or_default();
        matches!(value.trim().to_lowercase().as_str(), "true" | "yes" | "y" | "on" | "1")
    }

    /// Announces that this node leaves, and returns whether the site goes down with it. Each node reads only
    /// after its own announcement is in the CIB, so of nodes that leave together at least one sees that none
    /// stays.
    ///
    /// # Errors
    /// Pacemaker does not answer by `until`.
    pub async fn is_last(&self, until: Instant) -> Result<bool, PacemakerError> {
        self.set(LEAVING, "1").await?;
        let here = self.tools.node().await?;
        loop {
            let what = ["-1", "--output-as=xml", "--include=none,nodes,attributes"];
            if let Some(count) = Count::of(&self.tools.stdout("crm_mon", &what).await?, &here)? {
                return Ok(count.staying == 0 || self.loses_quorum(count.leaving).await);
            }
            if Instant::now() >= until {
                return Err(PacemakerError::NotAnnounced(LEAVING));
            }
            sleep(POLL).await;
        }
    }

    /// Whether the cluster has no quorum without `leaving` nodes of one vote each.
    async fn loses_quorum(&self, leaving: usize) -> bool {
        let status = self.tools.stdout("corosync-quorumtool", &["-s"]).await.unwrap_or_default();
        let number = |label: &str| -> Option<usize> {
            status.lines().find_map(|line| line.strip_prefix(label))?.split_whitespace().next()?.parse().ok()
        };
        number("Total votes:").zip(number("Quorum:")).is_some_and(|(votes, quorum)| votes < quorum + leaving)
    }

    /// Puts this node in standby until its Pacemaker restarts, waits for proof that nothing gated runs here,
    /// and records it.
    ///
    /// # Errors
    /// Names the resources that still run, or why that is unknown.
    pub async fn drain(&self, until: Instant) -> Result<(), PacemakerError> {
        self.set("standby", "on").await?;
        let mut progress = Instant::now();
        loop {
            let view = View::take(&self.tools).await;
            if view.as_ref().is_ok_and(|view| view.busy.is_some() || awaits_operator(view, Some(&view.here)))
            {
                progress = Instant::now();
            }
            let proven = match view {
                Ok(view) => self.prove(&view).await,
                Err(why) => Err(why.into()),
            };
            match proven {
                Ok(()) => return durable::replace(&self.file(), b"").map_err(PacemakerError::Record),
                Err(why) if Instant::now() >= until.min(progress + STUCK_AFTER) => return Err(why),
                Err(_) => sleep(POLL).await,
            }
        }
    }

    /// Puts this node in standby, and returns whether the stop of Pacemaker would go on or hang on some node.
    pub async fn would_wait(&self) -> bool {
        self.set("standby", "on").await.is_ok()
            && View::take(&self.tools)
                .await
                .is_ok_and(|view| view.busy.is_some() || awaits_operator(&view, None))
    }

    async fn prove(&self, view: &View) -> Result<(), PacemakerError> {
        // Without the standby, a resource could start here after the proof.
        let standby =
            format!("//node_state[@uname='{}']//nvpair[@name='standby' and @value='on']", view.here);
        let found = self.tools.stdout("cibadmin", &["-Q", "-A", &standby]).await;
        found.map_err(|_| PacemakerError::NotInStandby)?;
        let view = &View::take(&self.tools).await?;
        let mut gates = Gates::default();
        for ticket in self.config.cluster_tickets(Pacemaker::DESCRIPTOR.name).values() {
            let of_ticket = view.cib.gates_of(ticket);
            is_proven(view, ticket, &of_ticket, Scope::Here)?;
            gates.join(&of_ticket);
        }
        if is_unwatched(view, &gates) {
            probe_all(&self.tools, view, &gates).await?;
        }
        Ok(())
    }

    /// Withdraws the proof, and takes this node out of the standby of a drain if Pacemaker is still running.
    ///
    /// # Errors
    /// The proof cannot be removed.
    pub async fn undrain(&self) -> std::io::Result<()> {
        if self.file().exists() {
            std::fs::remove_file(self.file())?;
        }
        let query = ["--lifetime", "reboot", "--name", LEAVING, "--query"];
        if self.tools.stdout("crm_attribute", &query).await.is_ok() {
            for name in ["standby", LEAVING] {
                // A Pacemaker that has stopped meanwhile has forgotten both.
                let _ = self
                    .tools
                    .stdout("crm_attribute", &["--lifetime", "reboot", "--name", name, "--delete"])
                    .await;
            }
        }
        Ok(())
    }

    async fn set(&self, name: &str, value: &str) -> Result<(), ToolError> {
        let update = ["--lifetime", "reboot", "--name", name, "--update", value];
        self.tools.stdout("crm_attribute", &update).await.map(drop)
    }

    fn file(&self) -> PathBuf {
        self.marks().drained
    }

    fn marks(&self) -> Marks {
        Marks::new(&self.config.runtime_dir)
    }
}

/// Whether an idle cluster still runs a managed resource on a node in standby, or on this `node`, because that resource
/// must stop after an unmanaged one. Pacemaker's own shutdown would wait for the same.
fn awaits_operator(view: &View, node: Option<&str>) -> bool {
    let is_drained = |name: &String| {
        node.is_none_or(|it| it == name) && view.cib.nodes.iter().any(|it| it.name == *name && it.standby)
    };
    let active = || view.resources.iter().filter(|it| it.active);
    active().any(is_unmanaged) && active().any(|it| it.managed && it.on.iter().any(is_drained))
}

/// The cluster nodes that are online.
#[derive(Debug, PartialEq, Eq)]
struct Count {
    /// The nodes that are about to stop.
    leaving: usize,
    /// The nodes that can keep running resources.
    staying: usize,
}

impl Count {
    /// Counts the nodes in the XML of `crm_mon`; `None` until it shows that `here` is leaving.
    fn of(status: &str, here: &str) -> Result<Option<Self>, ToolError> {
        let document =
            xml::document(status, ELEMENTS_MAX).map_err(|why| ToolError::Xml("cannot parse crm_mon", why))?;
        let announced =
            document.descendants().filter(|attribute| attribute.attribute("name") == Some(LEAVING));
        let announced: Vec<&str> =
            announced.filter_map(|attribute| attribute.parent()?.attribute("name")).collect();
        let mut count = Self { leaving: 0, staying: 0 };
        for node in document.descendants().filter(|node| node.attribute("type") == Some("member")) {
            let is = |flag| node.attribute(flag) == Some("true");
            let leaves =
                is("shutdown") || node.attribute("name").is_some_and(|name| announced.contains(&name));
            count.leaving += usize::from(is("online") && leaves);
            count.staying += usize::from(is("online") && !leaves && !is("standby"));
        }
        Ok(announced.contains(&here).then_some(count))
    }
}

/// Whether Pacemaker is certainly not running on this node. A Pacemaker that hangs counts as running.
async fn is_stopped(tools: &Tools) -> bool {
    tools.run("cibadmin", &["-Q", "-n"], "").await.is_ok_and(|printed| printed.code == Some(NOT_CONNECTED))
}

/// The files that show whether a node without Pacemaker may still run something. None survives a reboot.
#[derive(Clone, Debug)]
pub(crate) struct Marks {
    /// Written once the drain is proven, and removed before Pacemaker starts.
    drained: PathBuf,
    /// Either shows that Pacemaker has run: the fence daemon's note, and Pacemaker's own directory.
    has_run: [PathBuf; 2],
}

impl Marks {
    pub(crate) fn new(runtime_dir: &Path) -> Self {
        Self {
            drained: runtime_dir.join("drained"),
            has_run: [runtime_dir.join("pacemaker-seen"), STATE_DIRECTORY.into()],
        }
    }

    /// Writes the note when the CIB has first been read.
    pub(crate) async fn note_first_run(self, mut versions: Receiver<Option<Version>>) {
        if versions.wait_for(Option::is_some).await.is_ok() {
            // If the write fails, Pacemaker's own directory still shows that it has run.
            drop(off_loop("pacemaker", move || std::fs::write(&self.has_run[0], b"")).await);
        }
    }

    /// Why nothing gated runs here, given that Pacemaker is stopped.
    fn reason(&self) -> Option<&'static str> {
        let never_ran = || self.has_run.iter().all(|file| file.try_exists().is_ok_and(|exists| !exists));
        self.drained.exists().then_some(DRAINED).or_else(|| never_ran().then_some(NEVER_RAN))
    }

    /// The proof that nothing gated runs here, if Pacemaker is stopped and there is one.
    async fn proof(&self, tools: &Tools) -> Option<&'static str> {
        self.reason()?;
        is_stopped(tools).await.then(|| self.reason())?
    }

    pub(crate) async fn wait_for_proof(&self, tools: &Tools) -> &'static str {
        loop {
            if let Some(proof) = self.proof(tools).await {
                return proof;
            }
            sleep(POLL / 2).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_trace_of_pacemaker_needs_a_drain() {
        let directory = tempfile::tempdir().unwrap();
        let mut marks = Marks::new(directory.path());
        marks.has_run[1] = directory.path().join("crm");
        for trace in &marks.has_run {
            assert_eq!(marks.reason(), Some(NEVER_RAN));
            std::fs::write(trace, "").unwrap();
            assert_eq!(marks.reason(), None);
            std::fs::write(&marks.drained, "").unwrap();
            assert_eq!(marks.reason(), Some(DRAINED));
            [trace, &marks.drained].into_iter().for_each(|file| std::fs::remove_file(file).unwrap());
        }
    }

    #[test]
    fn only_an_online_node_that_can_run_resources_stays() {
        let status = |flags: &str| {
            format!(
                r#"<r><nodes><node name="a" type="member" online="true"/><node name="b" type="member" {flags}/></nodes>
                <node_attributes><node name="a"><attribute name="{LEAVING}" value="1"/></node></node_attributes></r>"#
            )
        };
        for (flags, leaving, staying) in [
            (r#"online="true""#, 1, 1),
            (r#"online="false""#, 1, 0),
            (r#"online="true" standby="true""#, 1, 0),
            (r#"online="true" shutdown="true""#, 2, 0),
        ] {
            assert_eq!(Count::of(&status(flags), "a").unwrap(), Some(Count { leaving, staying }), "{flags}");
        }
        assert_eq!(Count::of(&status(""), "b").unwrap(), None, "b has not announced itself yet");
    }

    #[test]
    fn only_a_managed_resource_behind_an_unmanaged_one_makes_a_stop_wait() {
        let (mut view, _) = crate::fixture::running();
        view.cib.nodes[1].standby = true;
        assert!(!awaits_operator(&view, None), "nothing is unmanaged");
        view.resources.push(view.resources[0].clone());
        view.resources[1].managed = false;
        assert!(awaits_operator(&view, None) && awaits_operator(&view, Some("paris2")));
        assert!(!awaits_operator(&view, Some("paris1")));
        view.resources[0].managed = false;
        assert!(!awaits_operator(&view, None), "Pacemaker would leave both running");
    }
}
