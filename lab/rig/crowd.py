"""A formation of real daemons on loopback with many tickets and nothing to run under them: what `tickets.py` and `booth_crowd.py` measure."""

import json
import os
import selectors
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path

from lab.rig.loopback import ANSWER_S_MAX, MEMBERS, Loopback, daemons_of, free_addresses, member_tables, tls_table
from lab.rig.machine import until

IN_MEMORY = "/dev/shm" if os.path.isdir("/dev/shm") else None
START_S_MAX = 120


def ticket_names(count, prefix="t"):
    return [f"{prefix}{number}" for number in range(count)]


class Crowd(Loopback):
    socket_name = "member.sock"

    def __init__(self, programs, ground, tickets, heartbeat_ms, expire_s, acquire_after_s):
        super().__init__(Path(programs), Path(ground))
        self.tickets = tickets
        self.heartbeat_ms, self.expire_s, self.acquire_after_s = heartbeat_ms, expire_s, acquire_after_s
        # In memory, as /run is: a fence daemon publishes its leases there with every heartbeat.
        self.runtime = tempfile.TemporaryDirectory(prefix="sitegate-crowd.", dir=IN_MEMORY)

    # Laying out.

    def prepare(self):
        addresses = self.addresses()
        formation = self.formation(addresses)
        (self.directory / "formation.toml").write_text(formation)
        self.run("sitegate", "pki", "init", "--formation", self.directory / "formation.toml", "--out", self.directory / "pki")
        for name, role in MEMBERS.items():
            directory = self.directory / name
            directory.mkdir()
            (directory / "formation.toml").write_text(formation)
            (directory / "member.toml").write_text(self.member_toml(name, role, addresses[name]))
            if role == "site":
                (directory / "fenced.toml").write_text(self.fenced_toml(name))
            self.run("sitegate" if role == "site" else "sitegate-arbitrator", "init", "--config", directory)

    def addresses(self):
        return free_addresses()

    def formation(self, addresses):
        text = f'formation = "crowd"\nheartbeat = "{self.heartbeat_ms}ms"\nrtt-max = "100ms"\n'
        text += member_tables(addresses)
        text += f'\n[ticket-defaults]\nexpire = "{self.expire_s}s"\nacquire-after = "{self.acquire_after_s}s"\n'
        return text + "".join(f'\n[ticket.{ticket}]\norder = ["paris", "lyon"]\n' for ticket in self.tickets)

    def member_toml(self, name, role, address):
        fence = f'fence-socket = "{self.fenced_run(name)}/fenced.sock"\n' if role == "site" else ""
        return (f'name = "{name}"\nstate-dir = "state"\nruntime-dir = "{self.runtime.name}/{name}"\nsocket = "member.sock"\n{fence}'
                f'listen = ["{address}"]\n' + tls_table(name))

    def fenced_toml(self, name):
        return (f'site = "{name}"\nstate-dir = "fenced-state"\nruntime-dir = "{self.fenced_run(name)}"\n'
                f'containment = "tree"\nconcurrency = {len(self.tickets) + 1}\n'
                + "".join(f"\n[resource.{ticket}]\nfence = []\nunfenced = true\n" for ticket in self.tickets))

    def fenced_run(self, name):
        return Path(self.runtime.name) / f"{name}-fenced"

    def run(self, program, *arguments):
        done = subprocess.run([self.programs / program, *arguments], capture_output=True, text=True)
        if done.returncode != 0:
            raise RuntimeError(f"{program} {arguments[0]}: {done.stderr[-2000:]}")
        return done.stdout

    # Life.

    def start(self):
        """Starts all daemons; how long it took until all members voted."""
        began = time.monotonic()
        for name in MEMBERS:
            for daemon in daemons_of(name):
                self.spawn(daemon)
        until("all members vote", lambda: all(map(self.votes, MEMBERS)), START_S_MAX)
        return time.monotonic() - began

    def end(self, names=tuple(MEMBERS), how=signal.SIGKILL):
        self.stop(*(daemon for daemon in self.daemons if daemon[0] in names), how=how)

    def remove(self):
        """Whatever has happened: nothing is left."""
        self.end()
        self.runtime.cleanup()

    def votes(self, name):
        try:
            return self.get(name, "/healthz").startswith(b"ok")
        except OSError:
            return False

    # Looking, and wishing.

    def get(self, name, path):
        return self.http(name, path)[1].encode()

    def wish(self, *arguments):
        """A command of paris' administrator; how long it took."""
        began = time.monotonic()
        self.run("sitegate", *arguments, "--timeout", f"{ANSWER_S_MAX}s", "--socket", self.socket("paris"))
        return time.monotonic() - began

    def commands(self, wishes, clients):
        """Has so many clients give paris one command after the other. Without threads and `http.client`, which would take a processor
        away from the daemons."""
        waiting = wishes[::-1]
        with selectors.DefaultSelector() as busy:
            def go_on(client):
                if not waiting:
                    return client.close()
                body = json.dumps(waiting.pop())
                client.sendall("POST /v1/commands HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
                               f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
                busy.register(client, selectors.EVENT_READ, bytearray())

            for _ in range(clients):
                client = socket.socket(socket.AF_UNIX)
                client.connect(str(self.socket("paris")))
                go_on(client)
            while busy.get_map():
                if not (ready := busy.select(ANSWER_S_MAX)):
                    raise TimeoutError(f"no answer to a command within {ANSWER_S_MAX} s")
                for (client, _, _, answer), _ in ready:
                    if is_done(answer, client.recv(1 << 16)):
                        busy.unregister(client)
                        go_on(client)

    def metric(self, name, family):
        lines = self.get(name, "/metrics?tickets=false").decode().splitlines()
        return sum(float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith(family))

    def held_by(self, name):
        """{ticket: token}, as that site has it: only what its fence daemon is armed for."""
        held, more = {}, ""
        while more is not None:
            status = json.loads(self.get(name, f"/v1/status?after={more}" if more else "/v1/status"))
            held.update({ticket["ticket"]: ticket["token"] for ticket in status["tickets"]
                         if ticket["holder"] == name and (ticket["local"] or {}).get("state") == "held"})
            more = status["more"]
        return held

    def journal(self, name):
        """All lines of a member that has nothing to do."""
        # Answered once all is written.
        self.get(name, "/v1/history?limit=1")
        for file in sorted((self.directory / name / "state/journal").iterdir()):
            yield from map(json.loads, file.read_text().splitlines())

    def processor_s(self):
        """Of each daemon, since it was started."""
        return {key: processor_s(daemon.pid) for key, daemon in self.daemons.items()}

    def resident_mib(self):
        return {key: resident_mib(daemon.pid) for key, daemon in self.daemons.items()}


def is_done(answer, more):
    """Adds to the answer to a command, which comes in chunks; whether that was the last."""
    answer += more
    is_over = not more or answer.endswith(b"\r\n0\r\n\r\n") or not answer.startswith(b"HTTP/1.1 200")
    if is_over and b'"done"' not in answer:
        raise RuntimeError(f"a command has failed: {answer[-300:]}")
    return is_over


def processor_s(pid):
    """By the clock that clock_getcpuclockid(3) gives: /proc counts in steps of 10 ms, more than an idle daemon takes in many seconds."""
    return time.clock_gettime(~pid << 3 | 2)


def resident_mib(pid):
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return int(next(line for line in lines if line.startswith("VmRSS")).split()[1]) / 1024
