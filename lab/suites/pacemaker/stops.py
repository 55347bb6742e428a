"""Scenarios of `--suite pacemaker` that need systemd and `pcs`: Pacemaker is stopped, or a node shuts down.

paris is a cluster of two nodes; lyon is a cluster of one. The last fence level is `reboot`. Each
scenario begins and ends with the ticket at paris.
"""

from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab import GUEST
from lab.rig import cluster
from lab.rig.hosts import PATIENCE_S, Host, HostsLab, Say, start
from lab.rig.machine import until
from lab.rig.times import Times
from lab.suite import HOST_NEEDS, has_programs

NEEDS = {"pcs": "pcs", **HOST_NEEDS}
# A lease in which the active role moves to the other node, on a busy machine too.
TIMES = Times(1.0, 20.0, 19.0, 3.0)
FENCED = """kill-within = "200ms"
[resource.db]
start = { pacemaker = "db", within = "40s" }
stop = { pacemaker = "db", within = "40s" }
fence = [{ driver = "pacemaker", ticket = "db", within = "15s" }, { driver = "reboot", within = "2s" }]
"""
ROSTER = '[pacemaker]\nnodes = ["paris1", "paris2"]\nchoose-active = true\n'


def set_up(lab: HostsLab) -> None:
    paris, lyon = lab.nodes("paris"), lab.hosts["lyon"]
    for node in (*paris, lyon):
        cluster.furnish(node, node.site, lab.nodes(node.site))
        node.put("/etc/systemd/system/pcsd.service.d/lab.conf", (GUEST / "pcsd.conf").read_text())
        node.put("/etc/sitegate/fenced.toml", FENCED + ROSTER * (node in paris))
    lab.install("[ticket.db]\n")
    cluster.start(paris, [lyon])
    lab.on_each([paris[0], lyon], configure)
    paris[0].run("tar", "-cf", "/srv/lab/identity.tar", "/var/lib/sitegate")
    paris[1].run("tar", "-C", "/", "-xf", "/srv/lab/identity.tar")
    lyon.run("systemctl", "enable", "--now", "sitegate-fenced", "sitegated")
    for node in paris:
        node.run("systemctl", "enable", "--now", "sitegate-fenced", "sitegate-deputy")
    paris[0].run("pcs", "constraint", "location", "mydb", "rule", "score=-INFINITY", "not_defined", "sitegate-ready")
    lab.expect_well()
    lyon.run("sitegate", "grant", "db", "--site", "paris")
    lab.expect_at("paris")


def configure(node: Host) -> None:
    node.run("sitegate", "init")
    node.run("pcs", "property", "set", "stonith-enabled=false", "dc-deadtime=5s")
    node.run(
        "pcs",
        "resource",
        "create",
        "mydb",
        "ocf:lab:Writer",
        "ticket=db",
        f"site={node.site}",
        "writer=/srv/lab/writer.py",
        "writes=/srv/lab/writes",
        "op",
        "stop",
        "timeout=4s",
        "--disabled",
    )
    node.run("pcs", "constraint", "ticket", "add", "db", "mydb", "loss-policy=stop")
    node.run("pcs", "resource", "enable", "mydb")


def seat_first(lab: HostsLab) -> list[Host]:
    return sorted(lab.nodes("paris"), key=lambda node: not node.is_active("sitegated"))


def back(lab: HostsLab) -> None:
    def bring_up(node: Host) -> None:
        if not node.is_running():
            node.boot()
        node.run("pcs", "cluster", "start")

    lab.on_each([*lab.nodes("paris"), lab.hosts["lyon"]], bring_up)
    lab.expect_well()
    lab.move("paris", "db")
    lab.expect_at("paris")


def expect_kept(lab: HostsLab, token: int) -> None:
    lab.outlast_lease()
    if lab.expect_at("paris", within_s=10) != token:
        raise RuntimeError("the ticket was lost with one of two nodes")


def cluster_stop_alone(lab: HostsLab) -> None:
    lyon = lab.hosts["lyon"]
    lab.move("lyon", "db")
    lab.expect_at("lyon")
    lyon.run("pcs", "cluster", "stop", "--force")
    lab.expect_handed_over("paris")
    lyon.run("systemctl", "restart", "sitegated")
    until("lyon is well", lyon.is_well, PATIENCE_S)
    if "standby" not in lyon.run("sitegate", "move", "db", "--to", "lyon", "--timeout", "5s", check=False).stderr:
        raise RuntimeError("lyon would take the ticket while its Pacemaker is stopped")
    lab.outlast_lease()
    back(lab)


def cluster_stop_in_turn(lab: HostsLab) -> None:
    """The first node's stop moves nothing to lyon."""
    token, (first, last) = lab.expect_at("paris"), seat_first(lab)
    first.run("pcs", "cluster", "stop")
    expect_kept(lab, token)
    last.run("pcs", "cluster", "stop", "--force")
    lab.outlast_lease()
    lab.expect_handed_over("lyon")
    back(lab)


def cluster_stop_all(lab: HostsLab) -> None:
    nodes = lab.nodes("paris")
    lab.on_each(nodes, lambda node: node.run("sh", "-c", "echo hacluster:lab | chpasswd && systemctl start pcsd"))
    auth = ("pcs", "host", "auth", "paris1", "paris2", "-u", "hacluster", "-p", "lab")
    until("the nodes know each other", lambda: nodes[0].run(*auth, check=False).returncode == 0, PATIENCE_S)
    nodes[0].run("pcs", "cluster", "stop", "--all")
    lab.outlast_lease()
    lab.expect_handed_over("lyon")
    back(lab)


def nodes_shut_down(lab: HostsLab) -> None:
    """One after the other: only the last one hands over."""
    token, (first, last) = lab.expect_at("paris"), seat_first(lab)
    first.shut_down()
    first.expect_off()
    expect_kept(lab, token)
    last.shut_down()
    last.expect_off()
    lab.expect_handed_over("lyon")
    back(lab)


def node_removed(lab: HostsLab) -> None:
    """The package can be removed from a node only after its Pacemaker is stopped, and the ticket stays."""
    token, (_, node) = lab.expect_at("paris"), seat_first(lab)
    if node.run("apt-get", "remove", "-y", "sitegate", check=False).returncode == 0:
        raise RuntimeError("the package was removed from a node that may run the resource")
    node.run("pcs", "cluster", "stop")
    node.run("apt-get", "remove", "-y", "sitegate")
    expect_kept(lab, token)
    lab.move("lyon", "db")
    node.run("sh", "-c", "dpkg -i /opt/sitegate.deb && systemctl start sitegate-fenced sitegate-deputy")
    back(lab)


def nodes_upgraded(lab: HostsLab) -> None:
    """The package restarts every daemon but the sitegated that a deputy runs, and the ticket stays."""
    token, (active, other) = lab.expect_at("paris"), seat_first(lab)
    pid = active.main_pid("sitegated")
    for node in (other, active, lab.hosts["lyon"]):
        said = node.out("dpkg", "--install", "/opt/sitegate.deb")
        restarted = [line.split()[1] for line in said.splitlines() if line.startswith("restarted ")]
        if restarted != ["sitegate-fenced", "sitegate-deputy" if node.site == "paris" else "sitegated"]:
            raise RuntimeError(f"the upgrade of {node.name} said: {said}")
        lab.expect_well()
    if active.main_pid("sitegated") != pid:
        raise RuntimeError("sitegated was restarted behind its deputy's back")
    expect_kept(lab, token)


SCENARIOS: dict[str, Callable[[HostsLab], None]] = {
    scenario.__name__.replace("_", "-"): scenario
    for scenario in (cluster_stop_alone, cluster_stop_in_turn, cluster_stop_all, nodes_shut_down, node_removed, nodes_upgraded)
}


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    options.times = TIMES
    return HostsLab(options, ground, say, ["paris1", "paris2", "lyon"]).play(set_up, SCENARIOS, ["db"])


def run(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    """Runs those of the chosen scenarios that are in this file."""
    names = [name for name in (options.scenarios.split(",") if options.scenarios else SCENARIOS) if name in SCENARIOS]
    if not names:
        return 0
    if not has_programs(NEEDS, say):
        return 2
    say(f"{options.runs} runs of {', '.join(names)}, in {directory}")
    return start(options, directory / "stops", spawn, wait, names)
