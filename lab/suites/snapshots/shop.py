"""The project, its hosts, and the judge of its data."""

import itertools
import json
import re
import shutil
import time
from argparse import Namespace
from pathlib import Path

from lab import GUEST, ROOT
from lab.rig import docker
from lab.rig.bare_hosts import INSTALL, InstallLab
from lab.rig.disks import Disk
from lab.rig.hosts import PATIENCE_S, Host, Say, expect
from lab.rig.machine import until
from lab.rig.page import Page

MANUAL = Page(ROOT / "docs/snapshots.md")
VOLUME = "/srv/shop"
OWN = f"{VOLUME}/.sitegate"
SLOW_S = 10 * PATIENCE_S
# The image has only folders and links. The programs come from the host.
BUILD = r"""mkdir -p /tmp/image/{etc,tmp,pg,socket}; cd /tmp/image; chown 999 pg socket; chmod 700 pg; ln -s usr/{bin,lib,lib64} .
printf 'root:x:0:0::/:\npostgres:x:999:0::/:\n' >etc/passwd
tar c . | docker import -c "ENV PATH=$(echo /usr/lib/postgresql/*/bin):/usr/bin PGHOST=/socket PGUSER=postgres" - localhost/shop
docker save localhost/shop >/srv/lab/image.tar"""
PROJECT = """x-all: &all {image: localhost/shop, network_mode: none, restart: always}
services:
  db:
    <<: *all
    user: '999'
    stop_signal: SIGINT
    command: [sh, -c, '[ -e /pg/PG_VERSION ] || initdb -kU postgres /pg; exec postgres -D /pg -k /socket -h ""']
    volumes: ['/usr:/usr:ro', 'pg:/pg', 'socket:/socket']
    healthcheck: {test: [CMD, pg_isready], interval: 10s, start_period: 120s, start_interval: 1s}
  web:
    <<: *all
    command: [python3, /shared/busy_store.py, write]
    depends_on: {db: {condition: service_healthy}}
    volumes: ['/usr:/usr:ro', '/etc/hostname:/site:ro', '/srv/lab:/shared',
              'socket:/socket', 'lite:/lite', 'git:/git', './uploads:/uploads']
volumes: {pg: {}, socket: {}, lite: {}, git: {external: true}}
"""
OLD_FILES = "for n in $(seq {}); do mkdir -p uploads/old/$n; head -c 20000000 /dev/urandom | split -a 3 -b 20000 - uploads/old/$n/; done"


def shell(host: Host, line: str) -> str:
    return str(host.out("bash", "-ec", line, timeout=SLOW_S))


def inside(host: Host, path: str) -> Path:
    return Path(f"/proc/{host.init}/root{path}")


class Shop(InstallLab):
    def __init__(self, options: Namespace, ground: Path, say: Say) -> None:
        super().__init__(options, ground, say, [])
        self.holder, self.standby = self.hosts["paris"], self.hosts["lyon"]
        self.disk = {host: Disk(host, 12) for host in (self.holder, self.standby)}
        self.is_adopted = False
        self.lost: set[str] = set()
        # Uploads that a crashed holder had not synced, and that no snapshot had. Their rows were synced, as on a single host.
        self.unsynced: set[str] = set()
        self.turns = [self.holder.name]
        self.judged_at = 0.0
        self.create = MANUAL.commands("sitegate create")[0][1] + " --accept /srv/lab"

    def set_up(self) -> None:
        """Only paris has the project."""
        is_large = self.options.large_project
        shutil.copy(GUEST / "busy_store.py", self.shared)
        (self.shared / "acknowledged").touch()
        self.holder.put("/opt/shop/compose.yaml", PROJECT)
        for host in self.disk:
            host.put(*docker.CONFIGURATION)
        self.boot()
        for disk in self.disk.values():
            disk.add_btrfs(VOLUME, "5G" if is_large else "1500M")
        self.on_each(list(self.disk), lambda host: shell(host, "systemctl enable --now containerd docker.socket docker"))
        shell(self.holder, f"{BUILD}; cd /opt/shop; {OLD_FILES.format(100 if is_large else 1)}")
        shell(self.holder, "cd /opt/shop; docker volume create git; docker compose up -d")
        shell(self.standby, "docker load </srv/lab/image.tar")
        self.follow(INSTALL, "dpkg --install")
        for disk in self.disk.values():
            disk.sync()
        self.judge()

    def adopt(self) -> None:
        began = time.monotonic()
        said = self.do("$", self.create, says="SITEGATE OK", within_s=SLOW_S)
        self.is_adopted = True
        self.say(f"adoption: {time.monotonic() - began:.1f} s")
        expect("warning" not in said, f"the adoption warns of nothing: {said}")
        expect(shell(self.standby, "cat /opt/shop/compose.yaml") == PROJECT.strip(), "the standby has the unchanged file")
        shell(self.holder, "ls /opt/shop.before-sitegate/uploads/old /var/lib/docker/volumes/shop_pg/_data.before-sitegate/base")
        self.judge()

    def swap(self) -> None:
        self.holder, self.standby = self.standby, self.holder
        self.turns.append(self.holder.name)

    def acknowledged(self) -> list[list[str]]:
        return [line.split() for line in (self.shared / "acknowledged").read_text().split("\n")[:-1]]

    def await_writes(self) -> None:
        before = len(self.acknowledged())

        def has_written() -> bool:
            time.sleep(0.5)
            return sum(site == self.holder.name for _, site in self.acknowledged()[before:]) > 3

        until(f"the shop writes at {self.holder.name}", has_written, 3 * PATIENCE_S)

    def check(self) -> dict[str, list[str]]:
        """The names that the holder has stored, and any damage."""
        found: dict[str, list[str]] = json.loads(shell(self.holder, "docker exec shop-web-1 python3 /shared/busy_store.py check"))
        return found

    def judge(self, may_lose_s: float = 0) -> None:
        """Waits for writes at the holder, and checks all data there."""
        self.await_writes()
        writes = self.acknowledged()
        found = self.check()
        damage = sorted(set(found["damage"]) - {f"the upload {name} is not whole" for name in self.unsynced})
        expect(not damage, f"the data is sound: {damage[:5]}")
        turns = [site for site, _ in itertools.groupby(site for _, site in writes)]
        expect(turns == self.turns, f"the sites have written in turn: {turns[:30]}")
        lost = sorted({name for name, _ in writes} - set(found["names"]) - self.lost)
        lost_s = float(lost[-1]) - float(lost[0]) if lost else 0
        expect(not lost or lost_s < may_lose_s, f"no more than {may_lose_s} s are lost, but {len(lost)} uploads of {lost_s:.1f} s are")
        times = [self.judged_at] * bool(self.judged_at) + [float(name) for name, _ in writes if float(name) > self.judged_at]
        self.say(f"  paused for {max(b - a for a, b in itertools.pairwise(times)):.1f} s, lost {len(lost)} uploads of {lost_s:.1f} s")
        self.lost.update(lost)
        self.judged_at = time.time()

    def expect_marks(self, *marks: str) -> None:
        def has_them() -> bool:
            time.sleep(0.5)
            return tuple(sorted(it["value"] for it in self.tiebreak.ticket("data")["attributes"] if it["name"] == "in-sync")) == marks

        until(f"in-sync is {marks}", has_them, 3 * PATIENCE_S)

    def delete_kept(self) -> None:
        """Types the command that the problem names."""
        for command in re.findall("`(btrfs subvolume delete .*?)`", docker.expect_problem(self, "btrfs subvolume delete")):
            self.do(f"root@{self.standby.name}#", command)

    def settle(self) -> None:
        # The failovers would add up to `takeover-limit`.
        self.do("$", "sitegate resume '*'")
        self.expect_marks("yes", "yes")
        self.expect_healthy()
