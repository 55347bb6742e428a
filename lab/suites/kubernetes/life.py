"""A cluster's ordinary life: drains, nodes that come and go, other runtimes, rollouts and upgrades."""

import contextlib
import json
import subprocess
import time
from collections.abc import Iterator
from itertools import pairwise
from typing import Any

from lab import ROOT
from lab.rig.hosts import PATIENCE_S, expect
from lab.rig.machine import until
from lab.suites.kubernetes.cluster import ClusterHost
from lab.suites.kubernetes.lab import EXPIRE_S, HELM, KEY, MANUAL, KubernetesLab
from lab.suites.kubernetes.receipts import boot_time
from lab.suites.kubernetes.scenarios import BOTH, FAILOVER_AFTER_S, runtime_class, uninstall

UPGRADE = "helm --kube-context {0} upgrade sitegate ./charts/sitegate -f {0}.values.yaml --namespace sitegate "
# The lease and the default plan, with the margins of both.
FAILOVER_S = EXPIRE_S + 20
LAST_RELEASE = (ROOT / "tests/release/last-release").read_text().strip()
SEAT = "app.kubernetes.io/component=seat"
FOREIGN_POD = """kind: Pod
apiVersion: v1
metadata: {name: foreign, labels: {{ toJson .Values.podLabels }} }
spec:
  terminationGracePeriodSeconds: 1
  initContainers: [{name: first, image: registry.example.net/shop:1, command: [/bin/busybox, "true"]}]
  containers:
    - {name: main, image: registry.example.net/shop:1, command: [/bin/busybox, sleep, inf]}
    - {name: sidecar, image: registry.example.net/shop:1, command: [/bin/busybox, sleep, inf]}
"""


def health(lab: KubernetesLab) -> str:
    return str(lab.tiebreak.run("sitegate", "health", check=False).stdout)


@contextlib.contextmanager
def upgraded(lab: KubernetesLab, site: str, values: str) -> Iterator[None]:
    lab.do("$", UPGRADE.format(site) + f"--wait --set '{values}'")
    lab.expect_healthy()
    yield
    lab.do("$", UPGRADE.format(site) + "--wait --reset-values")


def second_runtime(lab: KubernetesLab) -> None:
    """At lyon, its containers run outside their pod's slice. Nobody deletes the pod, so the fence has to find it."""
    lab.lyon.apply(runtime_class("plain"))
    with upgraded(lab, "lyon", "runtimeClasses={plain}"):
        lab.do("$", "kubectl config use-context lyon && sitegate fence test --kubernetes", says="likewise with plain")
        stray = lab.deployment("lyon", "ledger", "stray")
        stray["spec"]["template"]["spec"]["runtimeClassName"] = "plain"
        lab.lyon.apply(stray)
        lab.command("move", "ledger", "--to", "lyon")
        find = ["sh", "-c", "grep -l slice:cri-containerd: /proc/[0-9]*/cgroup"]
        until("its containers run astray", lambda: len(lab.lyon.nodes[0].out(*find, check=False).split()) >= 4, PATIENCE_S)
        token = lab.ticket("ledger")["token"]
        with lab.stopped([lab.lyon.control], "kube-apiserver"), lab.cut(lab.lyon.nodes, [*lab.paris.nodes, lab.tiebreak]):
            lab.expect_on("ledger")
        # Paris takes it, unless the API server is back first.
        until("the ticket has a new tenure", lambda: lab.ticket("ledger")["token"] > token, PATIENCE_S)
        lab.bring("ledger", "lyon")
        lab.expect_on("ledger", "lyon1", within_s=2 * PATIENCE_S)
        lab.lyon.kubectl("delete", "deployment", "stray", "--namespace=shop")


def declare_drivers(lab: KubernetesLab, site: str) -> str:
    """Puts the manual's plan in force for the first ticket. Returns the file as it was."""
    level, file = MANUAL.block("toml", "shared-drivers"), lab.shared / f"desk/hosts/{site}/nodes/fenced.toml"
    before: str = file.read_text()
    start = before.index("fence = [")
    file.write_text(before[:start] + level + before[before.index("\n]\n", start) + 3 :])
    lab.do("$", f"sitegate bundle && {UPGRADE.format(site)} --wait")
    cluster = lab.clusters[site]
    until("the node pods are new", lambda: len(cluster.get("pods", "--namespace=sitegate")) == len(cluster.nodes) + 1, PATIENCE_S)
    lab.expect_healthy()
    return before


def undeclared_volume(lab: KubernetesLab) -> None:
    """A pod with a claim waits at the holder, whose other pods go on, and keeps the other site from taking the ticket."""
    for cluster in lab.clusters.values():
        node = cluster.nodes[0]
        node.run("mkdir", "-p", "/var/lib/notes")
        here = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node.name]}]}]}
        common = {"storageClassName": "local", "accessModes": ["ReadWriteOnce"]}
        volume = common | {"capacity": {"storage": "1Gi"}, "local": {"path": "/var/lib/notes"}, "nodeAffinity": {"required": here}}
        claim = common | {"resources": {"requests": {"storage": "1Gi"}}}
        notes = lab.deployment(cluster.site, "shop", "notes")
        notes["spec"]["replicas"], pod = 1, notes["spec"]["template"]["spec"]
        pod["volumes"].append({"name": "notes", "persistentVolumeClaim": {"claimName": "notes"}})
        pod["containers"][0]["volumeMounts"].append({"name": "notes", "mountPath": "/notes"})
        cluster.apply(
            {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "notes"}, "spec": volume},
            {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "notes", "namespace": "shop"}, "spec": claim},
            notes,
        )
    dry_run = "sitegate move shop --to lyon --dry-run 2>&1"
    until("a dry run names the driver", lambda: 'add "local" to' in lab.tiebreak.out("sh", "-c", dry_run, check=False), PATIENCE_S)
    lab.do("root@tiebreak#", "sitegate move shop --to lyon", 1, "before-acquire")
    lab.expect_to_stay(FAILOVER_AFTER_S, shop=BOTH)
    expect(lab.paris.get("pods", "--namespace=shop", "--selector=app=notes")[0]["spec"]["schedulingGates"], "the pod waits")
    file = lab.shared / "desk/hosts/lyon/nodes/fenced.toml"
    before = declare_drivers(lab, "lyon")
    lab.bring("shop", "lyon")
    lab.lyon.kubectl("wait", "--namespace=shop", "deployment/notes", "--for=condition=Available", "--timeout=60s")
    for cluster in lab.clusters.values():
        cluster.kubectl("delete", "--namespace=shop", "deployment/notes", "pvc/notes", "pv/notes")
    file.write_text(before)
    lab.do("$", f"sitegate bundle && {UPGRADE.format('lyon')} --wait")


def shared_disk(lab: KubernetesLab) -> None:
    """With the manual's plan, a node that still has the disk mounted is reset before the other site starts."""
    before = declare_drivers(lab, "paris")
    file, directory = lab.shared / "desk/hosts/paris/nodes/fenced.toml", "/var/lib/kubelet/plugins/kubernetes.io/csi/san.example.net"
    lab.paris2.run("sh", "-c", f"mkdir -p {directory}/disk && mount -t tmpfs disk {directory}/disk")
    with lab.paris_cut_off():
        lab.expect_on("shop", "lyon1")
        expect(not lab.paris2.path("/run").exists() and lab.paris1.path("/run").exists(), "only the node with the disk is reset")
        with lab.off(lab.paris2):
            file.write_text(before)
    lab.follow(MANUAL, "paris upgrade")


def node_vanishes(lab: KubernetesLab) -> None:
    """A timed ticket can move after a failover's time, and a confirmed one once the Node is deleted."""
    with upgraded(lab, "paris", "controller.attestDeletedNodes=true"):
        until("the node pods are new", lambda: len(lab.paris.get("pods", "--namespace=sitegate")) == 3, PATIENCE_S)
        with lab.off(lab.paris2):
            began = time.monotonic()
            until("the health names the node", lambda: "paris2" in health(lab), PATIENCE_S)
            dry_run = ["sitegate", "move", "shop", "--to", "lyon", "--dry-run"]
            until("shop could move", lambda: lab.tiebreak.run(*dry_run, check=False).returncode == 0, FAILOVER_S)
            lab.note("blocked_by_silence_s", time.monotonic() - began)
            lab.command("move", "shop", "--to", "lyon")
            lab.expect_on("shop", "lyon1")
            lab.do("root@tiebreak#", "sitegate move ledger --to lyon", 1, "paris2")
            lab.paris.kubectl("delete", "node", "paris2")
            until("the node is off the roll", lambda: "paris2" not in health(lab), PATIENCE_S)
            lab.command("move", "ledger", "--to", "lyon")
            lab.expect_on("ledger", "lyon1")


def replace(lab: KubernetesLab, node: ClusterHost) -> None:
    """The new machine has the old one's name and images, and only the seat's volume."""
    lab.paris.kubectl("drain", node.name, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=80s")
    until("the node has shut its volumes", lambda: not list(node.path("/run/sitegate-node/open").glob("*/*")), PATIENCE_S)
    # The seat's container has the roll, unless the seat has just been evicted.
    listed = ("sh", "-c", f"grep -qs {node.name} /proc/[0-9]*/root/var/lib/sitegate-fenced/roll")
    until("the node is off the roll", lambda: lab.paris1.run(*listed, check=False).returncode, PATIENCE_S)
    with lab.off(node):
        lab.paris.kubectl("delete", "node", node.name)
        subprocess.run(["rm", "-rf", node.disk / "upper/var/lib/sitegate-node"], check=True)
    until("the new node has registered", lambda: len(lab.paris.get("nodes")) == len(BOTH), PATIENCE_S)


def nodes_replaced(lab: KubernetesLab) -> None:
    """Draining a node keeps the ticket. Draining the seat's hands it over, and waits for no lease."""
    began, token = boot_time(), lab.expect_on("ledger", *BOTH)
    replace(lab, lab.paris2)
    expect(lab.expect_on("ledger", "paris1") == token, "the ticket has stayed")
    lab.expect_healthy()
    with lab.downtime.fault("seat-drained", "paris"):
        replace(lab, lab.paris1)
    lab.paris.kubectl("label", "node", "paris1", "sitegate.internal/seat=true")
    for ticket in ("shop", "ledger"):
        lab.expect_on(ticket, "lyon1")
        times = sorted(write.at for write in lab.written(ticket, began))
        lab.note("drain_pause_s", pause_s := max(later - earlier for earlier, later in pairwise(times)))
        expect(pause_s < EXPIRE_S, "the pause is that of a move")


def etcd_down(lab: KubernetesLab) -> None:
    with lab.stopped([lab.lyon.control], "etcd"):
        dry_run = ["sitegate", "move", "shop", "--to", "lyon", "--dry-run"]
        until("lyon declines", lambda: lab.tiebreak.run(*dry_run, check=False).returncode == 1, PATIENCE_S)
        lab.do("root@tiebreak#", "sitegate move shop --to lyon", 1)
        lab.expect_to_stay(2, shop=BOTH)
    until("the API server is back", lambda: lab.lyon.get("nodes"), PATIENCE_S)
    until("lyon accepts", lambda: lab.tiebreak.run(*dry_run, check=False).returncode == 0, PATIENCE_S)


def scheduler_down(lab: KubernetesLab) -> None:
    with lab.downtime.fault("scheduler-down", "lyon", FAILOVER_AFTER_S), lab.stopped([lab.lyon.control], "kube-scheduler"):
        lab.command("move", "shop", "--to", "lyon")
        until("the health says so", lambda: "stay gated or unscheduled" in health(lab), PATIENCE_S)
        lab.expect_on("shop", *BOTH)


def workloads(lab: KubernetesLab, version: str) -> list[dict[str, Any]]:
    rolling, stateful, job = (lab.deployment("lyon", "shop", name) for name in ("rolling", "stateful", "job"))
    for workload in (rolling, stateful, job):
        del workload["spec"]["strategy"]
        workload["spec"]["template"]["metadata"]["labels"]["version"] = version
        workload["spec"]["template"]["spec"]["containers"][0]["env"].append({"name": "VERSION", "value": version})
    stateful["kind"], stateful["spec"]["updateStrategy"] = "StatefulSet", {"type": "RollingUpdate"}
    job["spec"]["template"]["spec"]["restartPolicy"] = "Never"
    schedule = {"schedule": "* * * * *", "concurrencyPolicy": "Forbid", "jobTemplate": {"spec": {"template": job["spec"]["template"]}}}
    return [rolling, stateful, {**job, "apiVersion": "batch/v1", "kind": "CronJob", "spec": schedule}]


def standby_rollout(lab: KubernetesLab) -> None:
    def pods(version: str) -> list[dict[str, Any]]:
        return lab.lyon.get("pods", "--namespace=shop", f"--selector=version={version}")

    for version in ("1", "2"):
        lab.lyon.apply(*workloads(lab, version))
        until(f"version {version} waits", lambda it=version: len({pod["metadata"]["labels"]["app"] for pod in pods(it)}) == 3, PATIENCE_S)
    lab.command("move", "shop", "--to", "lyon")

    def is_rolled_out() -> bool:
        expect(not any("nodeName" in pod["spec"] for pod in pods("1")), "no old pod starts")
        return not pods("1")

    until("the rollout is complete", is_rolled_out, PATIENCE_S)
    lab.lyon.kubectl("delete", "deployment/rolling", "statefulset/stateful", "cronjob/job", "--namespace=shop")


def bad_upgrade(lab: KubernetesLab) -> None:
    lab.do("$", UPGRADE.format("lyon") + "--set image.tag=missing,image.pullPolicy=Never")
    until("the seat cannot start", lambda: "NeverPull" in lab.lyon.kubectl("get", "pods", "--namespace=sitegate", "--selector=" + SEAT), 90)
    lab.do("$", "helm --kube-context lyon --namespace sitegate rollback sitegate --wait")


def existing_secret(lab: KubernetesLab) -> None:
    """Also as a tool that only renders the chart would apply it."""
    lab.follow(MANUAL, "sitegate-keys")
    rendered = lab.do("$", "helm template sitegate charts/sitegate -f paris.public.yaml --set existingSecret=k,podMonitor.enabled=true")
    expect("helm.sh/hook" not in rendered and "kind: PodMonitor" in rendered, "it has no hook")
    lab.expect_to_stay(EXPIRE_S, shop=BOTH)
    expect("pki_paris.key" not in lab.paris.kubectl("get", "secrets", "--namespace=sitegate", "--output=json"), "the chart has no key")
    expect(lab.paris.kubectl("get", "configmap", "sitegate-had-store", "--namespace=sitegate"), "the store is noted")
    lab.follow(MANUAL, "paris upgrade")


def label_alone(lab: KubernetesLab) -> None:
    """A chart that knows nothing of sitegate."""
    chart = lab.shared / "desk/foreign"
    (chart / "templates").mkdir(parents=True, exist_ok=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: foreign, version: 1.0.0}")
    (chart / "templates/pod.yaml").write_text(FOREIGN_POD)
    (chart / "gate.yaml").write_text(json.dumps({"podLabels": {KEY: "shop"}}))
    for site in lab.clusters:
        lab.do("$", f"helm --kube-context {site} install foreign ./foreign -f foreign/gate.yaml --namespace shop")
    lab.paris.kubectl("wait", "pod/foreign", "--namespace=shop", "--for=condition=Ready", "--timeout=60s")
    sidecar = ("foreign", "--namespace=shop", "--container=sidecar")
    token = lab.paris.kubectl("exec", *sidecar, "--", "/bin/busybox", "cat", "/run/ticket/token")
    expect(int(token) == lab.expect_on("shop", *BOTH), "the sidecar has the token")
    expect("SchedulingGated" in lab.lyon.kubectl("get", "pod", "foreign", "--namespace=shop"), "it waits at lyon")
    for site in lab.clusters:
        lab.do("$", f"helm --kube-context {site} uninstall foreign --namespace shop")


def replace_pods(lab: KubernetesLab) -> None:
    """The old ones need the plugin to end, and the new ones to start."""
    with lab.downtime.fault("deletion", "paris"):
        lab.paris.kubectl("delete", "pods", "--namespace=shop", "--selector=app=shop", "--timeout=60s")
    lab.expect_on("shop", *BOTH)


def socket_deleted(lab: KubernetesLab) -> None:
    """Something else deletes the socket by which kubelet knows the plugin."""
    lab.paris2.run("sh", "-c", "rm /var/lib/kubelet/plugins_registry/*sitegate*")
    replace_pods(lab)


def kubelet_restarted(lab: KubernetesLab) -> None:
    """It has to find the running pods' volumes again."""
    lab.paris2.run("systemctl", "restart", "kubelet")
    lab.expect_to_stay(5, shop=BOTH)
    replace_pods(lab)


def last_chart(lab: KubernetesLab) -> None:
    """A release of the last chart, with today's programs, is upgraded under its tickets. This needs the project's history."""
    old = lab.shared / "desk/last.tar"
    subprocess.run(["git", "-C", ROOT, "archive", "--prefix=last/", f"--output={old}", f"{LAST_RELEASE}:charts/sitegate"], check=True)
    tag = lab.paris.kubectl("get", "pod/sitegate-0", "--namespace=sitegate", "--output=jsonpath={.spec.containers[0].image}").split(":")[-1]
    uninstall(lab)
    until("the pods are gone", lambda: not lab.paris.get("pods", "--namespace=sitegate"), PATIENCE_S)
    lab.do("$", "tar -xf last.tar && " + HELM.format(f"install sitegate ./last -f paris.values.yaml --set image.tag={tag}"))
    lab.bring_home()
    token = lab.expect_on("shop", *BOTH)
    lab.do("$", f"{UPGRADE.format('paris')} --wait")
    lab.expect_to_stay(FAILOVER_S, shop=BOTH, ledger=BOTH)
    expect(lab.expect_on("shop", *BOTH) == token, "the ticket has stayed")


SCENARIOS = {
    scenario.__name__.replace("_", "-"): scenario
    for scenario in (
        *(label_alone, second_runtime, shared_disk, undeclared_volume, node_vanishes, nodes_replaced, last_chart),
        *(etcd_down, scheduler_down, standby_rollout, bad_upgrade, existing_secret, socket_deleted, kubelet_restarted),
    )
}
