"""`--suite from-booth`: does what docs/from-booth.md says, word for word, to a real booth that has granted a ticket in a real cluster, and goes back.

Two clusters of one node that `pcs` has made, and an arbitrator. What the ticket gates writes to the shared file, from which overlaps are judged.
"""

import re
import shutil

from lab.suites.manual import main as manual
from lab.rig.machine import until
from lab.suites.manual.main import ARBITRATOR, COMMAND_S_MAX, RESOURCE, TICKET
from lab.rig.network import address

GUIDE, README = "docs/from-booth.md", "docs/install.md"
# Debian's unit, but for a machine that runs Pacemaker, which starts it there. booth's own agent does that in a real cluster.
UNIT = """[Service]
ExecStartPre=install -d -o hacluster -g haclient /run/booth
ExecStart=/usr/sbin/boothd daemon -S -c booth
[Install]
WantedBy=multi-user.target
"""


class FromBooth(manual.ManualLab):
    sites = {"paris": ("paris1",), "lyon": ("lyon1",)}
    pages = (README, GUIDE)

    def hosts(self):
        """The guide's hosts with their machines."""
        return {"paris": "paris1", "lyon": "lyon1", ARBITRATOR: ARBITRATOR}

    def do(self, node, command):
        """With the addresses that these machines have."""
        places = dict(enumerate((self.nodes[name].place for name in self.hosts().values()), 1))
        command = re.sub(r"\b10\.0\.0\.(\d+)\b", lambda found: address(places.get(int(found[1]), int(found[1]))), command)
        return super().do(node, command)

    def go(self, has):
        """Each command of the guide's block on the host that it names, or at the desk."""
        said = []
        for prompt, command in self.pages[GUIDE].commands(has):
            host = re.fullmatch(r"root@(\w+)#", prompt)
            said.append(self.do(self.hosts()[host[1]] if host else None, command))
        return "\n".join(said)

    def set_up(self):
        shutil.copytree(self.options.booth, self.shared / "boothd", symlinks=True)
        conf = "site = 10.0.0.1\nsite = 10.0.0.2\narbitrator = 10.0.0.3\nticket = db\n  expire = 30\n  timeout = 2\n  retries = 4"
        for name, node in self.hosts().items():
            unit = "booth@booth" if name == ARBITRATOR else "booth-site"
            self.do(node, "mkdir -p /etc/booth")
            self.write(node, "/etc/booth/booth.conf", conf)
            self.write(node, f"/etc/systemd/system/{unit}.service", UNIT)
            for program in ("booth", "boothd"):
                self.write(node, f"/usr/sbin/{program}", f'#!/bin/sh\nexec /srv/lab/boothd/{program} "$@"')
            self.do(node, "chmod 755 /usr/sbin/booth /usr/sbin/boothd; systemctl daemon-reload")
        self.do(ARBITRATOR, "systemctl enable --now booth@booth")
        for site in self.sites:
            node = self.hosts()[site]
            self.do(node, f"touch /run/writers/{RESOURCE}.by-time")
            self.do(node, f"pcs constraint ticket add {TICKET} {RESOURCE} loss-policy=stop; pcs resource enable {RESOURCE}")
            self.do(node, "pcs resource create booth-booth-service systemd:booth-site")
        paris = self.nodes["paris1"]
        until("booth knows the ticket", lambda: f"ticket: {TICKET}" in paris.run("booth", "list").stdout, COMMAND_S_MAX)
        self.do("paris1", "booth grant -w -s 10.0.0.1 db")
        self.expect_at("paris")
        self.say("booth has granted the ticket")

    def is_well(self, node):
        status = self.status(node)
        return bool(status) and status["standing"] == "voting" and all(member["reachable"] for member in status["members"])

    def play(self):
        self.follow(README, "conf/systemd/{sitegated")
        self.go("target/dist/sitegate import booth")
        self.go("sitegate init")
        self.go("root@paris# booth list")
        self.expect_at("paris")
        self.say("booth has ended, and what it granted runs")
        self.go("sitegate grant db --site paris")
        self.expect_at("paris")
        self.say("sitegate has taken over")
        self.use_crm()
        for command, said in (("set db replica ok", "ok"), ("delete db replica", "")):
            self.do("paris1", f"sitegate attr {command}")
            until("the cluster knows what is said", lambda said=said: self.nodes["paris1"].run(
                "crm_ticket", "--ticket", TICKET, "--quiet", "--get-attr", "replica").stdout.strip() == said, COMMAND_S_MAX)
        self.do("paris1", "sitegate move db --to lyon")
        self.expect_at("lyon")
        self.do("paris1", "sitegate move db --to paris")
        self.expect_at("paris")
        self.use_boothd()
        self.go("sitegate revoke db")
        self.go("booth grant -w")
        self.expect_at("paris")
        self.say("booth has it again")

    def use_crm(self):
        """What crmsh does with tickets it does with the site's cluster."""
        paris = self.nodes["paris1"]
        for line, says in (("show", "db is granted"), ("time", "last time granted"), ("grant", "not allowed"), ("revoke", "not allowed")):
            done = paris.run("crm", "site", "ticket", line, TICKET)
            if says not in done.stdout + done.stderr:
                raise RuntimeError(f"crm site ticket {line}: {done.stdout}{done.stderr}")
        self.do("paris1", f"crm site ticket standby {TICKET}")
        until("nothing runs on standby", lambda: "NOT running" in self.located(paris), COMMAND_S_MAX)
        self.do("paris1", f"crm site ticket activate {TICKET}")
        self.expect_at("paris")

    def use_boothd(self):
        """booth's names are sitegate's for a while, at paris and at the arbitrator, and what `pcs` knows of booth works."""
        for node in ("paris1", ARBITRATOR):
            self.do(node, "mkdir /root/booth && mv /usr/sbin/booth /usr/sbin/boothd /root/booth")
            for _, command in self.pages[GUIDE].commands("for name in booth"):
                self.do(node, command)
        self.do("paris1", "pcs resource delete booth-booth-service")
        self.do("paris1", "sed -i 's/10.0.0.1$/10.0.0.21/' /etc/booth/booth.conf")
        self.go("pcs booth create ip")
        self.do(ARBITRATOR, "rm /etc/systemd/system/booth@booth.service")
        self.go("scp conf/booth/booth@.service")
        until("the member runs below boothd", lambda: self.is_well("paris1"), COMMAND_S_MAX)
        self.expect_at("paris")
        said = self.do("paris1", "pcs booth status")
        if "booth_state=started" not in said or f"ticket: {TICKET}, leader: {address(21)}" not in said:
            raise RuntimeError(f"pcs booth status: {said}")
        self.do("paris1", f"pcs booth ticket revoke {TICKET} && pcs booth ticket grant {TICKET}")
        self.expect_at("paris")
        self.write("paris1", "/etc/sitegate/booth.toml", self.pages[GUIDE].block("toml", "follow"))
        for command, lists in (("add", True), ("remove", False)):
            self.do("paris1", f"pcs booth ticket {command} web && pkill -HUP -x boothd")
            until(f"pcs can {command} a ticket", lambda lists=lists: (
                "web" in [ticket["ticket"] for ticket in self.status("paris1").get("tickets", [])]) == lists, COMMAND_S_MAX)
        self.expect_at("paris")
        self.say("boothd is a resource of the cluster, as pcs makes it")
        self.do("paris1", "pcs booth remove")
        until("the member has ended with boothd", lambda: not self.status("paris1"), COMMAND_S_MAX)
        self.do(ARBITRATOR, "systemctl disable --now booth@booth && rm /etc/systemd/system/booth@.service")
        for node, unit in (("paris1", "sitegated"), (ARBITRATOR, "sitegate-arbitrator")):
            self.do(node, f"mv -f /root/booth/* /usr/sbin && systemctl enable --now {unit}")
        self.do("paris1", "sed -i 's/10.0.0.21$/10.0.0.1/' /etc/booth/booth.conf")
        self.write(ARBITRATOR, "/etc/systemd/system/booth@booth.service", UNIT)
        self.do(ARBITRATOR, "systemctl daemon-reload")
        self.do("paris1", "pcs resource create booth-booth-service systemd:booth-site --disabled")
        until("paris is as before", lambda: self.is_well("paris1"), COMMAND_S_MAX)

    @staticmethod
    def located(node):
        done = node.run("crm_resource", "--resource", RESOURCE, "--locate")
        return done.stdout + done.stderr


def inside(options, ground, say):
    return manual.inside(options, ground, say, kind=FromBooth)


def run(options, directory, spawn, wait, say):
    if not options.booth:
        say("error: --booth is missing: the directory where lab/get_booth.sh has unpacked booth")
        return 2
    return manual.run(options, directory, spawn, wait, say, guide=GUIDE)
