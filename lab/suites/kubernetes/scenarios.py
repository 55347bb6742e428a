"""The table of faults in docs/kubernetes.md, and what administrators do. Each scenario begins with both tickets at paris."""

import json
import time

from lab import ROOT
from lab.rig.hosts import PATIENCE_S, expect
from lab.rig.machine import until
from lab.rig.page import Page
from lab.suites.kubernetes.lab import EXPIRE_S, HELM, KEY, MANUAL, KubernetesLab

NODES = Page(ROOT / "docs/nodes.md")
BOTH = ("paris1", "paris2")
NODE_POD, SEAT, CONTROLLER = "^/usr/sbin/sitegate-node run", "^/usr/sbin/sitegated", "^/usr/sbin/sitegate-controller run"
# Longer than any lease that a node had.
LEASE_S = EXPIRE_S + 2
# What `create` writes.
FAILOVER_AFTER_S = 30
INSTALL = HELM.format("install sitegate ./charts/sitegate -f paris.values.yaml")
PART_OF_TICKET = {"name": "ticket", "mountPath": "/token", "subPath": "token"}


def runtime_class(name: str) -> dict[str, object]:
    return {"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": name}, "handler": name}


def failover(lab: KubernetesLab) -> None:
    """The manual's."""
    with lab.downtime.fault("cut", "paris"):
        lab.follow(MANUAL, "nft delete")
    lab.expect_on("shop", "lyon1")
    until("an event names lyon", lambda: "lyon" in lab.lyon.kubectl("describe", "ticket", "shop").partition("Events:")[2], PATIENCE_S)


def canary(lab: KubernetesLab) -> None:
    expect(lab.follow(MANUAL, "fence test").count(": ok: ") == len(BOTH), "each node passes")
    expect(": ok: " in lab.follow(MANUAL, "fence test", {"context paris": "context lyon"}), "lyon passes")


def moved(lab: KubernetesLab) -> None:
    lab.command("move", "shop", "ledger", "--to", "lyon")
    for ticket in ("shop", "ledger"):
        lab.expect_on(ticket, "lyon1")


def site_cut_off(lab: KubernetesLab) -> None:
    with lab.paris_cut_off():
        lab.expect_on("shop", "lyon1")
        lab.expect_on("ledger")
        expect("true" not in lab.paris.kubectl("get", "tickets"), "paris no longer shows a ticket as held there")


def seat_hangs(lab: KubernetesLab) -> None:
    with lab.downtime.fault("seat-hangs", "paris"), lab.frozen(lab.container_group(lab.paris1, SEAT).parent):
        lab.expect_on("shop", "lyon1")
        lab.expect_on("ledger")


def seat_dead(lab: KubernetesLab) -> None:
    with lab.downtime.fault("seat-dead", "paris"), lab.stopped([lab.paris1], "kubelet"):
        (lab.container_group(lab.paris1, SEAT).parent / "cgroup.kill").write_text("1")
        lab.expect_on("shop", "lyon1")
        lab.expect_on("ledger")


def api_down(lab: KubernetesLab) -> None:
    """Kubelet runs, and tries to restart what is fenced."""
    with lab.stopped([lab.paris.control], "kube-apiserver"):
        lab.expect_to_stay(LEASE_S, shop=BOTH)
        with lab.paris_cut_off():
            lab.expect_on("shop", "lyon1")
        refused = lab.tiebreak.run("sitegate", "move", "shop", "--to", "paris", "--timeout", "10s", check=False)
        expect(refused.returncode != 0, "paris takes no ticket")
        lab.expect_on("shop", "lyon1")
    # Its cache may lag for a minute, and it would then put both new pods on one node.
    lab.paris.control.run("systemctl", "restart", "kube-scheduler")


def runtime_down(lab: KubernetesLab) -> None:
    with lab.stopped(lab.paris.nodes, "kubelet", "containerd"):
        lab.expect_to_stay(LEASE_S, shop=BOTH)
        with lab.paris_cut_off():
            lab.expect_on("shop", "lyon1")
            lab.expect_on("ledger")


def node_cut_off(lab: KubernetesLab) -> None:
    token = lab.expect_on("shop", *BOTH)
    with lab.cut([lab.paris2], [lab.paris1]):
        lab.expect_on("shop", "paris1")
        lab.expect_to_stay(LEASE_S, shop=("paris1",))
    expect(lab.expect_on("shop", *BOTH) == token, "the node resumes under the same token")


def node_dead(lab: KubernetesLab) -> None:
    token = lab.expect_on("ledger", *BOTH)
    with lab.off(lab.paris2):
        until("the health names the node", lambda: "paris2" in lab.tiebreak.run("sitegate", "health", check=False).stdout, PATIENCE_S)
        lab.do("root@tiebreak#", "sitegate move ledger --to lyon", 1, "paris2")
        with lab.paris_cut_off():
            lab.expect_on("shop", "lyon1")
            lab.expect_to_stay(3, ledger=())
        expect(not lab.receipts.has("paris", "ledger", token), "paris has no receipt")
        lab.follow(NODES, "attest-nodes paris2")
        # Either site may be the first to take it.
        lab.bring("ledger", "lyon")
        lab.expect_on("ledger", "lyon1")


def seat_node_dead(lab: KubernetesLab) -> None:
    with lab.off(lab.paris1):
        lab.expect_on("shop", "lyon1")
        lab.expect_on("ledger")


def node_rebooted(lab: KubernetesLab) -> None:
    """First within a tenure. Then the ticket goes meanwhile, and nobody deletes the old pod."""
    token = lab.expect_on("shop", *BOTH)
    with lab.off(lab.paris2):
        lab.expect_on("shop", "paris1")
    expect(lab.expect_on("shop", *BOTH) == token, "the node resumes under the same token")
    with lab.frozen(lab.container_group(lab.paris1, CONTROLLER)):
        with lab.off(lab.paris2), lab.paris_cut_off():
            lab.expect_on("shop", "lyon1")
        until("the old pod asks for its volume", lab.paris2.path("/run/sitegate-node/wanted/shop").exists, PATIENCE_S)
        lab.expect_to_stay(5, shop=("lyon1",))


def controller_down(lab: KubernetesLab) -> None:
    """Nobody deletes the pods, so the fence has to stop them."""
    with lab.frozen(lab.container_group(lab.paris1, CONTROLLER)):
        lab.expect_to_stay(3, shop=BOTH)
        with lab.paris_cut_off():
            lab.expect_on("shop", "lyon1")


def gate_removed(lab: KubernetesLab) -> None:
    """At the standby site, where no controller deletes the pod again."""
    with lab.frozen(lab.container_group(lab.lyon.nodes[0], CONTROLLER)):
        name = lab.lyon.get("pods", "--namespace=shop", "--selector=app=shop")[0]["metadata"]["name"]
        lab.lyon.kubectl(
            "patch", "pod", name, "--namespace=shop", "--type=json", '--patch=[{"op":"remove","path":"/spec/schedulingGates"}]'
        )
        until("the pod asks for its volume", lab.lyon.nodes[0].path("/run/sitegate-node/wanted/shop").exists, PATIENCE_S)
        lab.expect_to_stay(5, shop=BOTH)
    until("the pod is replaced", lambda: name not in lab.lyon.kubectl("get", "pods", "--namespace=shop"), 2 * PATIENCE_S)


def etcd_restored(lab: KubernetesLab) -> None:
    """To a time at which the pods of paris ran."""
    control, units = lab.paris.control, ("kube-controller-manager", "kube-scheduler", "kube-apiserver", "etcd")
    with lab.stopped([control], *units):
        control.run("cp", "-a", "/var/lib/kubernetes-etcd", "/var/lib/backup")
    until("the API server is back", lambda: lab.paris.get("nodes"), PATIENCE_S)
    lab.command("move", "shop", "--to", "lyon")
    lab.expect_on("shop", "lyon1")
    with lab.frozen(lab.container_group(lab.paris1, CONTROLLER)):
        with lab.stopped(lab.paris.nodes, "kubelet"), lab.stopped([control], *units):
            control.run("sh", "-c", "rm -r /var/lib/kubernetes-etcd && mv /var/lib/backup /var/lib/kubernetes-etcd")
        for node in lab.paris.nodes:
            until("the old pods ask for their volumes", node.path("/run/sitegate-node/wanted/shop").exists, PATIENCE_S)
        lab.expect_to_stay(5, shop=("lyon1",))
        # A watcher never learns that time has gone back, so after a restore everything is restarted.
        (lab.container_group(lab.paris1, CONTROLLER) / "cgroup.kill").write_text("1")


def daemons_killed(lab: KubernetesLab) -> None:
    """Without kubelet, the node pod restarts them, and the deadline holds."""
    with lab.stopped([lab.paris2], "kubelet"):
        for _ in range(3):
            before = lab.processes(lab.paris2, "^/usr/sbin/sitegate-(fenced|deputy|node --config)")
            lab.paris2.run("kill", "-KILL", *before)
            lab.expect_to_stay(LEASE_S / 3, shop=BOTH)
        with lab.paris_cut_off():
            lab.expect_on("shop", "lyon1")


def node_pod_killed(lab: KubernetesLab) -> None:
    """As a whole, and kubelet does not bring it back. Without a watchdog the pods write on, and a confirmed takeover waits."""
    with lab.downtime.fault("node-pod-dead", "paris"), lab.stopped([lab.paris2], "kubelet"):
        (lab.container_group(lab.paris2, NODE_POD) / "cgroup.kill").write_text("1")
        expect_no_receipt(lab)
    lab.expect_on("ledger", "lyon1")


def node_pod_frozen(lab: KubernetesLab) -> None:
    with lab.downtime.fault("node-pod-hangs", "paris"), lab.frozen(lab.container_group(lab.paris2, NODE_POD)):
        expect_no_receipt(lab)
    lab.expect_on("ledger", "lyon1")


def expect_no_receipt(lab: KubernetesLab) -> None:
    token = lab.expect_on("ledger", *BOTH)
    lab.command("move", "ledger", "--to", "lyon", "--no-wait")
    until("paris1 has stopped", lambda: "paris1" not in lab.writers("ledger"), PATIENCE_S)
    end = time.monotonic() + EXPIRE_S + 20
    while time.monotonic() < end:
        expect("lyon1" not in lab.writers("ledger") and not lab.receipts.has("paris", "ledger", token), "lyon waits for paris2")
        time.sleep(0.3)


def last_level(lab: KubernetesLab) -> None:
    """A process that cgroup v1 has frozen outlives SIGKILL, like one that hangs on a disk."""
    node = lab.paris2
    groups = node.out("cat", f"/proc/{lab.processes(node, '^/bin/busybox sh /bin/shop')[0]}/cgroup")
    node.run("sh", "-c", f"echo FROZEN >/sys/fs/cgroup/freezer{groups.partition('freezer:')[2].split()[0]}/freezer.state")
    with lab.paris_cut_off():
        until("the node is reset", lambda: not node.path("/run").exists(), PATIENCE_S)
        with lab.off(node):
            lab.expect_on("shop", "lyon1")


def daemonset_deleted(lab: KubernetesLab) -> None:
    with lab.downtime.fault("deletion", "paris", noticed_s=FAILOVER_AFTER_S):
        lab.paris.kubectl("delete", "daemonset", "sitegate-node", "--namespace=sitegate")
    lab.expect_on("shop", within_s=EXPIRE_S)
    for ticket in ("shop", "ledger"):
        lab.expect_on(ticket, "lyon1")
    lab.follow(MANUAL, "paris upgrade")


def helm_upgrade(lab: KubernetesLab) -> None:
    """It replaces the seat and every node pod, and no pod of a ticket notices."""

    def pods(namespace: str) -> set[str]:
        found = lab.paris.get("pods", f"--namespace={namespace}")
        return {json.dumps([pod["metadata"]["uid"], [it.get("containerID") for it in pod["status"]["containerStatuses"]]]) for pod in found}

    # Those of an earlier scenario may still be ending or starting.
    until("the pods are steady", lambda: not lab.terminating() and "null" not in str(pods("shop")), PATIENCE_S)
    own, gated = pods("sitegate"), pods("shop")
    lab.do("$", "echo '# Changed.' | tee -a hosts/paris/member.toml hosts/paris/nodes/fenced.toml")
    lab.follow(MANUAL, "paris upgrade")
    until("all pods are new", lambda: len(now := pods("sitegate")) == len(own) and not now & own, PATIENCE_S)
    lab.expect_to_stay(LEASE_S, shop=BOTH, ledger=BOTH)
    expect(pods("shop") == gated, f"the gated containers are the same: {pods('shop') ^ gated}")


def uninstall(lab: KubernetesLab) -> None:
    with lab.downtime.fault("deletion", "paris"):
        lab.do("$", HELM.format("uninstall sitegate"))


def helm_uninstall(lab: KubernetesLab) -> None:
    uninstall(lab)
    lab.expect_on("shop", "lyon1")
    until("the pods are gone", lambda: not lab.paris.get("pods", "--namespace=sitegate"), PATIENCE_S)
    expect(not lab.terminating(), "no pod is stuck in its deletion")
    lab.do("$", INSTALL)


def policies(lab: KubernetesLab) -> None:
    def refused(says: str, metadata: dict[str, object], **spec: object) -> None:
        pod = {"apiVersion": "v1", "kind": "Pod", **lab.deployment("paris", "shop")["spec"]["template"]}
        pod["metadata"].update({"name": "wrong", "namespace": "shop", **metadata})
        pod["spec"].update(spec)
        lab.do("$", f"kubectl --context paris create -f {lab.paris.write(pod)}", 1, says)

    bare = {"volumes": [], "containers": [{"name": "a", "image": "a"}]}
    refused("needs the label", {"labels": {}})
    refused("needs the label of the same name", {"labels": {}}, **bare)
    refused("no ticket shpo", {"labels": {KEY: "shpo"}}, **bare)
    refused("for the namespace default", {"namespace": "default"})
    refused("without a subPath", {}, containers=[{"name": "a", "image": "a", "volumeMounts": [PART_OF_TICKET]}])
    lab.paris.apply(runtime_class("kata"))
    refused("runtimeClasses", {}, runtimeClassName="kata")
    as_controller = "kubectl --context paris --as system:serviceaccount:sitegate:sitegate-controller --namespace"
    lab.do("$", "kubectl --context paris --namespace shop run other --image registry.example.net/shop:1")
    lab.do("$", f"{as_controller} shop delete pod other", 1, "only pods that name a ticket")
    lab.do("$", f"{as_controller} sitegate get secrets", 1, "forbidden")
    lab.paris.kubectl("delete", "pod", "other", "--namespace=shop")
    expect("serviceaccount" not in lab.paris2.out("cat", f"/proc/{lab.processes(lab.paris2, NODE_POD)[0]}/mounts"), "it has no token")


SCENARIOS = {
    scenario.__name__.replace("_", "-"): scenario
    for scenario in (
        *(failover, canary, moved, policies),
        *(site_cut_off, seat_hangs, seat_dead, api_down, runtime_down, node_cut_off, node_dead, seat_node_dead, node_rebooted),
        *(controller_down, gate_removed, etcd_restored, daemons_killed, node_pod_killed, node_pod_frozen, last_level),
        *(daemonset_deleted, helm_upgrade, helm_uninstall),
    )
}
