"""What the administrator can do and see, and the story of what was done."""

import json
import os
import random
import shlex
import subprocess
import time
import tomllib
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from lab.judge.history import Write
from lab.rig import scene
from lab.rig.machine import Machine, until
from lab.suites.administrator.formation import DrawnFormation, Ticket
from lab.suites.membership.lab import MembershipLab

Done = subprocess.CompletedProcess[str]
# Where each resource runs, and under which token.
Picture = dict[str, tuple[str, int]]
# A writer that has written nothing for so long is gone, even on a busy machine.
GONE_AFTER_S = 0.8
COMMAND_S_MAX = 40


class Violation(Exception):
    def __init__(self, judge: str, text: str) -> None:
        super().__init__(f"{judge}: {text}")


class Desk(MembershipLab):
    system = DrawnFormation
    formation: DrawnFormation
    # For a new member, two workstations and a node.
    spare_nodes = 4

    def __init__(self, options: Any, ground: Path, say: Any) -> None:
        super().__init__(options, ground, options.directory, say)
        self.dice: random.Random = self.chance
        self.drawn: dict[str, Ticket] = options.drawn
        self.story: list[str] = []
        self.began = time.monotonic()
        # By the commands that have succeeded: since when each ticket is to run.
        self.granted: dict[str, float] = {}
        # Whether the members have changed. The network has room for one change.
        self.has_changed = False
        # The hosts that have reset themselves, in order.
        self.resets: list[str] = []
        self.receipts: set[tuple[str, str, int, float]] = set()

    def liking(self, kind: str) -> float:
        """Each formation has a few favourite acts, commands and faults: a fault that takes three of them in a row then shows sooner."""
        return random.Random(f"{self.options.seed} {kind}").choice((0.1, 0.1, 1, 1, 8))

    def offsets(self) -> list[int]:
        return [0, 0]

    def tell(self, line: str) -> None:
        self.story.append(f"{time.monotonic() - self.began:6.1f} {line}")

    @scene.setting()
    def start(self) -> None:
        self.formation.prepare()
        for machine in (*self.machines.values(), *self.formation.nodes.values()):
            machine.boot(self.offsets())
            self.expect_confined(machine)
            machine.power_off()
        self.formation.start(self.offsets)
        self.tell("# formation.toml:\n" + self.formation.formation_toml().partition("[ticket-defaults]")[2].replace("\n\n", "\n"))

    @staticmethod
    def expect_confined(machine: Machine) -> None:
        """The plans end in `reboot`."""
        depth = next(line for line in Path(f"/proc/{machine.init}/status").read_text().splitlines() if line.startswith("NSpid"))
        if depth.split()[-1] != "1" or os.readlink(f"/proc/{machine.init}/ns/pid") == os.readlink("/proc/self/ns/pid"):
            raise RuntimeError(f"{machine.name} has no PID namespace of its own, so its fence plans would reset this machine")

    # Commands.

    def up(self) -> list[str]:
        return [host for host in self.hosts if self.machines[host].init]

    def outdated(self) -> list[str]:
        """The hosts that run the last release."""
        return [host for host in self.hosts if self.formation.programs_of(self.machines[host]) != self.options.programs]

    def site_names(self) -> list[str]:
        return [host for host in self.hosts if host in self.sites]

    def ask(self, host: str, *words: object, interrupt_s: float = 0, within_s: float = COMMAND_S_MAX) -> Done:
        """Something that is no part of the story. A command that does not return in time has the exit code 124."""
        machine = self.machines[host]
        limit = ["timeout", "--signal=INT", "--preserve-status", f"{interrupt_s:.3f}"] if interrupt_s else ["timeout", within_s]
        line = [*limit, self.formation.programs_of(machine) / "sitegate", *words]
        done: Done = machine.run(*line, timeout=within_s + 10, env={"SITEGATE_CONFIG": str(machine.directory)})
        return done

    def type(self, host: str, *words: object, interrupt_s: float = 0) -> Done:
        done = self.ask(host, *words, interrupt_s=interrupt_s)
        self.tell_of(f"root@{host}#", words, done, f"Ctrl-C after {interrupt_s:.2f} s, " if interrupt_s else "")
        return done

    def tell_of(self, prompt: str, words: Iterable[object], done: Done, how: str = "") -> None:
        said = " / ".join((done.stderr + done.stdout).strip().splitlines()[-3:])[:400]
        self.tell(f"{prompt} sitegate {shlex.join(map(str, words))}  # {how}exit {done.returncode}: {said}")

    def attempt(self, host: str, *arguments: str) -> Done:
        return self.type(host, *arguments, "--timeout", "20s")

    def status(self, host: str) -> dict[str, Any]:
        shown = self.ask(host, "status", "--all", "--json", within_s=3).stdout
        return dict(json.loads(shown)) if shown.startswith("{") else {}

    def ticket(self, host: str, name: str) -> dict[str, Any]:
        return next((ticket for ticket in self.status(host).get("tickets", []) if ticket["ticket"] == name), {})

    def terms(self, name: str) -> dict[str, Any]:
        """A ticket's keys in the configuration that is in force."""
        formation = tomllib.loads(self.ask(self.hosts[0], "config", "show").stdout)
        return dict(formation.get("ticket-defaults", {}) | formation.get("ticket", {}).get(name, {}))

    def followers(self, name: str) -> set[str]:
        """Those of its followers too."""
        direct = {other for other, ticket in self.drawn.items() if ticket.terms.get("with") == name}
        return direct.union(*map(self.followers, direct))

    def moves_with(self, name: str) -> set[str]:
        """The tickets that may stop when this one can no longer run at its site. A critical follower moves its whole group."""
        head = name
        if self.drawn[name].terms.get("critical"):
            while leader := self.drawn[head].terms.get("with"):
                head = leader
        return {head, *self.followers(head), *self.drawn[name].needs}

    def has_started_within(self, host: str, seconds: int) -> bool:
        """Whether the member's daemon is younger than that."""
        ages = self.machines[host].run("ps", "-C", "sitegated,sitegate-arbitrator", "-o", "etimes=").stdout.split()
        return bool(ages) and max(map(int, ages)) < seconds

    # What the services write.

    def look(self) -> None:
        """Also boots a host that has reset itself."""
        self.tail.read_on()
        for machine in (machine for host in self.hosts for machine in self.formation.site(host)):
            if machine.init and machine.outer.poll() is not None:
                self.resets.append(machine.name)
                self.log("reset", member=machine.name)
                self.tell(f"# {machine.name} has reset itself")
                until("its disk is let go", lambda machine=machine: not machine.loops())
                self.boot(machine)

    def boot(self, machine: Machine) -> None:
        machine.mend()
        machine.boot(self.offsets())

    def last_write(self, resource: str) -> Write | None:
        self.look()
        last: Write | None = self.tail.last.get(resource)
        return last

    def picture(self) -> Picture:
        self.look()
        now = time.monotonic()
        return {name: (last.site, last.token) for name, last in self.tail.last.items() if now - last.at < GONE_AFTER_S}

    def runs_at(self, name: str, site: str, since: float) -> bool:
        lasts = [self.last_write(resource) for resource in self.drawn[name].resources]
        return all(last is not None and last.site == site and last.at > since for last in lasts)

    def comes_true(self, condition: Any, within_s: float) -> bool:
        try:
            until("", condition, within_s)
        except TimeoutError:
            return False
        return True

    def settled(self, for_s: float = 1.5) -> Picture:
        """Once nothing has started or stopped for a while."""
        picture, since, limit = self.picture(), time.monotonic(), time.monotonic() + 20
        while (now := time.monotonic()) < min(since + for_s, limit):
            time.sleep(0.05)
            if (next_picture := self.picture()) != picture:
                picture, since = next_picture, now
        return picture

    def collect_receipts(self) -> None:
        """From the journals on the disks, in the time of the writes."""
        ahead_s = time.clock_gettime(time.CLOCK_BOOTTIME) - time.monotonic()
        for host in self.up():
            for file in Path(self.machines[host].disk_seen(), "state/journal").glob("*"):
                for line in file.read_text(errors="replace").splitlines():
                    if '"kind":"receipt"' in line and line.endswith("}") and (entry := json.loads(line))["detail"].get("ended"):
                        detail = entry["detail"]
                        self.receipts.add((entry["ticket"], host, detail["token"], detail["ended"]["boot_ns"] / 1e9 - ahead_s))
