"""The scenarios of `--suite kubernetes` that measure: many pods, and many fences."""

import random
import re
import time
from pathlib import Path

from lab.rig.hosts import PATIENCE_S, expect
from lab.rig.machine import until
from lab.suites.kubernetes.cluster import ClusterHost
from lab.suites.kubernetes.lab import KubernetesLab
from lab.suites.kubernetes.receipts import NODE_SOCKET, ask, boot_time
from lab.suites.kubernetes.scenarios import BOTH, CONTROLLER, NODE_POD

CANARY = "sitegate-canary"
PODS = 50
# The first guess of how long a container takes from the creation of its control group to its first write.
START_S = 0.3


def container_start(lab: KubernetesLab) -> None:
    """`--faults` fences, each soon after runc has begun to create a container. The canary's resource needs no seat."""
    nodes, had_written = [*lab.paris.nodes, *lab.lyon.nodes], []

    def aim(node: ClusterHost) -> None:
        cluster, fenced, window_s = lab.clusters[node.site], node.path(NODE_SOCKET), START_S
        pod = {"apiVersion": "v1", "kind": "Pod", **lab.deployment(node.site, CANARY)["spec"]["template"]}
        pod["spec"].update(nodeSelector={"kubernetes.io/hostname": node.name}, topologySpreadConstraints=[])
        del pod["spec"]["containers"][0]["env"][0]
        for _ in range(lab.options.faults // len(nodes) + (nodes.index(node) < lab.options.faults % len(nodes))):
            status = ask(fenced, op="status")
            receipt = next(it["receipt"] for it in status["resources"] if it["name"] == CANARY)
            # A node that was replaced has forgotten its receipts, but the judge has not.
            seen = [it.token for it in list(lab.receipts.all) if (it.node, it.ticket) == (node.place, CANARY)]
            tenure = {"resource": CANARY, "token": max([receipt["token"] if receipt else 0, *seen]) + 1}
            ask(fenced, op="arm", deadline={clock: now + PATIENCE_S * 10**9 for clock, now in status["now"].items()}, **tenure)
            ask(fenced, op="start", **tenure)
            name = f"{node.name}-{tenure['token']}"
            pod["metadata"].update(name=name, namespace="sitegate")
            uid = cluster.kubectl("create", f"--filename={cluster.write(pod)}", "--output=jsonpath={.metadata.uid}")
            cluster.kubectl(
                "patch", "pod", name, "--namespace=sitegate", "--type=json", '--patch=[{"op":"remove","path":"/spec/schedulingGates"}]'
            )
            group = node.cgroup / (
                f"kubepods/besteffort/pod{uid}"
                if node.site == "paris"
                else f"kubepods.slice/kubepods-besteffort.slice/kubepods-besteffort-pod{uid.replace('-', '_')}.slice"
            )
            wait_for_container(group)
            time.sleep(random.uniform(0, window_s))
            ask(fenced, op="fence", reason="test", **tenure)
            # A container that has slipped through writes meanwhile.
            time.sleep(0.7)
            has_written = any((it.token, it.sequence) == (tenure["token"], node.place) for it in lab.written(CANARY, 0))
            had_written.append(has_written)
            # Whatever the machine's speed, the fences cover the whole start, and a quarter of them come after it.
            window_s *= 1.1 ** (-3 if has_written else 1)
            cluster.kubectl("delete", "pod", name, "--namespace=sitegate", "--wait=false")

    lab.on_each(nodes, aim)  # type: ignore[arg-type]
    lab.note("fences_at_a_start", len(had_written))
    lab.note("of_which_after_the_first_write", sum(had_written))


def wait_for_container(pod: Path) -> None:
    """The first group in a pod's is the sandbox's."""
    end = time.monotonic() + PATIENCE_S
    while len(list(pod.glob("*/cgroup.kill"))) < 2:
        expect(time.monotonic() < end, f"a container is created in {pod}")
        time.sleep(0.002)


def crowd(lab: KubernetesLab) -> None:
    """The time from a node's deadline to its last write, with 50 pods on it, and the memory that sitegate then takes."""
    node, many = lab.paris2, lab.deployment("paris", "shop", "crowd")
    many["spec"]["replicas"] = PODS - 1
    many["spec"]["template"]["spec"].update(nodeSelector={"kubernetes.io/hostname": node.name}, topologySpreadConstraints=[])
    lab.paris.apply(many)
    ready = ("get", "deployment/crowd", "--namespace=shop", "--output=jsonpath={.status.readyReplicas}")
    until("the pods run", lambda: lab.paris.kubectl(*ready) == str(PODS - 1), 3 * PATIENCE_S)
    lab.note("node_pod_mib", memory_mib(lab, node, NODE_POD))
    lab.note("controller_mib", memory_mib(lab, lab.paris1, CONTROLLER))
    deadline = 0.0
    with lab.cut([node], [lab.paris1]):

        def has_passed() -> bool:
            nonlocal deadline
            shop = next(it for it in ask(node.path(NODE_SOCKET), op="status")["resources"] if it["name"] == "shop")
            deadline = shop["deadline"]["boot_ns"] / 1e9 if "deadline" in shop else deadline
            return bool(shop["state"] == "unarmed")

        until("the node has fenced", has_passed, PATIENCE_S)
        last = max(write.at for write in lab.written("shop", 0) if write.sequence == node.place)
        # The writer's clock is up to 10 ms behind.
        lab.note("deadline_to_last_write_s", last + 0.01 - deadline)
        lab.paris.kubectl("delete", "deployment", "crowd", "--namespace=shop", "--cascade=foreground")


def memory_mib(lab: KubernetesLab, node: ClusterHost, pattern: str) -> float:
    """The proportional set size of a container's processes."""
    pids = (lab.container_group(node, pattern) / "cgroup.procs").read_text().split()
    return sum(int(re.findall(r"^Pss: +(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text(), re.MULTILINE)[0]) for pid in pids) / 1024


def granted(lab: KubernetesLab) -> None:
    """The time from a grant to the first write."""
    lab.command("revoke", "shop")

    def are_waiting() -> bool:
        return [bool(it["spec"].get("schedulingGates")) for it in lab.paris.get("pods", "-nshop", "--selector=app=shop")] == [True] * 2

    until("new pods wait", are_waiting, PATIENCE_S)
    began = boot_time()
    lab.command("grant", "shop", "--site", "paris")
    lab.expect_on("shop", *BOTH)
    until("shop is written", lambda: lab.written("shop", began), PATIENCE_S)
    lab.note("grant_to_first_write_s", lab.written("shop", began)[0].at - began)


SCENARIOS = {"granted": granted, "crowd": crowd, "container-start": container_start}
