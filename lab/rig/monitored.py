"""A formation with the default timers and `status` hooks, and what its members' API reports: for the suites `problems` and `alerts`."""

import contextlib
import http.client
import json
import socket
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from lab import GUEST
from lab.rig import names
from lab.rig.formation import Formation
from lab.rig.lab import Lab
from lab.rig.machine import Machine, until
from lab.rig.text import replaced, substituted
from lab.rig.times import DEFAULTS

Json = dict[str, Any]

HOLDER, OTHER_SITE, ARBITRATOR = "paris", "lyon", "tiebreak"
ANSWER_S_MAX = 3
# Longer than a failover with the default timers.
HEALTHY_S_MAX = 150


class MonitoredFormation(Formation):
    has_names = True

    def formation_toml(self) -> str:
        return substituted(super().formation_toml(), r"^(rtt-max|expire|takeover-limit) = .*\n", "", 3)

    def fenced_toml(self, machine: Machine) -> str:
        status = json.dumps(["/bin/sh", str(GUEST / "status.sh"), str(machine.writers)])
        text: str = super().fenced_toml(machine)
        return replaced(text, "\nstop = ", f'\nstatus = {{ command = {status}, within = "5s" }}\nstop = ', len(self.tickets))

    def plan(self, machine: Machine, level: str) -> str:
        """One level, which fails while the file `fail-1` exists."""
        command = json.dumps(["/bin/sh", str(GUEST / "level.sh"), "1", str(machine.writers)])
        return f'{{ driver = "command", command = {command}, within = "10s" }}'


class MonitoredLab(Lab):
    def __init__(self, options: Any, ground: Path, say: Callable[[str], None]) -> None:
        self.scenario_name, options.scenario = options.scenario, None
        options.members, options.many, options.watched, options.times = 3, False, False, DEFAULTS
        super().__init__(options, ground, options.directory, say, MonitoredFormation)

    def start(self, holders: dict[str, str]) -> None:
        """Brings up a formation with these tickets, and waits until it is healthy."""
        self.tickets = self.formation.tickets = list(holders)
        names.serve(self.network, {name: machine.node for name, machine in self.machines.items()}, self.formation.ground)
        self.bring_up(lambda index: holders[self.tickets[index]])
        self.await_health()

    def get(self, member: str, path: str) -> Iterator[Json]:
        """The JSON lines that a member's API answers, until the member ends the answer or falls silent."""
        connection = http.client.HTTPConnection("sitegate")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(ANSWER_S_MAX)
        with contextlib.closing(connection), contextlib.suppress(OSError, http.client.HTTPException, json.JSONDecodeError):
            connection.sock.connect(str(self.machines[member].directory / "run/member.sock"))
            connection.request("GET", path)
            answer = connection.getresponse()
            if answer.status == http.HTTPStatus.OK:
                yield from (json.loads(line) for line in answer if line.strip())

    def problems(self, member: str) -> list[Json] | None:
        """None if the member does not answer."""
        return next((status["problems"] for status in self.get(member, "/v1/status?limit=1")), None)

    def await_health(self) -> None:
        try:
            until("no member reports a problem", lambda: all(self.problems(name) == [] for name in self.machines), HEALTHY_S_MAX)
        except TimeoutError as error:
            raise TimeoutError(f"{error}: {json.dumps({name: self.problems(name) for name in self.machines})}") from None

    def outcome(self, story: Callable[["MonitoredLab", Json], None]) -> Json:
        """Runs a story, which adds its findings to the verdict and its complaints to `why`."""
        verdict: Json = {"why": []}
        try:
            story(self, verdict)
        except (RuntimeError, TimeoutError, subprocess.SubprocessError) as error:
            verdict["why"].append(str(error))
        return {"ok": not verdict["why"], **verdict}


def monitoring(story: Callable[[MonitoredLab, Json], None]) -> Callable[[Any, Path, Any], Json]:
    """The `inside` of a suite that judges what the members report."""
    return lambda options, ground, say: MonitoredLab(options, ground, lambda text: say(f"[{options.directory.name}] {text}")).outcome(story)
