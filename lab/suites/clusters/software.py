"""What differs between the two kinds of cluster software. Pacemaker's lock is a resource that may run on one node."""

import shutil
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from lab import GUEST
from lab.rig import cluster
from lab.suites.vm import image
from lab.suites.vm.guest import Guest, wait_for

DLM_PREPARE = "ln -s /dev /dev/misc; mount -t configfs config /sys/kernel/config"
PACEMAKER_DAEMONS, SCHEMAS = Path("/usr/lib/pacemaker"), Path("/usr/share/pacemaker")
PACEMAKER_PREPARE = f"""chmod 1777 /dev/shm; mkdir -p /usr/lib /var/lib/pacemaker/cores; ln -s /usr/bin {PACEMAKER_DAEMONS}
echo hacluster:x:189:189::/:/bin/sh >>/etc/passwd; echo haclient:x:189: >/etc/group"""
# The manual's device, and a resource that stays where it is.
CONFIGURATION = """<configuration><crm_config/><nodes/><constraints/><resources>
<primitive id="gate" class="stonith" type="fence_sitegate"><instance_attributes id="times">
<nvpair id="reboot" name="pcmk_reboot_timeout" value="200s"/><nvpair id="off" name="pcmk_off_timeout" value="200s"/>
</instance_attributes></primitive>
<primitive id="user" class="ocf" provider="lab" type="User"><meta_attributes id="meta">
<nvpair id="stays" name="resource-stickiness" value="100"/>
</meta_attributes></primitive>
</resources></configuration>"""


class Software(NamedTuple):
    daemon: str
    # Gets the programs under test, and the file to write.
    initramfs: Callable[[list[Path], Path], None]
    # By their paths in a guest.
    files: dict[str, str]
    prepare: str
    # Returns once one of these nodes may get the lock, and the others would take it over.
    gather: Callable[[list[Guest]], None]


def found(*names: str) -> list[Path]:
    return [Path(shutil.which(name) or name) for name in ("corosync", "corosync-cmapctl", "corosync-cfgtool", *names)]


def until_true(guest: Guest, what: str, command: str) -> None:
    wait_for(what, lambda: guest.attempt(f"sleep 1; {command}")[0] == 0)


def dlm_initramfs(programs: list[Path], target: Path) -> None:
    image.output("gcc", "-O1", "-o", user := target.with_name("dlm_lock"), GUEST / "dlm_lock.c", "-ldlm_lt")
    image.initramfs([*programs, *found("dlm_controld", "dlm_tool"), user], target, ("i6300esb", "dlm"))


def ask_for_lock(guest: Guest) -> None:
    if guest.attempt("pidof dlm_lock")[0] != 0:
        asked = len(guest.activity("waits"))
        guest.run("dlm_lock >/dev/ttyS2 2>/dev/console 3>&- & true")
        wait_for("the lockspace", lambda: len(guest.activity("waits")) > asked)


def gather_dlm(guests: list[Guest]) -> None:
    for guest in guests:
        until_true(guest, "dlm_controld", "dlm_tool status | grep -q 'quorate 1'")
    for guest in guests:
        ask_for_lock(guest)


def pacemaker_initramfs(programs: list[Path], target: Path) -> None:
    tools = found("pacemakerd", "cibadmin", "crm_mon", "nice")
    image.initramfs([*programs, *tools, *PACEMAKER_DAEMONS.iterdir()], target, ("i6300esb",), [SCHEMAS])


def gather_pacemaker(guests: list[Guest]) -> None:
    first, line = guests[0], cluster.online(guest.directory.name for guest in guests)
    until_true(first, "Pacemaker", f"sleep 2; crm_mon -1 | grep -qF '{line}'")
    first.run("cibadmin --query --scope resources | grep -q gate || cibadmin --modify --scope configuration --xml-file /etc/cib.xml")
    until_true(first, "the fence device", "crm_mon -1 | grep -q 'gate.*Started'")


DLM_FILES = {"/etc/dlm/dlm.conf": "protocol=tcp\nfence_all /usr/sbin/fence_sitegate\n"}
PACEMAKER_FILES = {"/etc/cib.xml": CONFIGURATION, "/usr/lib/ocf/resource.d/lab/User": (GUEST / "ocf_user.sh").read_text()}
SOFTWARE = {
    "dlm": Software("dlm_controld", dlm_initramfs, DLM_FILES, DLM_PREPARE, gather_dlm),
    "pacemaker": Software("pacemakerd", pacemaker_initramfs, PACEMAKER_FILES, PACEMAKER_PREPARE, gather_pacemaker),
}
