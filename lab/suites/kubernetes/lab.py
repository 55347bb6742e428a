"""Two clusters that are set up by docs/kubernetes.md, and the faults that they can be given."""

import contextlib
import json
import re
import subprocess
import time
from argparse import Namespace
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from lab import ROOT
from lab.judge.history import Write, read_writes
from lab.rig.bare_hosts import InstallLab
from lab.rig.hosts import PATIENCE_S, Host, Say, expect
from lab.rig.machine import until
from lab.rig.network import Network
from lab.rig.page import Page
from lab.rig.text import replaced
from lab.suites.kubernetes.cluster import Cluster, ClusterHost, build_images
from lab.suites.kubernetes.downtime import TICKETS, Downtime
from lab.suites.kubernetes.receipts import NODE_SOCKET, SEAT_SOCKET, Receipts, boot_time

MANUAL = Page(ROOT / "docs/kubernetes.md")
KEY = "sitegate.internal/ticket"
# The manual's.
EXPIRE_S = 10
HELM = "helm --kube-context paris {} --namespace sitegate --wait"


class KubernetesLab(InstallLab):
    """`shop` is the manual's ticket. `ledger` is like it, but its takeover is `confirmed`. Each has a pod on every node."""

    host_type = ClusterHost
    formats = "deb,kubernetes"

    def __init__(self, options: Namespace, ground: Path, say: Say) -> None:
        super().__init__(options, ground, say, ["paris-api", "lyon-api"], ("paris1", "paris2", "lyon1"))
        self.paris, self.lyon = Cluster(self, "paris", "cgroupfs"), Cluster(self, "lyon", "systemd")
        self.clusters = {"paris": self.paris, "lyon": self.lyon}
        self.paris1, self.paris2 = self.paris.nodes
        self.receipts, self.downtime = Receipts(), Downtime()
        self.figures: dict[str, list[object]] = {}

    def set_up(self) -> None:
        self.writes.chmod(0o666)
        build_images(self.options.kubernetes, self.disks / "images", self.shared / "images.tar")
        merged = {key: [it.admin[key][0] for it in self.clusters.values()] for key in ("users", "clusters", "contexts")}
        self.desk.put("/root/.kube/config", json.dumps(merged), 0o600)
        self.boot()
        for host in self.hosts.values():
            host.run("rm", "-f", "/var/lib/man-db/auto-update")
        subprocess.run(["cp", "-r", ROOT / "charts", self.shared / "desk"], check=True)
        for cluster in self.clusters.values():
            cluster.finish()
            self.receipts.watch(cluster.nodes[0], SEAT_SOCKET, None)
            for node in cluster.nodes:
                self.receipts.watch(node, NODE_SOCKET, node.place)
        self.follow(MANUAL, "images import")
        self.follow(MANUAL, "sitegate create")
        self.add_ledger()
        self.do("$", "helm lint --strict charts/sitegate -f paris.values.yaml")
        self.follow(MANUAL, "--create-namespace")
        shop = MANUAL.block("yaml", "kind: Deployment")
        (self.shared / "desk/shop.yaml").write_text(shop)
        # The first application gives the pods what the lab's writer needs. The manual's leaves those fields alone.
        for site, cluster in self.clusters.items():
            for ticket in TICKETS:
                cluster.kubectl("create", f"--filename={cluster.write(self.deployment(site, ticket))}")
        self.follow(MANUAL, "grant shop")
        self.command("grant", "ledger", "--site", "paris")

    def add_ledger(self) -> None:
        desk = self.shared / "desk"
        for path in [desk / "formation.toml", *desk.glob("hosts/[pl]*/**/*.toml")]:
            text, is_formation = path.read_text(), path.name == "formation.toml"
            if table := re.search(r"^\[(ticket|resource)\.shop\]\n(?:(?!\[).*\n)*", text, re.MULTILINE):
                more = 'takeover = "confirmed"\n' * is_formation
                ledger = replaced(table[0], ".shop]", ".ledger]")
                text += "\n" + replaced(ledger, "trust-silence = true, ", "", ledger.count('driver = "nodes"')) + more
            path.write_text(replaced(text, "[ticket-defaults]\n", "[ticket-defaults]\ntakeover-limit = 1000\n", int(is_formation)))
        self.do("$", "sitegate bundle && scp tiebreak.bundle root@tiebreak:")

    def deployment(self, site: str, ticket: str, name: str = "") -> dict[str, Any]:
        """The manual's, with the shared file, and spread over the nodes."""
        name = name or ticket
        shown = self.clusters[site].kubectl("create", "--dry-run=client", "--output=json", "--filename=/srv/lab/desk/shop.yaml")
        deployment: dict[str, Any] = json.loads(shown)
        template = deployment["spec"]["template"]
        deployment["metadata"]["name"] = deployment["spec"]["selector"]["matchLabels"]["app"] = name
        template["metadata"]["labels"] = {"app": name, KEY: ticket}
        pod, container = template["spec"], template["spec"]["containers"][0]
        pod["volumes"][0]["csi"]["volumeAttributes"]["ticket"] = ticket
        pod["volumes"].append({"name": "writes", "hostPath": {"path": "/srv/lab/writes"}})
        container["volumeMounts"].append({"name": "writes", "mountPath": "/writes"})
        container["env"] += [{"name": "SITE", "value": site}, {"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "status.hostIP"}}}]
        container["securityContext"] = {"runAsUser": 1000}
        spread = {"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule"}
        pod["topologySpreadConstraints"] = [{**spread, "labelSelector": deployment["spec"]["selector"]}]
        return deployment

    def command(self, *arguments: str) -> None:
        self.downtime.command(arguments, boot_time())
        self.tiebreak.run("sitegate", *arguments)

    def bring(self, ticket: str, site: str) -> None:
        """Waits until the site is ready, and moves the ticket there. Only a dry run shows the result of the cluster's own check."""
        move = ("move", ticket, "--to", site)
        rehearsal = ("sitegate", *move, "--dry-run")
        until(f"{site} is ready for {ticket}", lambda: self.tiebreak.run(*rehearsal, check=False).returncode == 0, 2 * PATIENCE_S)
        if self.ticket(ticket).get("holder") != site:
            self.downtime.command(move[:2], boot_time())
        self.tiebreak.run("sitegate", *move)

    def ticket(self, name: str) -> dict[str, Any]:
        return dict(json.loads(self.tiebreak.out("sitegate", "status", name, "--json", check=False))["tickets"][0])

    def note(self, name: str, value: float) -> None:
        self.figures.setdefault(name, []).append(round(value, 3))
        self.say(f"  {name}: {value:.3f}")

    # What the pods do.

    def written(self, ticket: str, since: float) -> list[Write]:
        """Since a time of `boot_time`. Reads only the end of the file."""
        with open(self.writes, "rb") as file:
            file.seek(max(0, self.writes.stat().st_size - 400_000))
            lines = [line.split() for line in file.read().decode().split("\n")[1:-1] if line.startswith(f"{ticket} ")]
        writes = [Write(ticket, site, int(token), int(node), int(at) / 1e9) for _, site, token, node, at in lines]
        return [write for write in writes if write.at >= since]

    def writers(self, ticket: str) -> set[str]:
        """The nodes on which the ticket has been written in the last second."""
        places = {write.sequence for write in self.written(ticket, boot_time() - 1)}
        return {name for name, host in self.hosts.items() if host.place in places}

    def expect_on(self, ticket: str, *nodes: str, within_s: float = PATIENCE_S) -> int:
        """Waits until exactly these nodes write, and returns their token."""
        until(f"{ticket} is written on {', '.join(nodes) or 'no node'}", lambda: self.writers(ticket) == set(nodes), within_s)
        return max((write.token for write in self.written(ticket, boot_time() - 2)), default=0)

    def expect_to_stay(self, for_s: float, **nodes_by_ticket: tuple[str, ...]) -> None:
        end = time.monotonic() + for_s
        while time.monotonic() < end:
            for ticket, nodes in nodes_by_ticket.items():
                expect((found := self.writers(ticket)) == set(nodes), f"{ticket} stays on {nodes}, not {found}")
            time.sleep(0.3)

    def bring_home(self) -> None:
        """Every scenario begins with both tickets on both nodes of paris, and a healthy formation."""
        for ticket in TICKETS:
            self.bring(ticket, "paris")
        for ticket in TICKETS:
            self.expect_on(ticket, "paris1", "paris2", within_s=2 * PATIENCE_S)
        until("no pod is stuck in its deletion", lambda: not self.terminating(), 2 * PATIENCE_S)
        self.expect_healthy()

    def terminating(self) -> list[str]:
        pods = [pod["metadata"] for cluster in self.clusters.values() for pod in cluster.get("pods", "--namespace=shop")]
        return [pod["name"] for pod in pods if "deletionTimestamp" in pod]

    # Faults.

    @contextlib.contextmanager
    def cut(self, these: Sequence[ClusterHost], those: Sequence[Host]) -> Iterator[None]:
        pairs = [(one.place, other.place) for one in these for other in those]
        self.network.drop("cut", [rule for one, other in pairs for rule in Network.one_way(one, other) + Network.one_way(other, one)])
        try:
            with self.downtime.fault("cut", these[0].site):
                yield
        finally:
            self.network.heal("cut")

    def paris_cut_off(self) -> contextlib.AbstractContextManager[None]:
        return self.cut(self.paris.nodes, [*self.lyon.nodes, self.tiebreak])

    @staticmethod
    def processes(node: ClusterHost, pattern: str) -> list[str]:
        found: list[str] = node.run("pgrep", "--full", pattern, check=False).stdout.split()
        return found

    def container_group(self, node: ClusterHost, pattern: str) -> Path:
        """Of the process with this command line, in the v2 tree."""
        groups = node.out("cat", f"/proc/{self.processes(node, pattern)[0]}/cgroup")
        return Path(node.cgroup / groups.rpartition("0::/")[2])

    @staticmethod
    @contextlib.contextmanager
    def frozen(*groups: Path) -> Iterator[None]:
        for group in groups:
            (group / "cgroup.freeze").write_text("1")
        try:
            yield
        finally:
            for group in groups:
                with contextlib.suppress(FileNotFoundError):
                    (group / "cgroup.freeze").write_text("0")

    @staticmethod
    @contextlib.contextmanager
    def stopped(hosts: list[ClusterHost], *units: str) -> Iterator[None]:
        for host in hosts:
            host.run("systemctl", "stop", *units)
        try:
            yield
        finally:
            for host in hosts:
                host.run("systemctl", "start", *units)

    @contextlib.contextmanager
    def off(self, node: ClusterHost) -> Iterator[None]:
        with self.downtime.fault("node-off", node.site):
            node.end()
            try:
                yield
            finally:
                node.boot()

    def save_logs(self) -> None:
        for host in self.hosts.values():
            for pod in (host.disk / "upper/var/log/pods").glob("sitegate_*/*"):
                with open(self.options.directory / f"{host.name}-{pod.name}.log", "ab") as log:
                    log.writelines(file.read_bytes() for file in sorted(pod.iterdir()))
        super().save_logs()

    def late_writes(self) -> list[str]:
        return self.receipts.broken_by(read_writes(self.writes))
