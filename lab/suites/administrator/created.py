"""A formation with the formation.toml and fenced.toml that `sitegate create` writes: `db`, and a chain of followers."""

import json
import random
import shlex
from argparse import Namespace
from pathlib import Path

from lab import GUEST
from lab.rig.machine import PYTHON, Machine
from lab.rig.network import address, run
from lab.rig.text import substituted
from lab.rig.times import DEFAULTS
from lab.suites.administrator.desk import Desk
from lab.suites.administrator.formation import DrawnFormation, Ticket

# The only option that differs from a user's. With the default, a formation would see half as many failovers.
EXPIRE_S = 6


def create(options: Namespace, ground: Path, dice: random.Random) -> None:
    """Writes the files into `ground`, and their tickets and timers into `options`."""
    leaders = dict([("db", ""), ("web", "db"), ("mail", dice.choice(("db", "web")))][: dice.randint(1, 3)])
    options.drawn = {
        name: Ticket({"with": leader, "critical": True} if leader else {}, [name], fails_over=True) for name, leader in leaders.items()
    }
    writer = ["nsenter", f"--time={ground / 'clock'}", "--", *PYTHON, GUEST / "writer.py", options.directory / "writes"]
    service = shlex.join(map(str, ["/bin/sh", GUEST / "service.sh", ground, *writer]))
    words = [f"--{role}={name}={address(node)}" for node, (name, role) in enumerate(options.roles.items(), 1)]
    for name, leader in leaders.items():
        words += ["--ticket", name, "--command", f"SERVICE={name} {service}", *["--with", leader] * bool(leader)]
    sitegate, directory = ["env", f"HOME={ground}", str(options.programs / "sitegate")], str(ground / "created")
    run([*sitegate, "create", "lab", *words, f"--expire={EXPIRE_S}s", "--dir", directory])
    checked = json.loads(run([*sitegate, "check", directory, "--json"]))
    options.times = DEFAULTS._replace(expire_s=EXPIRE_S, acquire_after_s=checked["tickets"][0]["acquire_after_ms"] / 1000)


class CreatedFormation(DrawnFormation):
    def formation_toml(self) -> str:
        return str((self.ground / "created/formation.toml").read_text())

    def fenced_toml(self, machine: Machine) -> str:
        """With the lab's paths, and the method of rebooting that ends only a PID namespace."""
        text = (self.ground / "created/hosts/paris/fenced.toml").read_text()
        return self.paths(machine.name) + substituted(text, 'driver = "reboot"', r'\g<0>, method = "syscall"', len(self.drawn))


class CreatedDesk(Desk):
    system = CreatedFormation
