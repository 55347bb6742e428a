"""A host's own ext4 disk, which can fill up, and forgets unsynced writes in a power cut."""

import contextlib
import os
import subprocess
import threading
import time
from collections.abc import Iterator

from lab.rig.hosts import PATIENCE_S, Host
from lab.rig.machine import until
from lab.rig.network import run

BLOCK_BYTES = 4096
STRAINED_FREE_BYTES = 100 << 20
STALL_S = 2


class Disk:
    def __init__(self, host: Host, gibibytes: int) -> None:
        """Takes over the files of a host that has not booted yet."""
        self.host, self.image = host, f"{host.disk}.img"
        run(["mkfs.ext4", "-q", "-d", str(host.disk), self.image, f"{gibibytes}G"])
        self.mount()

    def mount(self) -> None:
        # The image is in memory, and `discard` frees the blocks of deleted files.
        run(["mount", "-o", "loop,noinit_itable,discard,errors=remount-ro", self.image, str(self.host.disk)])
        self.has_failed = False

    def sync(self) -> None:
        run(["sync", "--file-system", str(self.host.disk)])

    def add_btrfs(self, path: str, size: str) -> None:
        """For a host that runs. The volume is an image on this disk, so a power cut drops what btrfs has not flushed."""
        entry = f"/btrfs.img {path} btrfs loop,noatime,flushoncommit,nofail"
        make = f"truncate -s {size} /btrfs.img; mkfs.btrfs -q /btrfs.img; mkdir {path}; echo '{entry}' >>/etc/fstab"
        self.host.run("sh", "-ec", f"{make}; systemctl daemon-reload; mount {path}", timeout=PATIENCE_S)

    def fail(self) -> None:
        """As after an I/O error, every write fails until the next boot."""
        run(["mount", "-o", "remount,abort", str(self.host.disk)])
        self.has_failed = True

    def forget(self) -> None:
        """Ends the host. The abort comes first, because the end of its overlay would sync the disk."""
        if not self.has_failed:
            self.fail()
        self.host.end()
        run(["umount", str(self.host.disk)])
        until("the disk is free", lambda: not subprocess.check_output(["losetup", "--associated", self.image]), PATIENCE_S)
        self.mount()

    def strain(self, seconds: int) -> None:
        """For so long, the disk is nearly full, and writes stall for most of the time."""
        disk = self.host.disk
        run(["fallocate", "--length", str(os.statvfs(disk).f_bavail * BLOCK_BYTES - STRAINED_FREE_BYTES), str(disk / "filler")])
        for _ in range(seconds // STALL_S):
            run(["fsfreeze", "--freeze", str(disk)])
            try:
                time.sleep(STALL_S)
            finally:
                run(["fsfreeze", "--unfreeze", str(disk)])
            time.sleep(STALL_S / 10)
        (disk / "filler").unlink()

    @contextlib.contextmanager
    def full(self) -> Iterator[None]:
        """Like a log that keeps growing, this also takes whatever becomes free."""
        path, is_over = self.host.disk / "filler", threading.Event()

        def grow(file: int) -> None:
            step = 1 << 30
            while not is_over.is_set():
                try:
                    os.posix_fallocate(file, os.fstat(file).st_size, step)
                    step *= 2
                except OSError:
                    is_over.wait(0.02 if step == BLOCK_BYTES else 0)
                    step = max(step // 4, BLOCK_BYTES)

        with open(path, "wb") as filler:
            thread = threading.Thread(target=grow, args=[filler.fileno()])
            thread.start()
            try:
                until("the disk is full", lambda: not os.statvfs(path).f_bavail, PATIENCE_S)
                yield
            finally:
                is_over.set()
                thread.join()
                path.unlink()


def cut_power(disks: list[Disk]) -> None:
    """All hosts stop at the same moment."""
    for disk in disks:
        (disk.host.cgroup / "cgroup.freeze").write_text("1")
    for disk in disks:
        disk.forget()
