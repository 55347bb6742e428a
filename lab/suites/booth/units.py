"""The scenario `template-units` of `--suite booth`: two formations on the same three hosts, under real systemd, from the packages.

The first is set up by hand. `booth@second` sets up the second from booth's files, so its sites are site1 and site2.
"""

import shutil
from argparse import Namespace
from pathlib import Path
from typing import Any

from lab.rig.hosts import WRITER, HostsLab, Say
from lab.rig.network import address
from lab.suites.booth.tools import AS_HAWK

NAME = "template-units"
# By ticket: where its formation is configured.
DIRECTORIES = {"job": "/etc/sitegate", "db": "/etc/sitegate/instances/second"}
PLAN = """kill-within = "200ms"
[resource.{0}]
start = {{ unit = "{0}.service", within = "10s" }}
stop = {{ unit = "{0}.service", within = "10s" }}
fence = [{{ driver = "systemd", unit = "{0}.service", within = "4s" }}, {{ driver = "reboot", within = "2s" }}]
"""


def set_up(lab: HostsLab) -> None:
    sites = [lab.hosts["paris"], lab.hosts["lyon"]]
    peers = "".join(f"{'site' if host in sites else 'arbitrator'} = {address(host.place)}\n" for host in lab.hosts.values())
    for host in lab.hosts.values():
        host.put("/etc/booth/second.conf", f"port = 9930\nauthfile = /etc/booth/second.key\n{peers}ticket = db\nexpire = 10\n")
        host.put("/etc/booth/second.key", "lab-shared-secret-0123456789\n", 0o600)
        host.put("/etc/sitegate/booth.toml", 'authfile-is-enough = true\nstop-within = "5s"\n')
        for ticket, directory in DIRECTORIES.items() if host in sites else ():
            host.put(f"{directory}/fenced.toml", PLAN.format(ticket))
            unit = f"[Service]\nEnvironmentFile=/run/sitegate/tickets/{ticket}.env\nExecStart={WRITER}\n"
            host.put(f"/etc/systemd/system/{ticket}.service", unit)
    lab.install("[ticket.job]\n")
    shutil.copy(next((lab.disks / "packages").glob("sitegate-booth_*.deb")), lab.shared / "booth.deb")
    for host in sites:
        host.run("sed", "-i", '1i socket-group = "haclient"', "/etc/sitegate/member.toml")
        host.run("sitegate", "init")
        host.run("systemctl", "enable", "--now", "sitegate-fenced", "sitegated")
    for host in lab.hosts.values():
        host.run("dpkg", "-i", "/srv/lab/booth.deb")
        host.run("systemctl", "enable", "--now", "booth@second")
    lab.expect_well()


def template_units(lab: HostsLab) -> None:
    paris, lyon = lab.hosts["paris"], lab.hosts["lyon"]
    second = f"SITEGATE_CONFIG={DIRECTORIES['db']}"
    lab.expect_ready()
    lab.expect_ready(second)
    lyon.run(*AS_HAWK, "booth", "grant", "job")
    paris.run("booth", "grant", "-c", "second")
    lab.expect_at("site1")
    token = lab.expect_at("lyon", "job")
    for unit in ("sitegate-arbitrator", "sitegate-arbitrator@second"):
        lab.tiebreak.run("systemctl", "is-active", unit)
    # An upgrade restarts the daemons of every instance.
    for host, unit in ((paris, "sitegated"), (lab.tiebreak, "sitegate-arbitrator")):
        said = host.out("dpkg", "--install", "/opt/sitegate.deb").splitlines()
        if not {f"restarted {unit}", f"restarted {unit}@second"} <= set(said):
            raise RuntimeError(f"the upgrade of {host.name} said: {said}")
    # The instance's guard enforces the deadline.
    paris.run("systemctl", "stop", "booth@second", "sitegate-fenced@second")
    lab.expect_at("site2")
    if paris.is_active("db") or not paris.is_well() or lab.expect_at("lyon", "job") != token:
        raise RuntimeError("stopping the second instance left db running, or disturbed the first")
    paris.run("systemctl", "start", "booth@second")
    lab.expect_ready(second)
    lyon.run("env", second, "sitegate", "move", "db", "--to", "site1")
    lab.expect_at("site1")
    # A removal stops the tickets of every instance, and leaves no daemon behind.
    paris.run("dpkg", "--remove", "sitegate-booth", "sitegate")
    if paris.is_active("db") or paris.out("systemctl", "list-units", "--no-legend", "--state=active", "sitegate*.service", "booth@*"):
        raise RuntimeError("the removal left something running")
    lab.expect_at("site2")


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    options.scenarios, options.runs = NAME, 1
    return HostsLab(options, ground, say, ["paris", "lyon"]).play(set_up, {NAME: template_units}, list(DIRECTORIES))
