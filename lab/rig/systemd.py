"""A machine whose PID 1 is a real systemd, in namespaces of its own and on a copy-on-write view of `host_root`."""

import fcntl
import json
import os
import re
import socket
import struct
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

PATIENCE_S = 60.0
BOOT = """
set -e
mount --make-rprivate /
hostname "$1"
mkdir -p "$2/upper" "$2/work" "$2/root"
mount -t overlay overlay \\
    -o "lowerdir=${LAB_CLUSTER_STACK:+$LAB_CLUSTER_STACK:}${LAB_HOST_ROOT:-}/,upperdir=$2/upper,workdir=$2/work" "$2/root"
cd "$2/root"
mount -t proc proc proc
mount --rbind /dev dev
mount -t sysfs -o ro sysfs sys
mount -t tmpfs tmpfs sys/fs
mkdir sys/fs/cgroup
mount -t cgroup2 cgroup2 sys/fs/cgroup
for d in run tmp var/tmp dev/shm; do mount -t tmpfs tmpfs "$d"; done
# The kernel is the same after this machine's "reboot"; everybody else tells boots apart by this.
cat proc/sys/kernel/random/uuid >run/boot_id
mount --bind run/boot_id proc/sys/kernel/random/boot_id
mkdir -p run/before
pivot_root . run/before
umount -l /run/before
container=lab exec /lib/systemd/systemd --system --unit=multi-user.target
"""


class Failed(Exception):
    """Something that should hold does not."""


def host_root() -> Path:
    """The directory that machines boot from: this machine's root, or the one from `--host-root`."""
    return Path(os.environ.get("LAB_HOST_ROOT", "/"))


def until(what: str, condition: Callable[[], Any], patience_s: float = PATIENCE_S) -> Any:
    """Waits for a condition, with a bound; returns what it returned."""
    end = time.monotonic() + patience_s
    while time.monotonic() < end:
        value = condition()
        if value:
            return value
        time.sleep(0.1)
    raise Failed(f"{what}: not within {patience_s:.0f} s")


class Machine:
    """One machine: its disk outlives it."""

    def __init__(self, name: str, disks: Path, cgroups: Path) -> None:
        self.name = name
        self.disk = disks / name
        self.cgroup = cgroups / f"sitegate-units-{os.getpid()}-{name}"
        self.outer: Any = None
        self.init: int | None = None

    def put(self, path: str, text: str, mode: int = 0o644) -> None:
        target = self.disk / "upper" / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)
        target.chmod(mode)

    def boot(self) -> None:
        self.cgroup.mkdir(exist_ok=True)

        def into_cgroup() -> None:
            (self.cgroup / "cgroup.procs").write_text(str(os.getpid()))

        unshare = ["unshare", "--mount", "--ipc", "--uts", "--pid", "--cgroup", "--fork", "--kill-child"]
        log = open(self.disk / "console", "ab")
        self.outer = subprocess.Popen(
            [*unshare, "bash", "-c", BOOT, "boot", self.name, str(self.disk)],
            preexec_fn=into_cgroup,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
        until(f"{self.name} boots", self.is_up)

    def is_up(self) -> bool:
        if self.outer.poll() is not None:
            raise Failed(f"{self.name} did not boot: {(self.disk / 'console').read_text()[-2000:]}")
        children = Path(f"/proc/{self.outer.pid}/task/{self.outer.pid}/children").read_text().split()
        if not children:
            return False
        self.init = int(children[0])
        try:
            state = self.run("systemctl", "is-system-running", check=False).stdout.strip()
        except (subprocess.TimeoutExpired, Failed):
            return False
        return state in ("running", "degraded")

    def run(self, *command: str, check: bool = True, timeout: float = PATIENCE_S) -> Any:
        enter = ["nsenter", "-t", str(self.init), "-m", "-p", "-i", "-u", "-C"]
        done = subprocess.run([*enter, *command], capture_output=True, text=True, timeout=timeout)
        if check and done.returncode != 0:
            raise Failed(f"{self.name}: {' '.join(command)}: exit {done.returncode}: {done.stderr or done.stdout}")
        return done

    def out(self, *command: str, **options: Any) -> Any:
        return self.run(*command, **options).stdout.strip()

    def main_pid(self, unit: str) -> int:
        return int(self.out("systemctl", "show", "--value", "-p", "MainPID", unit))

    def is_active(self, unit: str) -> bool:
        return self.run("systemctl", "is-active", unit, check=False).stdout.strip() == "active"

    def logged(self, program: str) -> list[tuple[int, str]]:
        """The journal's entries of a program, as (priority, message)."""
        entries = map(json.loads, self.out("journalctl", "-t", program, "-o", "json").splitlines())
        return [(int(entry["PRIORITY"]), entry["MESSAGE"]) for entry in entries]

    def ticket(self, name: str) -> Any:
        shown = self.run("sitegate", "status", name, "--json", check=False)
        return json.loads(shown.stdout)["tickets"][0] if shown.returncode == 0 else {}

    def job(self) -> str | None:
        """The process that the start hook of `job` left behind, if it runs."""
        shown = self.run("sh", "-c", "p=$(cat /run/job.pid) && kill -0 $p && echo $p", check=False)
        return shown.stdout.strip() if shown.returncode == 0 else None

    def is_running(self) -> bool:
        return self.outer is not None and self.outer.poll() is None

    def end(self) -> None:
        if self.is_running():
            self.outer.kill()
        if self.outer is not None:
            self.outer.wait()
        until(f"{self.name} ends", self.remove_cgroups, 20)

    def has_program_of(self, unit: Path) -> bool:
        """Whether what a shipped unit runs is installed here."""
        program = re.search(r"^ExecStart=(\S+)", unit.read_text(), re.M)
        return program is None or (self.disk / "upper" / program[1].lstrip("/")).exists()

    def remove_cgroups(self) -> bool:
        """Whatever was in them is dying with its PID 1."""
        for path, _, _ in os.walk(self.cgroup, topdown=False):
            try:
                os.rmdir(path)
            except OSError:
                return False
        return True


def loopback_up() -> None:
    SIOCGIFFLAGS, SIOCSIFFLAGS, IFF_UP = 0x8913, 0x8914, 1
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as s:
        request = struct.pack("16sH14x", b"lo", 0)
        flags = struct.unpack("16sH14x", fcntl.ioctl(s, SIOCGIFFLAGS, request))[1]
        fcntl.ioctl(s, SIOCSIFFLAGS, struct.pack("16sH14x", b"lo", flags | IFF_UP))


def mount_cgroups(scratch: Path) -> Path:
    """The second version of control groups, wherever this machine has it mounted."""
    cgroups = scratch / "cgroups"
    cgroups.mkdir()
    subprocess.run(["mount", "-t", "cgroup2", "cgroup2", cgroups], check=True)
    return cgroups
