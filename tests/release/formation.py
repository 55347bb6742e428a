"""Two sites and an arbitrator on loopback, in which each daemon can be of another version."""

import functools
import http.client
import json
import os
import signal
import subprocess
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Self

from lab.rig.loopback import MEMBERS, SITES, Loopback, connect, free_addresses, member_tables, tls_table

DAEMONS = {
    **{f"{site}-fenced": (site, "sitegate-fenced") for site in SITES},
    **{member: (member, "sitegated" if member in SITES else "sitegate-arbitrator") for member in MEMBERS},
}
# `db` gates a process. Long names are stored differently from short ones.
LEASED = ("db", "paused", "revoked", "shop/a-long-ticket-name")
MANUAL = "by-hand"
# How long anything may take on a busy machine.
PATIENCE_S = 45
# The exit code with which a member asks its service manager for a restart, as after a long stall of the machine.
START_AGAIN = 75

# The workload holds a lock that both sites share, so the kernel notices a split brain.
HOOK = """#!/bin/sh
cd "$(dirname "$0")"
env >"environment-$1"
[ "$1" = start ] || exit 0
exec 9>>workload.lock
flock --nonblock 9 || touch split-brain
sleep 600 >/dev/null 2>&1 &
echo $! >"$SITEGATE_SITE/workload"
"""


class Failed(Exception):
    """A promise is broken."""


def expect(holds: object, otherwise: str) -> None:
    if not holds:
        raise Failed(otherwise)


class Formation(Loopback):
    """Use it in a `with` block, which ends all its processes. `programs` makes its files."""

    def __init__(self, directory: Path, programs: Path, lease_s: int = 60) -> None:
        super().__init__(programs, directory)
        self.lease_s, self.tickets, self.addresses = lease_s, (*LEASED, MANUAL), free_addresses()

    def __enter__(self) -> Self:
        self.directory.mkdir()
        (self.directory / "hook").write_text(HOOK)
        for member in MEMBERS:
            self.configure(member)
        self.sitegate("pki init --formation paris/formation.toml --out pki --days 7000 --operator-days 7000")
        for member in MEMBERS:
            self.sitegate(f"init --config {member}")
        return self

    def __exit__(self, *_: object) -> None:
        self.stop(*self.daemons, how=signal.SIGKILL)
        for pid in filter(None, map(self.workload, SITES)):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def configure(self, member: str) -> None:
        def hook(name: str, within: str = "20s") -> str:
            return f'command = ["/bin/sh", "{self.directory}/hook", "{name}"], within = "{within}"'

        # Generous times cost nothing, except where a case waits for a failover.
        kill_within, level_within, acquire_after = (f"{self.lease_s * share}ms" for share in (160, 250, 750))
        shared = ['formation = "acme"', 'heartbeat = "250ms"', 'rtt-max = "100ms"']
        shared += [member_tables(self.addresses)]
        for ticket in self.tickets:
            terms = ["manual = true"] if ticket == MANUAL else [f'expire = "{self.lease_s}s"', f'acquire-after = "{acquire_after}"']
            shared += [f'[ticket."{ticket}"]', *terms]
        local = [f'name = "{member}"', 'state-dir = "state"', 'runtime-dir = "run"', f'listen = ["{self.addresses[member]}"]']
        local += ['fence-socket = "fence-run/fenced.sock"'] * (member in SITES)
        local += [tls_table(member)]
        files = {"formation.toml": shared, "member.toml": local}
        if member in SITES:
            local += ["[ticket.db]", f"before-acquire = {{ {hook('before-acquire')} }}"]
            fenced = ['state-dir = "fence-state"', 'runtime-dir = "fence-run"', 'containment = "tree"', f'kill-within = "{kill_within}"']
            fenced += ["[resource.db]", f"start = {{ {hook('start')} }}", f"stop = {{ {hook('stop')} }}"]
            fenced += [f'fence = [{{ driver = "command", {hook("fence", level_within)} }}]', "last-level-may-fail = true"]
            for ticket in (*self.tickets[1:], "no-ticket"):
                fenced += [f'[resource."{ticket}"]', "fence = []", "unfenced = true", f"join = {{ uid = [{os.getuid()}] }}"]
            files["fenced.toml"] = fenced
        (self.directory / member).mkdir()
        for name, lines in files.items():
            (self.directory / member / name).write_text("\n".join(lines) + "\n")

    def start(self, programs: Mapping[str, Path]) -> None:
        """Starts each daemon from its directory of programs, and waits until all members work together."""
        for daemon, directory in programs.items():
            self.spawn(DAEMONS[daemon], directory)
        for site in SITES:
            self.wait(f"the fence daemon of {site} answers", functools.partial(self.ask_fence_daemon, site, op="hello"))
        for member in MEMBERS:
            self.wait(f"{member} votes and reaches all members", self.is_well, member)

    def end(self, *names: str, how: signal.Signals = signal.SIGTERM) -> None:
        """These daemons, or all. Their end is no accident."""
        ending = [DAEMONS[name] for name in names] or list(self.daemons)
        self.stop(*ending, how=how)
        for daemon in ending:
            del self.daemons[daemon]

    def is_well(self, member: str) -> bool:
        status = self.status(member)
        return status["standing"] == "voting" and status["fence"] != "down" and all(peer["reachable"] for peer in status["members"])

    def wait(self, what: str, holds: Callable[..., object], *arguments: object, longer_s: int = 0) -> None:
        until = time.monotonic() + PATIENCE_S + longer_s
        while True:
            with suppress(OSError, http.client.HTTPException):
                if holds(*arguments):
                    return
            self.expect_no_accident()
            expect(time.monotonic() < until, f"timed out waiting until {what}")
            time.sleep(0.1)

    def expect_no_accident(self) -> None:
        expect(not (self.directory / "split-brain").exists(), "db ran at both sites at once")
        for daemon, process in self.daemons.items():
            if process.poll() == START_AGAIN:
                self.spawn(daemon, Path(process.args[0]).parent)
            elif process.returncode is not None:
                last_lines = self.log(daemon).read_text().splitlines()[-2:]
                raise Failed(f"{daemon} exited with {process.returncode}: {' '.join(last_lines)}")

    def expect_same_wire(self) -> None:
        """A quorum can hide that one pair of members cannot talk. Their counters show it."""
        for member in (member for member in MEMBERS if DAEMONS[member] in self.daemons):
            with suppress(OSError, http.client.HTTPException):
                lines = self.http(member, "/metrics")[1].splitlines()
                refused = sum(int(line.split()[-1]) for line in lines if line.startswith("sitegate_frames_refused_total"))
                expect(refused == 0, f"the wire has changed: {member} refused {refused} frames of the other version")

    def sitegate(self, line: str, at: str = "paris", programs: Path | None = None, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Runs the command line on the host of a member, with nothing of this machine's configuration."""
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.directory), "SITEGATE_CONFIG": str(self.directory / at)}
        command = [str((programs or self.programs) / "sitegate"), *line.split()]
        done = subprocess.run(command, cwd=self.directory, env=environment, capture_output=True, text=True, timeout=PATIENCE_S)
        expect(done.returncode == 0 or not check, f"`sitegate {line}` at {at} exited with {done.returncode}: {done.stderr.strip()}")
        return done

    def status(self, member: str = "paris") -> Any:
        code, text = self.http(member, "/v1/status")
        if code != 200:
            raise http.client.HTTPException(text)
        return json.loads(text)

    def ticket(self, name: str, member: str = "paris") -> Any:
        return next(ticket for ticket in self.status(member)["tickets"] if ticket["ticket"] == name)

    def ask_fence_daemon(self, site: str, **request: object) -> Any:
        with connect(self.directory / site / "fence-run/fenced.sock") as connection, connection.makefile() as lines:
            connection.sendall(json.dumps(request).encode() + b"\n")
            return next((line for line in map(json.loads, lines) if "reply" in line), {})

    def workload(self, site: str) -> int | None:
        """The process that `db` gates at a site, if it runs."""
        with suppress(OSError, ValueError):
            pid = int((self.directory / site / "workload").read_text())
            if Path(f"/proc/{pid}/cwd").resolve() == self.directory.resolve():
                return pid
        return None

    def runs_at(self, site: str) -> bool:
        local = self.ticket("db", site)["local"]
        return local["state"] == "held" and not local.get("starting") and self.workload(site) is not None

    def move_db(self, site: str, command: str = "move db --to", at: str = "paris") -> None:
        self.sitegate(f"{command} {site}", at)
        self.wait(f"db runs at {site}", self.runs_at, site)
        self.expect_no_accident()

    def grant_db(self, site: str) -> None:
        self.move_db(site, "grant db --site")
