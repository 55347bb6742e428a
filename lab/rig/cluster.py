"""Makes clusters of the lab's machines: hosts with systemd, light nodes and virtual machines."""

import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple, Protocol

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


class File(NamedTuple):
    path: str
    text: str
    mode: int


def corosync_conf(name: str, nodes: Sequence[Node], token_ms: int = TOKEN_MS, waits_for_all: bool = True, more: str = "") -> str:
    """A node's `place` is its id, and gives its address unless it has a `ring`."""
    rings = {node.name: getattr(node, "ring", None) or address(node.place) for node in nodes}
    listed = "".join(f"node {{\nname: {node.name}\nnodeid: {node.place}\nring0_addr: {rings[node.name]}\n}}\n" for node in nodes)
    quorum = f"two_node: {int(len(nodes) == 2)}\n" + "wait_for_all: 0\n" * (not waits_for_all)
    return (
        f"totem {{\nversion: 2\ncluster_name: {name}\ntransport: knet\ntoken: {token_ms}\ncrypto_cipher: none\ncrypto_hash: none\n}}\n"
        f"quorum {{\nprovider: corosync_votequorum\n{quorum}}}\nnodelist {{\n{listed}}}\n{more}"
    )


def files(conf: str) -> list[File]:
    """What each node of a cluster with this corosync.conf has."""
    agents = {WRITER_AGENT: "ocf_writer.sh", "/usr/sbin/fence_lab": "fence_lab.sh"}
    return [File(CONFIGURATION, conf, 0o644), *(File(path, (GUEST / name).read_text(), 0o755) for path, name in agents.items())]


def online(names: Iterable[str]) -> str:
    """The line of `crm_mon` once these nodes have joined."""
    return f"Online: [ {' '.join(names)} ]"


def put(node: Host, path: str, text: str, mode: int = 0o644) -> None:
    """Before or after the node's boot."""
    if node.is_running():
        node.run("sh", "-c", f'printf %s "$1" | install -D -m {mode:o} /dev/stdin "$0"', path, text)
    else:
        node.put(path, text, mode)


def furnish(node: Host, name: str, nodes: Sequence[Host], cib: str = "") -> None:
    """Gives `node` what it needs in the cluster `name` of these `nodes`. `start` loads the `cib`."""
    for file in files(corosync_conf(name, nodes)):
        put(node, *file)
    put(node, "/root/cib.xml", cib)


def start(*clusters: Sequence[Host]) -> None:
    """Starts Pacemaker for the first time, and waits until each cluster has all its nodes."""
    load = "test ! -s /root/cib.xml || install -o hacluster -g haclient -m 600 /root/cib.xml /var/lib/pacemaker/cib/"
    nodes = [node for cluster in clusters for node in cluster]
    HostsLab.on_each(nodes, lambda node: node.sh(f"{load} && systemctl enable --now corosync pacemaker"))
    for cluster in clusters:
        expect_online(cluster)


def expect_online(nodes: Sequence[Host]) -> None:
    line = online(node.name for node in nodes)
    until(line, lambda: all(line in node.out("crm_mon", "-1", check=False) for node in nodes), 2 * PATIENCE_S)


def serve_fences(shared: Path, power_off: Callable[[str], None], boot: Callable[[str], None] | None = None) -> None:
    """The power switch behind `fence_lab`. Runs in a thread until the lab ends. Without `boot`, a node stays off."""
    (shared / "fence").mkdir(exist_ok=True)
    while True:
        for asked in (shared / "fence").iterdir():
            if action := asked.read_text().strip():
                power_off(asked.name)
                asked.unlink()
                if boot and action == "reboot":
                    boot(asked.name)
        time.sleep(0.05)
