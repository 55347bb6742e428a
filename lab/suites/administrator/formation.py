"""A drawn formation, and its files."""

import json
import os
import random
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from lab import GUEST
from lab.rig.machine import PYTHON, Machine
from lab.rig.network import Network, address, run
from lab.rig.times import Times, ms
from lab.suites.membership.lab import ChangingFormation

TIMES = Times(0.25, 3.0, 3.0, 1.0)
SITES = ("paris", "lyon", "rome", "oslo")
# The second step of `db`. Like `web`, it is started by the host's init, so only the right fence level stops it.
STEP = "jobs"
READY = "always ready ne no"
VERBS = ("start", "stop", "status")
NODE_DAEMONS = ("sitegate-deputy", "sitegate-fenced")
# Of each runtime directory, so that it can be filled.
RUN_KIB = 512


@dataclass
class Ticket:
    terms: dict[str, Any] = field(default_factory=dict)
    resources: list[str] = field(default_factory=list)
    fails_over: bool = False

    @property
    def is_manual(self) -> bool:
        return bool(self.terms.get("manual"))

    @property
    def needs(self) -> list[str]:
        return [*([self.terms["with"]] if "with" in self.terms else []), *self.terms.get("after", [])]


def draw_roles(dice: random.Random) -> dict[str, str]:
    return dict.fromkeys(SITES[: dice.choice((2, 2, 2, 3, 4))], "site") | {"tiebreak": "arbitrator"}


def draw_tickets(dice: random.Random, may_run_alone: bool) -> dict[str, Ticket]:
    tickets: dict[str, Ticket] = {}
    for name in ("db", "web", "mail")[: dice.randint(1, 3)]:
        leased = [other for other, ticket in tickets.items() if not ticket.is_manual and "with" not in ticket.terms]
        kinds: list[dict[str, Any]] = [{}, {}, {"takeover": "confirmed"}, {"manual": True}]
        kinds += [{"without-quorum": "run-if-alone"}] * 2 * may_run_alone
        kinds += [terms for other in leased for terms in ({"with": other}, {"with": other}, {"after": [other]})]
        terms = dict(dice.choice(kinds))
        if dice.random() < 0.3:
            terms["prerequisites"] = [dice.choice((READY, "auto ready ne no", "manual ready ne no"))]
        steps = [STEP] if name == "db" and dice.random() < 0.4 else []
        tickets[name] = Ticket(terms, [name, *steps], dice.random() < 0.5)
    return tickets


class DrawnFormation(ChangingFormation):
    def __init__(self, options: Any, network: Network, ground: Path, logs: Path, *more: Any) -> None:
        super().__init__(options, network, ground, logs, *more)
        self.drawn: dict[str, Ticket] = options.drawn
        self.tickets = tuple(self.drawn)
        self.seats: list[str] = options.seats
        # By seat: the host that runs its site's resources. It has the last place on the network.
        self.nodes = {seat: Machine(f"{seat}-node", network.nodes, network, ground, logs) for seat in self.seats}
        for host in options.outdated:
            for machine in self.site(host):
                (machine.directory / "bin").symlink_to(options.last_release)

    def site(self, host: str) -> list[Machine]:
        """A member's host, and its node if it has one."""
        return [self.machines[host], *([self.nodes[host]] if host in self.nodes else [])]

    def runner(self, host: str) -> Machine:
        """The host that runs a site's resources."""
        return self.site(host)[-1]

    def programs_of(self, machine: Machine) -> Path:
        link: Path = machine.directory / "bin"
        return link.resolve() if link.exists() else Path(self.programs)

    def start_one(self, name: str, offsets: list[int]) -> None:
        for directory in self.machines[name].volatile[:2]:
            if not os.path.ismount(directory):
                directory.mkdir(exist_ok=True)
                run(["mount", "-t", "tmpfs", "-o", f"size={RUN_KIB}k", "run", str(directory)])
        # A store must be created by the release that opens it.
        usual, self.programs = self.programs, self.programs_of(self.machines[name])
        super().start_one(name, offsets)
        self.programs = usual
        if name in self.nodes:
            self.start_node(name, offsets)

    def start_node(self, seat: str, offsets: list[int]) -> None:
        node, pki = self.nodes[seat], self.ground / f"pki/deputy-{seat}"
        if not pki.exists():
            run([self.program("sitegate"), "pki", "issue", "--deputy", seat, "--pki", str(self.ground / "pki")])
        hook = json.loads((self.machines[seat].directory / "hook.json").read_text())
        (node.directory / "hook.json").write_text(json.dumps(hook | {"init": str(node.control), "writers": str(node.writers)}))
        tickets = {name: replace(ticket, fails_over=False) for name, ticket in self.drawn.items()}
        (node.directory / "fenced.toml").write_text(self.head(seat) + plans(node, tickets))
        (node.directory / "deputy.toml").write_text(
            f'seat = ["{address(self.machines[seat].node)}"]\nnode = "{node.name}"\nstate-dir = "disk/node"\n'
            f'fence-socket = "fenced-run/fenced.sock"\n[tls]\nca = "{pki}/ca.pem"\ncert = "{pki}/{seat}.pem"\nkey = "{pki}/{seat}.key"\n'
        )
        node.boot(offsets)
        self.order(node, "sitegate-fenced", node.directory / "fenced.toml", self.times.watchdog_s)
        self.order(node, "sitegate-deputy", node.directory)

    def formation_toml(self) -> str:
        text = f'formation = "lab"\nheartbeat = "{ms(TIMES.heartbeat_s)}"\nrtt-max = "100ms"\n'
        for node, (name, role) in enumerate(self.roles.items(), 1):
            text += f'\n[[member]]\nid = {node}\nname = "{name}"\nrole = "{role}"\naddress = ["{address(node)}"]\n'
        text += f'\n[ticket-defaults]\nexpire = "{ms(TIMES.expire_s)}"\nacquire-after = "{ms(TIMES.acquire_after_s)}"\n'
        for name, ticket in self.drawn.items():
            text += f"\n[ticket.{name}]\n" + "".join(f"{key} = {json.dumps(value)}\n" for key, value in ticket.terms.items())
        return text

    def fenced_toml(self, machine: Machine) -> str:
        text = self.head(machine.name)
        if machine.name not in self.seats:
            return text + plans(machine, self.drawn)
        for name, ticket in self.drawn.items():
            text += f"\n[resource.{name}]\n" + "".join(f'{verb} = {{ nodes = true, within = "6s" }}\n' for verb in VERBS)
            text += 'failover-after = "1s"\n' * ticket.fails_over + 'fence = [{ driver = "nodes", within = "2400ms" }]\n'
        return text

    def head(self, host: str) -> str:
        return self.paths(host) + 'kill-within = "200ms"\nmonitor-every = "500ms"\n'

    def paths(self, host: str) -> str:
        return f'site = "{self.member_of(host)}"\nstate-dir = "disk/fenced-state"\nruntime-dir = "fenced-run"\ncontainment = "tree"\n'


def plans(machine: Machine, tickets: dict[str, Ticket]) -> str:
    return "".join(resource_toml(machine, name, ticket) for name, ticket in tickets.items())


def resource_toml(machine: Machine, name: str, ticket: Ticket) -> str:
    """While the host has a file `broken`, no start succeeds. With a file `stuck`, only a reset stops anything."""

    def command(resource: str, *words: object) -> str:
        return "command = " + json.dumps(["/usr/bin/env", f"SITEGATE_TICKET={resource}", *map(str, words)])

    def hooks(resource: str) -> list[str]:
        unless_broken = ["/bin/sh", "-c", '[ ! -e "$0" ] && exec "$@"', machine.writers / "broken"]
        lines = {
            "start": command(resource, *unless_broken, *PYTHON, GUEST / "hook.py", machine.directory / "hook.json"),
            "stop": command(resource, "/bin/sh", GUEST / "hook.sh", "stop", machine.writers),
            "status": command(resource, "/bin/sh", GUEST / "status.sh", machine.writers),
        }
        return [f'{verb} = {{ {line}, within = "5s" }}' for verb, line in lines.items()]

    kills = [command(resource, "/bin/sh", GUEST / "hook.sh", "kill", machine.writers) for resource in reversed(ticket.resources)]
    level = ", ".join(f'{{ driver = "command", {kill}, within = "{1600 // len(kills)}ms" }}' for kill in kills)
    lines = [f"\n[resource.{name}]", *hooks(ticket.resources[0]), *['failover-after = "1s"'] * ticket.fails_over]
    lines += [f"then = [{{ {', '.join(hooks(step))} }}]" for step in ticket.resources[1:]]
    # In a PID namespace, this system call ends only the namespace.
    lines.append(f'fence = [[{level}], {{ driver = "reboot", method = "syscall", within = "300ms" }}]')
    return "\n".join(lines) + "\n"
