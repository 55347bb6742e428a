"""Machines with a real systemd and the Debian package installed by dpkg, each on its own overlay, for stopping and removing things."""

import json
import os
import shutil
import signal
import subprocess
import threading
import time
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab import GUEST
from lab.judge import checker
from lab.judge.history import Log, Tail, read_events, read_writes
from lab.judge.verdict import read_verdict
from lab.rig import packages, scene, systemd
from lab.rig.machine import until
from lab.rig.network import Network, address, run
from lab.rig.ready import is_ready
from lab.rig.text import replaced, substituted

PATIENCE_S = 90
# The shared directory is at /srv/lab on every machine.
BOOT = replaced(systemd.BOOT, "mkdir -p run/before", 'mkdir -p srv/lab run/writers run/before\nmount --bind "$3" srv/lab')
Say = Callable[[str], None]
WRITER = "/usr/bin/python3 -SEsB /srv/lab/writer.py /srv/lab/writes $SITEGATE_TICKET $SITEGATE_SITE $SITEGATE_TOKEN"


def expect(holds: object, what: str) -> None:
    if not holds:
        raise RuntimeError(f"expected that {what}")


class Host(systemd.Machine):
    """A machine with its own network namespace. Its disk outlives a power cut."""

    def __init__(self, name: str, place: int, lab: "HostsLab") -> None:
        super().__init__(name, lab.disks, lab.cgroups)
        self.place, self.lab, self.site = place, lab, name.rstrip("1234")
        self.cgroup = lab.cgroups / f"{lab.name}-{name}"
        self.boot_script: str = BOOT
        self.more_cgroups: list[Path] = []
        for target in ("multi-user", "basic", "sysinit", "timers", "sockets"):
            wants = self.disk / f"upper/etc/systemd/system/{target}.target.wants"
            wants.mkdir(parents=True)
            os.setxattr(wants, "trusted.overlay.opaque", b"y")
        for unit in ("getty.target", "console-getty.service", "rescue.service"):
            (self.disk / "upper/etc/systemd/system" / unit).symlink_to("/dev/null")
        self.put("/etc/hostname", f"{name}\n")
        # Container images forbid packages to restart daemons, and real hosts do not.
        self.put("/usr/sbin/policy-rc.d", "#!/bin/sh\n", 0o755)

    def mask_sbd(self) -> None:
        """If this machine has sbd, a host that inherits it would open the real watchdog."""
        units = self.disk / "upper/etc/systemd/system"
        if not (units / "sbd.service").is_symlink():
            (units / "sbd.service").symlink_to("/dev/null")
            for unit in ("corosync", "pacemaker"):
                (requires := units / f"{unit}.service.requires").mkdir(exist_ok=True)
                os.setxattr(requires, "trusted.overlay.opaque", b"y")

    def boot(self) -> None:
        self.mask_sbd()
        self.cgroup.mkdir(exist_ok=True)
        into = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"']
        into_cgroup = [word for group in (self.cgroup, *self.more_cgroups) for word in (*into, str(group))]
        unshare = ["unshare", "--mount", "--ipc", "--uts", "--pid", "--cgroup", "--fork", "--kill-child"]
        boot = ["bash", "-c", self.boot_script, "boot", self.name, str(self.disk), str(self.lab.shared)]
        with open(self.disk / "console", "ab") as log:
            self.outer = subprocess.Popen(
                [*into_cgroup, *self.lab.network.enter(self.place), *unshare, *boot],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        until(f"{self.name} boots", self.is_up, PATIENCE_S)

    def is_up(self) -> bool:
        """Commands are run only once the machine has its own root, so that none can reach the lab's."""
        children = Path(f"/proc/{self.outer.pid}/task/{self.outer.pid}/children").read_text().split()
        return bool(children) and Path(f"/proc/{children[0]}/comm").read_text() == "systemd\n" and super().is_up()

    def run(self, *command: str, check: bool = True, timeout: float = PATIENCE_S) -> Any:
        if not self.is_running():
            raise RuntimeError(f"{self.name} has been reset")
        return super().run("nsenter", "-t", "1", "-n", "env", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", *command, check=check, timeout=timeout)

    def sh(self, script: str, timeout: float = PATIENCE_S) -> str:
        return str(self.out("sh", "-c", script, timeout=timeout))

    def write(self, path: str, text: str) -> None:
        """Like `put`, on the running machine."""
        self.run("sh", "-c", 'printf %s "$1" >"$0"', path, text)

    def edit(self, path: str, pattern: str, new: str, count: int = 1) -> None:
        """Replaces a regular expression in a file of the running machine."""
        self.write(path, substituted(self.run("cat", path).stdout, pattern, new, count))

    def status(self, *variables: str) -> dict[str, Any]:
        shown = self.run(*variables, "sitegate", "status", "--json", check=False)
        return json.loads(shown.stdout) if shown.stdout.startswith("{") else {}

    def is_well(self) -> bool:
        status = self.status()
        return status.get("standing") == "voting" and status["fence"] == "up" and all(node["in_step"] for node in status["nodes"])

    def saved_journal(self) -> str:
        """It can be read while the machine is off."""
        line = ["journalctl", "-D", str(self.disk / "upper/var/log/journal"), "-o", "short-precise"]
        return subprocess.run(line, capture_output=True, check=False).stdout.decode(errors="replace")

    def shut_down(self) -> None:
        self.run("systemctl", "poweroff", check=False)

    def expect_off(self, patience_s: float = PATIENCE_S) -> None:
        """A PID namespace that reboot(2) restarts ends with SIGHUP."""
        until(f"{self.name} is off", lambda: not self.is_running(), patience_s)
        if self.outer.returncode == -signal.SIGHUP:
            raise RuntimeError(f"{self.name} was reset instead of shutting down")
        self.end()


class HostsLab:
    """Sites, an arbitrator, and the shared file into which everything that a ticket gates writes."""

    host_type = Host

    def __init__(self, options: Namespace, ground: Path, say: Say, names: list[str]) -> None:
        self.options, self.say, self.times = options, say, options.times
        self.name = f"sitegate-lifecycle-{os.urandom(4).hex()}"
        self.shared, self.disks = options.directory / "shared", ground / "disks"
        self.shared.mkdir()
        self.disks.mkdir()
        run(["mount", "-t", "tmpfs", "-o", "mode=755,size=12g", "tmpfs", str(self.disks)])
        self.cgroups = systemd.mount_cgroups(ground)
        self.writes = self.shared / "writes"
        self.writes.touch()
        self.tail, self.log = Tail(self.writes, checker.PAUSE_S), Log(options.directory / "history.jsonl")
        self.network = Network("lab", len(names) + 1)
        self.network.make()
        self.hosts = {name: self.host_type(name, place, self) for place, name in enumerate([*names, "tiebreak"], 1)}
        self.tiebreak = self.hosts["tiebreak"]

    def nodes(self, site: str) -> list[Host]:
        return [host for host in self.hosts.values() if host.site == site]

    def install(self, tickets: str) -> None:
        """Boots all machines, installs the package and the members' files, and starts the arbitrator."""
        shutil.copy(GUEST / "writer.py", self.shared)
        package = self.options.package or packages.build(self.options.programs, self.disks / "packages")
        formation = f'formation = "lab"\nheartbeat = "{self.times.heartbeat_s * 1000:.0f}ms"\nrtt-max = "100ms"\n'
        for number, name in enumerate(("paris", "lyon", "tiebreak"), 1):
            addresses = json.dumps([address(host.place) for host in self.nodes(name)])
            role = "arbitrator" if name == "tiebreak" else "site"
            formation += f'[[member]]\nid = {number}\nname = "{name}"\nrole = "{role}"\naddress = {addresses}\n'
        formation += (
            f'[ticket-defaults]\nexpire = "{self.times.expire_s:.0f}s"\nacquire-after = "{self.times.acquire_after_s:.0f}s"\n{tickets}'
        )
        (self.disks / "formation.toml").write_text(formation)
        run(
            [
                str(self.options.programs / "sitegate"),
                "pki",
                "init",
                "--formation",
                str(self.disks / "formation.toml"),
                "--out",
                str(self.disks / "pki"),
            ]
        )
        for host in self.hosts.values():
            host.put("/etc/hosts", "127.0.0.1 localhost\n" + "".join(f"{address(h.place)} {h.name}\n" for h in self.hosts.values()))
            host.put("/etc/sitegate/formation.toml", formation)
            pki = f"/etc/sitegate/pki/{host.site}"
            host.put(
                "/etc/sitegate/member.toml",
                f'name = "{host.site}"\n[tls]\nca = "/etc/sitegate/pki/ca.pem"\ncert = "{pki}.pem"\nkey = "{pki}.key"\n',
            )
            shutil.copytree(self.disks / "pki" / host.site, host.disk / "upper/etc/sitegate/pki")
            host.put("/etc/systemd/journald.conf", "[Journal]\nStorage=persistent\nSystemMaxUse=32M\nReadKMsg=no\n")
            (host.disk / "upper/opt").mkdir()
            shutil.copy(package, host.disk / "upper/opt/sitegate.deb")
            shutil.copy(self.options.previous or package, host.disk / "upper/opt/previous.deb")
        self.on_each(list(self.hosts.values()), Host.boot)
        # Indexing the man pages takes longer than the installation.
        self.on_each(list(self.hosts.values()), lambda host: host.run("rm", "-f", "/var/lib/man-db/auto-update"))
        self.on_each(list(self.hosts.values()), lambda host: host.run("dpkg", "-i", "/opt/sitegate.deb"))
        self.tiebreak.run("sitegate-arbitrator", "init")
        self.tiebreak.run("systemctl", "enable", "--now", "sitegate-arbitrator")

    @staticmethod
    def on_each(hosts: list[Host], action: Callable[[Host], object]) -> None:
        """At the same time; raises the first failure."""
        failures: list[Exception] = []

        def attempt(host: Host) -> None:
            try:
                action(host)
            except Exception as failure:
                failures.append(failure)

        threads = [threading.Thread(target=attempt, args=[host]) for host in hosts]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        if failures:
            raise failures[0]

    def expect_at(self, site: str, ticket: str = "db", within_s: float = PATIENCE_S) -> int:
        """Waits until `site` writes steadily, and returns its token."""
        since = time.monotonic()

        def is_written() -> bool:
            self.tail.read_on()
            last = self.tail.last.get(ticket)
            return last is not None and last.site == site and self.tail.is_steady(ticket, since, 0.3)

        until(f"{ticket} runs at {site}", is_written, within_s)
        return int(self.tail.last[ticket].token)

    def expect_handed_over(self, site: str) -> None:
        """db goes to `site` with a gap shorter than the wait after any lost lease, and without counting as a takeover."""
        self.expect_at(site)
        writes = [write for write in read_writes(self.writes) if write.ticket == "db"]
        last = max(index for index, write in enumerate(writes) if write.site != site)
        gap_s = writes[last + 1].at - writes[last].at
        takeovers = self.nodes(site)[0].ticket("db")["takeovers"]
        if gap_s >= self.times.acquire_after_s - 2 or takeovers:
            raise RuntimeError(f"db was not handed over: down for {gap_s:.1f} s, {takeovers} takeovers")
        self.say(f"  db was down for {gap_s:.1f} s")

    def outlast_lease(self) -> None:
        """Fails if a machine is reset before any lease that it had has expired and been fenced."""
        running = [host for host in self.hosts.values() if host.is_running()]
        end = time.monotonic() + self.times.lease_s
        while time.monotonic() < end:
            if reset := [host.name for host in running if not host.is_running()]:
                raise RuntimeError(f"{', '.join(reset)} was reset")
            time.sleep(0.1)

    def move(self, site: str, *tickets: str) -> None:
        self.expect_ready()
        lyon = self.hosts["lyon"]
        if elsewhere := [ticket for ticket in tickets if lyon.ticket(ticket).get("holder") != site]:
            lyon.run("sitegate", "move", *elsewhere, "--to", site)

    def expect_ready(self, *variables: str) -> None:
        """Both sites are ready for a command. `variables`, as NAME=VALUE, can select an instance."""
        for site in ("paris", "lyon"):
            until(f"{site} is ready", lambda site=site: any(is_ready(node.status(*variables)) for node in self.nodes(site)), PATIENCE_S)

    def expect_well(self) -> None:
        for site in ("paris", "lyon"):
            until(f"{site} is well", self.nodes(site)[0].is_well, PATIENCE_S)

    def save_logs(self) -> None:
        """Ends all machines first."""
        for host in self.hosts.values():
            host.end()
            (self.options.directory / f"{host.name}.log").write_text(host.saved_journal())

    def play(self, set_up: Callable[[Any], None], scenarios: dict[str, Callable[[Any], None]], tickets: list[str]) -> dict[str, Any]:
        """Runs the scenarios that the options name, and judges the shared file."""
        why = []
        try:
            with scene.setting():
                set_up(self)
            for number in range(1, self.options.runs + 1):
                for name in self.options.scenarios.split(","):
                    began = time.monotonic()
                    scenarios[name](self)
                    self.say(f"run {number}: {name} {time.monotonic() - began:.1f} s")
        except (RuntimeError, TimeoutError, subprocess.SubprocessError, systemd.Failed) as error:
            why = [str(error)]
        self.save_logs()
        verdict = checker.judge(read_writes(self.writes), read_events(self.options.directory / "history.jsonl"), tickets, PATIENCE_S)
        return {**verdict, "ok": verdict["ok"] and not why, "why": why + verdict["why"]}


def chosen(options: Namespace, known: list[str], say: Say) -> list[str]:
    """The scenarios that the options name, or all. Empty, after an error message, if one is unknown."""
    names = options.scenarios.split(",") if options.scenarios else known
    if unknown := [name for name in names if name not in known]:
        say(f"error: no such scenario: {', '.join(unknown)}; there are {', '.join(known)}")
        return []
    return names


def start(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], names: list[str]) -> int:
    """Runs scenarios in namespaces of their own, prints the verdict, and returns the exit code."""
    ended = wait([spawn(options, directory, 3, scenarios=",".join(names), runs=options.runs, faults=options.faults)])
    verdict = read_verdict(directory, ended)
    summary = f"{'ok' if verdict['ok'] else 'NOT OK'}: {verdict.get('overlaps')} overlaps in {verdict.get('tenures')} tenures"
    print(json.dumps(verdict) if options.json else "\n".join([summary, *verdict["why"]]), flush=True)
    return 0 if verdict["ok"] else 1


def start_parts(
    options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], parts: dict[str, list[str]]
) -> int:
    """Like `start`, with new hosts for the scenarios of each part."""
    ended = wait((spawn(options, directory / part, 3, scenarios=",".join(names)) for part, names in parts.items()), options.parallel)
    verdicts = {part: read_verdict(directory / part, ended) for part in parts}
    is_ok = all(verdict["ok"] for verdict in verdicts.values())
    lines = [line for part, verdict in verdicts.items() for line in (f"{part}: {'ok' if verdict['ok'] else 'NOT OK'}", *verdict["why"])]
    print(json.dumps({"ok": is_ok, "parts": verdicts}) if options.json else "\n".join(lines), flush=True)
    return 0 if is_ok else 1
