"""Nodes in virtual machines on one bridge, an arbitrator beside them, and a record of who uses the lock."""

import base64
import contextlib
import itertools
import json
import subprocess
import threading
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from lab import GUEST
from lab.rig import cluster
from lab.rig.text import replaced
from lab.suites.clusters.software import SOFTWARE
from lab.suites.vm import image
from lab.suites.vm.guest import Guest, Wrong, expect, wait_for
from lab.suites.vm.image import output

ADDRESSES = {"a": "192.0.2.1", "b": "192.0.2.2", "c": "192.0.2.3", "tiebreak": "192.0.2.9"}
# They differ from the ids of the members, so that an agent that confuses the two fences the wrong node.
COROSYNC_IDS = {"a": 2, "b": 1, "c": 3}
# A line on the guest's terminal has at most 4095 characters.
PIECE_BYTES = 2400
PREPARE = """ip link set lo up; ip address add {address}/24 dev eth0; ip link set eth0 up; hostname {name}
mkdir -p /dev/shm /usr/sbin /var/log /var/lib/corosync; ln -s /run /var/run; echo root:x:0:0::/:/bin/sh >/etc/passwd
ln -s /usr/bin/sitegate /usr/sbin/fence_sitegate; ln -s /usr/bin/corosync-cmapctl /usr/sbin/"""


def furnish(guest: Guest, names: list[str]) -> None:
    nodes = [SimpleNamespace(name=name, place=COROSYNC_IDS[name], ring=ADDRESSES[name]) for name in names]
    conf = cluster.corosync_conf("lab", nodes, more="system {\nsched_rr: no\n}\nlogging {\nto_syslog: no\n}\n")
    for file in cluster.files(replaced(conf, "quorum {\n", "quorum {\nwait_for_all: 1\n")):
        put(guest, file.path, file.text.encode(), f"{file.mode:o}")


def put(guest: Guest, path: str, data: bytes, mode: str = "644") -> None:
    guest.run(f"mkdir -p {Path(path).parent}; : >{path}; chmod {mode} {path}")
    for start in range(0, len(data), PIECE_BYTES):
        guest.run(f"echo {base64.b64encode(data[start : start + PIECE_BYTES]).decode()} | base64 -d >>{path}")


class Cluster:
    def __init__(self, programs: Path, directory: Path, software: str) -> None:
        self.unit, self.software = f"{software}.service", SOFTWARE[software]
        self.programs, self.directory, self.desk = programs, directory, directory / "desk"
        self.guests: dict[str, Guest] = {}
        # When which node was seen to use the lock.
        self.uses: list[tuple[float, str]] = []

    def gate(self, *words: str | Path) -> str:
        """A command at the arbitrator."""
        return output(self.programs / "sitegate", *words, "--socket", self.directory / "tiebreak/run/sitegate.sock", cwd=self.desk)

    def ticket(self, name: str) -> dict[str, Any]:
        return dict(json.loads(self.gate("status", f"node/{name}", "--consistent", "--json"))["tickets"][0])

    def start(self) -> None:
        output("ip", "link", "set", "lo", "up")
        output("ip", "link", "add", "br0", "address", "02:00:00:00:00:09", "type", "bridge")
        output("ip", "address", "add", f"{ADDRESSES['tiebreak']}/24", "dev", "br0")
        output("ip", "link", "set", "br0", "up")
        self.create()
        (own := self.directory / "tiebreak").mkdir()
        (own / "pki").symlink_to(self.desk / "pki/tiebreak")
        (own / "formation.toml").write_text((self.desk / "formation.toml").read_text())
        (own / "member.toml").write_text('state-dir = "state"\nruntime-dir = "run"\n' + self.host_file("tiebreak", "member.toml"))
        output(self.programs / "sitegate-arbitrator", "init", "--config", own)
        with (own / "log").open("w") as log:
            subprocess.Popen([self.programs / "sitegate-arbitrator", "--config", own], stdout=log, stderr=log)
        threading.Thread(target=self.record, daemon=True).start()
        for name in "ab":
            self.add(name)
        for name in "ab":
            self.boot(name)
        wait_for("the formation", lambda: json.loads(self.gate("status", "--json"))["standing"] == "voting")
        for name in "ab":
            self.gate("grant", f"node/{name}", "--site", name, "--timeout", "2m")
        self.settle()

    def create(self) -> None:
        members = [f"--{'site' if len(name) == 1 else 'arbitrator'}={name}={ADDRESSES[name]}" for name in ("a", "b", "tiebreak")]
        create = ["create", "lab", *members, "--node-tickets", self.unit, "--expire", "12s", "--json", "--dir", str(self.desk)]
        output(self.programs / "sitegate", *create)

    def files_of(self, name: str) -> dict[str, str]:
        """A guest's configuration. Without systemd, the hook `status` has to be a command."""
        status = 'status = { command = ["/usr/bin/systemctl", "is-active"]'
        return {
            "formation.toml": (self.desk / "formation.toml").read_text(),
            "member.toml": self.host_file(name, "member.toml"),
            "fenced.toml": replaced(self.host_file(name, "fenced.toml"), f'status = {{ unit = "{self.unit}"', status),
        }

    def host_file(self, name: str, file: str) -> str:
        return (self.desk / "hosts" / name / file).read_text()

    def add(self, name: str) -> None:
        output("ip", "tuntap", "add", f"tap{name}", "mode", "tap")
        output("ip", "link", "set", f"tap{name}", "master", "br0", "up")
        guest = Guest(image.kernel(), self.directory / "initramfs", self.programs, self.directory / name)
        guest.nic = f"tap,ifname=tap{name},script=no,downscript=no,model=virtio-net-pci,mac=02:00:00:00:00:0{name}"
        # A flush on a busy host can outlast a lease.
        guest.drive += ",cache=unsafe"
        self.guests[name] = guest

    def boot(self, name: str) -> None:
        guest = self.guests[name]
        guest.boot()
        guest.run(f"{PREPARE.format(name=name, address=ADDRESSES[name])}; {self.software.prepare}".replace("\n", "; "))
        furnish(guest, list(self.guests))
        for path, text in self.files_of(name).items():
            put(guest, f"/etc/sitegate/{path}", text.encode())
        for file in (self.desk / "pki" / name).iterdir():
            put(guest, f"/etc/sitegate/pki/{file.name}", file.read_bytes(), "600")
        for path, text in {**self.software.files, "/usr/bin/systemctl": (GUEST / "vm_systemctl.sh").read_text()}.items():
            put(guest, path, text.encode(), "755")
        if guest.boots == 1:
            guest.run("sitegate init; sync")
        guest.start_fenced()
        guest.run("for _ in 1 2 3; do sitegated; done >/dev/console 2>&1 3>&- & true")

    def settle(self) -> None:
        """Boots what is down, and waits until one node uses the lock and all others wait for it."""
        self.heal()
        for name in self.down():
            self.boot(name)
        self.software.gather(list(self.guests.values()))
        self.next_user()

    def down(self) -> list[str]:
        return [name for name, guest in self.guests.items() if guest.is_down()]

    # Faults of the network.

    def isolate(self, name: str) -> None:
        output("ip", "link", "set", f"tap{name}", "nomaster")

    def cut_between_nodes(self) -> None:
        for name in self.guests:
            output("bridge", "link", "set", "dev", f"tap{name}", "isolated", "on")

    def heal(self) -> None:
        for name in self.guests:
            output("ip", "link", "set", f"tap{name}", "master", "br0")
            output("bridge", "link", "set", "dev", f"tap{name}", "isolated", "off")

    # The lock.

    def record(self) -> None:
        counts: dict[tuple[str, int], int] = {}
        while True:
            # After a clean shutdown, one look can find the last uses of one node and the first of the next.
            last = self.uses[-1][1] if self.uses else ""
            for name, guest in sorted(self.guests.items(), key=lambda item: item[0] != last):
                with contextlib.suppress(FileNotFoundError):
                    boot, count = (name, guest.boots), len(guest.activity("uses"))
                    if count > counts.get(boot, 0):
                        self.uses.append((time.monotonic(), name))
                    counts[boot] = count
            time.sleep(0.2)

    def next_user(self, but: str = "") -> str:
        since = time.monotonic()
        wait_for("a user of the lock", lambda: self.uses and self.uses[-1][0] > since and self.uses[-1][1] != but)
        return self.uses[-1][1]

    def expect_takeover(self, victim: str) -> str:
        """The lock goes to another node, but only once `victim` is down. No other node is."""
        began = time.monotonic()
        user = self.next_user(but=victim)
        expect(self.down() == [victim], f"{user} has the lock of {victim}, and these are down: {self.down()}")
        return f"{victim} is down, and {user} has the lock after {time.monotonic() - began:.0f} s"

    def overlaps(self) -> list[str]:
        """Two users would take turns in the record. One change of hands takes seconds."""
        changes = [(at, name) for (_, last), (at, name) in itertools.pairwise(self.uses) if name != last]
        turns = ((one, other) for (at, one), (then, other) in itertools.pairwise(changes) if then - at < 2)
        return [f"{one} and {other} used the lock together" for one, other in itertools.islice(turns, 1)]

    def save_logs(self) -> None:
        for guest in (guest for guest in self.guests.values() if not guest.is_down()):
            with contextlib.suppress(Wrong, TimeoutError):
                (guest.directory / "cluster.log").write_text(guest.attempt("tail -n 1500 /run/cluster.log; sitegate status")[1])
