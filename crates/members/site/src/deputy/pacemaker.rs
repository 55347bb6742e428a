//! A deputy's cluster under Pacemaker. Messages are private node attributes, which go from node to node and
//! never into the CIB.

use std::collections::BTreeMap;
use std::io;
use std::process::Output;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

use super::cluster::{Cluster, Topic};

/// How long one call may take.
const TOOL_WITHIN: Duration = Duration::from_secs(2);
const ATTRD: &str = "attrd_updater";
/// The node attribute that the location constraints of docs/pacemaker.md test. It ends when the node leaves the cluster.
const READY: &str = "sitegate-ready";
/// The exit code of Pacemaker's tools if it is not running (`CRM_EX_DISCONNECT`).
const NOT_CONNECTED: i32 = 102;
/// The cluster's configuration, which Pacemaker rewrites after each change.
const CIB_FILE: &str = "/var/lib/pacemaker/cib/cib.xml";

/// The Pacemaker cluster that this host is a node of.
#[derive(Clone, Copy, Debug)]
pub struct Pacemaker;

/// Why `attrd_updater` has failed.
#[derive(Debug, thiserror::Error)]
pub enum AttrdError {
    /// The program cannot be started.
    #[error("cannot run attrd_updater: {0}")]
    Spawn(io::Error),
    /// The program was killed at its time limit.
    #[error("attrd_updater timed out")]
    TimedOut,
    /// The program has failed with this message.
    #[error("{0}")]
    Refused(String),
}

impl Cluster for Pacemaker {
    type Error = AttrdError;

    const TABLE: &'static str = "pacemaker";

    /// The most leases in one answer, which then has about 60 KB. Pacemaker's daemons accept 128 KiB.
    const LEASES_MAX: usize = 2000;

    async fn read(&self, topic: Topic) -> Result<BTreeMap<String, String>, AttrdError> {
        // The exit code is ignored: the query also fails if no node has the attribute.
        let output = attrd(topic, &["--query", "--all"]).await?;
        Ok(String::from_utf8_lossy(&output.stdout).lines().filter_map(parse).collect())
    }

    async fn publish(&self, topic: Topic, value: &str) -> Result<(), AttrdError> {
        succeeded(&attrd(topic, &["--update", value]).await?)
    }

    async fn withdraw(&self, topic: Topic) -> Result<(), AttrdError> {
        succeeded(&attrd(topic, &["--delete"]).await?)
    }

    async fn attend(&self, is_ready: bool) -> bool {
        let action: &[&str] = if is_ready { &["--update", "1"] } else { &["--query"] };
        // Only a refused connection shows that Pacemaker is stopped. A slow one must not move the role.
        let output = tool(ATTRD, &[&["--name", READY], action].concat()).await;
        !output.is_ok_and(|output| output.status.code() == Some(NOT_CONNECTED))
    }

    async fn has_quorum(&self) -> Option<bool> {
        match tool("crm_node", &["--quorum"]).await.ok()?.stdout.trim_ascii() {
            b"1" => Some(true),
            b"0" => Some(false),
            _ => None,
        }
    }

    fn runs_sitegated(&self) -> bool {
        std::fs::read(CIB_FILE).is_ok_and(|cib| has_site_agent(&String::from_utf8_lossy(&cib)))
    }
}

fn has_site_agent(cib: &str) -> bool {
    let is_agent = |tag: &str| tag.contains(" provider=\"sitegate\"") && tag.contains(" type=\"site\"");
    cib.split("<primitive ")
        .skip(1)
        .any(|rest| is_agent(&format!(" {}", rest.split('>').next().unwrap_or_default())))
}

async fn attrd(topic: Topic, arguments: &[&str]) -> Result<Output, AttrdError> {
    let name = match topic {
        Topic::Question => "sitegate-asked",
        Topic::Answer => "sitegate-vouched",
        Topic::Claim => "sitegate-claim",
    };
    tool(ATTRD, &[&["--private", "--name", name], arguments].concat()).await
}

async fn tool(name: &str, arguments: &[&str]) -> Result<Output, AttrdError> {
    let mut command = Command::new(name);
    let output = command.args(arguments).kill_on_drop(true).output();
    timeout(TOOL_WITHIN, output).await.map_err(|_| AttrdError::TimedOut)?.map_err(AttrdError::Spawn)
}

fn succeeded(output: &Output) -> Result<(), AttrdError> {
    if output.status.success() {
        return Ok(());
    }
    Err(AttrdError::Refused(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
}

/// Parses a line such as `name="sitegate-asked" host="paris1" value="57"`. A deleted attribute is listed with
/// an empty value.
fn parse(line: &str) -> Option<(String, String)> {
    let quoted = |key: &str| Some(line.split_once(&format!(" {key}=\""))?.1.split_once('"')?.0.to_owned());
    Some((quoted("host")?, quoted("value").filter(|value| !value.is_empty())?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_resource_of_our_agent_runs_sitegated() {
        assert!(has_site_agent(
            r#"<clone><primitive provider="sitegate" class="ocf" id="s" type="site"/></clone>"#
        ));
        assert!(!has_site_agent(
            r#"<primitive provider="sitegate" type="x"/><primitive provider="x" type="site"/>"#
        ));
    }

    #[test]
    fn attributes_are_read_as_pacemaker_prints_them() {
        let line = |value| format!("name=\"sitegate-asked\" host=\"paris2\" value=\"{value}\"");
        assert_eq!(parse(&line("57")), Some(("paris2".to_owned(), "57".to_owned())));
        assert_eq!((parse(&line("")), parse("attribute does not exist")), (None, None));
    }
}
