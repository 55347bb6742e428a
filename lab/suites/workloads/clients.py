"""The part `clients` of `--suite workloads`: a ticket with several steps, and clients that follow it through HAProxy and BIND.

The configuration is that of docs/fencing.md and docs/clients.md. HAProxy, BIND and two clients run beside the arbitrator. Each
scenario begins and ends with `db` at paris.
"""

import json
import shutil
import time
from argparse import Namespace
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from typing import Any, NamedTuple

from lab import GUEST, ROOT
from lab.rig.hosts import PATIENCE_S, WRITER, HostsLab, Say
from lab.rig.machine import until
from lab.rig.network import Network, address, mac
from lab.rig.page import Page
from lab.rig.text import replaced
from lab.rig.times import Times
from lab.suites.lifecycle.main import DAEMONS

SITES = ("paris", "lyon")
# acquire-after covers the plan in the manual.
TIMES = Times(0.5, 6.0, 16.0, 3.0)
FENCING, BALANCING = (Page(ROOT / "docs" / name) for name in ("fencing.md", "clients.md"))
NAME, PROXY = "db.example.com", "127.0.0.1"
SERVICE = "/usr/bin/python3 -SEsB /srv/lab/commit_service.py"
ZONE = "$TTL 60\n@ SOA ns root 1 60 60 60 1\n@ NS ns\nns A 192.0.2.53\n"
NAMED_OPTIONS = 'controls { };\noptions { directory "/var/lib/bind"; recursion no; dnssec-validation no; notify no; pid-file none; };\n'
AS_DAEMON = """[ticket.db]\nbefore-acquire = { command = ["/bin/sh", "-c", "test $(id -un) = daemon"], user = "daemon" }\n"""


def unit(name: str, command: str) -> str:
    """It notes when it starts and stops. Its stop command fails without the ticket's file."""
    note = f"/bin/sh -c 'echo $SITEGATE_SITE %s {name} >>/srv/lab/order'"
    commands = f"ExecStartPre={note % 'starts'}\nExecStart={command}\nExecStopPost={note % 'stops'}\n"
    return f"[Service]\nEnvironmentFile=/run/sitegate/tickets/db.env\n{commands}"


class Ack(NamedTuple):
    """A commit that the service has acknowledged to a client."""

    commit: str
    way: str
    site: str
    token: int
    at: float


class ClientsLab(HostsLab):
    def __init__(self, options: Namespace, ground: Path, say: Say) -> None:
        super().__init__(options, ground, say, list(SITES))
        self.times, self.paris = TIMES, self.hosts["paris"]
        self.pauses_s: dict[str, list[float]] = {}
        for name in ("acks", "commits", "order"):
            (self.shared / name).touch()

    def set_up(self) -> None:
        shutil.copy(GUEST / "commit_service.py", self.shared)
        self.install("[ticket.db]\n")
        key = self.start_edge()
        for site in SITES:
            host = self.hosts[site]
            steps = FENCING.block("toml", "resource.db.then") + BALANCING.block("toml", "dns =")
            self.write(site, "/etc/sitegate/fenced.toml", self.addressed(steps, tiebreak="203.0.113.53", **{site: "192.0.2.1"}))
            self.write(site, "/etc/sitegate/dns.key", key)
            member = host.run("cat", "/etc/sitegate/member.toml").stdout
            self.write(site, "/etc/sitegate/member.toml", BALANCING.block("toml", "health-listen") + member + AS_DAEMON)
            self.write(site, "/etc/systemd/system/mydb.service", unit("mydb", WRITER))
            self.write(site, "/etc/systemd/system/myapp.service", unit("myapp", f"{SERVICE} serve 5432 /srv/lab/commits"))
            host.run("sitegate", "init")
            host.run("systemctl", "enable", "--now", *DAEMONS)
        self.expect_well()
        if "would fail" in (checked := self.paris.run("sitegate", "check", check=False)).stdout + checked.stderr:
            raise RuntimeError(f"sitegate check: {checked.stdout}{checked.stderr}")
        self.paris.run("sitegate", "grant", "db", "--site", "paris")
        self.expect_clients_at("paris")

    def write(self, host: str, path: str, text: str) -> None:
        """A file of a machine that runs. Its overlay does not notice changes from outside."""
        self.hosts[host].run("sh", "-c", 'umask 077; printf %s "$1" >"$0"', path, text)

    def addressed(self, text: str, **examples: str) -> str:
        """`text` with each host's address in place of its example from the manual."""
        for host, example in examples.items():
            text = replaced(text, example, address(self.hosts[host].place))
        return text

    def start_edge(self) -> str:
        """Starts BIND, HAProxy and the clients, and returns the TSIG key."""
        edge = self.tiebreak
        edge.run("install", "-d", "-o", "root", "/var/lib/bind")
        edge.run("sh", "-c", BALANCING.commands("tsig-keygen")[0][1])
        self.write(edge.name, "/etc/bind/lab.conf", NAMED_OPTIONS + BALANCING.block("bind", "update-policy"))
        self.write(edge.name, "/var/lib/bind/example.com.zone", ZONE)
        balancer = self.addressed(BALANCING.block("haproxy", "httpchk"), paris="192.0.2.1", lyon="198.51.100.1")
        self.write(edge.name, "/etc/haproxy/lab.cfg", "global\n    maxconn 100\n" + balancer)
        for name, command in {
            "lab-named": "/usr/sbin/named -g -n 1 -c /etc/bind/lab.conf",
            "lab-haproxy": "/usr/sbin/haproxy -db -f /etc/haproxy/lab.cfg",
            "by-proxy": f"{SERVICE} ask {PROXY} 5432 /srv/lab/acks",
            "by-name": f"{SERVICE} ask {NAME} 5432 /srv/lab/acks 127.0.0.1",
        }.items():
            self.write(edge.name, f"/etc/systemd/system/{name}.service", f"[Service]\nExecStart={command}\n")
            edge.run("systemctl", "start", name)
        until("BIND serves the zone", lambda: self.dig("ns.example.com") == "192.0.2.53", PATIENCE_S)
        return str(edge.out("cat", "/etc/bind/sitegate.key"))

    def dig(self, name: str, kind: str = "A") -> str:
        return str(self.tiebreak.run("dig", "@127.0.0.1", "+short", name, kind, check=False).stdout.strip())

    def acks(self) -> list[Ack]:
        lines = [line.split() for line in (self.shared / "acks").read_text().split("\n")[:-1]]
        return [Ack(" ".join(words[:4]), words[0], words[2], int(words[3]), float(words[4])) for words in lines]

    def expect_clients_at(self, site: str, ways: tuple[str, ...] = (PROXY, NAME)) -> None:
        token, since = self.expect_at(site), time.monotonic()

        def have_followed() -> bool:
            return {ack.way for ack in self.acks() if ack.token == token and ack.at > since} >= set(ways)

        until(f"the clients of {' and '.join(ways)} commit at {site}", have_followed, PATIENCE_S)

    def go(self, site: str) -> None:
        self.expect_well()
        self.move(site, "db")
        self.expect_clients_at(site)

    def note_pauses(self, what: str) -> None:
        """For each client, the time between its last commit under the previous token and its first under the current one."""
        for way, label in ((PROXY, "haproxy"), (NAME, "dns")):
            acks = [ack for ack in self.acks() if ack.way == way]
            pause_s = [after.at - before.at for before, after in pairwise(acks) if before.token != after.token][-1]
            self.pauses_s.setdefault(f"{what}, {label}", []).append(round(pause_s, 2))
            self.say(f"  {what}: the client of {label} paused for {pause_s:.2f} s")

    def order_of(self, action: Callable[[], object]) -> list[str]:
        """What the units have noted during `action`."""
        before = len((self.shared / "order").read_text())
        action()
        return (self.shared / "order").read_text()[before:].splitlines()

    def expect_problem(self, is_there: bool) -> None:
        """As the arbitrator sees it."""

        def problems() -> list[str]:
            return [
                problem["id"] for problem in json.loads(self.tiebreak.run("sitegate", "health", "--json", check=False).stdout)["problems"]
            ]

        until(f"dns-update-fails {'begins' if is_there else 'ends'}", lambda: ("dns-update-fails" in problems()) == is_there, PATIENCE_S)

    def fail_over(self, rules: list[str], ways: tuple[str, ...] = (PROXY, NAME)) -> None:
        """Drops these packets until the clients are at lyon. The first level must have fenced paris, last step first."""

        def cut() -> None:
            self.network.drop("paris", rules)
            self.expect_clients_at("lyon", ways)

        expect_handed_on(self.order_of(cut), "paris", "lyon")
        if not self.paris.is_running():
            raise RuntimeError("paris was reset")

    def lost_commits(self) -> list[str]:
        acks, commits = self.acks(), (self.shared / "commits").read_text().splitlines()
        why = [f"{commit} was acknowledged, but is lost" for commit in {ack.commit for ack in acks} - set(commits)]
        tokens = [int(commit.split()[-1]) for commit in commits]
        return why + [f"token {late} committed after token {first}" for first, late in pairwise(tokens) if late < first]


def expect_handed_on(order: list[str], old: str, new: str) -> None:
    if order != [f"{old} stops myapp", f"{old} stops mydb", f"{new} starts mydb", f"{new} starts myapp"]:
        raise RuntimeError(f"the steps ran in this order: {order}")


def isolation(lab: ClientsLab) -> list[str]:
    return [*Network.cut_in(lab.paris.place), *Network.cut_out(lab.paris.place)]


def back(lab: ClientsLab) -> None:
    lab.network.heal("paris")
    lab.go("paris")


def moved(lab: ClientsLab) -> None:
    expect_handed_on(lab.order_of(lambda: lab.go("lyon")), "paris", "lyon")
    lab.note_pauses("move")
    expect_handed_on(lab.order_of(lambda: lab.go("paris")), "lyon", "paris")
    lab.note_pauses("move")


def cut_off(lab: ClientsLab) -> None:
    lab.fail_over(isolation(lab))
    lab.note_pauses("partition")
    back(lab)


def cut_from_members(lab: ClientsLab) -> None:
    """Clients and HAProxy still reach paris, so only its own answer can send them away."""
    lab.fail_over([f"ether {end} {mac(lab.paris.place)} tcp {port} 9929 drop" for end in ("saddr", "daddr") for port in ("sport", "dport")])
    if "Layer7 wrong status, code: 503" not in [line for line in edge_log(lab, "lab-haproxy") if "db/paris is DOWN" in line][-1]:
        raise RuntimeError("paris did not answer HAProxy with 503")
    back(lab)


def restarted(lab: ClientsLab) -> None:
    """The health check passes again without a new start."""

    def restart() -> None:
        lab.paris.run("systemctl", "restart", *DAEMONS)
        lab.outlast_lease()
        lab.expect_clients_at("paris")

    if order := lab.order_of(restart):
        raise RuntimeError(f"the restart disturbed the steps: {order}")


def name_server_silent(lab: ClientsLab) -> None:
    """Neither a move nor a failover waits for DNS, and the name catches up."""
    lab.network.drop("dns", ["tcp dport 53 drop"])
    for site in ("lyon", "paris"):
        lab.move(site, "db")
        lab.expect_clients_at(site, (PROXY,))
    lab.expect_problem(True)
    lab.fail_over(isolation(lab), (PROXY,))
    lab.expect_problem(True)
    lab.network.heal("dns")
    lab.expect_clients_at("lyon")
    back(lab)
    lab.expect_problem(False)


def late_update(lab: ClientsLab) -> None:
    """The network loses the update of paris, which is larger than its queries, and its kernel sends it again after lyon's."""

    def refusals() -> int:
        return sum(f" {address(lab.paris.place)}#" in line and "prerequisite not satisfied" in line for line in edge_log(lab, "lab-named"))

    lab.go("lyon")
    before = refusals()
    lab.network.drop("paris", [f"ether saddr {mac(lab.paris.place)} tcp dport 53 ip length > 300 drop"])
    lab.move("paris", "db")
    lab.expect_problem(True)
    lab.go("lyon")
    claim = f'"ticket=db token={lab.expect_at("lyon")}"'
    until("lyon has written its token", lambda: lab.dig(f"_sitegate.{NAME}", "TXT") == claim, PATIENCE_S)
    lab.network.heal("paris")
    until("BIND refuses the late update", lambda: refusals() > before, PATIENCE_S)
    if (found := (lab.dig(NAME), lab.dig(f"_sitegate.{NAME}", "TXT"))) != (address(lab.hosts["lyon"].place), claim):
        raise RuntimeError(f"after the late update, the records are {found}")
    back(lab)


def edge_log(lab: ClientsLab, name: str) -> list[str]:
    return str(lab.tiebreak.out("journalctl", "--output=cat", f"--unit={name}")).splitlines()


SCENARIOS: dict[str, Callable[[Any], None]] = {
    "clients-moved": moved,
    "clients-cut-off": cut_off,
    "clients-cut-from-members": cut_from_members,
    "clients-restarted": restarted,
    "dns-silent": name_server_silent,
    "dns-late-update": late_update,
}


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    lab = ClientsLab(options, ground, say)
    verdict = lab.play(ClientsLab.set_up, SCENARIOS, ["db"])
    why = [*verdict["why"], *lab.lost_commits()]
    return {**verdict, "ok": verdict["ok"] and not why, "why": why, "acknowledged": len(lab.acks()), "pauses_s": lab.pauses_s}
