"""A formation whose members change, with what the stories of membership.py need.

A *host* is a machine of the lab. Its member's name is the host's without the digits at the end, so `paris2` replaces `paris`.
"""

import contextlib
import json
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from lab.rig.formation import NICE, Formation
from lab.rig.lab import Lab
from lab.rig.machine import Machine, until
from lab.rig.network import address, run
from lab.rig.ready import has_lost, is_ready

# How long one attempt of a command may take, and all attempts together.
ATTEMPT_S, CHANGE_S_MAX = 20, 150
# Done, refused, no member answered, unfinished.
CLEAN_EXITS = (0, 1, 3, 4)
REFUSED = 1
# A fault begins at most so long after the step that it disturbs: a removal takes a moment, and a promotion most of a lease.
FAULT_AFTER_LEASES_MAX = (0.3, 1.0)


class ChangingFormation(Formation):
    """Each host runs the programs behind its link `bin`, so that it can be upgraded."""

    def member_of(self, host: str) -> str:
        return host.rstrip("0123456789")

    def order(self, machine: Machine, program: str, configuration: Path, watchdog_s: float | None = None) -> None:
        link = machine.directory / "bin"
        if not link.exists():
            link.symlink_to(self.programs)
        machine.order(program, [link / program, "--config", configuration], NICE[program], watchdog_s)


class MembershipLab(Lab):
    spare_nodes = 4
    system = ChangingFormation

    def __init__(self, options: Any, ground: Path, directory: Path, say: Any) -> None:
        super().__init__(options, ground, directory, say, self.system)
        self.ground = ground
        # The hosts of the current members.
        self.hosts = list(self.machines)
        self.refusals = self.faults_begun = self.faults_healed = 0
        self.took_s: dict[str, float] = {}

    # Commands.

    def status(self, host: str) -> dict[str, Any]:
        """Empty if it does not answer."""
        with contextlib.suppress(subprocess.TimeoutExpired, json.JSONDecodeError):
            return dict(json.loads(self.formation.ask(host, "status", "--json", timeout=10).stdout))
        return {}

    def attempt(self, host: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        answer: subprocess.CompletedProcess[str] = self.formation.ask(host, *arguments, "--timeout", f"{ATTEMPT_S}s")
        said = (answer.stdout + answer.stderr).strip()[-600:]
        self.log("command", host=host, arguments=arguments, exit=answer.returncode, said=said)
        if answer.returncode not in CLEAN_EXITS:
            raise RuntimeError(f"{' '.join(arguments)} at {host}: exit {answer.returncode}: {said}")
        return answer

    def insist(self, *arguments: str, without: str = "", evacuate: str = "", has_quorum: bool = True) -> None:
        """Gives a command at any member but `without`, and resumes it until it is done. Tickets in its way are moved to `evacuate`.

        Any other refusal is a finding, unless the lab has struck a member meanwhile. Without a quorum, no member ever becomes ready.
        """
        limit = time.monotonic() + CHANGE_S_MAX
        while True:
            faults = self.faults_healed
            if has_quorum:
                self.expect_ready(without)
            host = self.chance.choice([host for host in self.hosts if host != without])
            answer = self.attempt(host, *arguments)
            if answer.returncode == 0:
                return
            self.refusals += 1
            if time.monotonic() > limit:
                raise TimeoutError(f"{' '.join(arguments)}: not done within {CHANGE_S_MAX} s: {answer.stderr.strip()[-400:]}")
            if evacuate and " holds " in answer.stderr:
                self.move_all(evacuate)
            elif answer.returncode == REFUSED and self.faults_begun == faults:
                raise RuntimeError(f"{' '.join(arguments)} is refused: {answer.stderr.strip()[-400:]}")
            self.watch_for(0.5)

    def expect_ready(self, without: str = "") -> None:
        """The members that are up reach each other. During a fault, commands are meant to meet it."""
        hosts = [host for host in self.hosts if host != without and self.machines[host].init]
        peers = [self.formation.member_of(host) for host in hosts]

        def are_ready() -> bool:
            return self.faults_begun > self.faults_healed or all(is_ready(self.status(host), peers) for host in hosts)

        until("the members are ready", are_ready, CHANGE_S_MAX)

    def expect_lost(self, dead: list[str]) -> None:
        until("the dead are missed", lambda: all(has_lost(self.status(host), dead) for host in self.hosts), CHANGE_S_MAX)

    def move_all(self, host: str) -> None:
        site, began = self.formation.member_of(host), time.monotonic()
        self.insist("move", "*", "--to", site)
        until(f"all tickets are written at {host}", lambda: self.holders() == [host] and self.all_steady(began, 0.2)(), self.bound_s)
        until("tickets with nothing to run are held", self.idle.all_held, self.bound_s)
        for ticket in self.tickets:
            self.log("moved", ticket=ticket, to=host, began=began, done=True)

    # Changes of the members.

    def add(self, host: str, role: str) -> None:
        self.join(host, role, "member", "add", self.formation.member_of(host), "--role", role)

    def remove(self, host: str, evacuate: str) -> None:
        self.insist("member", "remove", self.formation.member_of(host), without=host, evacuate=evacuate)
        self.hosts.remove(host)

    def replace(self, old: str, new: str, evacuate: str) -> None:
        self.join(new, self.formation.roles[old], "member", "replace", self.formation.member_of(old), old=old, evacuate=evacuate)

    def join(self, host: str, role: str, *command: str, old: str = "", evacuate: str = "") -> None:
        """Does what the command asks for on a new host."""
        formation, node = self.formation, len(self.machines) + 1
        command = (*command, "--address", address(node))
        if not (self.ground / "pki" / formation.member_of(host)).exists():
            run([formation.program("sitegate"), "pki", "issue", "--pki", str(self.ground / "pki"), "--member", formation.member_of(host)])
        self.insist(*command, "--no-wait", without=old, evacuate=evacuate)
        self.hosts = [other for other in self.hosts if other != old]
        text = self.text_with(f'"{address(node)}:')
        machine = Machine(host, node, self.network, self.ground, self.directory / "logs", self.machines["paris"].disk_mib)
        (machine.directory / "formation.toml").write_text(text)
        self.machines[host], formation.roles = machine, {**formation.roles, host: role}
        if role == "site":
            self.sites.append(host)
            self.idle.sites = {**self.idle.sites, host: machine}
        formation.lay_out(host)
        formation.start_one(host, self.offsets())
        began = time.monotonic()
        self.insist(*command)
        self.took_s[host] = round(time.monotonic() - began, 1)
        self.hosts.append(host)

    def text_with(self, part: str) -> str:
        """`config show`, of a member that has heard of the change."""
        texts: list[str] = []

        def is_shown() -> bool:
            texts[:] = [self.formation.ask(self.chance.choice(self.hosts), "config", "show").stdout]
            return part in texts[0]
        until(f"`config show` has {part}", is_shown, CHANGE_S_MAX)
        return texts[0]

    def expect_retired(self, host: str) -> None:
        until(f"{host} knows that it is retired", lambda: self.status(host).get("standing") == "retired", CHANGE_S_MAX)

    def upgrade(self, host: str, programs: Path) -> None:
        machine = self.machines[host]
        (machine.directory / "bin").unlink()
        (machine.directory / "bin").symlink_to(programs)
        for daemon in self.formation.daemons(host):
            self.restart(machine, daemon)
            until(f"{host} is well", lambda: self.formation.is_well(host))

    @staticmethod
    def restart(machine: Machine, daemon: str) -> None:
        starts = machine.look()[daemon]["starts"]
        machine.signal(daemon, signal.SIGTERM)
        until(f"{daemon} starts again", lambda: machine.look()[daemon]["starts"] > starts)

    # Faults.

    @contextlib.contextmanager
    def disturbed(self) -> Iterator[None]:
        """At some moment of a step, one member is killed or cut off: for a moment, or for longer than a lease."""
        lease_s, host = self.options.times.lease_s, self.chance.choice(self.hosts)
        after_s = self.chance.uniform(0, lease_s * self.chance.choice(FAULT_AFTER_LEASES_MAX))
        for_s = self.chance.choice([0.2, 2.0, lease_s + 1])
        kind = self.chance.choice(["daemon-killed", "partition"])
        fault = threading.Timer(after_s, self.hurt, [kind, host, for_s])
        fault.start()
        try:
            yield
        finally:
            fault.join()
        self.recover_all()

    def hurt(self, kind: str, host: str, for_s: float) -> None:
        machine, daemon = self.machines[host], self.formation.daemon(host)
        self.faults_begun += 1
        self.log("begin", kind=kind, id=kind, member=host, for_s=for_s)
        if kind == "partition":
            self.network.drop(kind, self.network.cut_in(machine.node) + self.network.cut_out(machine.node))
        else:
            machine.signal(daemon, signal.SIGKILL, wanted=False)
        time.sleep(for_s)
        self.network.heal(kind)
        machine.start(daemon)
        self.faults_healed += 1
        self.log("heal", kind=kind, id=kind)

    def recover_all(self) -> None:
        for host in self.hosts:
            until(f"{host} is well", lambda host=host: self.formation.is_well(host), CHANGE_S_MAX)
        until("all tickets are written", self.all_steady(time.monotonic(), 0.2), self.bound_s)
        until("tickets with nothing to run are held", self.idle.all_held, self.bound_s)

    # The end.

    def finish(self) -> None:
        """Revokes everything at a site that is still a member."""
        self.sites.sort(key=lambda site: site not in self.hosts)
        self.end()

    def keep_journals(self) -> list[str]:
        kept = []
        for host, machine in self.machines.items():
            if machine.init:
                shutil.copytree(Path(machine.disk_seen()) / "state/journal", self.directory / "journals" / host, dirs_exist_ok=True)
            if (self.directory / "journals" / host).exists():
                kept.append(str(self.directory / "journals" / host))
        return kept


def with_verify(verdict: dict[str, Any], program: str, journals: list[str], must_prove: bool) -> dict[str, Any]:
    """`sitegate verify` has to agree with the lab's verdict: with "proven", or else at least with "consistent"."""
    verify = verified(program, journals)
    agrees = verify["verdict"] == "proven" or (verify["verdict"] == "consistent" and not must_prove)
    why = verdict["why"] + ([] if agrees else [f"sitegate verify: {verify}"])
    return {**verdict, "ok": not why, "why": why, "verify": verify}


def verified(program: str, journals: list[str]) -> dict[str, Any]:
    """What `sitegate verify` says of these journals, without using the time of day."""
    done = subprocess.run([program, "verify", "--json", "--clock-uncertainty", "0s", *journals], capture_output=True, text=True)
    if not done.stdout:
        return {"verdict": done.stderr.strip()}
    found = json.loads(done.stdout)
    successions = [succession for ticket in found["tickets"] for succession in ticket["successions"]]
    return {"verdict": found["verdict"], "successions": len(successions), "missing": found["missing"],
            "unproven": [succession["why"] for succession in successions if succession["verdict"] != "disjoint"][:4]}
