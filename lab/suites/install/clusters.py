"""docs/clusters.md with Pacemaker. These hosts have no watchdog; the suite `clusters` has one."""

import time

from lab import ROOT
from lab.rig import cluster
from lab.rig.bare_hosts import InstallLab
from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.rig.network import Network
from lab.rig.page import Page
from lab.rig.text import replaced, substituted

CLUSTERS = Page(ROOT / "docs/clusters.md")
NODES = ("a", "b")


def remove_watchdogs(lab: InstallLab) -> None:
    for file in lab.shared.glob("desk/hosts/*/fenced.toml"):
        file.write_text(substituted(file.read_text(), r"^\[watchdog\]\n.*\n", ""))


def fences(asked: Host, target: Host) -> str:
    return str(asked.out("stonith_admin", "--history", target.name, "--output-as=xml", check=False))


def set_up(lab: InstallLab) -> list[Host]:
    nodes = [lab.hosts[name] for name in NODES]
    lab.on_each([*nodes, lab.tiebreak], lambda host: host.run("sh", "-c", "dpkg --install /srv/lab/desk/packages/sitegate_*.deb"))
    for node in nodes:
        cluster.furnish(node, "lab", nodes)
        # The writer has no token of its own, and takes the time instead.
        lab.write(node.name, "/etc/tmpfiles.d/lab.conf", "f /run/writers/mydb.by-time\n")
        node.run("touch", "/run/writers/mydb.by-time")
    (_, create), *grants = CLUSTERS.commands("--node-tickets pacemaker")
    create = f"{create} --expire 8s"
    lab.do("$", create, 1, "there is no watchdog")
    lab.do("$", replaced(create, "--ssh", ""))
    remove_watchdogs(lab)
    expect("kill-is-enough" not in lab.do("$", "sitegate bundle --ssh"), "a plan without a `systemd` level gets no advice about one")
    for _, grant in grants:
        lab.do("$", grant)
    cluster.expect_online(nodes)
    lab.follow(CLUSTERS, "pcs stonith create")
    lab.do("root@a#", "pcs resource create mydb ocf:lab:Writer ticket=db site=cluster writer=/srv/lab/writer.py writes=/srv/lab/writes")
    lab.expect_at("cluster")
    lab.expect_healthy()
    return nodes


def revoke(node: Host, is_bus_frozen: bool) -> None:
    if is_bus_frozen:
        node.run("systemctl", "kill", "--signal", "STOP", "dbus")
    node.run("sitegate", "revoke", f"node/{node.name}")
    state = node.out("systemctl", "is-active", "corosync", check=False).strip()
    expect(state == "inactive", f"a revoke stops corosync too{', without the message bus' * is_bus_frozen}")
    node.run("systemctl", "kill", "--signal", "CONT", "dbus")


def node_tickets(lab: InstallLab) -> None:
    """The link between the nodes is cut, and the loser comes back, leaves cleanly, and joins again. Then the survivor shuts down."""
    a, b = nodes = set_up(lab)
    lab.network.drop("link", Network.one_way(a.place, b.place) + Network.one_way(b.place, a.place))
    cut_at = time.monotonic()
    until("a node is reset", lambda: not all(node.is_running() for node in nodes), PATIENCE_S)
    loser, survivor = sorted(nodes, key=Host.is_running)
    until("Pacemaker knows of the fence", lambda: 'status="success"' in fences(survivor, loser), PATIENCE_S)
    lab.say(f"  {survivor.name} has fenced {loser.name} {time.monotonic() - cut_at:.0f} s after the cut")
    lab.expect_at("cluster")
    loser.end()
    lab.network.heal("link")
    loser.boot()
    cluster.expect_online(nodes)
    lab.expect_healthy()
    for is_bus_frozen in (False, True):
        revoke(loser, is_bus_frozen)
        survivor.run("sitegate", "grant", f"node/{loser.name}", "--site", loser.name)
        cluster.expect_online(nodes)
    survivor.shut_down()
    survivor.expect_off()
    lab.expect_at("cluster")
    expect(loser.is_running() and 'status="success"' not in fences(loser, survivor), "a shutdown is not fenced")
