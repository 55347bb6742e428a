"""docs/drbd.md with real DRBD. Each site has one node, and a counter on the replicated file system."""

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
        self.on_each(nodes, guests.Guest.virtualise)
        self.on_each(nodes, guests.Guest.boot)
        self.on_each(nodes, lambda node: node.sh("drbdadm create-md --force r0 && drbdadm up r0"))
        fill = "drbdadm new-current-uuid --clear-bitmap r0/0 && drbdadm primary r0 && mkfs.ext4 -q /dev/drbd0 && drbdadm secondary r0"
        nodes[0].sh(f"drbdadm wait-connect r0 && {fill}")
        cluster.start(nodes[:1], nodes[1:])
        self.expect_counting("paris")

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

    def note_drbd(self, when: str) -> None:
        """Keeps what DRBD and its agent report, for whoever changes the imitation."""
        ask = "drbdsetup events2 --now --statistics; drbdsetup show --show-defaults r0 | grep ping-; crm_attribute -l reboot -n master-disk -G"
        with open(self.options.directory / "drbd.log", "a") as log:
            for node in (it for it in self.guests.values() if it.is_running()):
                log.write(f"# {node.name}, {when}\n{node.run('sh', '-c', ask, check=False).stdout}")

    def health(self) -> str:
        return str(self.tiebreak.run("sitegate", "health", check=False).stdout)

    def expect_health(self, words: str) -> None:
        try:
            until(f"health says {words!r}", lambda: time.sleep(1) or words in self.health(), SLOW_S)
        except TimeoutError as error:
            raise RuntimeError(f"{error}: {self.health()}") from error

    def expect_in_sync(self) -> None:
        self.expect_health("standby (within the lag limit)")
        until("a failover is possible", lambda: time.sleep(1) or self.tiebreak.ticket("db")["forecast"]["successor"], SLOW_S)

    def move_to(self, site: str) -> None:
        self.do("$", f"sitegate move db --to {site} --timeout {SLOW_S}s", within_s=SLOW_S)
        self.expect_counting(site)
        expect(not self.last_start()[1], f"the move loses nothing: {self.last_start()}")
        self.expect_in_sync()

    def go_back(self) -> None:
        """Boots paris after a failover, and follows the page."""
        self.guests["paris"].boot()
        self.guests["paris"].sh("for _ in $(seq 200); do drbdadm dstate r0 | grep -q ^UpToDate && break; sleep 1; done; sleep 10", SLOW_S)
        self.note_drbd("after the old primary's return")
        self.follow(PAGE, "--discard-my-data")
        self.note_drbd("after the discard")
        self.expect_in_sync()
        self.move_to("paris")

    def save_logs(self) -> None:
        for node in (it for it in self.guests.values() if it.is_running()):
            shown = node.run("journalctl", "-o", "short-precise", check=False).stdout
            (self.options.directory / f"{node.name}.journal").write_text(shown)
        super().save_logs()


def adopt(lab: Sites) -> None:
    lab.note_drbd("connected")
    said = lab.do("$", f"{PAGE.commands('sitegate create')[0][1]} {TIMERS}", within_s=2 * SLOW_S)
    PAGE.expect_shown("sitegate create", said)
    lab.expect_counting("paris")
    expect(sum(it.verb == "found" for it in lab.acks()) == 1, "the adoption restarts nothing")
    PAGE.expect_shown("sitegate drill", lab.do("$", "\n".join(it for _, it in PAGE.commands("sitegate drill")), within_s=2 * SLOW_S))
    lab.expect_counting("paris")
    expect(not lab.last_start()[1], "the drill loses nothing")
    lab.expect_in_sync()


def move_and_back(lab: Sites) -> None:
    lab.move_to("lyon")
    lab.move_to("paris")


def link_breaks_during_move(lab: Sites) -> None:
    """DRBD has not noticed the cut when the move begins."""
    lab.desk.run("systemd-run", "--unit=move", "--collect", "--setenv=HOME=/root", "sh", "-c", f"cd {DESK}; sitegate move db --to lyon")
    until("the move is recorded", lambda: lab.tiebreak.ticket("db")["preferred"] == "lyon", SLOW_S)
    lab.network.drop("drbd", CUT)
    token, count = lab.tiebreak.ticket("db")["token"], len(lab.acks())
    until("a new lease", lambda: time.sleep(1) or lab.tiebreak.ticket("db")["token"] > token, SLOW_S)
    lab.expect_counting("paris")
    expect(all(it.site == "paris" for it in lab.acks()[count:]) and not lab.last_start()[1], "the ticket comes back with all writes")
    lab.network.heal("drbd")
    lab.expect_in_sync()


def power_cut(lab: Sites) -> None:
    forecast = lab.tiebreak.ticket("db")["forecast"]
    lab.guests["paris"].end()
    cut_at = time.monotonic()
    until("lyon has the ticket", lambda: time.sleep(0.5) or lab.tiebreak.ticket("db")["holder"] == "lyon", SLOW_S)
    took_s = time.monotonic() - cut_at
    lab.expect_counting("lyon")
    lab.note_drbd("after the primary's power cut")
    lost = lab.last_start()[1]
    lost_s = lost[-1].at - lost[0].at if lost else 0
    lab.say(f"  lyon took over after {took_s:.0f} s, and lacks {len(lost)} writes; the forecast was {forecast}")
    expect(took_s * 1000 <= forecast["within_ms"] and lost_s * 1000 <= forecast["loss"]["at_most_ms"], "the forecast holds")
    lab.go_back()


def old_copy(lab: Sites) -> None:
    forecast = lab.tiebreak.ticket("db")["forecast"]
    lab.network.drop("drbd", CUT)
    cut_at = time.time()
    lab.expect_health("NOT IN SYNC")
    lab.say(f"  lyon was out of sync {time.time() - cut_at:.0f} s after the cut")
    lab.expect_health("the copy at lyon is out of sync since")
    lab.note_drbd("with the link cut")
    lab.do("$", "sitegate move db --to lyon", 1, "the copy of db at lyon is out of sync")
    lab.guests["paris"].end()
    count = len(lab.acks())
    lab.network.heal("drbd")
    force = PAGE.commands("replica force")[0][1]
    lab.expect_health(f"old; to accept the loss, run `{force}`")
    time.sleep(forecast["within_ms"] / 1000 + 20)
    expect(len(lab.acks()) == count and lab.tiebreak.ticket("db")["holder"] != "lyon", "nothing starts by itself")
    lab.say(f"  {lab.health().split('|')[0]}")
    lab.do("$", f"{force} </dev/null", 2, "LOSES every write")
    lab.do("$", f"{force} --yes-lose-commits --timeout {SLOW_S}s", within_s=SLOW_S)
    lab.expect_counting("lyon")
    expect(lab.last_start()[1], "the copy was old")
    lab.go_back()


def stories(lab: Sites) -> None:
    for story in (adopt, move_and_back, link_breaks_during_move, power_cut, old_copy):
        began = time.monotonic()
        story(lab)
        lab.say(f"{story.__name__}: {time.monotonic() - began:.0f} s")
