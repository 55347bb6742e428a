//! The nodes that the agent can fence, and which of them its caller means.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use sitegate_api::{Client, Role, StatusQuery, TicketStatus, Wanted};
use sitegate_config::{Address, node_ticket};
use sitegate_host::text::one_line;

use super::args::Args;
use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// A site that has a node ticket.
pub(super) struct Node {
    pub(super) id: u8,
    pub(super) name: String,
    pub(super) ticket: String,
    /// The host parts of the site's addresses.
    hosts: Vec<String>,
    /// The ticket's `expire` plus `acquire-after`.
    pub(super) lease: Duration,
}

pub(super) struct Nodes {
    pub(super) client: Client,
    /// The member that the agent talks to.
    pub(super) me: String,
    pub(super) my_id: u8,
    /// All nodes, ordered by member ID.
    pub(super) all: Vec<Node>,
}

impl Nodes {
    pub(super) async fn ask(args: &Args) -> Result<Self, Failure> {
        let client = client_of(
            args.socket.clone().map_or_else(PlaceArgs::default, PlaceArgs::at_socket).resolve_here()?,
        );
        let mut status = client.status_all_pages(&StatusQuery::matching(&[node_ticket("*")])).await?;
        status.members.sort_by_key(|member| member.id);
        let all = status.members.iter().filter(|member| member.role == Role::Site).filter_map(|site| {
            let ticket = node_ticket(&site.name);
            let terms = status.tickets.iter().find(|it| it.ticket == ticket && it.listed)?;
            let addresses = site.addresses.iter().filter_map(|text| text.parse::<Address>().ok());
            Some(Node {
                id: site.id,
                name: site.name.clone(),
                ticket,
                hosts: addresses.map(|address| address.host.to_string()).collect(),
                lease: Duration::from_millis(terms.expire_ms + terms.acquire_after_ms),
            })
        });
        let all: Vec<Node> = all.collect();
        if all.is_empty() {
            return Err(refusal("the formation has no node tickets".into(), "see docs/clusters.md"));
        }
        let my_id = status.members.iter().find(|it| it.name == status.member).map_or(0, |me| me.id);
        Ok(Self { client, me: status.member, my_id, all })
    }

    /// The status of `ticket`, by a quorum read.
    pub(super) async fn read(&self, ticket: &str) -> Result<TicketStatus, Failure> {
        let query = StatusQuery { consistent: Some(ticket.to_owned()), ..StatusQuery::default() };
        let found = self.client.status(&query).await.map_err(|error| passing(&error))?.tickets.pop();
        found.ok_or_else(|| passing(&format!("the member's reply lacks {ticket}")))
    }

    /// This node's own ticket, unless the node is fenced, or about to be.
    pub(super) async fn own_lease(&self) -> Result<TicketStatus, Failure> {
        let me = &self.me;
        let name = node_ticket(&self.me);
        if self.all.iter().any(|node| node.name == *me) {
            let own = self.read(&name).await?;
            if own.wanted == Wanted::Managed && own.holder.as_ref() == Some(me) {
                return Ok(own);
            }
        }
        let text = format!("{name} is revoked or not held, so {me} fences nobody");
        Err(refusal(text, &format!("see `sitegate explain {name}`")))
    }

    /// The node that `args` name. Never guesses, since that could fence the wrong node and report success.
    pub(super) fn target(&self, args: &Args) -> Result<&Node, Failure> {
        let names = match (&args.plug, args.node) {
            (Some(plug), _) => vec![plug.clone()],
            (None, Some(id)) => names_in_corosync(id)?,
            (None, None) => return Err(refusal("no node is named".into(), "give `plug`")),
        };
        if let [node] = named(&self.all, &names)[..] {
            return Ok(node);
        }
        let known: Vec<&str> = self.all.iter().map(|node| node.name.as_str()).collect();
        Err(refusal(
            format!(
                "`{}` names none of the nodes {}, or several",
                one_line(&names.join("`, `")),
                known.join(", ")
            ),
            "name the sites like the nodes, or map them with `pcmk_host_map`, or with `plug=` in dlm.conf",
        ))
    }
}

/// The nodes with one of `names`, or else with such an address. Pacemaker and DNS compare names without case.
fn named<'n>(all: &'n [Node], names: &[String]) -> Vec<&'n Node> {
    let is_given = |own: &String| names.iter().any(|name| name.eq_ignore_ascii_case(own));
    let mut found: Vec<&Node> = all.iter().filter(|node| names.contains(&node.name)).collect();
    if found.is_empty() {
        found.extend(all.iter().filter(|node| is_given(&node.name)));
    }
    if found.is_empty() {
        found.extend(all.iter().filter(|node| node.hosts.iter().any(is_given)));
    }
    found
}

/// A permanent failure, which a retry would not fix.
pub(super) fn refusal(text: String, hint: &str) -> Failure {
    Failure::new(Exit::Refused, text).hint(hint)
}

/// A transient failure.
pub(super) fn passing(why: &impl ToString) -> Failure {
    Failure::new(Exit::Unreachable, why.to_string())
}

/// The name and the addresses of corosync's node `id`.
fn names_in_corosync(id: u32) -> Result<Vec<String>, Failure> {
    // The path is absolute, because callers have systemd's PATH or none.
    let listed = Command::new("/usr/sbin/corosync-cmapctl").arg("nodelist.node").output();
    let listed = listed.map_err(|error| Failure::machine("run corosync-cmapctl", &error))?;
    let names = names_in(&String::from_utf8_lossy(&listed.stdout), id);
    if names.is_empty() {
        return Err(refusal(format!("corosync lists no node {id}"), "see `corosync-cmapctl nodelist`"));
    }
    Ok(names)
}

/// The name and addresses of node `id` in `listed`, which has lines such as `nodelist.node.0.name (str) = a`.
fn names_in(listed: &str, id: u32) -> Vec<String> {
    let entries = listed.lines().filter_map(|line| {
        let (key, value) = line.strip_prefix("nodelist.node.")?.split_once(" = ")?;
        Some((key.split(' ').next()?.split_once('.')?, value))
    });
    let entries: BTreeMap<(&str, &str), &str> = entries.collect();
    let is_meant = |index| entries.get(&(index, "nodeid")).is_some_and(|value| value.parse() == Ok(id));
    let names = entries
        .iter()
        .filter(|((index, key), _)| is_meant(*index) && (*key == "name" || key.ends_with("_addr")));
    names.map(|(_, value)| (*value).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exact_name_wins_and_otherwise_case_is_ignored() {
        let node = |id, name: &str, host: &str| Node {
            id,
            name: name.to_owned(),
            ticket: node_ticket(name),
            hosts: vec![host.to_owned()],
            lease: Duration::ZERO,
        };
        let all =
            [node(1, "db1", "one.example.net"), node(2, "db2", "two.example.net"), node(3, "DB1", "db2")];
        for (name, expected) in
            [("DB1", &[3][..]), ("Db1", &[1, 3]), ("DB2", &[2]), ("TWO.example.net", &[2]), ("db3", &[])]
        {
            let found = Vec::from_iter(named(&all, &[name.to_owned()]).iter().map(|node| node.id));
            assert_eq!(found, expected, "{name}");
        }
    }

    #[test]
    fn a_node_id_is_not_taken_for_a_position_in_the_list() {
        let listed = "nodelist.node.0.name (str) = a\nnodelist.node.0.nodeid (u32) = 2\nnodelist.node.0.ring0_addr (str) = 192.0.2.1\n\
                      nodelist.node.1.name (str) = b\nnodelist.node.1.nodeid (u32) = 1\n";
        assert_eq!(names_in(listed, 2), ["a", "192.0.2.1"]);
        assert!(names_in(listed, 3).is_empty());
    }
}
