"""Two clusters with stonith, set up as in docs/pacemaker-by-hand.md. paris has `--nodes` nodes and a spare one, and lyon has two."""

import json
import re
import threading
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from lab.rig import cluster
from lab.rig.cib import cib
from lab.rig.hosts import PATIENCE_S, Host, HostsLab, Say, expect
from lab.rig.machine import until
from lab.rig.text import replaced
from lab.rig.times import Times
from lab.suites.manual.files import PACEMAKER

# The manual's timers.
TIMES = Times(1.0, 20.0, 30.0, 3.0)
# Enough for all slow actions, one after the other.
SLOW_S = 600


class Sites(HostsLab):
    def __init__(self, options: Namespace, ground: Path, say: Say) -> None:
        options.times = TIMES
        paris = [f"paris{number}" for number in range(1, options.nodes + 2)]
        super().__init__(options, ground, say, [*paris, "lyon1", "lyon2"])
        self.spare = self.hosts[paris[-1]]
        self.has_spare = False
        # The nodes that Pacemaker has fenced.
        self.shot: list[str] = []
        self.token = 0

    def nodes(self, site: str) -> list[Host]:
        return [host for host in super().nodes(site) if self.has_spare or host is not self.spare]

    def corosync(self, site: str) -> str:
        return cluster.corosync_conf(site, self.nodes(site))

    def fenced(self, site: str) -> str:
        roster = replaced(PACEMAKER.block("toml", "[pacemaker]"), '["paris1", "paris2"]', json.dumps([it.name for it in self.nodes(site)]))
        return f'{PACEMAKER.block("toml", "[resource.db]")}\nfailover-after = "30s"\n{roster}\n'

    def lay_out(self, cib_of: Callable[[str], str]) -> None:
        """What the nodes have before sitegate."""
        for node in (host for host in self.hosts.values() if host.site in ("paris", "lyon")):
            cluster.furnish(node, node.site, self.nodes(node.site), cib_of(node.site))
        threading.Thread(target=cluster.serve_fences, args=(self.shared, self.shoot), daemon=True).start()

    def set_up(self) -> None:
        self.lay_out(lambda site: cib(site, self.options.slow))
        for node in (host for host in self.hosts.values() if host is not self.tiebreak):
            node.put("/etc/sitegate/fenced.toml", self.fenced(node.site))
        self.install('[ticket.db]\norder = ["paris", "lyon"]\n')
        for site in ("paris", "lyon"):
            self.nodes(site)[0].sh(f"sitegate init && tar -cf /srv/lab/{site}.tar /var/lib/sitegate")
        start = "systemctl enable --now sitegate-fenced sitegate-deputy"
        self.on_each(self.nodes("paris") + self.nodes("lyon"), lambda node: node.sh(f"tar -C / -xf /srv/lab/{node.site}.tar && {start}"))
        cluster.start(self.nodes("paris"), self.nodes("lyon"))
        self.expect_ready()
        self.expect_healthy()
        self.tiebreak.run("sitegate", "grant", "db", "--site", "paris", "--wait-started")
        self.token = self.expect_at("paris")
        self.expect_healthy()

    def shoot(self, name: str) -> None:
        self.shot.append(name)
        self.hosts[name].end()

    def set_slow(self, is_slow: bool) -> None:
        """Makes the gated resources of paris slow, also after a reboot."""
        seconds = self.options.slow * is_slow
        knob = f"echo 'f+ /run/writers/mydb.start-slow - - - - {seconds}' >/etc/tmpfiles.d/slow.conf && systemd-tmpfiles --create slow.conf"
        self.on_each([host for host in super().nodes("paris") if host.is_running()], lambda host: host.sh(knob))
        self.pcs(f"resource update web stopdelay={seconds * 6 // 5}")
        self.settle()

    def active(self, site: str = "paris") -> Host:
        def find() -> Host | None:
            return next((node for node in self.nodes(site) if node.is_running() and node.is_active("sitegated")), None)

        until(f"{site} has an active node", find, PATIENCE_S)
        return find() or self.active(site)

    def other(self, site: str = "paris") -> Host:
        active = self.active(site)
        return next(node for node in self.nodes(site) if node is not active)

    def pcs(self, arguments: str, site: str = "paris") -> None:
        self.active(site).sh(f"pcs {arguments}", timeout=SLOW_S)

    def host_of(self, resource: str, site: str = "paris") -> Host | None:
        found = re.search(r"is running on: (\S+)", self.active(site).sh(f"crm_resource --locate --resource {resource} 2>&1"))
        return self.hosts[found[1]] if found else None

    def place(self, resource: str, node: Host) -> None:
        if self.host_of(resource, node.site) is not node:
            node.sh(f"crm_resource --move --resource {resource} --node {node.name}")
            self.settle(node.site)
            node.sh(f"crm_resource --clear --resource {resource}")

    def settle(self, site: str = "paris") -> None:
        self.active(site).run("crm_resource", "--wait", f"--timeout={SLOW_S}s", timeout=SLOW_S + 10)

    def is_starting(self, resource: str) -> bool:
        xpath = f"//lrm_resource[@id='{resource}']/lrm_rsc_op[@operation='start' and @op-status='-1']"
        return bool(self.active().run("cibadmin", "--query", "--xpath", xpath, check=False).returncode == 0)

    def begin_report(self) -> None:
        """Returns while the slow start of the resource that no ticket gates is under way."""
        self.pcs("resource disable report --wait")
        self.pcs("resource enable report")
        until("report is starting", lambda: self.is_starting("report"), PATIENCE_S)

    def problems(self) -> list[dict[str, Any]]:
        problems: list[dict[str, Any]] = self.tiebreak.status().get("problems", [{"id": "", "text": "no answer"}])
        return problems

    def expect_problem(self, name: str, words: str) -> None:
        def is_shown() -> bool:
            return any(it["id"] == name and words in it["text"] for it in self.problems())

        with self.explained():
            until(f"{name} says {words!r}", is_shown, PATIENCE_S)

    def expect_healthy(self) -> None:
        """A restart is a problem for some minutes, and so is a connection that went silent."""
        with self.explained():
            until("all is well", lambda: {it["id"] for it in self.problems()} <= {"member-restarted", "link-stalls"}, 2 * PATIENCE_S)

    @contextmanager
    def explained(self) -> Iterator[None]:
        try:
            yield
        except (RuntimeError, TimeoutError) as error:
            raise RuntimeError(f"{error}; the problems: {[it['text'] for it in self.problems()]}") from error

    def expect_refused(self, command: str, words: str) -> None:
        done = self.tiebreak.run("sitegate", *command.split(), check=False)
        expect(done.returncode != 0 and words in done.stdout + done.stderr, f"`{command}` fails with {words!r}: {done.stdout}{done.stderr}")

    def expect_no_reset(self) -> None:
        off = [node.name for node in self.nodes("paris") + self.nodes("lyon") if not node.is_running()]
        expect(not off and not self.shot, f"no node is reset, but {off} are off, and Pacemaker has shot {self.shot}")

    def expect_kept(self) -> None:
        """paris runs everything under the same token, no node was reset, and a failover would work."""
        self.settle()
        self.expect_no_reset()
        expect(self.host_of("mydb") and self.host_of("web"), "paris runs the group")
        expect(self.expect_at("paris") == self.token, "paris has kept its token")
        self.expect_healthy()

    def hold(self, seconds: float) -> None:
        """Fails if a node is reset within this time."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.expect_no_reset()
            time.sleep(0.5)

    def move_to(self, site: str) -> None:
        self.tiebreak.run("sitegate", "move", "db", "--to", site, f"--timeout={SLOW_S}s", timeout=SLOW_S + 10)
        self.token = self.expect_at(site)

    def revive(self, site: str = "paris") -> None:
        """Boots the nodes that are off."""
        off = [node for node in self.nodes(site) if not node.is_running()]
        self.on_each(off, Host.end)
        self.on_each(off, Host.boot)
        self.shot.clear()
        self.expect_joined(off)

    def expect_joined(self, nodes: list[Host]) -> None:
        def is_ready(node: Host) -> bool:
            return 'value="1"' in node.out("attrd_updater", "--query", "--name", "sitegate-ready", check=False)

        until("the nodes track the deadlines", lambda: all(map(is_ready, nodes)), 2 * PATIENCE_S)
