"""`sitegate recipe test snapshots` on the distribution's own btrfs."""

import shutil
from pathlib import Path

from lab.suites.vm import image
from lab.suites.vm.guest import Guest

PROGRAMS = ("sitegate", "sitegated", "sitegate-fenced", "sitegate-arbitrator", "sitegate-replica")
# BusyBox lacks these, or their options. Its shell would prefer its own programs.
TOOLS = """bash blkid btrfs cp dd df find findmnt flock install ip mkfs.btrfs mkfs.ext4 mount nsenter realpath rmdir setsid sh sync
umount zstd"""
MODULES = ("btrfs", "loop", "veth", "bridge")
WITHIN_S = 1700


def recipe_test(guest: Guest) -> str:
    guest.initramfs = guest.directory / "initramfs"
    tools = [Path(shutil.which(name) or name) for name in TOOLS.split()]
    image.initramfs([guest.programs / name for name in PROGRAMS] + tools, guest.initramfs, MODULES)
    guest.size = ["-m", "4G", "-smp", "2"]
    guest.boot()
    guest.initramfs.unlink()
    guest.shell.settimeout(WITHIN_S)
    guest.run("mkdir /dev/shm; mount -t tmpfs tmp /tmp; ln -s /run /var; ln -s /usr/bin/bash /bin")
    guest.run("ln -s /proc/self/fd /dev; ln -s fd/0 /dev/stdin; echo root:x:0:0::/: >/etc/passwd")
    return guest.run("uname -r; set -o pipefail; sitegate recipe test snapshots --max-lag 30s 2>&1 | tee /dev/console")


STORIES = {"snapshots": recipe_test}
