"""The scenario `probe-systemd` of `--suite pacemaker`: a cluster of one node under a real systemd, whose resource is a unit.

It needs a network and a mount namespace of its own. The machine is one of lab/suites/units/main.py, with Debian's default corosync.conf.
"""

import json
import subprocess
from pathlib import Path

from lab.rig import systemd
from lab.suites.units import main as units

CONFIGURATION = (
    '<configuration><resources><primitive id="s" class="systemd" type="lab-db"/>'
    '<primitive id="v" class="service" type="lab-web"/></resources>'
    '<constraints><rsc_ticket id="s-t" ticket="T" rsc="s"/><rsc_ticket id="v-t" ticket="T" rsc="v"/></constraints></configuration>'
)
UNITS = ("lab-db", "lab-web")


def play(node: systemd.Machine) -> None:
    def running() -> int:
        return len(node.run("pgrep", "--full", "^/bin/sleep 4242$", check=False).stdout.split())

    def expect(proven: bool, *options: str) -> None:
        answer = json.loads(node.run("sitegate-fenced", "prove", *options, "T", "1", "45" if proven else "3", check=False).stdout)
        if answer["proven"] != proven or bool(running()) == proven:
            raise systemd.Failed(f"{running()} units run: {answer}")

    for unit in UNITS:
        node.put(f"/etc/systemd/system/{unit}.service", "[Service]\nExecStart=/bin/sleep 4242\n")
    node.boot()
    node.run("systemctl", "start", "dbus", "corosync", "pacemaker")
    systemd.until("the cluster is up", lambda: "Online:" in node.run("crm_mon", "-1", check=False).stdout, 90)
    node.run("crm_attribute", "--name", "stonith-enabled", "--update", "false")
    node.run("cibadmin", "--modify", "--allow-create", "--scope", "configuration", "--xml-text", CONFIGURATION)
    node.run("crm_ticket", "--ticket", "T", "--grant", "--force")
    systemd.until("the units run", lambda: running() == len(UNITS))
    node.run("crm_resource", "--wait")
    expect(True, "--probe")
    node.run("crm_attribute", "--name", "maintenance-mode", "--update", "true")
    for unit in UNITS:
        node.run("systemctl", "start", unit)
        expect(False)
        node.run("systemctl", "stop", unit)
        expect(True)


def apart(programs: Path) -> None:
    systemd.loopback_up()
    scratch = Path("/mnt")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", scratch], check=True)
    lab = units.Lab(programs, scratch, systemd.mount_cgroups(scratch))
    try:
        lab.install()
        play(lab.paris)
    finally:
        lab.end()
