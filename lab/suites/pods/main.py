"""One machine with systemd, whose slices are laid out as by kubelet. The lab plays kubelet and the container engine."""

import json
import shutil
import threading
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab.rig.hosts import Host, HostsLab, Say, chosen, expect, start
from lab.rig.machine import until

FENCED = """state-dir = "/var/lib/sitegate-node"
runtime-dir = "/run/sitegate-node/fenced"
containment = "tree"
[resource.sitegate-canary]
start = { kubernetes = true, within = "5s" }
fence = [{ driver = "kubernetes", cgroup-dir = "/sys/fs/cgroup", within = "5s" }]
last-level-may-fail = true
"""
WRITER = "while :; do echo >>/srv/lab/{pod}; sleep 0.05; done"
HELD_S = 3


def set_up(lab: HostsLab) -> None:
    node = lab.tiebreak
    node.put("/etc/sitegate/fenced.toml", FENCED)
    for program in ("sitegate-fenced", "sitegate-node"):
        shutil.copy(lab.options.programs / program, lab.shared)
    node.boot()
    node.run("systemctl", "start", "dbus")
    node.run("systemd-run", "--slice=kubepods-poda0.slice", "--setenv=SITEGATE_POD_UID=a0", "/srv/lab/sitegate-fenced")
    until("the fence daemon listens", lambda: node.run("test", "-S", "/run/sitegate-node/fenced/fenced.sock", check=False).returncode == 0)


def publish(lab: HostsLab, pod: str) -> tuple[Host, str, Path]:
    """Returns the node, the pod's ticket volume, and the file that it writes to."""
    node, written = lab.tiebreak, lab.shared / pod
    node.run("/srv/lab/sitegate-node", "canary", "start")
    volume = node.out("sh", "-c", f'cd /run/sitegate-node/open/*/* && mkdir {pod} && echo "$PWD/{pod}"')
    node.run("systemd-run", f"--slice=kubepods-pod{pod}.slice", "sleep", "inf")
    written.touch()
    written.chmod(0o666)
    return node, volume, written


def container(node: Host, volume: str, pod: str, wrapper: str = "") -> Callable[[], Any]:
    """What runs the pod's container with a user namespace, as CRI-O has crun do for `hostUsers: false`."""
    shared = {"/usr": "/usr", "/srv/lab": "/srv/lab", "/run/ticket": volume, "/proc": "/proc"}
    ids = [{"containerID": 0, "hostID": 200000, "size": 1000}]
    linux = {"cgroupsPath": f"kubepods-pod{pod}.slice:crio:{pod}", "namespaces": [{"type": "mount"}, {"type": "user"}]}
    config = {
        "ociVersion": "1.0.2",
        "root": {"path": "root"},
        "process": {"cwd": "/", "env": ["PATH=/usr/bin"], "args": ["sh", "-c", WRITER.format(pod=pod)]},
        "mounts": [{"destination": "/dev", "type": "tmpfs", "source": "tmpfs"}]
        + [{"destination": to, "source": source, "type": "bind", "options": ["rbind", "rprivate"]} for to, source in shared.items()],
        "linux": {**linux, "uidMappings": ids, "gidMappings": ids},
    }
    targets = " ".join(f"root{target}" for target in ["/dev", *shared])
    prepare = f'mkdir /tmp/{pod} && cd /tmp/{pod} && mkdir -p {targets} && ln -s usr/lib usr/lib64 root && printf %s "$0" >config.json'
    node.run("sh", "-c", prepare, json.dumps(config))
    line = f"cd /tmp/{pod} && exec </dev/null >said 2>&1 && {wrapper} crun --systemd-cgroup create {pod} && crun start {pod}"
    return lambda: node.run("sh", "-c", line, check=False)


def expect_fenced(node: Host, written: Path, then: Callable[[], Any] = lambda: None) -> None:
    node.run("/srv/lab/sitegate-node", "canary", "fence")
    size = written.stat().st_size
    then()
    # Ten periods of the writer.
    node.run("sleep", "0.5")
    expect(written.stat().st_size == size, "nothing is written after the receipt")


def running(lab: HostsLab) -> None:
    node, volume, written = publish(lab, "b1")
    expect(container(node, volume, "b1")().returncode == 0, f"crun starts: {node.out('cat', '/tmp/b1/said')}")
    until("it writes", lambda: written.stat().st_size)
    expect_fenced(node, written)


def starting(lab: HostsLab) -> None:
    """crun has opened the mounts, and is held up before it asks systemd for the container's group."""
    node, volume, written = publish(lab, "b2")
    delay = f"strace -o calls -e trace=connect -e inject=connect:delay_enter={HELD_S}s:when=1"
    runtime = threading.Thread(target=container(node, volume, "b2", delay))
    runtime.start()
    until("crun is held up", lambda: "connect" in node.out("cat", "/tmp/b2/calls", check=False))
    expect_fenced(node, written, runtime.join)


def astray(lab: HostsLab) -> None:
    """As under a handler of containerd that lacks `SystemdCgroup`."""
    node, _, written = publish(lab, "b3")
    group = "/sys/fs/cgroup/system.slice/kubepods-podb3.slice:cri-containerd:1"
    node.run("setsid", "-f", "sh", "-c", f"exec >/dev/null 2>&1; mkdir {group}; echo $$ >{group}/cgroup.procs; {WRITER.format(pod='b3')}")
    until("it writes", lambda: written.stat().st_size)
    expect_fenced(node, written)


SCENARIOS: dict[str, Callable[[Any], None]] = {scenario.__name__: scenario for scenario in (running, starting, astray)}


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    options.runs = 1
    return HostsLab(options, ground, say, []).play(set_up, SCENARIOS, [])


def run(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    names = chosen(options, list(SCENARIOS), say)
    return start(options, directory / "pods", spawn, wait, names) if names else 2
