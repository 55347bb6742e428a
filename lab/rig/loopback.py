"""Two sites and an arbitrator as processes on loopback, over TLS. Needs neither root nor namespaces."""

import http.client
import itertools
import json
import os
import signal
import socket
import subprocess
from collections.abc import Mapping
from pathlib import Path

from lab import ROOT

MEMBERS = {"paris": "site", "lyon": "site", "tiebreak": "arbitrator"}
SITES = tuple(name for name, role in MEMBERS.items() if role == "site")
ANSWER_S_MAX = 120
HOSTS = itertools.count(1)
# A member, and one of its programs.
Daemon = tuple[str, str]


def daemons_of(member: str) -> list[Daemon]:
    return [(member, program) for program in (("sitegate-fenced", "sitegated") if member in SITES else ("sitegate-arbitrator",))]


def free_ports(number: int, host: str = "127.0.0.1") -> list[int]:
    listeners = [socket.create_server((host, 0)) for _ in range(number)]
    ports = [listener.getsockname()[1] for listener in listeners]
    for listener in listeners:
        listener.close()
    return ports


def free_addresses() -> dict[str, str]:
    """At an address of their own, so that no outgoing connection takes a port while its daemon restarts."""
    host = f"127.{1 + os.getpid() % 254}.{os.getpid() // 254 % 256}.{next(HOSTS)}"
    return {name: f"{host}:{port}" for name, port in zip(MEMBERS, free_ports(len(MEMBERS), host), strict=True)}


def member_tables(addresses: Mapping[str, str]) -> str:
    """For formation.toml."""
    table = '[[member]]\nid = {}\nname = "{}"\nrole = "{}"\naddress = ["{}"]\n'
    return "".join(table.format(number, name, role, addresses[name]) for number, (name, role) in enumerate(MEMBERS.items(), 1))


def tls_table(member: str) -> str:
    """For member.toml, beside the directory `pki`."""
    return f'[tls]\nca = "../pki/{member}/ca.pem"\ncert = "../pki/{member}/{member}.pem"\nkey = "../pki/{member}/{member}.key"\n'


def unit_environment(program: str) -> dict[str, str]:
    """What the shipped unit sets."""
    lines = (ROOT / "conf/systemd" / f"{program}.service").read_text().splitlines()
    return dict(line.removeprefix("Environment=").split("=", 1) for line in lines if line.startswith("Environment="))


def connect(path: Path) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(ANSWER_S_MAX)
    try:
        connection.connect(str(path))
    except OSError:
        connection.close()
        raise
    return connection


class Unix(http.client.HTTPConnection):
    """HTTP over a Unix socket."""

    def __init__(self, path: Path) -> None:
        super().__init__("localhost")
        self.path = path

    def connect(self) -> None:
        self.sock = connect(self.path)


class Loopback:
    """Each member's files are in a directory of its name."""

    socket_name = "run/sitegate.sock"

    def __init__(self, programs: Path, directory: Path) -> None:
        self.programs, self.directory = programs, directory
        self.daemons: dict[Daemon, subprocess.Popen[bytes]] = {}

    def log(self, daemon: Daemon) -> Path:
        return self.directory / f"{'-'.join(daemon)}.log"

    def spawn(self, daemon: Daemon, programs: Path | None = None) -> None:
        member, program = daemon
        configuration = self.directory / member / ("fenced.toml" if program == "sitegate-fenced" else "")
        with open(self.log(daemon), "ab") as log:
            self.daemons[daemon] = subprocess.Popen(
                [(programs or self.programs) / program, "--config", configuration],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=os.environ | unit_environment(program),
            )

    def stop(self, *daemons: Daemon, how: signal.Signals = signal.SIGTERM) -> None:
        ending = [self.daemons[daemon] for daemon in daemons]
        try:
            for process in ending:
                process.send_signal(how)
            for process in ending:
                process.wait(ANSWER_S_MAX)
        finally:
            for process in ending:
                process.kill()

    def socket(self, member: str) -> Path:
        return self.directory / member / self.socket_name

    def http(self, member: str, path: str, body: object = None) -> tuple[int, str]:
        """The status and text of the response to a GET, or to a POST of `body`. Of a watch, only the first line; of events, none."""
        client = Unix(self.socket(member))
        try:
            if body is None:
                client.request("GET", path)
            else:
                client.request("POST", path, json.dumps(body), {"content-type": "application/json"})
            response = client.getresponse()
            text = b"" if path == "/v1/events" else response.readline() if path.startswith("/v1/watch") else response.read()
            return response.status, text.decode(errors="replace")
        finally:
            client.close()
