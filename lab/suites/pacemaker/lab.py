"""Two sites that are real Pacemaker clusters, paris of two nodes and lyon of one or two, and one arbitrator or two, with what the scenarios of pacemaker_scenarios.py need."""

import json
import os
import shutil
import signal
import subprocess
import threading
import time
from types import SimpleNamespace

from lab import GUEST
from lab.judge import checker
from lab.judge.history import Log, Tail, read_events, read_writes, writers_of
from lab.rig import cib, cluster, scene
from lab.rig.machine import until
from lab.rig.network import Network, address, run as must
from lab.rig.pacemaker_node import PacemakerNode
from lab.rig.times import ms

TICKET, RESOURCE = "db", "r_db"
# It switches the active role off on a node.
NOT_ACTIVE = "/run/sitegate/not-active"
# Never granted by sitegate.
SPARE = "spare"
SITES = {"paris": ("paris1", "paris2"), "lyon": ("lyon1", "lyon2")}
ARBITRATORS = ("tiebreak", "referee")
# In the network. The last ones are for members that are added later.
PLACES = 7
LEVEL_S = 6.0
# As in docs/pacemaker-by-hand.md. With a thousand tickets, Pacemaker needs about a second for each transition and each query.
LEVEL_MANY_S = 20.0
# The cluster that Debian's package has made.
POSTGRESQL = """<primitive id="r_pg" class="ocf" provider="heartbeat" type="pgsql"><instance_attributes id="g">
<nvpair id="g-1" name="pgctl" value="/usr/lib/postgresql/15/bin/pg_ctl"/><nvpair id="g-2" name="pgdata" value="/var/lib/postgresql/15/main"/>
<nvpair id="g-3" name="config" value="/etc/postgresql/15/main/postgresql.conf"/><nvpair id="g-4" name="socketdir" value="/run/postgresql"/></instance_attributes>
<operations><op id="g-s" name="stop" interval="0" timeout="5s"/><op id="g-m" name="monitor" interval="5s"/></operations></primitive>"""
COMMAND_S_MAX = 60
STEADY_S = 0.3


class PacemakerLab:
    def __init__(self, options, ground, directory, say):
        self.options, self.ground, self.directory, self.say = options, ground, directory, say
        self.writes = directory / "writes"
        self.writes.touch()
        self.log = Log(directory / "history.jsonl")
        self.network = Network("lab", PLACES)
        self.network.make()
        places = iter(range(1, 7))
        self.clusters = {site: [PacemakerNode(name, site, next(places), self.network, directory / "nodes") for name in names[:None if site == "paris" or options.both else 1]]
                         for site, names in SITES.items()}
        self.arbitrators = dict(zip(ARBITRATORS[:options.arbitrators], places))
        self.tail = Tail(self.writes, checker.PAUSE_S)
        # With nothing to run under them.
        self.idle = [f"idle-{number}" for number in range(options.beside)]
        self.level_s = LEVEL_MANY_S if options.beside else LEVEL_S
        self.times, self.bound_s = options.times, options.times.failover_s(2) + self.level_s
        threading.Thread(target=self.cut_power, daemon=True).start()
        threading.Thread(target=cluster.serve_fences, args=(ground, self.fence_node), daemon=True).start()

    def program(self, name):
        return str(self.options.programs / name)

    def seat(self, site):
        """The node with sitegated; the first one while there is none."""
        nodes = [node for node in self.clusters[site] if node.init]
        if not nodes:
            raise RuntimeError(f"no node of {site} has power: look for 'last resort' in history.jsonl")
        return next((node for node in nodes if node.has("sitegated")), nodes[0])

    def other(self, site):
        seat = self.seat(site)
        return next(node for node in self.clusters[site] if node is not seat)

    def boot_node(self, site, node, absent=0):
        """So many nodes of its cluster are not there, and never were."""
        node.boot([*self.clusters[site], *(SimpleNamespace(name=f"absent{number}", place=200 + number) for number in range(absent))])
        until(f"{node.name} is up", node.is_up, COMMAND_S_MAX)
        node.must("ln", "-sfn", self.ground / node.name, "/etc/sitegate")
        node.up()

    def is_cluster(self, site):
        return len(self.clusters[site]) > 1

    def nodes(self):
        return [node for nodes in self.clusters.values() for node in nodes]

    # Laying out.

    def bring_up(self):
        for nodes in self.clusters.values():
            for node in nodes:
                node.boot(nodes)
        (self.ground / "formation.toml").write_text(self.formation_toml())
        must([self.program("sitegate"), "pki", "init", "--formation", str(self.ground / "formation.toml"),
              "--out", str(self.ground / "pki")])
        for node in self.nodes():
            node.up()
        self.say(self.seat("paris").must("pacemakerd", "--version").splitlines()[0])
        for site in SITES:
            self.configure_cluster(site)
            self.start_site(site)
        for name in self.arbitrators:
            self.start_arbitrator(name)
        until("all members vote", lambda: all(map(self.is_well, SITES)), COMMAND_S_MAX)
        self.wish("paris", "grant", TICKET, "--site", "paris")
        self.expect_at("paris")
        tested = self.seat("paris").run(
            self.program("sitegate"), "fence", "test", TICKET)
        if tested.returncode != 0 or f"{RESOURCE} is {'Promoted' if self.options.promotable else 'Started'} on paris" not in tested.stdout:
            raise RuntimeError(f"fence test: {(tested.stdout + tested.stderr).strip()}")
        self.log("running", tested=tested.stdout)

    def formation_toml(self):
        text = f'formation = "lab"\nheartbeat = "{ms(self.times.heartbeat_s)}"\nrtt-max = "100ms"\n'
        places = {site: [node.place for node in nodes] for site, nodes in self.clusters.items()} | {name: [place] for name, place in self.arbitrators.items()}
        for number, (name, at) in enumerate(places.items(), 1):
            role = "site" if name in SITES else "arbitrator"
            text += f'\n[[member]]\nid = {number}\nname = "{name}"\nrole = "{role}"\naddress = {json.dumps([address(place) for place in at])}\n'
        return text + (f'\n[ticket-defaults]\nexpire = "{ms(self.times.expire_s)}"\nacquire-after = "{ms(self.times.acquire_after_s)}"\n'
                       f'takeover-limit = 1000000\n\n[ticket.{TICKET}]\norder = ["paris", "lyon"]\n\n[ticket.{SPARE}]\n'
                       + "".join(f"\n[ticket.{ticket}]\n" for ticket in self.idle))

    def member_directory(self, name, runtime, place=None, formation=None):
        """For what runs at `place`, if that is not the member's own."""
        directory = self.ground / (place or name)
        directory.mkdir(parents=True)
        (directory / "formation.toml").write_text(formation or self.formation_toml())
        fence = 'fence-socket = "/run/sitegate-fenced/fenced.sock"\n' if name in self.clusters else ""
        (directory / "member.toml").write_text(
            f'name = "{name}"\nstate-dir = "state"\nruntime-dir = "{runtime}"\nsocket = "{runtime}/member.sock"\n{fence}'
            f'\n[tls]\nca = "../pki/{name}/ca.pem"\ncert = "../pki/{name}/{name}.pem"\nkey = "../pki/{name}/{name}.key"\n'
            + (f'\n[ticket.{TICKET}]\nbefore-acquire = {{ command = ["{self.program("sitegate-runnable")}", "{RESOURCE}"] }}\n'
               if name in self.clusters else ""))
        return directory

    def start_site(self, site, formation=None):
        """All nodes have the identity that `init` has made on the first, and each its own store from then on."""
        first = None
        for node in self.clusters[site]:
            directory = self.member_directory(site, "/run/sitegate", node.name, formation)
            (directory / "fenced.toml").write_text(self.fenced_toml(site))
            if first:
                shutil.copytree(first / "state", directory / "state")
            else:
                first = directory
                node.must(self.program("sitegate"), "init", "--config", directory)
            node.must("ln", "-sfn", directory, "/etc/sitegate")
            node.order("sitegate-fenced", [self.program("sitegate-fenced"), "--config", directory / "fenced.toml"])
            if self.is_cluster(site):
                for_unit = [f"PATH=/run/for-deputy:{os.environ['PATH']}", f"LAB_SITEGATED={self.program('sitegated')}",
                            f"LAB_SITEGATED_LOG={node.directory.parent / node.name}.sitegated.log"]
                node.order("sitegate-deputy", ["env", *for_unit, self.program("sitegate-deputy"), "--config", directory])
            else:
                node.order("sitegated", [self.program("sitegated"), "--config", directory])

    def fenced_toml(self, site):
        """The same on all nodes."""
        nodes = [node.name for node in self.clusters[site]]
        last = json.dumps([str(GUEST / "last_resort.sh"), str(self.ground / nodes[0])])
        text = (f'site = "{site}"\nstate-dir = "fenced-state"\nkill-within = "200ms"\ncontainment = "tree"\n'
                f'concurrency = {len(self.idle) + 2}\n')
        if len(nodes) > 1:
            text += f'\n[pacemaker]\nnodes = {json.dumps(nodes)}\nchoose-active = true\n'
        ticket, level = f"ticket-{TICKET}", f'driver = "pacemaker", within = "{self.level_s:.0f}s", ticket = '
        text += (f'\n[resource.{TICKET}]\nlast-level-may-fail = true\n'
                 f'start = {{ pacemaker = "{ticket}", within = "20s" }}\nstop = {{ pacemaker = "{ticket}", within = "20s" }}\n'
                 f'fence = [\n  {{ {level}"{ticket}" }},\n  {{ driver = "command", command = {last}, within = "1s" }},\n]\n')
        for name in (SPARE, *self.idle):
            ticket = f"ticket-{SPARE}" if name == SPARE else name
            by = f'pacemaker = "{ticket}", within = "20s"'
            text += (f'\n[resource.{name}]\nlast-level-may-fail = true\nstart = {{ {by} }}\nstop = {{ {by} }}\n'
                     f'fence = [{{ {level}"{ticket}", allow-empty = true }}]\n')
        return text

    def start_arbitrator(self, name, formation=None):
        directory = self.member_directory(name, "run", formation=formation)
        enter, program = self.network.enter(self.arbitrators[name]), self.program("sitegate-arbitrator")
        must([*enter, program, "init", "--config", str(directory)])
        with open(self.directory / f"{name}.log", "wb") as log:
            subprocess.Popen([*enter, program, "--config", str(directory)], stdout=log, stderr=log)

    def configure_cluster(self, site):
        """Without stonith, unless a scenario [has it](use_stonith)."""
        parameters = {"ticket": f"ticket-{TICKET}", "site": site, "writer": GUEST / "writer.py", "writes": self.writes}
        parameters |= {"database": "database"} if self.options.postgresql else {}
        pairs = "".join(f'<nvpair id="p-{name}" name="{name}" value="{value}"/>' for name, value in parameters.items())
        seat = self.seat(site)
        for name, value in {"stonith-enabled": "false", "no-quorum-policy": "stop", "dc-deadtime": "5s"}.items():
            seat.must("crm_attribute", "--type", "crm_config", "--name", name, "--update", value)
        begin, end, rsc, policy = "", "", f'rsc="{RESOURCE}"', "stop"
        if self.options.promotable:
            begin = ('<clone id="c_db"><meta_attributes id="c-d"><nvpair id="c-d-p" name="promotable" value="true"/></meta_attributes>')
            end, rsc, policy = "</clone>", 'rsc="c_db" rsc-role="Promoted"', "demote"
        if self.options.postgresql:
            begin, end, rsc = f'<group id="g_db">{POSTGRESQL}', "</group>", 'rsc="g_db"'
        # In one write, or Pacemaker might start it before it is gated.
        seat.must("cibadmin", "--modify", "--allow-create", "--scope", "configuration", "--xml-text", (
            f'<configuration><resources>{begin}<primitive id="{RESOURCE}" class="ocf" provider="lab" type="Writer">'
            f'<instance_attributes id="p">{pairs}</instance_attributes><operations>'
            '<op id="o-stop" name="stop" interval="0" timeout="4s"/><op id="o-demote" name="demote" interval="0" timeout="4s"/>'
            '<op id="o-monitor" name="monitor" interval="2s"/><op id="o-promoted" name="monitor" interval="3s" role="Promoted"/>'
            f"</operations></primitive>{end}</resources>"
            f'<constraints><rsc_ticket id="c" {rsc} ticket="ticket-{TICKET}" loss-policy="{policy}"/>{self.ready_rule(site)}</constraints></configuration>'))

    def ready_rule(self, site):
        """What the ticket gates starts only on nodes that keep the deadlines."""
        what = "c_db" if self.options.promotable else "g_db" if self.options.postgresql else RESOURCE
        return cib.when_ready(what) if self.is_cluster(site) else ""

    def use_stonith(self, site, on=True):
        """Nodes of the site can have each other's power cut. They do not do so at the same time."""
        seat, nodes = self.seat(site), [node.name for node in self.clusters[site]]
        parameters = {"directory": self.ground / "fence", "pcmk_host_list": " ".join(nodes), "pcmk_delay_base": f"{nodes[0]}:0s;{nodes[1]}:3s"}
        seat.must("cibadmin", "--modify", "--allow-create", "--scope", "resources", "--xml-text", f'<resources>{cib.fence_device("r_fence", parameters)}</resources>')
        seat.must("crm_attribute", "--type", "crm_config", "--name", "stonith-enabled", "--update", str(on).lower())
        if on:
            until("nodes can be fenced", lambda: "r_fence\t(stonith:fence_lab):\t Started" in seat.must("crm_mon", "-1"), COMMAND_S_MAX)

    # Looking, and wishing.

    def ask(self, site, *arguments):
        return self.seat(site).run(self.program("sitegate"), *arguments, "--socket", "/run/sitegate/member.sock",
                                   timeout=COMMAND_S_MAX)

    def is_well(self, site):
        answer = self.ask(site, "status", "--json")
        if answer.returncode != 0:
            return False
        status = json.loads(answer.stdout)
        return status["standing"] == "voting" and status["fence"] == "up"

    def wish(self, through, verb, *arguments):
        """A command that has to be done, once all can be reached again."""
        until(f"{verb} {' '.join(arguments)}", lambda: self.try_to(through, verb, *arguments), COMMAND_S_MAX)

    def try_to(self, through, verb, *arguments, within_s=COMMAND_S_MAX - 5):
        to = next((site for site in self.clusters if site in arguments), "paris")
        began = self.log(verb, arguments=arguments)
        answer = self.ask(through, verb, *arguments, "--timeout", f"{within_s}s")
        self.log("moved", ticket=f"ticket-{TICKET}", to=to, began=began, done=answer.returncode == 0)
        if answer.returncode != 0:
            self.log("refused", verb=verb, arguments=arguments, said=(answer.stdout + answer.stderr).strip()[-400:])
        return answer.returncode == 0

    def judged(self, work):
        """Brings the formation up, does `work`, and revokes the ticket at the site that `work` returns."""
        why = []
        try:
            with scene.setting():
                self.bring_up()
            site = work()
            self.log("revoking")
            self.wish(site, "revoke", TICKET)
            self.expect_nothing_runs()
        except (RuntimeError, TimeoutError, subprocess.SubprocessError) as error:
            why = [repr(error)]
        verdict = checker.judge(read_writes(self.writes), read_events(self.directory / "history.jsonl"), [f"ticket-{TICKET}"], self.bound_s)
        return {**verdict, "ok": verdict["ok"] and not why, "why": why + verdict["why"]}

    def last(self):
        self.tail.read_on()
        return self.tail.last.get(f"ticket-{TICKET}")

    def is_written_at(self, site, since):
        last = self.last()
        return last is not None and last.site == site and self.tail.is_steady(f"ticket-{TICKET}", since, STEADY_S)

    def expect_at(self, site):
        since = time.monotonic()
        until(f"the ticket is written at {site}", lambda: self.is_written_at(site, since), self.bound_s + COMMAND_S_MAX)

    def expect_nothing_runs(self, patience_s=COMMAND_S_MAX):
        until("nothing is written any more", lambda: not writers_of(str(self.writes)), patience_s)

    def hold(self, seconds):
        """Looks at the process table as well."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.log("processes", writers=writers_of(str(self.writes)))
            time.sleep(0.1)

    def fence_node(self, name):
        self.log("fenced by its cluster", node=name)
        next(node for node in self.nodes() if node.name == name).power_off()

    def cut_power(self):
        """For `last_resort.sh`."""
        while True:
            for site, nodes in self.clusters.items():
                asked = self.ground / nodes[0].name / "last-resort"
                if asked.exists():
                    self.log("last resort", site=site)
                    asked.unlink()
                    for node in nodes:
                        if node.init:
                            node.power_off()
            time.sleep(0.02)

    def boot_again(self, *sites):
        """All nodes of them, which have lost their power; until they vote."""
        self.boot_all(*sites)
        for site in sites:
            until(f"{site} is well", lambda site=site: self.is_well(site), COMMAND_S_MAX)

    def boot_all(self, *sites):
        for site in sites:
            for node in self.clusters[site]:
                node.boot(self.clusters[site])
        for site in sites:
            for node in self.clusters[site]:
                until(f"{node.name} is up", node.is_up, COMMAND_S_MAX)
            self.configure_cluster(site)
            for node in self.clusters[site]:
                node.must("ln", "-sfn", self.ground / node.name, "/etc/sitegate")
                node.up()

    def end_daemon(self, site):
        """For good: no node starts it again."""
        seat = self.seat(site)
        for node in self.clusters[site]:
            if node.init and node is not seat:
                switch_role(node, on=False)
        crash(seat)

    def begin_daemon(self, site):
        for node in self.clusters[site]:
            if node.init:
                switch_role(node, on=True)


def switch_role(node, on):
    node.must("sh", "-c", f"rm -f {NOT_ACTIVE}" if on else f"mkdir -p /run/sitegate && touch {NOT_ACTIVE}")


def crash(node):
    """`sitegated` dies, and is not started again on this node."""
    node.must("sh", "-c", f"touch {NOT_ACTIVE} && rm -f /run/sitegated.wanted && pkill -KILL --exact sitegated || true")
