"""`--suite from-crm`: has crmsh make a formation of two clusters and an arbitrator, with sitegate's packages and nothing else, as docs/from-booth.md says.

What the ticket gates writes to the shared file, from which overlaps are judged.
"""

from lab.suites.manual import main as manual
from lab.rig import packages
from lab.suites.from_booth.main import GUIDE, FromBooth
from lab.rig.machine import until
from lab.suites.manual.main import ARBITRATOR, COMMAND_S_MAX, RESOURCE


class FromCrm(FromBooth):
    def do(self, node, command):
        """crmsh wants a terminal, to ask for passwords."""
        return super().do(node, f"script --quiet --return --command '{command}' /dev/null" if "--cluster-node" in command else command)

    def set_up(self):
        packages.build(self.options.programs, self.shared / "desk/packages")
        for prompt, command in self.pages[GUIDE].commands("dpkg --install"):
            if not command.startswith("cargo "):
                for node in [None] if prompt == "$" else self.hosts().values():
                    self.do(node, command)
        for site in self.sites:
            self.do(self.hosts()[site], f"touch /run/writers/{RESOURCE}.by-time")
        self.say("the packages are installed")

    def play(self):
        self.nodes["paris1"].must("pcs", "resource", "enable", RESOURCE)
        self.go("crm cluster geo-init")
        self.expect_at("paris")
        self.say("crmsh has made a formation, and the ticket is granted")
        for node in self.hosts().values():
            until(f"{node} is well", lambda node=node: self.is_well(node), COMMAND_S_MAX)
        self.nodes["lyon1"].must("pcs", "resource", "enable", RESOURCE)
        self.do(ARBITRATOR, "booth revoke db")
        self.do("lyon1", "booth grant -s 10.0.0.22 db")
        self.expect_at("lyon")


def inside(options, ground, say):
    return manual.inside(options, ground, say, kind=FromCrm)


def run(options, directory, spawn, wait, say):
    return manual.run(options, directory, spawn, wait, say, guide=GUIDE)
