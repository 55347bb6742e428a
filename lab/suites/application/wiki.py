"""The wiki's hosts, its clients, and its operator."""

import contextlib
import json
import random
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from argparse import Namespace
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lab import GUEST, ROOT
from lab.rig.bare_hosts import DESK
from lab.rig.disks import Disk, cut_power
from lab.rig.hosts import PATIENCE_S, Host, Say
from lab.rig.machine import until
from lab.rig.ready import is_ready
from lab.suites.application.databases import DATABASES
from lab.suites.application.judge import SLOW_USER, Health, Record, Request, is_served
from lab.suites.application.receiver import Receiver

UPLOADS = "/var/lib/mediawiki/images"
PAGE = "http://127.0.0.1/mediawiki/index.php?title=Main_Page&action=raw"
USERS = ("First", "Second", "Third")
GIVES_UP_S = 15
DASHBOARD = "exec sitegate dashboard --member tiebreak.example.net --cert pki/operator-admin/admin.pem >/run/dashboard"
RENDER = (sys.executable, "-B", str(ROOT / "tests/dashboard"))
# An operator steps in when the wiki has been down for so long.
PAGED_AFTER_S = 60


class Wiki:
    def __init__(self, options: Namespace, ground: Path, say: Say) -> None:
        self.database = DATABASES[options.database]
        self.lab = self.database.lab(options, ground, say)
        self.members = [*self.lab.sites, self.lab.tiebreak]
        self.disks = {host: Disk(host, 8) for host in self.members}
        # For anything that copies the data.
        self.patience_s = PATIENCE_S * (6 if options.real_size else 2)
        self.client = ("python3", "/srv/lab/wiki_client.py", str(GIVES_UP_S), "/srv/lab/requests.jsonl")
        self.say = say
        self.dice = random.Random(options.seed)
        self.record = Record()
        self.switched_off: set[Host] = set()
        self.lost: set[str] = set()
        self.receiver = Receiver(self.lab, self.switched_off)

    def shell(self, host: Host, line: str) -> None:
        host.run("sh", "-ec", line, timeout=self.patience_s)

    def enlarge_buffers(self, host: Host) -> str:
        """The script that gives lyon half of the buffers of paris."""
        return self.database.enlarge_buffers.format(1024 if host is self.lab.sites[0] else 512)

    def holder_and_standby(self) -> tuple[Host, Host]:
        paris, lyon = self.lab.sites
        return (paris, lyon) if self.lab.tiebreak.ticket("db")["holder"] == paris.name else (lyon, paris)

    # The clients.

    def answers_at(self, host: Host) -> bool:
        return not host.run("curl", "-fso", "/dev/null", PAGE, check=False).returncode

    def newly_lost(self) -> set[str]:
        """The acknowledged edits and uploads that the wiki has lost since the last call."""
        lost = set(self.lab.desk.out(*self.client, timeout=self.patience_s).split()) - self.lost
        self.lost |= lost
        return lost

    def start_clients(self) -> None:
        # A real installation is older than the kernel's cache.
        for disk in self.disks.values():
            disk.sync()
        shutil.copy(GUEST / "wiki_client.py", self.lab.shared)
        (self.lab.shared / "requests.jsonl").touch()
        for user in (*USERS, SLOW_USER):
            self.lab.desk.run("systemd-run", "--slice=clients", *self.client, user)
        self.expect_served(PATIENCE_S)

    def requests(self) -> list[Request]:
        return [Request(*json.loads(line)) for line in (self.lab.shared / "requests.jsonl").read_text().split("\n")[:-1]]

    def expect_served(self, within_s: float) -> None:
        since = time.monotonic()

        def has_served() -> bool:
            time.sleep(0.5)
            return is_served(self.requests(), USERS, since)

        until("the wiki serves all clients", has_served, within_s)

    def await_slow_request(self) -> None:
        since = time.monotonic()

        def has_ended() -> bool:
            time.sleep(0.2)
            return any(it.ended > since and it.name.startswith(SLOW_USER) for it in self.requests())

        until("the slow request has ended", has_ended, PATIENCE_S)

    @contextlib.contextmanager
    def without_slow_requests(self) -> Iterator[None]:
        flag = self.lab.shared / "resting"
        self.await_slow_request()
        flag.touch()
        # The next request has begun by now.
        self.await_slow_request()
        yield
        self.expect_served(PATIENCE_S)
        flag.unlink()

    @contextlib.contextmanager
    def without_clients(self) -> Iterator[None]:
        self.lab.desk.run("systemctl", "kill", "--signal=STOP", "clients.slice")
        yield
        self.lab.desk.run("systemctl", "kill", "--signal=CONT", "clients.slice")
        self.expect_served(PATIENCE_S)

    @contextlib.contextmanager
    def recording(self) -> Iterator[Record]:
        record = self.record = Record()
        began, is_over = time.monotonic(), threading.Event()
        with ThreadPoolExecutor() as pool:
            watchers = [pool.submit(watch, is_over) for watch in (self.poll_health, self.poll_messages, self.boot_reset_hosts)]
            try:
                yield record
            finally:
                is_over.set()
        for watcher in watchers:
            watcher.result()
        self.await_slow_request()
        requests = self.requests()
        last_before = max(it.ended for it in requests if it.ended < began and not it.error and it.name.startswith(USERS))
        record.requests = [it for it in requests if it.ended >= last_before]
        record.lost = self.newly_lost()

    def poll_health(self, is_over: threading.Event) -> None:
        """Once a second, at the arbitrator unless that is off."""
        while not is_over.wait(1 - time.monotonic() % 1):
            host = self.lab.sites[0] if self.lab.tiebreak in self.switched_off else self.lab.tiebreak
            if host in self.switched_off:
                continue
            # The host may go off during the call.
            with contextlib.suppress(RuntimeError, subprocess.TimeoutExpired):
                asked, done = time.monotonic(), host.run("sitegate", "health", check=False)
                self.record.health.append(Health(asked, time.monotonic(), done.returncode, done.stdout.partition("|")[0].strip()))

    def poll_messages(self, is_over: threading.Event) -> None:
        while not is_over.wait(1):
            self.record.messages += self.receiver.news()

    # Power.

    def boot_reset_hosts(self, is_over: threading.Event) -> None:
        while not is_over.wait(0.5):
            for host in self.members:
                if not host.is_running() and host not in self.switched_off:
                    self.record.resets.append(host.name)
                    host.end()
                    host.boot()

    def switch_off(self, *hosts: Host, is_orderly: bool) -> None:
        """An orderly reboot is a power-off and a boot, since only then does the exit code tell it from a reset."""
        self.switched_off.update(hosts)
        if not is_orderly:
            cut_power([self.disks[host] for host in hosts])
            return
        self.lab.on_each(list(hosts), Host.shut_down)
        until("the hosts are off", lambda: not any(map(Host.is_running, hosts)), self.patience_s)
        for host in hosts:
            if host.outer.returncode == -signal.SIGHUP:
                self.record.resets.append(host.name)
            host.end()

    def switch_on(self, host: Host) -> None:
        host.boot()
        self.switched_off.remove(host)

    @contextlib.contextmanager
    def off(self, host: Host, is_orderly: bool) -> Iterator[None]:
        self.switch_off(host, is_orderly=is_orderly)
        yield
        self.switch_on(host)

    # The operator.

    def dashboard(self, name: str) -> str:
        """The arbitrator's dashboard as Chromium renders it. A picture is kept under that name."""
        desk, directory = self.lab.desk, self.lab.options.directory
        desk.run("systemd-run", "--collect", "--unit=dashboard", f"--working-directory={DESK}", "sh", "-c", DASHBOARD)
        until("the dashboard listens", lambda: "http" in desk.out("cat", "/run/dashboard", check=False), PATIENCE_S)
        render = [*RENDER, "--render", desk.out("cat", "/run/dashboard"), f"{directory}/{name}.png"]
        page = subprocess.check_output([*self.lab.network.enter(desk.place), *render], text=True, timeout=PATIENCE_S)
        self.shell(desk, "systemctl stop dashboard; rm /run/dashboard")
        return page

    def downtimes(self, since_s: float) -> list[tuple[float, bool]]:
        """Those of the group, and those of tickets that have changed holders alone."""
        lines = self.lab.tiebreak.out("sitegate", "history", "--events", "--since", f"{since_s:.0f}s").splitlines()
        changes = [it for it in map(json.loads, lines) if it.get("transfer", {}).get("downtime") and "part_of" not in it]
        for change in changes:
            self.say(f"  history: {change.get('incident', change)['text']}")
        found = [it.get("incident") or it["transfer"]["downtime"] for it in changes]
        return [((it.get("down_ms") or it["ms"]) / 1000, it["at_least"]) for it in found]

    def intervene(self, prompt: str, command: str) -> None:
        """An act that the event itself does not call for."""
        self.record.acts.append(f"{prompt} {command}")
        self.lab.do(prompt, command)

    def restore_service(self) -> None:
        try:
            self.expect_served(PAGED_AFTER_S)
        except TimeoutError:
            self.lab.do("$", "sitegate status")
            self.intervene("$", f"sitegate move db --to {self.holder_and_standby()[1].name}")
            self.expect_served(self.patience_s)

    def restore_standby(self) -> None:
        """Waits until `health` is OK and both replicas are in sync, and does what the problems ask for meanwhile."""
        done: set[str] = set()

        def is_whole() -> bool:
            time.sleep(1)
            status = self.lab.tiebreak.status()
            problems = status.get("problems", [])
            servers = [(it["role"], it["in_sync"]) for pair in status.get("databases", []) for it in pair["servers"]]
            is_in_sync = servers.count(("standby", "yes")) == 2
            for member, text in ((it["member"], it["text"]) for it in problems if it["member"]):
                for command in set(re.findall(r"`(sitegate \w+ reinit [^`]*)`", text)) - done:
                    done.add(command)
                    self.intervene("$", command)
                # The pair has to heal without this.
                for path in set(re.findall(r"/\S+[./]diverged[-\w]*", text)) - done if is_in_sync else ():
                    done.add(path)
                    self.record.kept.append(path)
                    self.lab.do(f"root@{member}#", f"rm -r {path}")
                # A start has failed there, as on a full disk. The warning stays until somebody has looked.
                for command in set(re.findall(r"then run `(sitegate fence test \w+)`", text)) - done if is_in_sync else ():
                    done.add(command)
                    self.lab.do(f"root@{member}#", command)
            return is_ready(status) and is_in_sync and not problems

        until("the standby is ready, and no problem is left", is_whole, self.patience_s)
