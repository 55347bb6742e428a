"""`--suite manual`: does what docs/pacemaker-by-hand.md and docs/install.md say, word for word, on machines with a real systemd, and sees what comes of it.

Two clusters of two nodes that `pcs` has made, with stonith; paris then follows the lines for `pcs`, and lyon those for `crm`. Commands go over ssh, those of the
page's `$` from a machine beside the others. What the ticket gates writes to the shared file, from which overlaps are judged.
"""

import json
import shutil
import subprocess
import threading
import time
from pathlib import Path

from lab import GUEST, ROOT
from lab.judge import checker
from lab.judge.history import Log, Tail, read_events, read_writes
from lab.rig import cluster
from lab.rig.machine import until
from lab.rig.network import Network, address
from lab.rig.pacemaker_node import PacemakerNode
from lab.rig.page import Page
from lab.rig.text import replaced
from lab.suites.manual.files import files_of

GUIDE = "docs/pacemaker-by-hand.md"
TICKET, RESOURCE = "db", "mydb"
SITES = {"paris": ("paris1", "paris2"), "lyon": ("lyon1", "lyon2")}
ARBITRATOR, DESK = "tiebreak", "desk"
PASSWORD = "lab"
COMMAND_S_MAX = 120
PROGRAMS = ("sitegate", "sitegated", "sitegate-fenced", "sitegate-deputy", "sitegate-runnable", "sitegate-arbitrator")


class SystemdNode(PacemakerNode):
    """A node whose init is systemd, and whose disk outlives a power cut."""

    def boot(self, disks, shared):
        disk = disks / self.name
        disk.mkdir(exist_ok=True)
        self.directory.mkdir(parents=True, exist_ok=True)
        with open(self.directory / "node.log", "ab") as log:
            self.outer = subprocess.Popen(
                [*self.network.enter(self.place), "unshare", "--mount", "--ipc", "--uts", "--pid", "--cgroup", "--fork", "--kill-child",
                 str(GUEST / "systemd_node.sh"), self.name, str(disk), str(shared)],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        until(f"{self.name} is up", self.is_up, COMMAND_S_MAX)

    def is_up(self):
        children = Path(f"/proc/{self.outer.pid}/task/{self.outer.pid}/children").read_text().split()
        self.init = int(children[0]) if children else None
        if not self.init or Path(f"/proc/{self.init}/comm").read_text() != "systemd\n":
            return False
        return self.run("systemctl", "is-active", "ssh").stdout == "active\n"

    def enter(self):
        return [*super().enter(), "--cgroup"]


class ManualLab:
    sites = SITES
    pages = ("docs/install.md", GUIDE)

    def __init__(self, options, ground, directory, say):
        self.options, self.say = options, say
        self.shared, self.disks = directory / "shared", ground / "disks"
        for path in (self.shared / "fence", self.shared / "ssh", self.shared / "desk/target/dist", self.disks):
            path.mkdir(parents=True)
        # Packages of unoptimised programs do not fit into `ground`.
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755,size=3g", "tmpfs", self.disks], check=True)
        self.writes = self.shared / "writes"
        self.writes.touch()
        self.log = Log(directory / "history.jsonl")
        self.tail = Tail(self.writes, checker.PAUSE_S)
        names = [*(name for nodes in self.sites.values() for name in nodes), ARBITRATOR, DESK]
        self.network = Network("lab", len(names))
        self.network.make()
        self.nodes = {name: SystemdNode(name, name.rstrip("12"), place, self.network, directory / "nodes")
                      for place, name in enumerate(names, 1)}
        self.pages = {page: Page(ROOT / page) for page in self.pages}

    # Machines.

    def lay_out(self):
        # The README calls each site's machine by the name of the site.
        aliases = {"paris1": "paris paris.example.net", "lyon1": "lyon lyon.example.net", ARBITRATOR: "tiebreak.example.net"}
        (self.shared / "hosts").write_text("127.0.0.1 localhost\n" + "".join(
            f"{address(node.place)} {name} {aliases.get(name, '')}\n" for name, node in self.nodes.items()))
        for file in ("writer.py", "ocf_writer.sh", "fence_lab.sh"):
            shutil.copy(GUEST / file, self.shared)
        ssh = self.shared / "ssh"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(ssh / "id_ed25519")], check=True)
        shutil.copy(ssh / "id_ed25519.pub", ssh / "authorized_keys")
        (ssh / "config").write_text("Host *\n  StrictHostKeyChecking accept-new\n  LogLevel ERROR\n")
        # Where the README was read: with the programs built.
        for program in PROGRAMS:
            subprocess.run(["strip", "-o", self.shared / "desk/target/dist" / program, self.options.programs / program], check=True)
        shutil.copytree(ROOT / "conf", self.shared / "desk/conf")
        for node in self.nodes.values():
            node.boot(self.disks, self.shared)
        threading.Thread(target=cluster.serve_fences, args=(self.shared, self.cut_power, self.boot_node), daemon=True).start()

    def cut_power(self, name):
        self.log("fenced", node=name)
        if self.nodes[name].init:
            self.nodes[name].power_off()

    def boot_node(self, name):
        self.nodes[name].boot(self.disks, self.shared)

    def make_clusters(self):
        """What the page takes for granted: two clusters that work, each with what the ticket is to gate."""
        for site, nodes in self.sites.items():
            for node in nodes:
                self.nodes[node].must("chpasswd", feed=f"hacluster:{PASSWORD}\n")
            first = self.nodes[nodes[0]]
            # Their pcsd may have only begun.
            until(f"{site}'s nodes know each other",
                  lambda: first.run("pcs", "host", "auth", *nodes, "-u", "hacluster", "-p", PASSWORD).returncode == 0, COMMAND_S_MAX)
            # Another part of it begins later.
            until(f"{site} is a cluster", lambda: first.run(
                "pcs", "cluster", "setup", site, *nodes, "--force", "--start", "--enable", "--wait=60", timeout=2 * COMMAND_S_MAX).returncode == 0, 3 * COMMAND_S_MAX)
            first.must("pcs", "stonith", "create", "fence", "fence_lab", f"pcmk_host_map={';'.join(f'{node}:{node}' for node in nodes)}")
            first.must("pcs", "resource", "create", RESOURCE, "ocf:lab:Writer", f"ticket={TICKET}", f"site={site}",
                       "writer=/srv/lab/writer.py", "writes=/srv/lab/writes",
                       # It would write at both sites by now.
                       "--disabled")

    # Following a page.

    def do(self, node, command):
        """At a shell of that machine, as root; at the desk, from which all others are reached, if there is none."""
        self.log("command", node=node or DESK, command=command)
        if node:
            # The page's names are those of paris.
            site = self.nodes[node].site
            line = ["ssh", f"root@{node}", command.replace("paris1", f"{site}1").replace("paris2", f"{site}2")]
        else:
            line = ["bash", "-ec", f"cd /srv/lab/desk; PATH=$PWD/target/dist:$PATH; {command}"]
        done = self.nodes[DESK].run("env", "HOME=/root", *line, timeout=COMMAND_S_MAX)
        said = done.stdout + done.stderr
        self.log("said", node=node or DESK, exit=done.returncode, said=said)
        if done.returncode != 0:
            raise RuntimeError(f"{node or DESK}: {command}: exit {done.returncode}: {said.strip()[-600:]}")
        return said

    def follow(self, page, has, *nodes):
        """Does what the block with this in it says: lines for root on each of `nodes`."""
        said = []
        for prompt, command in self.pages[page].commands(has):
            if prompt == "$":
                said += [self.do(None, command)] if not command.startswith("cargo ") else []
            else:
                said += [self.do(node, command) for node in nodes]
        return "\n".join(said)

    def write(self, node, path, text):
        self.do(node, f"cat >{path} <<'END'\n{text}\nEND")

    def set_up(self):
        readme, page = "docs/install.md", GUIDE
        (self.shared / "desk/formation.toml").write_text(files_of(ARBITRATOR, self.sites)["formation.toml"])
        self.follow(readme, "conf/systemd/{sitegated")
        self.follow(readme, "pki init")
        for name in (*self.sites, ARBITRATOR):
            node = self.sites.get(name, [name])[0]
            self.write(node, "/etc/sitegate/member.toml", files_of(name, self.sites)["member.toml"])
        self.say("docs/install.md is followed up to fenced.toml")
        self.follow(page, "pcs constraint ticket add", "paris1")
        self.follow(page, "crm configure rsc_ticket", "lyon1")
        for first, _ in self.sites.values():
            self.nodes[first].must("pcs", "resource", "enable", RESOURCE)
        for site, (first, _) in self.sites.items():
            self.write(first, "/etc/sitegate/fenced.toml", files_of(site, self.sites)["fenced.toml"])
            self.follow(page, "scp -rp /etc/sitegate", first)
            self.follow(page, "scp -rp /var/lib/sitegate", first)
        for site in self.sites:
            commands = self.pages[page].commands("ssh root@$node mkdir")
            self.do(None, replaced(commands[0][1], "paris", site, 2))
        for node in (node for nodes in self.sites.values() for node in nodes):
            self.follow(page, "enable --now sitegate-fenced sitegate-deputy", node)
        self.follow(page, "sitegate-arbitrator init", ARBITRATOR)
        self.follow(page, "pcs constraint location mydb rule", "paris1")
        self.follow(page, "crm configure location mydb-ready", "lyon1")
        self.say("docs/pacemaker-by-hand.md is followed up to the grant")

    def keep_logs(self):
        for node in filter(lambda node: node.init, self.nodes.values()):
            (node.directory / "journal").write_text(node.run("journalctl", "--no-pager", "-o", "short-precise").stdout)

    # What comes of it.

    def status(self, node):
        """As any node says it; empty while none does."""
        done = self.nodes[node].run("sitegate", "status", "--json")
        return json.loads(done.stdout) if done.returncode == 0 else {}

    def is_well(self, node):
        status = self.status(node)
        return bool(status) and status["standing"] == "voting" and not status["warnings"] and all(n["in_step"] for n in status["nodes"])

    def seat(self, site):
        """The node with sitegated."""
        seats = (n["name"] for n in self.status(self.sites[site][0]).get("nodes", []) if n["seat"])
        return next(seats, self.sites[site][0])

    def expect_well(self):
        for node in (node for nodes in self.sites.values() for node in nodes):
            until(f"{node} is well", lambda: self.is_well(node), COMMAND_S_MAX)

    def expect_at(self, site):
        since = time.monotonic()

        def is_written():
            self.tail.read_on()
            last = self.tail.last.get(TICKET)
            return last is not None and last.site == site and self.tail.is_steady(TICKET, since, 1)
        until(f"{RESOURCE} runs at {site}", is_written, COMMAND_S_MAX)
        return self.tail.last[TICKET].token

    def play(self):
        self.expect_well()
        page = GUIDE
        self.follow(page, "sitegate grant db", "paris1")
        token = self.expect_at("paris")
        self.say("granted")
        seat = self.seat("paris")
        self.nodes[seat].power_off()
        self.log("power cut", node=seat)
        other = next(node for node in self.sites["paris"] if node != seat)
        until(f"{other} has the seat", lambda: self.seat("paris") == other and self.is_well(other), COMMAND_S_MAX)
        self.expect_well()
        if self.expect_at("paris") != token:
            raise RuntimeError("the ticket was lost with one of two nodes")
        self.say("the seat has moved, and the dead node is back")
        self.follow(page, "touch /run/sitegate/not-active", seat, other)
        self.expect_at("lyon")
        self.say("failed over")
        self.follow(page, "rm /run/sitegate/not-active", other, seat)
        self.expect_well()
        self.follow(page, "sitegate move db --to paris", "paris1")
        self.expect_at("paris")
        self.expect_well()


def inside(options, ground, say, kind=ManualLab):
    lab = kind(options, ground, options.directory, say)
    why = []
    try:
        lab.lay_out()
        say("all machines are up")
        lab.make_clusters()
        say("both clusters are up")
        lab.set_up()
        lab.play()
    except (RuntimeError, TimeoutError, subprocess.SubprocessError) as error:
        why = [str(error)]
    lab.keep_logs()
    verdict = checker.judge(read_writes(lab.writes), read_events(options.directory / "history.jsonl"), [TICKET], COMMAND_S_MAX)
    verdict.update(ok=verdict["ok"] and not why, why=why + verdict["why"])
    return verdict


def run(options, directory, spawn, wait, say, guide=GUIDE):
    say(f"following {guide}, in {directory}")
    ended = wait([spawn(options, directory / "manual", 5, scenario=guide)])
    path = directory / "manual/verdict.json"
    verdict = json.loads(path.read_text()) if path.exists() else {"ok": False, "why": [ended or "no verdict"]}
    print(json.dumps(verdict) if options.json else "\n".join(
        [f"{'ok' if verdict['ok'] else 'NOT OK'}: {verdict.get('overlaps')} overlaps in {verdict.get('tenures')} tenures", *verdict["why"]]), flush=True)
    return 0 if verdict["ok"] else 1
