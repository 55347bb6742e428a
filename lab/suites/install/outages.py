"""How long a command is down in common outages, with the timers that `create` writes."""

import contextlib
import itertools
import operator
import re
import time
from collections.abc import Iterator

from lab.judge.history import read_writes
from lab.rig.bare_hosts import SITES, InstallLab
from lab.rig.hosts import PATIENCE_S, Host
from lab.rig.machine import until
from lab.rig.network import Network

# What a busy machine explains.
NO_OUTAGE_S = 1.5
# `create` promises the takeover within the first. A command counts as started once it has run for the second.
FAILOVER_S, START_S = 17, 1
HEARTBEAT_S, JITTER_S = 0.5, 0.5
STATE = "/var/lib/sitegate"


def put_state_on_a_disk(lab: InstallLab) -> None:
    """Both daemons' state gets a file system that can be frozen."""
    table = f"/state.img /state ext4 loop\n/state/member {STATE} none bind\n/state/fenced {STATE}-fenced none bind\n"
    make = "mkdir -p /state /tmp/state/member /tmp/state/fenced && mkfs.ext4 -q -d /tmp/state /state.img 128M"
    lab.do("root@paris#", f"{make} && mkdir -p {STATE} {STATE}-fenced && printf '{table}' >/etc/fstab && mount -a")


class Outages:
    def __init__(self, lab: InstallLab) -> None:
        self.lab = lab
        self.paris, self.lyon = (lab.hosts[site] for site in SITES)

    def play(self) -> None:
        self.drills()
        self.lone_holder()
        self.service_dies()
        self.links_fail()
        self.power_fails()

    @contextlib.contextmanager
    def within(self, what: str, target_s: float, site: str) -> Iterator[None]:
        """Afterwards db runs at `site`, and its longest pause has met the target."""
        began = time.monotonic()
        yield
        self.lab.expect_at(site)
        times = [write.at for write in read_writes(self.lab.writes)]
        down_s = max(later - earlier for earlier, later in itertools.pairwise(times) if later > began)
        self.lab.say(f"  {what}: down for {down_s:.1f} s; target: {target_s:g} s")
        if down_s > target_s:
            raise RuntimeError(f"{what}: down for {down_s:.1f} s, and not {target_s:g} s at most")

    def mend(self) -> None:
        """Everything is up, and paris holds db."""
        self.lab.on_each([host for host in self.lab.hosts.values() if not host.is_running()], Host.boot)
        self.lab.expect_healthy()
        self.lab.move("paris", "db")
        until("db can fail over", lambda: self.paris.ticket("db")["takeover"] == "timed", PATIENCE_S)
        self.lab.expect_at("paris")

    def lone_holder(self) -> None:
        self.lyon.end()
        until("paris runs alone", lambda: self.paris.ticket("db")["forecast"].get("running_alone"), PATIENCE_S)
        with self.within("lyon is down; the state disk of paris hangs", NO_OUTAGE_S, "paris"):
            lease_s = self.paris.ticket("db")["expire_ms"] / 1000
            self.paris.run("sh", "-c", f"fsfreeze --freeze /state && sleep {lease_s + 10}; fsfreeze --unfreeze /state")
        with self.within("lyon is down; the arbitrator reboots", NO_OUTAGE_S, "paris"):
            self.lab.tiebreak.end()
            self.lab.tiebreak.boot()
            until("the arbitrator votes", lambda: self.lab.tiebreak.status().get("standing") == "voting", PATIENCE_S)
        self.mend()

    def service_dies(self) -> None:
        with self.within("the service dies", 7, "lyon"):
            self.paris.run("pkill", "--full", "[w]riter.py")
        self.lyon.run("sitegate", "resume", "db")
        self.mend()

    def links_fail(self) -> None:
        """For longer than a failover takes. The holder has the newest data, and nothing counts against it."""
        with self.within("all links fail for 35 s", 35, "paris"):
            members = (self.paris, self.lyon, self.lab.tiebreak)
            self.lab.network.drop("all", [f"tcp dport 9929 {rule}" for host in members for rule in Network.cut_in(host.place)])
            time.sleep(35)
            self.lab.network.heal("all")
        if takeovers := self.paris.ticket("db")["takeovers"]:
            raise RuntimeError(f"an outage of the network has counted as {takeovers} takeovers")
        self.mend()

    def await_heartbeat(self) -> None:
        """Returns just after a heartbeat of paris, when a failover takes longest."""
        remaining = itertools.pairwise(self.lyon.ticket("db")["guard_remaining_ms"] for _ in itertools.count())
        until("a heartbeat extends the lease", lambda: operator.lt(*next(remaining)), PATIENCE_S)

    def drills(self) -> None:
        """They come first, because a drill is refused for a while after a crash."""
        self.mend()
        with self.within("a drill", 11, "paris"):
            said = self.paris.out("sitegate", "drill", "db", "--yes", "--within", f"{FAILOVER_S + START_S}s")
            self.lab.say(said)
        self.mend()
        with self.within("the successor dies in a drill", 11, "paris"):
            self.paris.run("systemd-run", "sitegate", "drill", "db", "--yes")
            until("paris fences", lambda: self.paris.ticket("db")["local"]["state"] == "stopped", PATIENCE_S)
            self.lyon.end()
        self.mend()
        with self.within("the holder dies", FAILOVER_S, "lyon"):
            self.await_heartbeat()
            since = time.monotonic()
            self.paris.end()
            until("the start ends", lambda: (db := self.lyon.ticket("db"))["holder"] == "lyon" and db["service"] == "running", PATIENCE_S)
            real_s = time.monotonic() - since
        self.lab.say(f"  its start had ended after {real_s:.1f} s")
        drilled_s = float(re.findall(r"recovered in ([\d.]+) s", said)[0])
        # The drill has begun at any time between two heartbeats.
        if not real_s - HEARTBEAT_S - JITTER_S <= drilled_s <= real_s + JITTER_S:
            raise RuntimeError(f"the drill has measured {drilled_s} s, and the failover took {real_s:.1f} s")
        self.mend()

    def power_fails(self) -> None:
        with self.within("both sites lose power; lyon boots after 20 s", 55, "lyon"):
            self.lab.on_each([self.paris, self.lyon], Host.end)
            time.sleep(20)
            self.lyon.boot()
