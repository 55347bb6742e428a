"""docs/clusters.md with Debian's RabbitMQ 3: a mirrored queue loses confirmed messages without the recipe, and none with it."""

import subprocess
import time
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab import GUEST
from lab.rig.bare_hosts import InstallLab
from lab.rig.hosts import PATIENCE_S, Host, Say, expect
from lab.rig.machine import until
from lab.rig.network import Network, address
from lab.suites.install.clusters import CLUSTERS, NODES, remove_watchdogs

UNIT = "rabbitmq-server.service"
SETTINGS = """loopback_users = none
cluster_partition_handling = autoheal
disk_free_limit.absolute = 1MB
"""
JOIN_A = "cluster_formation.peer_discovery_backend = classic_config\ncluster_formation.classic_config.nodes.1 = rabbit@a\n"
# RabbitMQ notices a silent peer after 45 to 75 s.
NOTICED_S = 45


class RabbitLab(InstallLab):
    def __init__(self, options: Namespace, ground: Path, say: Say) -> None:
        super().__init__(options, ground, say, [], NODES)
        self.pair = [self.hosts[name] for name in NODES]

    def set_up(self) -> None:
        expect(Path("/usr/sbin/rabbitmqctl").exists(), "rabbitmq-server and python3-pika are installed")
        self.boot()
        self.on_each([*self.pair, self.tiebreak], lambda host: host.run("sh", "-c", "dpkg --install /srv/lab/desk/packages/sitegate_*.deb"))
        for node in self.pair:
            self.write(node.name, "/etc/rabbitmq/rabbitmq.conf", SETTINGS + JOIN_A * (node.name != "a"))
            self.write(node.name, "/etc/rabbitmq/rabbitmq-env.conf", "SERVER_ADDITIONAL_ERL_ARGS='+sbwt none +S 1:1'\n")
            node.run("sh", "-c", "cd /var/lib/rabbitmq && echo LAB | install -o rabbitmq -m 400 /dev/stdin .erlang.cookie")
            node.run("systemctl", "start", UNIT)
        self.pair[0].run("rabbitmqctl", "set_policy", "all", ".", '{"ha-mode": "all", "ha-sync-mode": "automatic"}')

    def type_recipe(self) -> None:
        for node in self.pair:
            node.run("sh", "-c", f"systemctl disable --now {UNIT} && mkdir /etc/systemd/system/{UNIT}.d")
            self.write(node.name, f"/etc/systemd/system/{UNIT}.d/sitegate.conf", CLUSTERS.block("ini", "KillSignal"))
            node.run("systemctl", "daemon-reload")
        self.follow(CLUSTERS, "follow-chair")
        remove_watchdogs(self)
        self.follow(CLUSTERS, "grant chair")
        self.expect_whole()

    def client(self, action: str, node: Host, queue: str) -> list[str]:
        return [
            *self.network.enter(self.desk.place),
            "/usr/bin/python3",
            "-B",
            str(GUEST / "rabbitmq_client.py"),
            action,
            address(node.place),
            queue,
        ]

    def expect_whole(self) -> None:
        test = (
            "rabbitmqctl",
            "eval",
            "{length(rabbit_mnesia:cluster_nodes(running)), rabbit_node_monitor:partitions(), rabbit:is_running()}.",
        )
        until("both nodes serve", lambda: all(node.out(*test, check=False) == "{2,[],true}" for node in self.pair), 3 * PATIENCE_S)

    def lost(self, queue: str, rules: list[str], loser: Host | None) -> int:
        """How many confirmed messages a partition costs. The queue's leader is on `loser`, or else on both sides in the end."""
        log = self.options.directory / queue
        subprocess.run(self.client("drain", loser or self.pair[0], queue), check=True)
        with open(log, "ab") as out:
            publishers = [subprocess.Popen(self.client("publish", node, queue), stdout=out) for node in self.pair]

        def confirm(nodes: list[Host], since: float) -> bool:
            lines = [line.split() for line in log.read_text().splitlines()]
            return all(sum(host == address(node.place) and float(at) > since for host, at in lines) >= 10 for node in nodes)

        until("both nodes confirm", lambda: confirm(self.pair, 0), PATIENCE_S)
        self.network.drop("fault", rules)
        cut_at = time.monotonic()
        if loser:
            until(f"{loser.name} stops", lambda: not runs_rabbitmq(loser), NOTICED_S)
            self.say(f"  {loser.name} has stopped after {time.monotonic() - cut_at:.0f} s")
        until("messages are confirmed again", lambda: confirm([node for node in self.pair if node is not loser], cut_at), 2 * PATIENCE_S)
        for publisher in publishers:
            publisher.kill()
            publisher.wait()
        self.network.heal("fault")
        if loser and not loser.is_running():
            loser.end()
            loser.boot()
        self.expect_whole()
        found = subprocess.run(self.client("drain", self.pair[0], queue), capture_output=True, text=True, check=True).stdout
        confirmed = set(log.read_text().splitlines())
        lost = len(confirmed - set(found.splitlines()))
        self.say(f"  {queue}: {lost} of {len(confirmed)} confirmed messages are lost")
        return lost


def runs_rabbitmq(node: Host) -> bool:
    try:
        return "populated 1" in (node.cgroup / "system.slice" / UNIT / "cgroup.events").read_text()
    except OSError:
        return False


def rabbitmq(lab: RabbitLab) -> None:
    a, b = lab.pair
    link = Network.one_way(a.place, b.place) + Network.one_way(b.place, a.place)
    expect(lab.lost("without-the-recipe", link, None), "a cut link loses messages without the recipe")
    lab.type_recipe()
    expect(not lab.lost("link-cut", link, b), "a cut link loses no message")
    expect(not lab.lost("chair-isolated", link + Network.one_way(a.place, lab.tiebreak.place), a), "an isolated chair loses no message")
    lab.expect_healthy()


SCENARIOS: dict[str, Callable[[RabbitLab], None]] = {"rabbitmq": rabbitmq}
ON_REQUEST = list(SCENARIOS)


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    options.runs = 1
    return RabbitLab(options, ground, say).play(RabbitLab.set_up, SCENARIOS, [])
