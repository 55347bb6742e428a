"""Tickets with nothing to run under them, beside those that write: `--beside N`.

Nobody writes where they are held. What counts is for what the fence daemons are armed, each on the clock of its machine: there
something could run. Two sites that are armed for one ticket at the same moment are an overlap.
"""

import threading
import time
from itertools import combinations

from lab.rig.leases import cohorts, leases

LOOK_EVERY_S = 0.25


class Idle:
    def __init__(self, lab, tickets):
        self.lab, self.tickets = lab, tickets
        self.sites = {name: lab.machines[name] for name in lab.sites}
        # As (ticket, token).
        self.tenures = set()
        self.ended = threading.Event()
        self.watcher = threading.Thread(target=self.watch, daemon=True)

    def start(self):
        if self.tickets:
            self.wish("grant", "idle-*", "--site", self.lab.sites[0])
            self.watcher.start()

    def end(self):
        if self.tickets:
            self.wish("revoke", "idle-*")
            self.ended.set()
            self.watcher.join()
            self.lab.log("idle", tickets=len(self.tickets), tenures=len(self.tenures))
            self.lab.say(f"{len(self.tickets)} tickets with nothing to run: {len(self.tenures)} tenures")
            left = [site for site in self.sites if self.armed(site)]
            if left:
                self.lab.hung(f"{' and '.join(left)} would run revoked tickets")

    def wish(self, *arguments):
        done, said = self.lab.formation.wish(self.lab.sites[0], *arguments)
        if not done:
            raise RuntimeError(f"{' '.join(arguments)}: {said[-300:]}")

    def armed(self, site):
        """{ticket: token}, of those that may run there now."""
        machine = self.sites[site]
        # Read first: if the machine boots meanwhile, an old lease must not seem to last.
        ahead_ns = int(machine.boot_ahead_s * 1e9)
        runtime = machine.directory / "fenced-run"
        try:
            # The other way round than they are written.
            shared = cohorts(runtime)
            found = [leases(file, shared) for file in (runtime / "leases.d").iterdir()]
        except FileNotFoundError:
            return {}
        now = time.clock_gettime_ns(time.CLOCK_BOOTTIME) + ahead_ns
        return {ticket: lease.token for some in found for ticket, lease in some.items()
                if ticket in self.tickets and lease.deadline_ns > now}

    def tokens(self):
        return {ticket: token for site in self.sites for ticket, token in self.armed(site).items()}

    def all_held(self):
        return len(self.tokens()) == len(self.tickets)

    def watch(self):
        while not self.ended.wait(LOOK_EVERY_S):
            self.look()

    def look(self):
        looks = {site: self.armed(site) for site in self.sites}
        self.tenures.update(tenure for look in looks.values() for tenure in look.items())
        for one, other in combinations(looks, 2):
            if both := looks[one].keys() & looks[other].keys():
                # What the first has still, under the same token, it had all the time.
                still = self.armed(one)
                for ticket in sorted(t for t in both if still.get(t) == looks[one][t]):
                    self.lab.hung(f"{ticket} may run at {one} and at {other}")
