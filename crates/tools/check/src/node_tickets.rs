//! The rules for the tickets that `fence_sitegate` revokes (docs/clusters.md): `node/NAME` with
//! `only = "NAME"`.

use sitegate_backend::config::{Config as FenceConfig, Resource};
use sitegate_backend::drivers::cluster_node::ClusterNode;
use sitegate_backend::drivers::command::Command;
use sitegate_config::{Formation, Takeover, Terms, WithoutQuorum, node_ticket};
use sitegate_protocol::TicketName;

use crate::checked::Checked;

/// With a lower limit, a node that is reset a few times waits for minutes before it rejoins.
const TAKEOVER_LIMIT_MIN: u32 = 100;
const COROSYNC_FILE: &str = "/etc/corosync/corosync.conf";

fn node_tickets(formation: &Formation) -> impl Iterator<Item = (&TicketName, &Terms)> {
    let tickets = formation.tickets.iter().map(|(name, terms)| (name, &**terms));
    tickets.filter(|(name, terms)| {
        terms.only.as_ref().is_some_and(|site| node_ticket(site.as_str()) == name.as_str())
    })
}

pub(crate) fn check(formation: &Formation, fence: Option<&FenceConfig>, checked: &mut Checked) {
    let mut nodes = 0_usize;
    for (name, terms) in node_tickets(formation) {
        nodes += 1;
        let resource = fence.and_then(|fence| fence.resources.get(name));
        let problems = [
            (terms.takeover != Takeover::Timed, "a dead node would never count as off; remove `takeover`"),
            (
                terms.without_quorum != WithoutQuorum::Stop,
                "a node must reset without a quorum; remove `without-quorum`",
            ),
        ];
        let warnings = [
            (
                terms.takeover_limit.get() < TAKEOVER_LIMIT_MIN,
                "after a few resets the node would stay out; raise `takeover-limit` to 1000",
            ),
            (
                resource.is_some() && fence.is_some_and(|fence| fence.watchdog.is_none()),
                "if the fence daemon hangs, nothing resets this node; add [watchdog]",
            ),
        ];
        let warn_if = |(holds, text): (bool, &str)| holds.then(|| format!("ticket {name}: {text}"));
        checked.problems.extend(problems.into_iter().filter_map(warn_if));
        for (_, cause) in resource.into_iter().flat_map(of_plan).filter(|(holds, _)| *holds) {
            checked.void(name, cause);
        }
        checked.warnings.extend(warnings.into_iter().filter_map(warn_if));
    }
    if nodes > 0 && formation.members.len() != nodes + usize::from(nodes.is_multiple_of(2)) {
        checked.warnings.push(format!(
            "with {nodes} node tickets among {} members, the cluster's quorum and sitegate's can differ, and all nodes reset; \
             give each site a node ticket, and have an arbitrator only with an even number of nodes",
            formation.members.len()
        ));
    }
}

fn of_plan(resource: &Resource) -> [(bool, &'static str); 3] {
    let levels = &resource.plan.levels;
    let before_reset = levels.iter().filter(|level| !level.driver.descriptor().restarts_machine());
    let is_test = before_reset.clone().all(|level| {
        level.driver.settings::<ClusterNode>().is_some() || level.driver.settings::<Command>().is_some()
    });
    [
        (
            !resource.plan.certain(),
            "resources and locks outlive the cluster's processes; end the plan with `reboot`",
        ),
        (
            before_reset.count() > 1 || !is_test,
            "only one level may come before the reset: `cluster-node`, or a `command` that tests whether the node has left cleanly",
        ),
        (
            resource.status.is_none(),
            "nothing would notice a node that is started by hand; add a `status` hook",
        ),
    ]
}

/// Checks corosync.conf on the host: without `wait_for_all`, a node that is back from its reset fences the
/// survivor.
pub(crate) fn check_corosync(formation: &Formation, checked: &mut Checked) {
    if node_tickets(formation).next().is_some()
        && std::fs::read_to_string(COROSYNC_FILE).is_ok_and(|it| fences_in_turns(&it))
    {
        checked.problems.push(format!("{COROSYNC_FILE} turns `wait_for_all` off, so the nodes could fence each other in turns; remove that line"));
    }
}

/// Whether two nodes could fence each other in turns. `two_node` turns `wait_for_all` on, unless the file
/// sets it.
fn fences_in_turns(corosync: &str) -> bool {
    let has =
        |setting: &str| corosync.lines().any(|line| line.split_whitespace().collect::<String>() == setting);
    has("two_node:1") && has("wait_for_all:0")
}

#[cfg(test)]
mod tests {
    use sitegate_host::diagnostic::Source;

    use super::fences_in_turns;

    fn found(terms: &str, resource: &str) -> String {
        let member = |(id, name, role)| {
            format!(
                "[[member]]\nid = {id}\nname = \"{name}\"\nrole = \"{role}\"\naddress = \"192.0.2.{id}\"\n"
            )
        };
        let members = [(1, "a", "site"), (2, "b", "site"), (3, "t", "arbitrator")].map(member).concat();
        let formation = format!(
            "formation = \"acme\"\n{members}[ticket.\"node/a\"]\nonly = \"a\"\nacquire-after = \"1m\"\n{terms}\n"
        );
        let fenced = Source::new("fenced.toml", format!("[resource.\"node/a\"]\n{resource}\n"));
        match crate::check_sources(&Source::new("formation.toml", formation), None, Some(&fenced)) {
            Ok(checked) => [checked.problems, checked.warnings].concat().join("\n"),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn each_rule_is_enforced() {
        let reset = r#"fence = [{ driver = "reboot" }]"#;
        let kills =
            r#"fence = [{ driver = "systemd", unit = "dlm.service", within = "5s" }, { driver = "reboot" }]"#;
        for (terms, resource, words) in [
            ("takeover = \"confirmed\"", reset, "never count as off"),
            ("without-quorum = \"run-if-alone\"", reset, "must reset without a quorum"),
            ("never = \"b\"", reset, "`only` excludes every other site"),
            ("", "fence = []\nunfenced = true", "end the plan with `reboot`"),
            ("", kills, "only one level may come before"),
        ] {
            assert!(found(terms, resource).contains(words), "{}", found(terms, resource));
            assert!(!found("", reset).contains(words));
        }
        for words in ["`status` hook", "[watchdog]", "`takeover-limit`", "1 node tickets among 3"] {
            assert!(found("", reset).contains(words), "{words}");
        }
    }

    #[test]
    fn corosync_must_wait_for_all() {
        assert!(fences_in_turns("quorum {\n\ttwo_node: 1\n  wait_for_all : 0\n}"));
        assert!(!fences_in_turns("quorum {\n two_node: 1\n # wait_for_all: 0\n}"));
    }
}
