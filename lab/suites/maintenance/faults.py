"""Faults and mistakes beside slow resources. Some of these scenarios cost the ticket or a reset on purpose."""

from collections.abc import Callable

from lab.rig.hosts import PATIENCE_S, expect
from lab.rig.machine import until
from lab.suites.maintenance.sites import SLOW_S, Sites


def power_cut(lab: Sites) -> None:
    """The active node loses power while the database starts on another one."""
    active, other = lab.active(), lab.other()
    lab.place("shop", other)
    lab.set_slow(True)
    other.sh("kill $(cat /run/writers/mydb.pid)")
    until("mydb is starting", lambda: lab.is_starting("mydb"), SLOW_S)
    active.end()
    until("Pacemaker has fenced the node", lambda: lab.shot, SLOW_S)
    lab.revive()
    lab.pcs("resource cleanup")
    lab.expect_kept()


def second_daemon(lab: Sites) -> None:
    """sitegated refuses to start on a second node. One that has started behind a cut stops by itself."""
    active, other = lab.active(), lab.other()
    expect(other.run("systemctl", "start", "sitegated", check=False).returncode != 0, "sitegated refuses to start")
    rules = lab.network.one_way(other.place, active.place)

    def start_behind_cut(cut_s: float) -> None:
        lab.network.drop("twins", [f"{rule.removesuffix(' drop')} ip protocol tcp drop" for rule in rules])
        other.run("systemctl", "start", "sitegated")
        lab.hold(cut_s)
        lab.network.heal("twins")
        until("one daemon is left", lambda: sum(node.is_active("sitegated") for node in lab.nodes("paris")) == 1, PATIENCE_S)
        lab.hold(lab.times.lease_s)

    start_behind_cut(0)
    lab.expect_kept()
    # Two daemons that run side by side take the vote from each other, which may cost the lease.
    start_behind_cut(lab.times.expire_s / 2)
    lab.expect_healthy()
    lab.move_to("paris")
    lab.expect_kept()


def clone_replaced(lab: Sites) -> None:
    """The site goes back to the clone, and then follows "Replace the clone"."""
    group = lab.host_of("mydb") or lab.active()
    pid = group.sh("cat /run/writers/mydb.pid")

    def set_key(value: str) -> None:
        for node in lab.nodes("paris"):
            node.edit("/etc/sitegate/fenced.toml", r"choose-active = \w+", f"choose-active = {value}")
            node.run("sitegate", "reload")

    set_key("false")
    lab.pcs("resource create sitegate ocf:sitegate:site promotable notify=true")
    lab.settle()
    expect("Replace the clone" in lab.active().sh("sitegate check 2>&1"), "check warns of the clone")
    set_key("true")
    lab.pcs("resource delete sitegate-clone")
    lab.hold(lab.times.lease_s)
    lab.expect_kept()
    expect(group.sh("cat /run/writers/mydb.pid") == pid, "the database has kept running")


def standby_differs(lab: Sites) -> None:
    """The standby cannot start the group, and then runs a part of it without the ticket."""
    lab.pcs("resource disable web", "lyon")
    lab.expect_problem("cannot-acquire", "web could not run on any node if its ticket were granted; it is disabled")
    lab.expect_refused("move db --to lyon", "lyon")
    lab.pcs("resource enable web", "lyon")
    lab.expect_healthy()
    lab.pcs("resource group remove shop web", "lyon")
    lab.expect_problem("runs-without-ticket", "web runs there, and at paris too")
    lab.pcs("resource group add shop web", "lyon")
    lab.expect_kept()


def nothing_starts(lab: Sites) -> None:
    """A grant that starts nothing is no success."""
    lab.set_slow(False)
    lab.tiebreak.run("sitegate", "revoke", "db")
    lab.pcs("resource disable shop ledger-clone --wait")
    lab.expect_refused("grant db --site paris --wait-started", "is disabled")
    lab.pcs("resource enable shop ledger-clone")
    lab.token = lab.expect_at("paris")
    lab.expect_kept()


def group_fails_in_part(lab: Sites) -> None:
    """The last member of the group reaches its threshold on every node."""
    lab.set_slow(False)
    lab.pcs("resource meta web migration-threshold=1")
    for node in lab.nodes("paris"):
        node.run("attrd_updater", "--name", "fail-count-web#monitor_10000", "--update", "1")
    lab.expect_problem("service-down", "web has failed")
    lab.pcs("resource cleanup web")
    lab.pcs("resource meta web migration-threshold=")
    lab.expect_kept()


def restored_cib(lab: Sites) -> None:
    """The CIB is from an earlier lease."""
    lab.set_slow(False)
    lab.active().sh("cibadmin --query --xpath //tickets >/srv/lab/tickets.xml")
    lab.move_to("lyon")
    lab.active().sh("cibadmin --query --xpath //tickets >/srv/lab/revoked.xml")
    lab.move_to("paris")
    for file in ("tickets", "revoked"):
        node = lab.active()
        node.run("cibadmin", "--replace", "--scope", "status", "--xml-file", f"/srv/lab/{file}.xml")
        until("the grant is back", lambda: lab.active().sh("crm_ticket -t db -G sitegate-token") == str(lab.token), PATIENCE_S)
        lab.expect_kept()


def node_under_repair(lab: Sites) -> None:
    """The ticket moves while a node has booted without Pacemaker."""
    lab.set_slow(False)
    node = lab.other()
    node.sh("pcs cluster disable && pcs cluster stop", timeout=SLOW_S)
    node.shut_down()
    node.expect_off()
    node.boot()
    lab.expect_well()
    lab.move_to("lyon")
    lab.hold(25)
    node.sh("pcs cluster enable && pcs cluster start")
    lab.expect_joined([node])
    lab.expect_healthy()
    lab.move_to("paris")
    lab.expect_kept()


def lost_while_busy(lab: Sites) -> None:
    """The lease ends, and Pacemaker begins a slow start when the group has stopped."""
    lab.set_slow(False)
    lab.pcs("resource update web stopdelay=2")
    lab.pcs("resource disable report --wait")
    node = lab.host_of("mydb") or lab.active()
    for other in lab.nodes("paris"):
        if other is not node:
            lab.pcs(f"resource ban report {other.name}")
    lab.pcs("constraint colocation add report with shop -INFINITY id=report-apart")
    lab.pcs("resource enable report")
    lab.settle()
    cut_off(lab)
    lab.expect_at("lyon", within_s=2 * PATIENCE_S)
    lab.expect_no_reset()
    lab.network.heal("wan")
    lab.pcs("constraint delete report-apart")
    lab.pcs("resource clear report")
    lab.expect_healthy()
    lab.settle()
    lab.move_to("paris")
    lab.expect_kept()


def cut_off(lab: Sites) -> None:
    pairs = [(node.place, other.place) for node in lab.nodes("paris") for other in (*lab.nodes("lyon"), lab.tiebreak)]
    lab.network.drop("wan", [rule for pair in pairs for ends in (pair, pair[::-1]) for rule in lab.network.one_way(*ends)])


def node_without_quorum(lab: Sites) -> None:
    """One of three nodes is cut off past its deadline, and stonith does not reach it."""
    node = lab.other()
    expect(len(lab.nodes("paris")) == 3, "this runs with --nodes 3")
    lab.set_slow(False)
    lab.place("shop", lab.active())
    lab.pcs("stonith disable fence")
    lab.network.drop("node", lab.network.cut_in(node.place) + lab.network.cut_out(node.place))
    # The check for resources without a ticket runs once a minute.
    lab.hold(lab.times.expire_s + 70)
    expect("no longer runs here" in node.sh("journalctl --unit sitegate-fenced --since=-90s"), "the node has fenced the ticket")
    node.end()
    lab.network.heal("node")
    lab.pcs("stonith enable fence")
    lab.pcs(f"stonith confirm {node.name} --force")
    lab.revive()
    lab.expect_kept()


def lost_beside_standby(lab: Sites) -> None:
    """The only node that is not on standby dies. That is a failure, although the standby keeps the service down."""
    lab.set_slow(False)
    lost = lab.other()
    lab.pcs(f"node standby {' '.join(node.name for node in lab.nodes('paris') if node is not lost)}")
    lab.settle()
    lost.end()
    lab.expect_problem("service-down", "runs none")
    lab.expect_at("lyon", within_s=2 * PATIENCE_S)
    lab.revive()
    lab.pcs("node unstandby --all")
    lab.expect_healthy()
    lab.move_to("paris")
    lab.expect_kept()


def cluster_stop_hangs(lab: Sites) -> None:
    """The group cannot stop until its last member is managed again. The site then hands over."""
    lab.set_slow(False)
    nodes, node = lab.nodes("paris"), lab.host_of("mydb") or lab.active()
    lab.pcs("resource unmanage web")
    lab.expect_problem("service-unmanaged", "web is unmanaged")
    lab.on_each(nodes, lambda it: it.sh("systemctl stop --no-block pacemaker"))
    lab.hold(25)
    node.sh("kill -0 $(cat /run/writers/mydb.pid) && pcs resource manage web")
    lab.expect_at("lyon")
    until("Pacemaker has stopped", lambda: not any(it.sh("pidof pacemakerd || true") for it in nodes), PATIENCE_S)
    lab.expect_no_reset()
    lab.on_each(nodes, lambda it: it.sh("systemctl start pacemaker"))
    lab.expect_joined(nodes)
    lab.expect_healthy()
    lab.move_to("paris")
    lab.expect_kept()


def wan_cut_in_maintenance(lab: Sites) -> None:
    """Only a reset stops unmanaged resources, and lyon starts after it."""
    lab.set_slow(False)
    lab.pcs("property set maintenance-mode=true")
    lab.expect_problem("service-unmanaged", "maintenance-mode")
    cut_off(lab)
    lab.expect_at("lyon", within_s=2 * PATIENCE_S)
    lab.network.heal("wan")
    lab.revive()
    lab.pcs("property set maintenance-mode=false")
    lab.expect_healthy()
    lab.move_to("paris")
    lab.expect_kept()


SCENARIOS: dict[str, Callable[[Sites], None]] = {
    scenario.__name__.replace("_", "-"): scenario
    for scenario in (
        power_cut,
        standby_differs,
        nothing_starts,
        group_fails_in_part,
        restored_cib,
        node_under_repair,
        lost_while_busy,
        lost_beside_standby,
        cluster_stop_hangs,
        wan_cut_in_maintenance,
        node_without_quorum,
        clone_replaced,
        second_daemon,
    )
}
