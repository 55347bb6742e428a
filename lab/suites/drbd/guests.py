"""Hosts that are prepared like any other, and then run under QEMU with Debian's kernel."""

import os
import shlex
import shutil
import stat
import subprocess
import time
from pathlib import Path
from typing import Any

from lab.rig.hosts import PATIENCE_S, Host, HostsLab
from lab.rig.machine import until
from lab.rig.network import address, mac, run
from lab.rig.systemd import Failed, host_root
from lab.suites.vm import image
from lab.suites.vm.guest import KERNEL_OPTIONS

MODULES = ("9pnet_virtio", "9p", "overlay", "drbd")
BOOT_S = 300


def initramfs(target: Path) -> None:
    image.kernel()
    image.initramfs([], target, MODULES, init="vm_systemd_init.sh")


class Guest(Host):
    """An ordinary host until `virtualise`. Afterwards, commands go over ssh from the workstation, and /dev/vdb is an empty disk."""

    def __init__(self, name: str, place: int, lab: HostsLab) -> None:
        super().__init__(name, place, lab)
        self.is_virtual = False

    def virtualise(self) -> None:
        self.end()
        self.is_virtual = True
        # journald cannot take a folder over from 9p, so a whiteout hides it.
        shutil.rmtree(journal := self.disk / "upper/var/log/journal")
        os.mknod(journal, stat.S_IFCHR)
        # Each login would start one, for five seconds.
        (self.disk / "upper/etc/systemd/system/user@.service").symlink_to("/dev/null")
        run(["mount", "-t", "overlay", "overlay", "-o", f"lowerdir={self.disk}/upper:{host_root()}", str(self.disk / "root")])
        run(["mkfs.ext4", "-q", str(self.disk / "vda"), "512M"])
        run(["truncate", "--size=64M", str(self.disk / "vdb")])
        # The guest gets the addresses of the namespace, which only passes its frames on.
        bridged = "addr flush dev eth0\nlink set eth0 address 02:78:00:00:00:01\nlink add br0 type bridge\ntuntap add tap0 mode tap\n"
        ports = "link set eth0 master br0\nlink set tap0 master br0 up\nlink set br0 up\n"
        run(["ip", "-n", self.lab.network.namespace(self.place), "-batch", "-"], bridged + ports)

    def boot(self) -> None:
        if not self.is_virtual:
            return super().boot()
        shares = {"root": f"{self.disk}/root,readonly=on,multidevs=remap", "shared": self.lab.shared}
        # A guest that is starved of CPU loses its lease, and is reset.
        line = ["nice", "-n", "-10", "qemu-system-x86_64", "-accel", "tcg", "-m", "1536", "-nodefaults", "-display", "none"]
        line += ["-no-reboot", "-serial", "stdio"]
        line += ["-kernel", str(image.kernel()), "-initrd", str(self.lab.disks / "initramfs")]
        line += ["-append", f"{KERNEL_OPTIONS} address={address(self.place)}", "-device", "virtio-rng-pci"]
        line += ["-nic", f"tap,ifname=tap0,script=no,downscript=no,model=virtio-net-pci,mac={mac(self.place)}"]
        for disk in ("vda", "vdb"):
            line += ["-drive", f"file={self.disk / disk},format=raw,if=virtio"]
        for tag, path in shares.items():
            line += ["-virtfs", f"local,mount_tag={tag},security_model=passthrough,path={path}"]
        with open(self.lab.options.directory / f"{self.name}.console", "ab") as log:
            self.outer = subprocess.Popen([*self.lab.network.enter(self.place), *line], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        until(f"{self.name} boots", self.answers, BOOT_S)

    def answers(self) -> bool:
        time.sleep(2)
        return bool(self.run("true", check=False).returncode == 0)

    def run(self, *command: str, check: bool = True, timeout: float = PATIENCE_S) -> Any:
        if not self.is_virtual:
            return super().run(*command, check=check, timeout=timeout)
        if not self.is_running():
            raise Failed(f"{self.name} has been reset")
        ssh = ["env", "HOME=/root", "ssh", "-n", "-o", "ConnectTimeout=20", self.name, shlex.join(command)]
        return self.lab.hosts["desk"].run(*ssh, check=check, timeout=timeout)
