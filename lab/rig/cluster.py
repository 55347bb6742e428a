"""Makes Pacemaker clusters of the lab's machines."""

import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol

from lab import GUEST
from lab.rig.hosts import PATIENCE_S, Host, HostsLab
from lab.rig.machine import until
from lab.rig.network import address

WRITER_AGENT = "/usr/lib/ocf/resource.d/lab/Writer"
CONFIGURATION = "/etc/corosync/corosync.conf"
# The token outlasts the stalls of a busy machine.
TOKEN_MS = 5000


class Node(Protocol):
    name: str
    place: int


def corosync_conf(
    name: str, nodes: Sequence[Node], token_ms: int = TOKEN_MS, waits_for_all: bool = True, address_of: Callable[[Node], str] | None = None
) -> str:
    """For hosts with systemd, light nodes and virtual machines. A node's `place` is its id."""
    ring = address_of or (lambda node: address(node.place))
    listed = "".join(f"node {{\nname: {node.name}\nnodeid: {node.place}\nring0_addr: {ring(node)}\n}}\n" for node in nodes)
    quorum = f"two_node: {int(len(nodes) == 2)}\n" + "wait_for_all: 0\n" * (not waits_for_all)
    return (
        f"totem {{\nversion: 2\ncluster_name: {name}\ntransport: knet\ntoken: {token_ms}\ncrypto_cipher: none\ncrypto_hash: none\n}}\n"
        f"quorum {{\nprovider: corosync_votequorum\n{quorum}}}\nnodelist {{\n{listed}}}\n"
    )


def put(node: Host, path: str, text: str, mode: int = 0o644) -> None:
    """Before or after the node's boot."""
    if node.is_running():
        node.run("sh", "-c", f'printf %s "$1" | install -D -m {mode:o} /dev/stdin "$0"', path, text)
    else:
        node.put(path, text, mode)


def furnish(node: Host, name: str, nodes: Sequence[Host], cib: str = "") -> None:
    """Gives `node` what it needs in the cluster `name` of these `nodes`. `start` loads the `cib`."""
    put(node, CONFIGURATION, corosync_conf(name, nodes))
    put(node, WRITER_AGENT, (GUEST / "ocf_writer.sh").read_text(), 0o755)
    put(node, "/usr/sbin/fence_lab", (GUEST / "fence_lab.sh").read_text(), 0o755)
    put(node, "/root/cib.xml", cib)


def start(*clusters: Sequence[Host]) -> None:
    """Starts Pacemaker for the first time, and waits until each cluster has all its nodes."""
    load = "test ! -s /root/cib.xml || install -o hacluster -g haclient -m 600 /root/cib.xml /var/lib/pacemaker/cib/"
    nodes = [node for cluster in clusters for node in cluster]
    HostsLab.on_each(nodes, lambda node: node.sh(f"{load} && systemctl enable --now corosync pacemaker"))
    for cluster in clusters:
        expect_online(cluster)


def expect_online(nodes: Sequence[Host]) -> None:
    line = f"Online: [ {' '.join(node.name for node in nodes)} ]"
    until(line, lambda: all(line in node.out("crm_mon", "-1", check=False) for node in nodes), 2 * PATIENCE_S)


def serve_fences(shared: Path, power_off: Callable[[str], None]) -> None:
    """The power switch behind `fence_lab`. Runs in a thread until the lab ends."""
    (shared / "fence").mkdir()
    while True:
        for asked in (shared / "fence").iterdir():
            if asked.read_text().strip():
                power_off(asked.name)
                asked.unlink()
        time.sleep(0.1)
