"""The level `systemd` under a real systemd: cargo xtask lab --suite systemd [--scenarios NAME,…]

A receipt must never come while something of the ticket is left, which is judged from addresses, processes and mounts. The scenario
`failover` resets a site and loses a ticket in a formation of three machines. All others (systemd_cases.py) are played on a single machine,
whose fence daemon is driven through its socket. The machines are those of lab/suites/units/main.py. No container is booted: the units named
systemd-nspawn@… run a plain process. The cases of packaged servers need nginx, apache2, haproxy, redis-server and mariadb-server.
"""

import argparse
import json
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from lab.rig import systemd
from lab.rig.call import calling
from lab.rig.systemd import Failed, Machine, until
from lab.suites.systemd.cases import ADDRESS, CASES, JOIN, PLAIN, Case, service
from lab.suites.units import main as units

FAILOVER = "failover"
NAMES = [FAILOVER, *(case.name for case in CASES)]
# Ignores SIGTERM, and is found by its argument.
DAEMON = '#!/bin/bash\ntrap "" TERM\nexec -a "daemon-$1" sleep 100000\n'
# Opens a file, and maps a little memory so often that the kernel needs seconds to unmap it.
LARGE = """#!/bin/bash
exec -a "daemon-$1" python3 -c '
import mmap, os, sys, time
opened, memory = os.open(sys.argv[2], os.O_RDWR), os.memfd_create("large")
os.write(memory, bytes(1 << 28))
maps = [mmap.mmap(memory, 0, mmap.MAP_SHARED | mmap.MAP_POPULATE) for _ in range(300)]
open("/run/" + sys.argv[1] + ".large", "w").close()
time.sleep(100000)' "$@"
"""
# How many machines share the cases.
BENCHES = 2
Json = dict[str, Any]


def expect(truth: object, otherwise: str) -> None:
    if not truth:
        raise Failed(otherwise)


class Ticket:
    """The units of a case on one machine."""

    def __init__(self, case: Case, number: int, machine: Machine, device: str = "lo") -> None:
        self.case, self.machine, self.name = case, machine, case.name
        self.address, self.device = f"192.0.2.{number}/32", device
        self.words = {
            "name": case.name,
            "target": f"sitegate-ticket@{case.name}.target",
            "add": f"/sbin/ip address add {self.address} dev {device}",
            "delete": f"/sbin/ip address delete {self.address} dev {device}",
            "daemon": f"/usr/sbin/lab-daemon {case.name}",
        }
        self.unit = self.fill(case.unit)

    def fill(self, text: str) -> str:
        return text.format(**self.words)

    def shell(self, script: str) -> None:
        if script:
            self.machine.run("sh", "-ec", self.fill(script))

    def install(self, last_level: str = "") -> str:
        """Writes its units, and returns its part of fenced.toml."""
        self.machine.put("/usr/sbin/lab-daemon", DAEMON, 0o755)
        self.machine.put("/usr/sbin/lab-large", LARGE, 0o755)
        for name, text in self.case.units.items():
            self.machine.put(f"/usr/lib/systemd/system/{self.fill(name)}", self.fill(text))
        hook = f'{{ unit = "{self.unit}", within = "{30 if self.case.package else 4}s" }}'
        level = f'{{ driver = "systemd", unit = "{self.unit}", within = "{self.case.within_s}s"{self.fill(self.case.level)} }}'
        may_fail = "" if last_level else "last-level-may-fail = true\n"
        resource = f"[resource.{self.name}]\nstart = {hook}\nstop = {hook}\nfence = [{level}{last_level}]\n{may_fail}"
        resource += f"status = {hook}\n" if self.case.monitored else ""
        self.machine.put(f"/etc/sitegate/{self.name}.toml", resource)
        return resource

    def joining(self) -> list[str]:
        return [self.fill(name) for name, text in self.case.units.items() if "[Install]" in text]

    def left(self) -> list[str]:
        """What there is of it now."""
        shown = subprocess.run(["ip", "-oneline", "address", "show", self.device], capture_output=True, text=True, check=True)
        found = ["its address"] if self.address in shown.stdout else []
        looks = {"its process": f"pgrep -f '^daemon-{self.name} '", "its file system": self.fill(self.case.left)}
        return found + [what for what, look in looks.items() if self.machine.run("sh", "-c", look, check=False).returncode == 0]


class Client:
    """A client of a machine's fence daemon that watches one resource."""

    def __init__(self, machine: Machine, resource: str) -> None:
        self.resource = resource
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(systemd.PATIENCE_S / 2)
        self.socket.connect(f"/proc/{machine.init}/root/run/sitegate-fenced/fenced.sock")
        self.lines = self.socket.makefile()
        self.send("watch")
        self.next("watched")

    def send(self, op: str, **fields: object) -> None:
        self.socket.sendall(json.dumps({"op": op, "resource": self.resource, **fields}).encode() + b"\n")

    def next(self, *kinds: str) -> Json:
        """The next reply or event of one of these kinds."""
        for line in self.lines:
            said: Json = json.loads(line)
            expect(said.get("reply") not in ("refused", "error"), f"the fence daemon answers {said}")
            if said.get("reply", said.get("event")) in kinds:
                return said
        raise Failed("the fence daemon has closed the connection")

    def arm(self, seconds: float, token: int = 1) -> None:
        clocks = {"boot_ns": time.CLOCK_BOOTTIME, "raw_ns": time.CLOCK_MONOTONIC_RAW}
        deadline = {name: time.clock_gettime_ns(clock) + int(seconds * 1e9) for name, clock in clocks.items()}
        self.send("arm", token=token, deadline=deadline)
        self.next("armed")

    def close(self) -> None:
        self.lines.close()
        self.socket.close()


def outcome(ticket: Ticket, client: Client) -> str:
    """Why the level fails next; nothing if the receipt comes first, and then nothing may be left."""
    said = client.next("receipt", "level-failed")
    if "why" in said:
        return str(said["why"])
    left = ticket.left()
    expect(not left, f"a receipt was given while {' and '.join(left)} remained: {said['proof']['what']}")
    expect(("exiting" in said["proof"]["what"].partition(": ")[2]) == ticket.case.exits, f"the receipt says: {said['proof']['what']}")
    kept = ticket.machine.run("test", "-e", f"/run/sitegate/tickets/{ticket.name}.env", check=False).returncode == 0
    expect(not kept, "a receipt was given, and the ticket's file still lets units start")
    return ""


def monitor(ticket: Ticket) -> None:
    """Each step must cause exactly the next change of the fence daemon's findings, so a false alarm fails too."""
    client = Client(ticket.machine, ticket.name)
    client.socket.sendall(b'{"op":"findings"}\n')

    def own_changes() -> list[Json]:
        """The units of other cases are broken on purpose."""
        return [it for it in client.next("findings")["changes"] if it["resource"] in (None, ticket.name)]

    expect(not (changes := own_changes()), f"a false alarm after the start: {changes}")
    for script, why in ticket.case.monitored:
        ticket.shell(script)
        changes = until("the monitor reports a change", own_changes, 20)
        found = [(change["kind"], (change["finding"] or {}).get("why", "")) for change in changes]
        expect(found == [("service-down", why)], f"after `{script}`, the monitor reports {found}")
    client.close()


def start_again(ticket: Ticket, client: Client) -> None:
    """Right after a receipt that has left the main process exiting."""
    pid = ticket.machine.main_pid(f"{ticket.name}.service")
    expect(pid, "the process was gone before the next start")
    client.arm(600, token=2)
    client.send("start", token=2)
    expect(not (why := client.next("started")["failed"]), f"the next start failed: {why}")
    expect(ticket.machine.run("test", "-e", f"/proc/{pid}", check=False).returncode, "the start has not waited for the killed process")
    client.send("fence", token=2, reason="revoked")
    client.next("receipt")


def play(ticket: Ticket) -> None:
    """Grants the ticket, does what the case says, and takes the ticket away."""
    case, client = ticket.case, Client(ticket.machine, ticket.name)
    ticket.shell(case.first)
    warned = ticket.machine.run("sitegate-fenced", "--check", "--config", f"/etc/sitegate/{ticket.name}.toml").stderr
    client.arm(600)
    client.send("start", token=1)
    if case.starts:
        expect(not (why := client.next("started")["failed"]), f"start failed: {why}")
    if not case.runs:
        expect(client.next("started")["failed"], "the start has not failed")
    ticket.shell(case.by_hand)
    until("it runs", lambda: ticket.left() or not case.runs, 10)
    if case.monitored:
        monitor(ticket)
    ticket.shell(case.held)
    if case.orderly:
        client.send("stop", token=1)
        why = client.next("stopped")["failed"]
        expect(why or not ticket.left(), "stop succeeded, and something is left")
        client.send("fence", token=1, reason="revoked")
    else:
        client.arm(0.2)
    why = outcome(ticket, client)
    if case.fails:
        expect(case.fails in why and ticket.left(), f"the level must fail with '{case.fails}', and says: {why}")
        if case.between:
            client.close()
            ticket.shell(case.between)
            client = Client(ticket.machine, ticket.name)
            expect(case.fails in outcome(ticket, client), "the second try has forgotten the failure")
        ticket.shell(case.repair)
        for commands in re.findall(r"then run: (systemctl reset-failed '[^']+'; rm '[^']+')", why):
            ticket.machine.run("sh", "-c", commands)
    if case.fails or (case.slow and why):
        # A try that began before the repair may still fail.
        until("the receipt after the repair", lambda: not outcome(ticket, client), 20)
    else:
        expect(not why, f"the level failed: {why}")
    if case.exits:
        start_again(ticket, client)
    client.close()
    ticket.shell(case.last)
    expect(case.warns in warned if case.warns else not warned, f"check said: {warned or 'nothing'}")


def install_bench(lab: Any, machine: Machine, cases: list[Case]) -> list[Ticket]:
    """Installs the fence daemon and the units of these cases on a machine that belongs to no formation."""
    shutil.copytree(lab.paris.disk / "upper", machine.disk / "upper", symlinks=True, ignore=shutil.ignore_patterns("sitegated"))
    tickets = [Ticket(case, CASES.index(case) + 1, machine) for case in cases]
    machine.put("/etc/sitegate/fenced.toml", 'monitor-every = "200ms"\n' + "".join(ticket.install() for ticket in tickets))
    return tickets


def play_all(machine: Machine, tickets: list[Ticket]) -> list[str | None]:
    """One case after the other, because a daemon-reload in one erases what systemd knows of the others."""
    machine.boot()
    if joining := [unit for ticket in tickets for unit in ticket.joining()]:
        machine.run("systemctl", "enable", *joining)
    for ticket in tickets:
        ticket.shell(ticket.case.before)
    machine.run("systemctl", "start", "sitegate-fenced")
    return [judged(ticket.name, partial(play, ticket)) for ticket in tickets]


def install_sites(lab: Any) -> dict[str, list[Ticket]]:
    """Replaces the tickets of lab/suites/units/main.py with an address, a container, and a unit that lyon cannot stop."""
    cases = [Case("address", ADDRESS), Case("container", {"systemd-nspawn@{name}.service": PLAIN + JOIN})]
    cases.append(Case("stuck", service("ExecStart={daemon}\nExecStop=/bin/sh -c 'test %H != lyon && kill -9 $MAINPID'\n"), within_s=10))
    sections = "".join(f"[ticket.{case.name}]\n" for case in cases)
    terms = f'[ticket-defaults]\nexpire = "6s"\nacquire-after = "10s"\n{sections}acquire-after = "16s"\n'
    members = units.FORMATION.partition("[ticket-defaults]")[0]
    for machine in lab.machines.values():
        machine.put("/etc/sitegate/formation.toml", members + terms)
    tickets = {}
    for site in (lab.paris, lab.lyon):
        tickets[site.name] = [Ticket(case, number, site, site.name) for number, case in enumerate(cases, 201)]
        site.put("/etc/sitegate/member.toml", lab.member_toml(site.name).partition("[ticket.")[0] + sections)
        site.put("/etc/sitegate/fenced.toml", "".join(t.install(', { driver = "reboot", within = "2s" }') for t in tickets[site.name]))
        site.put("/etc/systemd/system/sitegated.service.d/lab.conf", "[Service]\nRestart=no\n")
    return tickets


def reset(lab: Any) -> None:
    """A stop that fails resets lyon. It hands its other ticket over first, says so afterwards, and is barred until a test of the plan."""
    lab.lyon.run("sitegate", "grant", "stuck", "--site", "lyon", "--wait-started")
    lab.lyon.run("sitegate", "grant", "container", "--site", "lyon", "--wait-started")
    forecast = lab.paris.run("sitegate", "move", "stuck", "--to", "paris", "--dry-run")
    expect("At lyon, a failed stop resets the host" in forecast.stdout + forecast.stderr, "the dry run does not forecast the reset")
    lab.paris.run("sitegate", "move", "stuck", "--to", "paris", "--no-wait")
    until("lyon is reset", lambda: not lab.lyon.is_running())
    until("paris has the other ticket", lambda: lab.paris.ticket("container").get("holder") == "paris")
    expect(not lab.paris.ticket("container")["takeovers"], "lyon has not handed its other ticket over before the reset")
    lab.lyon.end()
    lab.lyon.boot()
    lab.lyon.run("systemctl", "start", "sitegate-fenced", "sitegated")
    until("lyon votes, and paris runs the ticket", lambda: lab.votes(lab.lyon) and lab.paris.ticket("stuck").get("service") == "running")
    until("the problem", lambda: "sitegate reset the host" in lab.paris.out("sitegate", "status", check=False))
    expect("sitegate reset this host" in lab.lyon.out("sitegate", "fence", "history", "stuck"), "the receipt does not tell of the reset")
    told = "stuck was fenced at lyon: sitegate reset the host, because level 1 of the fence plan failed"
    until("the history tells of the reset", lambda: told in lab.paris.out("sitegate", "history", check=False))
    dry_run = partial(lab.paris.run, "sitegate", "move", "stuck", "--to", "lyon", "--dry-run", check=False)
    until("lyon refuses the ticket", lambda: dry_run().returncode != 0)
    lab.lyon.run("sitegate", "fence", "test", "stuck")
    until("lyon would take the ticket", lambda: dry_run().returncode == 0)
    lab.paris.run("sitegate", "revoke", "stuck", "container")


def failover(lab: Any, tickets: dict[str, list[Ticket]]) -> None:
    """An address and a container follow their tickets, when the holder's daemon dies and in a move."""
    for machine in lab.machines.values():
        machine.boot()
    for site in (lab.paris, lab.lyon):
        subprocess.run(["ip", "link", "add", site.name, "type", "bridge"], check=True)
        site.run("systemctl", "enable", *(unit for ticket in tickets[site.name] for unit in ticket.joining()))
        site.run("sitegate", "init")
        site.run("systemctl", "start", "sitegate-fenced", "sitegated")
    lab.tiebreak.run("sitegate-arbitrator", "init")
    lab.tiebreak.run("systemctl", "start", "sitegate-arbitrator")
    until("everybody votes", lambda: lab.votes(lab.paris) and lab.votes(lab.lyon))
    reset(lab)
    (address, container, _), (next_address, next_container, _) = tickets["paris"], tickets["lyon"]
    for ticket in (address, container):
        lab.paris.run("sitegate", "grant", ticket.name, "--site", "paris")
        until(f"{ticket.name} runs at paris", ticket.left)
    lab.paris.run("sitegate", "move", container.name, "--to", "lyon")
    until("the container runs at lyon", next_container.left)
    both = ["the container"] if container.left() else []
    lab.paris.run("systemctl", "kill", "--kill-who=main", "-s", "KILL", "sitegated")
    until("lyon has the address", next_address.left)
    both += ["the address"] if address.left() else []
    expect(not both, f"at both sites: {' and '.join(both)}")
    expect(lab.paris.is_running(), "paris was rebooted although its units could be stopped")


def judged(name: str, scenario: Callable[[], None]) -> str | None:
    """Why the scenario has failed, if it has."""
    began = time.monotonic()
    try:
        scenario()
    except (Failed, OSError, subprocess.SubprocessError) as failure:
        print(f"FAILED {name}: {failure}\n", end="", flush=True)
        return f"{name}: {failure}"
    print(f"ok     {name} ({time.monotonic() - began:.1f} s)\n", end="", flush=True)
    return None


def apart(programs: Path, directory: Path, names: list[str]) -> bool:
    """Plays the scenarios, in a network and with mounts that nobody else sees."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    systemd.loopback_up()
    scratch = Path("/mnt")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", scratch], check=True)
    cgroups = systemd.mount_cgroups(scratch)
    lab = units.Lab(programs, scratch, cgroups)
    lab.install()
    cases = [case for case in CASES if case.name in names]
    # The packaged servers listen on fixed ports, and all machines share one network.
    shares = [[case for case in cases if case.package]] + [[case for case in cases if not case.package][n::BENCHES] for n in range(BENCHES)]
    benches = {Machine(f"bench{number}", scratch, cgroups): share for number, share in enumerate(shares) if share}
    rows = [partial(play_all, bench, install_bench(lab, bench, share)) for bench, share in benches.items()]
    pool = ThreadPoolExecutor(len(shares))
    try:
        played = [pool.submit(row) for row in rows]
        results = [judged(FAILOVER, partial(failover, lab, install_sites(lab)))] if FAILOVER in names else []
        results += [result for row in played for result in row.result()]
    finally:
        lab.end()
        for bench in benches:
            bench.end()
    why = [result for result in results if result]
    (directory / "verdict.json").write_text(json.dumps({"ok": not why, "why": why}) + "\n")
    print(f"systemd: {len(results) - len(why)} of {len(results)} scenarios held")
    return not why


def exit_code(programs: Path, directory: Path, names: list[str]) -> int:
    return 0 if apart(programs, directory, names) else 1


def run(options: argparse.Namespace, directory: Path, *_: object) -> int:
    names = options.scenarios.split(",") if options.scenarios else NAMES
    problems = [f"no scenario `{name}`; there are: {', '.join(NAMES)}" for name in names if name not in NAMES]
    shipped = sorted({f"/lib/systemd/system/{case.unit}" for case in CASES if case.package and case.name in names})
    problems += [f"{path} is missing: install its package" for path in shipped if not Path(path).exists()]
    if problems:
        print("\n".join(f"error: {problem}" for problem in problems), file=sys.stderr)
        return 2
    return subprocess.call(["unshare", "--net", "--mount", *calling(exit_code, options.programs, directory, names)])
