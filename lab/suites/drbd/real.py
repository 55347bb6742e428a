"""docs/drbd.md with real DRBD. Each site has one node, and a counter on the replicated file system.

Under emulation, Pacemaker's tools miss their limit of 5 s during a transition. So tickets move in `booth-disk-drbd`, on an imitation,
and this suite shows that the real DRBD reports what that one does.
"""

import re
import shutil
import threading
import time
from argparse import Namespace
from pathlib import Path
from typing import Any, NamedTuple

from lab import GUEST, ROOT
from lab.rig import cluster
from lab.rig.bare_hosts import DESK, InstallLab
from lab.rig.cib import pairs, primitive, with_stonith
from lab.rig.hosts import Say, expect
from lab.rig.machine import until
from lab.rig.network import address
from lab.rig.page import Page
from lab.rig.text import replaced
from lab.suites.drbd import guests
from lab.suites.maintenance.sites import TIMES
from lab.suites.vm.image import output

PAGE = Page(ROOT / "docs/drbd.md")
NODES = {"paris": "paris1", "lyon": "lyon1"}
# Emulated machines are about ten times slower than real ones.
SLOW_S = 420
TIMERS = "--expire 30s --fence-within 45s"
CURRENT = ("connection:Connected", "replication:Established", "peer-disk:UpToDate")
CUT = ["tcp dport 7789 drop", "tcp sport 7789 drop"]
COUNTER = "[Service]\nExecStart=/usr/bin/python3 -SEsB /srv/lab/counter.py /srv/data/count /srv/lab/%H.acks\n"


class Ack(NamedTuple):
    """A line of the counter, which has `found` a number at its start, or `wrote` one."""

    at: float
    site: str
    verb: str
    number: int


def cib(site: str) -> str:
    disk = primitive("disk", "linbit:drbd", {"drbd_resource": "r0"}, ("Promoted", "Unpromoted"), 100)
    slow = "".join(f'<op id="disk-{it}" name="{it}" interval="0" timeout="90s"/>' for it in ("promote", "demote", "notify"))
    meta = pairs("meta_attributes", "disk-clone", {"promotable": "true", "notify": "true", "target-role": "Unpromoted"})
    mounted = {"device": "/dev/drbd0", "directory": "/srv/data", "fstype": "ext4", "run_fsck": "no"}
    served = primitive("fs", "heartbeat:Filesystem", mounted, timeout_s=60) + '<primitive id="counter" class="systemd" type="counter"/>'
    text = with_stonith(
        f'<clone id="disk-clone">{meta}{replaced(disk, "<operations>", f"<operations>{slow}")}</clone><group id="served">{served}</group>',
        '<rsc_order id="after" first="disk-clone" first-action="promote" then="served" then-action="start"/>'
        '<rsc_colocation id="with" rsc="served" with-rsc="disk-clone" with-rsc-role="Promoted" score="INFINITY"/>',
    )
    # Each monitor takes an emulated machine some seconds.
    text = re.sub(r'name="monitor" interval="1(\d)s"', r'name="monitor" timeout="90s" interval="6\1s"', text)
    return replaced(text, '"Unpromoted"/></meta', '"Started"/></meta') if site == "paris" else text


class Sites(InstallLab):
    host_type = guests.Guest

    def __init__(self, options: Namespace, ground: Path, say: Say) -> None:
        options.times = TIMES
        super().__init__(options, ground, say, list(NODES.values()), sites=())
        self.guests: dict[str, Any] = {site: self.hosts[name] for site, name in NODES.items()}

    def set_up(self) -> None:
        shutil.copy(GUEST / "counter.py", self.shared)
        (self.shared / "crm_master").write_text('#!/bin/sh\necho "$*" >/run/score\n')
        (self.shared / "crm_master").chmod(0o755)
        output("apt-get", "download", "-qq", "-o", "APT::Sandbox::User=root", "drbd-utils", cwd=self.shared)
        guests.initramfs(self.disks / "initramfs")
        resource = PAGE.block("text", "resource r0")
        for example, node in zip(("10.0.1.1", "10.0.2.1"), self.guests.values(), strict=True):
            resource = replaced(resource, example, address(node.place))
        for site, node in self.guests.items():
            cluster.furnish(node, site, [node], cib(site))
            node.put("/etc/drbd.d/r0.res", resource)
            node.put("/etc/systemd/system/counter.service", COUNTER)
            node.put("/srv/data/.keep", "")
            (node.disk / "upper/etc/systemd/system/serial-getty@.service").symlink_to("/dev/null")
        threading.Thread(target=cluster.serve_fences, args=(self.shared, lambda name: self.hosts[name].end()), daemon=True).start()
        self.boot()
        install = f"rm -f /var/lib/man-db/auto-update; dpkg --install {DESK}/packages/sitegate_*.deb"
        nodes = list(self.guests.values())
        self.on_each([self.tiebreak], lambda host: host.sh(install))
        self.on_each(nodes, lambda node: node.sh(f"{install} /srv/lab/drbd-utils*.deb"))
        for _, command in PAGE.commands("pcs resource create"):
            nodes[0].sh(replaced(command, "pcs ", "pcs -f /tmp/cib.xml "))
        for node in nodes:
            node.virtualise()
        self.on_each(nodes, lambda node: node.boot())
        self.on_each(nodes, lambda node: node.sh("drbdadm create-md --force r0 && drbdadm up r0"))
        fill = "drbdadm new-current-uuid --clear-bitmap r0/0 && drbdadm primary r0 && mkfs.ext4 -q /dev/drbd0 && drbdadm secondary r0"
        nodes[0].sh(f"drbdadm wait-connect r0 && {fill}")

    def acks(self) -> list[Ack]:
        files = {site: self.shared / f"{name}.acks" for site, name in NODES.items()}
        lines = ((site, it.split()) for site, file in files.items() if file.exists() for it in file.read_text().split("\n")[:-1])
        return sorted(Ack(float(at), site, verb, int(number)) for site, (verb, number, at) in lines)

    def expect_counting(self, site: str) -> None:
        count = len(self.acks())
        until(f"{site} counts", lambda: sum(it.site == site for it in self.acks()[count:]) > 5, SLOW_S)

    def last_start(self) -> tuple[Ack, list[Ack]]:
        """The counter's last start, and the acknowledged writes that it did not find."""
        *earlier, start = acks = self.acks()
        while start.verb != "found":
            start = earlier.pop()
        run = acks[max(index for index, it in enumerate(earlier) if it.verb == "found") : len(earlier)]
        return start, [it for it in run if it.number > start.number]

    def expect_drbd(self, site: str, *words: str) -> None:
        """Waits until DRBD reports all `words`. The log is for whoever changes the imitation."""
        events = ""

        def has_all() -> bool:
            nonlocal events
            events = self.guests[site].sh("drbdsetup events2 --now")
            return all(it in events for it in words)

        try:
            until(f"{site} reports {words}", has_all, SLOW_S)
        finally:
            with open(self.options.directory / "drbd.log", "a") as log:
                log.write(f"# {site}\n{events}\n")

    def expect_promotable(self, site: str, state: str) -> None:
        """Runs the agent's monitor, with a `crm_master` that only prints the promotion score."""
        variables = "OCF_ROOT=/usr/lib/ocf OCF_RESKEY_drbd_resource=r0 OCF_RESKEY_CRM_meta_interval=10000 HA_SBIN_DIR=/srv/lab"
        meta = " ".join(f"OCF_RESKEY_CRM_meta_{it}" for it in ("clone_max=1", "clone_node_max=1", "master_max=1", "master_node_max=1"))
        said = self.guests[site].sh(f"{variables} {meta} /usr/lib/ocf/resource.d/linbit/drbd monitor 2>&1; echo exit $?; cat /run/score")
        self.say(f"  the agent of a secondary {state}: {' '.join(said.split())}")
        expect("exit 0" in said and int(said.split()[-1]) > 0, "the agent succeeds, and lets Pacemaker promote")

    def promote(self, site: str) -> None:
        self.guests[site].sh("drbdadm primary r0 && mount /dev/drbd0 /srv/data && systemctl start counter")
        self.expect_counting(site)

    def demote(self, site: str) -> None:
        self.guests[site].sh("systemctl stop counter && umount /srv/data && drbdadm secondary r0")

    def save_logs(self) -> None:
        for node in (it for it in self.guests.values() if it.is_running()):
            shown = node.run("journalctl", "-o", "short-precise", check=False).stdout
            (self.options.directory / f"{node.name}.journal").write_text(shown)
        super().save_logs()


def broken_link(lab: Sites) -> None:
    lab.promote("paris")
    lab.expect_drbd("paris", *CURRENT)
    lab.expect_promotable("lyon", "that is current")
    lab.network.drop("drbd", CUT)
    lab.expect_drbd("paris", "connection:Connecting", "peer-disk:DUnknown")
    lab.expect_drbd("lyon", "connection:Connecting", " disk:UpToDate")
    lab.expect_promotable("lyon", "that is cut off")
    lab.guests["lyon"].sh("drbdadm disk-options --c-plan-ahead=0 --resync-rate=50k r0")
    lab.guests["paris"].sh("dd if=/dev/urandom of=/srv/data/upload bs=1M count=8 conv=fsync")
    lab.network.heal("drbd")
    lab.expect_drbd("paris", "replication:SyncSource", "peer-disk:Inconsistent")
    lab.expect_promotable("lyon", "in a resync")
    lab.guests["lyon"].sh("drbdadm adjust r0")
    lab.expect_drbd("paris", *CURRENT)


def move(lab: Sites, old: str, new: str) -> None:
    """The standby confirms the last write by seeing a secondary."""
    lab.demote(old)
    lab.expect_drbd(new, "connection:Connected role:Secondary", *CURRENT)
    lab.promote(new)
    expect(not lab.last_start()[1], f"the move loses nothing: {lab.last_start()}")


def power_cut(lab: Sites) -> None:
    move(lab, "paris", "lyon")
    move(lab, "lyon", "paris")
    lab.guests["paris"].end()
    lab.expect_drbd("lyon", "connection:Connecting", " disk:UpToDate")
    lab.expect_promotable("lyon", "after the primary's power cut")
    lab.promote("lyon")
    lost = lab.last_start()[1]
    lab.say(f"  lyon lacks {len(lost)} acknowledged writes")
    expect(not lost or lost[-1].at - lost[0].at < 10, "only what was on its way is lost")
    lab.guests["paris"].boot()
    lab.guests["paris"].sh("drbdadm up r0")
    lab.expect_drbd("lyon", *CURRENT)
    move(lab, "lyon", "paris")


def split_brain(lab: Sites) -> None:
    lab.network.drop("drbd", CUT)
    for site in NODES:
        lab.expect_drbd(site, "connection:Connecting")
    lab.expect_counting("paris")
    lab.demote("paris")
    lab.promote("lyon")
    expect(lab.last_start()[1], "the copy was old")
    lab.network.heal("drbd")
    until("DRBD gives up", lambda: any("StandAlone" in it.sh("drbdadm cstate r0") for it in lab.guests.values()), SLOW_S)
    lab.follow(PAGE, "--discard-my-data")
    lab.expect_drbd("lyon", *CURRENT)
    move(lab, "lyon", "paris")
    lab.demote("paris")


def adopt(lab: Sites) -> None:
    cluster.start([lab.guests["paris"]], [lab.guests["lyon"]])
    lab.expect_counting("paris")
    count = len(lab.acks())
    PAGE.expect_shown("sitegate create", lab.do("$", f"{PAGE.commands('sitegate create')[0][1]} {TIMERS}", within_s=2 * SLOW_S))
    lab.expect_counting("paris")
    expect(all(it.verb == "wrote" for it in lab.acks()[count:]), "the adoption restarts nothing")


def stories(lab: Sites) -> None:
    for story in (broken_link, power_cut, split_brain, adopt):
        began = time.monotonic()
        story(lab)
        lab.say(f"{story.__name__}: {time.monotonic() - began:.0f} s")
