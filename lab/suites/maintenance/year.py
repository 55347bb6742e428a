"""Work that is safe in a cluster without sitegate. It must cost no ticket and no reset."""

import json
from collections.abc import Callable

from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.rig.network import address
from lab.suites.maintenance.sites import SLOW_S, Sites


def node_standby(lab: Sites) -> None:
    """The active node runs the group, which then starts slowly on another node."""
    node = lab.active()
    lab.place("shop", node)
    lab.set_slow(True)
    lab.pcs(f"node standby {node.name}")
    lab.settle()
    expect(lab.active() is node and lab.host_of("mydb") is not node, "the group has moved, and the active role has not")
    lab.pcs(f"node unstandby {node.name}")
    lab.expect_kept()


def reboot(lab: Sites, node: Host, stops_cluster: bool) -> None:
    if stops_cluster:
        node.run("pcs", "cluster", "stop", timeout=SLOW_S)
    node.shut_down()
    node.expect_off(SLOW_S)
    node.boot()
    lab.expect_joined([node])


def rolling_update(lab: Sites) -> None:
    """Each node is upgraded and rebooted, the active one first and during an unrelated slow start."""
    lab.set_slow(True)
    lab.begin_report()
    first = lab.active()
    for node in sorted(lab.nodes("paris"), key=lambda node: node is not first):
        node.run("dpkg", "--install", "/opt/sitegate.deb")
        reboot(lab, node, stops_cluster=node is first)
        lab.expect_kept()
    for node in lab.nodes("lyon"):
        reboot(lab, node, stops_cluster=False)
    lab.expect_kept()


def maintenance_mode(lab: Sites) -> None:
    """The database is stopped by hand for longer than `failover-after`."""
    node = lab.host_of("mydb") or lab.active()
    lab.pcs("property set maintenance-mode=true")
    lab.expect_problem("service-unmanaged", "maintenance-mode; a lost lease would reset")
    node.sh("kill $(cat /run/writers/mydb.pid) && rm /run/resource-agents/Delay_web")
    lab.pcs("resource refresh")
    for command in ("move db --to lyon --force", "revoke db", "standby paris"):
        lab.expect_refused(command, "maintenance")
    # The new active node must leave the database alone too.
    lab.active().run("sitegate", "site", "give")
    lab.hold(45)
    node.sh("crm_resource --force --force-start --resource mydb >/dev/null 2>&1", timeout=SLOW_S)
    lab.pcs("resource refresh")
    lab.settle()
    lab.pcs("property set maintenance-mode=false")
    lab.expect_kept()


def other_maintenance(lab: Sites) -> None:
    """Pacemaker's other ways to leave a resource alone."""
    node = lab.host_of("mydb") or lab.active()
    for begin, end, words in (
        ("resource unmanage mydb", "resource manage mydb", "mydb is unmanaged"),
        (f"node maintenance {node.name}", f"node unmaintenance {node.name}", f"node {node.name} is in maintenance"),
    ):
        lab.pcs(begin)
        lab.expect_problem("service-unmanaged", words)
        lab.pcs(end)
        lab.expect_kept()


def stopped_on_purpose(lab: Sites) -> None:
    """Each of Pacemaker's ways to stop a resource is a warning. The last one outlasts `failover-after`."""
    lab.set_slow(False)
    bans = "; ".join(f"crm_resource --ban --resource shop --node {node.name}" for node in lab.nodes("paris"))
    for begin, end, words, seconds in (
        ("pcs resource disable web", "pcs resource enable web", "web is disabled", 0),
        (bans, "crm_resource --clear --resource shop", "setting in Pacemaker stops mydb", 0),
        ("pcs property set stop-all-resources=true", "pcs property set stop-all-resources=false", "in Pacemaker", 0),
        ("crm_ticket --ticket db --standby", "crm_ticket --ticket db --activate", "ticket db is on standby", 0),
        ("pcs node standby --all", "pcs node unstandby --all", "setting in Pacemaker stops", 40),
    ):
        lab.active().sh(begin)
        lab.expect_problem("service-disabled", words)
        lab.settle()
        lab.hold(seconds)
        expect("service-down" not in [it["id"] for it in lab.problems()], f"`{begin}` is no failure: {lab.problems()}")
        lab.active().sh(end)
        lab.expect_kept()


def refresh(lab: Sites) -> None:
    for site in ("paris", "lyon"):
        lab.pcs("resource refresh", site)
    lab.expect_kept()


def pushed_cib(lab: Sites) -> None:
    """The edit restarts the slow resources."""
    lab.set_slow(True)
    edit = "pcs -f /root/edited.xml resource update mydb writes=/srv/lab/./writes"
    lab.active().sh(f"pcs cluster cib /root/edited.xml && {edit} && pcs cluster cib-push /root/edited.xml --config")
    lab.expect_kept()


def set_nodes(lab: Sites, has_spare: bool) -> None:
    """Follows the steps by hand in "Add, replace or remove a node" on the nodes that stay."""
    staying = [node for node in lab.nodes("paris") if node is not lab.spare]
    before = json.dumps([address(node.place) for node in lab.nodes("paris")])
    lab.has_spare = has_spare
    after = json.dumps([address(node.place) for node in lab.nodes("paris")])
    text = lab.tiebreak.out("sitegate", "config", "show")
    expect(before in text, f"formation.toml has {before}: {text}")
    lab.tiebreak.write("/root/formation.toml", text.replace(before, after))
    lab.tiebreak.run("sitegate", "config", "apply", "/root/formation.toml", "--yes")
    for node in lab.nodes("paris"):
        node.write("/etc/corosync/corosync.conf", lab.corosync("paris"))
        node.write("/etc/sitegate/fenced.toml", lab.fenced("paris"))
    staying[0].run("corosync-cfgtool", "-R")
    for node in staying:
        node.sh("systemctl restart sitegate-fenced && sitegate reload")
    lab.expect_ready()


def node_added_and_removed(lab: Sites) -> None:
    spare = lab.spare
    set_nodes(lab, has_spare=True)
    spare.write("/etc/sitegate/formation.toml", lab.tiebreak.out("sitegate", "config", "show"))
    spare.sh("sitegate site join && systemctl start sitegate-fenced sitegate-deputy corosync pacemaker")
    lab.expect_joined([spare])
    lab.set_slow(True)
    lab.place("shop", spare)
    spare.run("sitegate", "site", "take")
    lab.expect_kept()
    spare.run("pcs", "cluster", "stop", timeout=SLOW_S)
    until("the active role has moved", lambda: not spare.is_active("sitegated"), PATIENCE_S)
    spare.sh("apt-get remove -y sitegate")
    set_nodes(lab, has_spare=False)
    lab.active().run("crm_node", "--force", "--remove", spare.name)
    lab.hold(lab.times.lease_s)
    lab.expect_kept()


SCENARIOS: dict[str, Callable[[Sites], None]] = {
    scenario.__name__.replace("_", "-"): scenario
    for scenario in (
        node_standby,
        rolling_update,
        maintenance_mode,
        other_maintenance,
        stopped_on_purpose,
        refresh,
        pushed_cib,
        node_added_and_removed,
    )
}
