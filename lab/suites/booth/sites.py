"""Two sites that are real Pacemaker clusters of one node, and an arbitrator, looked after by Debian's booth, or by sitegate under booth's names.

What stands in booth.conf, in the clusters, and on the command lines is the same for both; what a ticket gates writes to the shared file.
"""

import os
import re
import shutil
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from lab import GUEST, ROOT
from lab.judge.checker import PAUSE_S
from lab.judge.history import Log, Tail, writers_of
from lab.rig.machine import until
from lab.rig.network import Network, address, mac, run as must
from lab.rig.pacemaker_node import PacemakerNode
from lab.rig.text import replaced

TICKET, RESOURCE, DAEMON = "db", "r_db", "booth"
SITES, ARBITRATOR = ("paris", "lyon"), "tiebreak"
PLACES = {name: place for place, name in enumerate((*SITES, ARBITRATOR), 1)}
# booth's own check cannot be had with today's Pacemaker; this one tells sitegate's what booth tells it.
RUNNABLE = "/usr/sbin/runnable"
CONF, AGENT = "/etc/booth/booth.conf", "/usr/lib/ocf/resource.d/pacemaker/booth-site"
# In seconds, as booth's own tests have them; but there nobody waits for a lost site. What sitegate makes of them with this time to stop is the same.
EXPIRE_S, ACQUIRE_AFTER_S, TIMEOUT_S, RETRIES, STOP_WITHIN_S = 10, 12, 1, 3, 5
FAILOVER_S = EXPIRE_S + ACQUIRE_AFTER_S + 3 * max(2, TIMEOUT_S)
# How long booth's tests wait until all know of a change; and Pacemaker, until it has acted on it.
KNOWN_S, ACTED_S, COMMAND_S_MAX = max(4, 2 * TIMEOUT_S), 10, 60
# Where they are, beside the directories of the runs.
BUILT = "packages"
CLUSTER = """property stonith-enabled=false no-quorum-policy=stop
primitive {resource} ocf:lab:Writer params ticket={ticket} site={site} writer={writer} writes={writes} op monitor interval=5s op stop timeout=60s
primitive {daemon} ocf:pacemaker:booth-site params config={conf} op monitor interval=5s op start timeout=60s op stop timeout=20s
rsc_ticket {resource}-with-ticket {ticket}: {resource} loss-policy=stop
"""
# What the network is like, all the while.
FAULTS = {
    "none": lambda _: None,
    "loss-at-one": lambda network: network.drop("all the while", [f"ether {way} {mac(PLACES['paris'])} numgen random mod 100 < 30 drop" for way in ("saddr", "daddr")]),
    "loss": lambda network: network.drop("all the while", network.loss(30)),
    "delay": lambda network: network.delay(PLACES["paris"], 100, 0, 1),
    "duplicates": lambda network: network.delay(PLACES["paris"], 0, 0, 1, doubled=30),
    "reordering": lambda network: network.delay(PLACES["paris"], 0, 100, 1),
}


class Booth:
    """Unpacked by get_booth.sh."""

    processes = ()

    def __init__(self, lab):
        self.lab, self.at = lab, lab.options.booth.resolve()

    def lay_out(self):
        """On all hosts alike."""

    def install(self, node):
        for name in ("booth", "boothd", "geostore"):
            node.write(f"/usr/sbin/{name}", f'#!/bin/sh\nexec {self.at}/{name} "$@"\n', "755")
        node.must("ln", "-sfn", self.at / "root/usr/share/booth", "/usr/share/booth")
        node.must("cp", self.at / "root" / AGENT[1:], AGENT)
        node.must("install", "-d", "-o", "hacluster", "-g", "haclient", "/run/booth")

    def started(self, node):
        """Its daemon is on its way."""

    def votes(self, _node):
        return True


class Sitegate:
    """As docs/from-booth.md says, but that the lab has the power cut in place of a restart."""

    processes = ("sitegated", "sitegate-arbitrator")

    def __init__(self, lab):
        self.lab, self.at, self.members = lab, lab.options.programs.resolve(), lab.ground / "members"

    def lay_out(self):
        pki, program = self.lab.ground / "pki", str(self.at / "sitegate")
        names = [f"--name={address(place)}={name}" for name, place in PLACES.items()]
        must([program, "import", "booth", str(self.lab.ground / "booth.conf"), *names, "--out", str(self.members), "--stop-within", f"{STOP_WITHIN_S}s"])
        must([program, "pki", "init", "--formation", str(self.members / "paris/formation.toml"), "--out", str(pki)])
        for name in PLACES:
            shutil.copytree(pki / name, self.members / name / "pki")
        for site in SITES:
            self.change_plan(site)

    def change_plan(self, site):
        plan = self.members / site / "fenced.toml"
        plans = plan.read_text().count("\n[resource.")
        text = replaced(plan.read_text(), '{ driver = "reboot" }', f'{{ driver = "command", command = ["{GUEST}/last_resort.sh", "{self.members / site}"], within = "1s" }}', plans)
        text = replaced(text, "fence = [", "last-level-may-fail = true\nfence = [", plans)
        # There is no systemd here.
        plan.write_text(f'containment = "tree"\n{text}')

    def put_programs(self, node):
        for name in ("booth", "boothd", "geostore"):
            node.must("ln", "-sf", self.at / "sitegate", f"/usr/sbin/{name}")
        for name in ("sitegate", "sitegate-runnable", "sitegate-fenced"):
            node.must("ln", "-sf", self.at / name, f"/usr/sbin/{name}")
        node.must("cp", ROOT / "conf/booth/booth-site", AGENT)
        node.must("install", "-D", "-t", "/usr/lib/ocf/resource.d/booth", *(ROOT / "conf/booth" / name for name in ("geostore", "sharedrsc")))
        node.must("install", "-D", "-t", "/usr/lib/ocf/lib/booth", ROOT / "conf/booth/geo_attr.sh")

    def install(self, node):
        self.put_programs(node)
        # Nobody reads the system's log here.
        node.write("/usr/bin/logger", f"#!/bin/sh\nexec cat >>{self.lab.directory}/{node.name}.log\n", "755")
        directory = self.members / node.name
        (directory / "state").mkdir(exist_ok=True)
        node.must("ln", "-sfn", directory, "/etc/sitegate")
        node.must("ln", "-sfn", directory / "state", "/var/lib/sitegate")
        self.make_member(node)

    def make_member(self, node):
        if not any((self.members / node.name / "state").iterdir()):
            node.must(self.at / ("sitegate-arbitrator" if node.name == ARBITRATOR else "sitegate"), "init")
        self.start_fence_daemon(node)

    def start_fence_daemon(self, node):
        if node.name in SITES:
            node.order("sitegate-fenced", ["/usr/sbin/sitegate-fenced"])

    def started(self, node):
        pass

    def votes(self, node):
        return '"voting"' in node.run("sitegate", "status", "--json").stdout


class ByAuthfile(Sitegate):
    """The packages, and nothing but booth's files, with leave to make do with them."""

    def __init__(self, lab):
        super().__init__(lab)
        self.packages = [next(lab.directory.parent.glob(f"{BUILT}/{name}_*.deb")) for name in ("sitegate", "sitegate-booth", "booth")]

    def put_programs(self, node):
        node.must("dpkg", "--force-unsafe-io", "--install", *self.packages)
        node.must("rmdir", "/etc/sitegate")

    def lay_out(self):
        for name in PLACES:
            (self.members / name).mkdir(parents=True)
            (self.members / name / "booth.toml").write_text(f'authfile-is-enough = true\nstop-within = "{STOP_WITHIN_S}s"\n')

    def make_member(self, node):
        """That is up to `boothd`."""

    def started(self, node):
        # The formation's file comes last.
        until(f"{node.name} is set up", (self.members / node.name / "formation.toml").exists, COMMAND_S_MAX)
        if node.name in SITES:
            self.change_plan(node.name)
        self.start_fence_daemon(node)


SYSTEMS = {"booth": Booth, "sitegate": Sitegate, "by-authfile": ByAuthfile}


class BoothSites:
    def __init__(self, options, ground, directory, more):
        self.options, self.ground, self.directory = options, ground, directory
        self.writes = directory / "writes"
        self.writes.touch()
        self.log = Log(directory / "history.jsonl")
        self.tail = Tail(self.writes, PAUSE_S)
        # What `booth list` said last at each.
        self.said = {}
        self.system = SYSTEMS[options.sut](self)
        self.network = Network("lab", len(PLACES))
        self.network.make()
        self.nodes = {name: PacemakerNode(name, name, place, self.network, directory / "nodes") for name, place in PLACES.items()}
        (ground / "booth.conf").write_text("".join(f"{'site' if name in SITES else 'arbitrator'} = {address(place)}\n" for name, place in PLACES.items()) + (
            f'authfile = /etc/booth/authkey\nticket = "{TICKET}"\n  expire = {EXPIRE_S}\n  acquire-after = {ACQUIRE_AFTER_S}\n  timeout = {TIMEOUT_S}\n'
            f"  retries = {RETRIES}\n" + "".join(f"  {line}\n" for line in more)))

    def bring_up(self):
        key = self.ground / "authkey"
        key.write_text("lab-shared-secret-0123456789\n")
        key.chmod(0o400)
        shutil.chown(key, "hacluster")
        self.system.lay_out()
        for name in PLACES:
            self.boot(name)
        for name in PLACES:
            self.join(name)
        until("all daemons have started", lambda: all(map(self.is_started, PLACES)), COMMAND_S_MAX)
        threading.Thread(target=self.cut_power, daemon=True).start()

    def restore(self):
        """As after `bring_up`: all daemons run, and nobody holds the ticket."""
        self.log("restoring")
        for name in (name for name in PLACES if not self.nodes[name].init):
            # The last level of its plan, which a real host comes back from.
            self.boot(name)
            self.join(name)
        self.start(*[name for name in PLACES if not self.is_started(name)])
        until("all daemons have started", lambda: all(map(self.is_started, PLACES)), COMMAND_S_MAX)
        if any(self.leader(name) != "none" for name in PLACES):
            self.do("paris", "booth", "revoke", "-w", TICKET)
        self.expect_nothing_runs()
        # No scenario is timed here. Under packet loss, the news can need a new connection and two more heartbeats.
        self.expect_known(None, COMMAND_S_MAX)

    def boot(self, name):
        node = self.nodes[name]
        node.boot([node] if name in SITES else [])

    def join(self, name):
        """Once its node has booted."""
        node = self.nodes[name]
        node.up()
        node.must("mkdir", "-p", "/etc/booth", os.path.dirname(AGENT))
        node.must("cp", "--preserve", self.ground / "authkey", self.ground / "booth.conf", "/etc/booth")
        self.system.install(node)
        if name in SITES:
            self.configure_cluster(node)
        else:
            self.start(name)
        self.system.started(node)

    def configure_cluster(self, node):
        node.must("touch", f"/run/writers/{RESOURCE}.by-time")
        node.write(RUNNABLE, f'#!/bin/sh\nSITEGATE_TICKET=$BOOTH_TICKET exec {self.options.programs.resolve()}/sitegate-runnable "$@"\n', "755")
        node.must("crm", "configure", "load", "update", "-", feed=CLUSTER.format(
            resource=RESOURCE, ticket=TICKET, site=node.name, writer=GUEST / "writer.py", writes=self.writes, daemon=DAEMON, conf=CONF))

    def cut_power(self):
        """For `last_resort.sh`."""
        while True:
            for site in SITES:
                asked = self.ground / "members" / site / "last-resort"
                if asked.exists():
                    self.log("last resort", site=site)
                    asked.unlink()
                    self.nodes[site].power_off()
            time.sleep(0.02)

    # Its daemon.

    def start(self, *names):
        """All at once; at a site the cluster does it."""
        self.each(lambda name: self.do(name, *(("crm", "-w", "resource", "start", DAEMON) if name in SITES else ("boothd", "daemon", "-c", "booth"))), names)

    def stop(self, *names):
        self.each(self.stop_one, names)

    @staticmethod
    def each(act, names):
        with ThreadPoolExecutor() as threads:
            list(threads.map(act, names))

    def stop_one(self, name):
        if name in SITES:
            self.do(name, "crm", "-w", "resource", "stop", DAEMON)
            return
        pid = self.pid(name)
        self.do(name, "kill", pid)
        until(f"boothd of {name} ends", lambda: self.nodes[name].run("kill", "-0", pid).returncode != 0, COMMAND_S_MAX)

    def is_started(self, name):
        node = self.nodes[name]
        return "booth_state=started" in node.run("booth", "status").stdout and self.system.votes(node)

    def pid(self, name):
        return re.search(r"booth_lockpid=(\d+)", self.do(name, "booth", "status"))[1]

    def signal(self, name, number):
        """To the daemon that Pacemaker knows, and what runs below it. The cluster leaves it alone from now on."""
        node = self.nodes[name]
        if number != signal.SIGCONT:
            self.do(name, "crm", "-w", "resource", "unmanage", DAEMON)
            self.hurt = self.pid(name)
        for program in self.system.processes:
            node.signal_all(program, number)
        self.do(name, "kill", f"-{int(number)}", self.hurt)

    # People.

    def do(self, name, *line, feed=None):
        self.log("command", at_=name, line=[str(word) for word in line])
        done = self.nodes[name].run(*line, feed=feed, timeout=COMMAND_S_MAX)
        self.log("said", at_=name, exit=done.returncode, said=done.stdout + done.stderr)
        if done.returncode != 0:
            raise RuntimeError(f"{name}: {' '.join(map(str, line))}: exit {done.returncode}: {(done.stdout + done.stderr).strip()[-300:]}")
        return done.stdout + done.stderr

    def grant(self, site, *options, through=None):
        """By a command that must not succeed before it holds."""
        began = self.log("granting")
        self.do(through or site, "booth", "grant", *(options or ["-w"]), "-s", address(PLACES[site]), TICKET)
        self.expect_at(site, ACTED_S)
        self.log("moved", ticket=TICKET, to=site, began=began, done=True)
        self.expect_known(site)

    # What comes of it.

    def leader(self, name):
        done = self.nodes[name].run("booth", "list", timeout=COMMAND_S_MAX)
        said = (done.stdout + done.stderr).strip()
        if said != self.said.get(name):
            self.log("booth list", at_=name, said=said)
            self.said[name] = said
        found = re.search(rf"ticket: {TICKET}, leader: ([^,\s]+)", said)
        # A daemon that knows nothing yet says NONE.
        return found and found[1].lower()

    def expect_known(self, site, within_s=KNOWN_S, by=PLACES):
        leader = address(PLACES[site]) if site else "none"
        until(f"`booth list` says `leader: {leader}` at {', '.join(by)}", lambda: {self.leader(name) for name in by} == {leader}, within_s)

    def last(self):
        self.tail.read_on()
        return self.tail.last.get(TICKET)

    def expect_at(self, site, within_s):
        """Without a site: at either."""
        since = time.monotonic()

        def is_written():
            last = self.last()
            return last is not None and site in (None, last.site) and self.tail.is_steady(TICKET, since, 2 * PAUSE_S)
        until(f"{RESOURCE} runs at {site or 'a site'}", is_written, within_s)

    def expect_nothing_runs(self, within_s=ACTED_S):
        until(f"{RESOURCE} runs nowhere", lambda: not writers_of(str(self.writes)), within_s)

    def hold(self, seconds):
        """What runs must run on, without a restart."""
        before = self.last()
        time.sleep(seconds)
        after = self.last()
        if (before.site, before.token) != (after.site, after.token):
            raise RuntimeError(f"{RESOURCE} was lost")
        self.expect_at(before.site, ACTED_S)
