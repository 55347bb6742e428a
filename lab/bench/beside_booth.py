"""What the same tickets cost booth, for `tickets.py`: two sites and an arbitrator, with the real `crm_ticket` on a CIB file.

boothd knows which member it is by the addresses of its host, so each has a network namespace. That takes root.
"""

import os
import shutil
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lab.guest.cluster import tickets_in
from lab.rig.booth import USER
from lab.rig.crowd import ANSWER_S_MAX, START_S_MAX, resident_mib
from lab.bench.grants import median_ms
from lab.rig.machine import until
from lab.rig.network import Network, address

# It runs a program for each ticket and renewal, one after the other: with 400 it no longer gets all granted.
TICKETS_MAX = 100
HOLDER = 1
ROLES = {HOLDER: "site", 2: "site", 3: "arbitrator"}
TOOLS = {"crm_ticket": "pacemaker-cli-utils", "ip": "iproute2", "nft": "nftables"}
FIGURES = ("booth_grant_ms", "booth_grant_each_s", "booth_idle", "booth_resident")


def lacking(programs):
    """Why booth cannot be measured with the programs in that directory; None if it can."""
    if not (programs / "boothd").exists():
        return f"there is no boothd in {programs}: `bash lab/get_booth.sh {programs}` puts it there"
    if os.geteuid() != 0:
        return "booth can be measured only by root"
    missing = [package for tool, package in TOOLS.items() if shutil.which(tool) is None]
    return f"to measure booth, install: {' '.join(missing)}" if missing else None


def with_booth(programs, like, clients, idle_s):
    """The figures for the tickets and times of the formation `like`; each None where booth is not measured."""
    if programs is None or len(like.tickets) > TICKETS_MAX:
        return dict.fromkeys(FIGURES)
    with tempfile.TemporaryDirectory(prefix="sitegate-bench.") as ground:
        booth = Booth(programs, Path(ground), like)
        try:
            booth.start()
            return dict(zip(FIGURES, (median_ms(lambda _: booth.grant_one()), booth.grant_each(clients), booth.idle(idle_s),
                                      resident_mib(booth.daemons[HOLDER].pid))))
        finally:
            booth.remove()


class Booth:
    def __init__(self, programs, ground, like):
        self.programs, self.ground, self.tickets, self.daemons = programs, ground, like.tickets, {}
        self.network = Network(f"sitegate-bench-{os.getpid()}", len(ROLES))
        lines = [f'{role}="{address(node)}"' for node, role in ROLES.items()]
        for ticket in like.tickets:
            lines += [f'ticket="{ticket}"', f"  expire={like.expire_s}", f"  acquire-after={like.acquire_after_s}", "  timeout=2",
                      "  retries=3"]
        self.configuration = ground / "booth.conf"
        self.configuration.write_text("\n".join(lines) + "\n")
        shutil.chown(ground, USER)

    def start(self):
        self.network.make()
        for node in ROLES:
            cib = self.ground / f"{node}.xml"
            cib.write_bytes(subprocess.check_output(["cibadmin", "--empty"]))
            shutil.chown(cib, USER)
            with open(self.ground / f"{node}.log", "ab") as log:
                self.daemons[node] = subprocess.Popen(
                    [*self.network.enter(node), self.programs / "boothd", "daemon", "-S", "-c", self.configuration,
                     "-l", self.ground / f"{node}.pid"],
                    stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=os.environ | {"CIB_file": str(cib)})
        until("booth answers", lambda: all(self.client("list", at=node).returncode == 0 for node in ROLES), START_S_MAX)

    def remove(self):
        for daemon in self.daemons.values():
            daemon.kill()
            daemon.wait()
        try:
            # A crm_ticket outlives its daemon, and would write its CIB file into a directory that is being removed.
            until("booth's programs have ended", self.network.is_idle, ANSWER_S_MAX)
        finally:
            self.network.unmake()

    def client(self, *arguments, ticket=(), at=HOLDER):
        line = [*self.network.enter(at), self.programs / "booth", *arguments, "-c", self.configuration, *ticket]
        return subprocess.run(line, capture_output=True, text=True, timeout=ANSWER_S_MAX)

    def wish(self, *arguments, ticket):
        done = self.client(*arguments, ticket=[ticket])
        if done.returncode != 0:
            raise RuntimeError(f"booth {arguments[0]} {ticket}: {(done.stdout + done.stderr)[-300:]}")

    def grant_one(self):
        """Seconds from the command until the CIB has it; then the ticket is free again."""
        began = time.monotonic()
        self.wish("grant", "-C", ticket=self.tickets[0])
        took = time.monotonic() - began
        self.wish("revoke", "-w", ticket=self.tickets[0])
        return took

    def grant_each(self, clients):
        began = time.monotonic()
        with ThreadPoolExecutor(clients) as pool:
            list(pool.map(lambda ticket: self.wish("grant", "-C", ticket=ticket), self.tickets))
        return time.monotonic() - began

    def idle(self, seconds):
        """Percent of a core that the holder takes, with the programs that it runs."""
        def processor_s():
            fields = Path(f"/proc/{self.daemons[HOLDER].pid}/stat").read_text().rsplit(")", 1)[1].split()
            # utime, stime, cutime and cstime of proc_pid_stat(5).
            return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")

        before = processor_s()
        time.sleep(seconds)
        used = processor_s() - before
        until("booth holds all", self.holds_all, ANSWER_S_MAX)
        return 100 * used / seconds

    def holds_all(self):
        states = tickets_in((self.ground / f"{HOLDER}.xml").read_text()) or {}
        return sum(granted for granted, _ in states.values()) == len(self.tickets)
