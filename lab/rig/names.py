"""Host names for the members of `chaos`: two name servers on the stranger's node, which the machines ask through the C library."""

import subprocess
from pathlib import Path

from lab import GUEST
from lab.rig.machine import PYTHON
from lab.rig.network import Network, address, mac, run
from lab.rig.text import substituted

SERVERS = (address(53), address(54))


def host(member: str) -> str:
    return f"{member}.lab.test"


def start_helper(network: Network, node: int, script: str, *arguments: str) -> subprocess.Popen[str]:
    """Runs one of the lab's scripts on a node, and waits until it prints `ready`."""
    helper = subprocess.Popen([*network.enter(node), *PYTHON, str(GUEST / script), *arguments],
                              stdout=subprocess.PIPE, stdin=subprocess.DEVNULL, text=True)
    if helper.stdout is None or helper.stdout.readline() != "ready\n":
        raise RuntimeError(f"{script} does not start")
    return helper


def serve(network: Network, nodes: dict[str, int], ground: Path) -> None:
    """Call before the machines boot: they inherit the lab's mounts. The servers end with the lab."""
    for server in SERVERS:
        run(["ip", "-n", network.namespace(network.nodes), "addr", "add", f"{server}/24", "dev", "eth0"])
        for node in nodes.values():
            run(["ip", "-n", network.namespace(node), "neigh", "replace", server, "lladdr", mac(network.nodes),
                 "dev", "eth0", "nud", "permanent"])
    start_helper(network, network.nodes, "name_server.py", ",".join(SERVERS),
                 *(f"{host(name)}={address(node)}" for name, node in nodes.items()))
    switch = substituted(Path("/etc/nsswitch.conf").read_text(), "^hosts:.*", "hosts: files dns")
    for file, text in {"resolv.conf": "".join(f"nameserver {server}\n" for server in SERVERS), "nsswitch.conf": switch}.items():
        (ground / file).write_text(text)
        run(["mount", "--bind", str(ground / file), f"/etc/{file}"])
