"""What the units of some hosts cost while nothing happens."""

import time
from collections.abc import Sequence
from typing import NamedTuple

from lab.rig.hosts import Host

# Everything that runs regularly does so within this time.
MEASURED_S = 60
# A unit below this share of a core, in percent, is left out.
NOTABLE = 0.05
# Process numbers are given out in order, also to threads. ssh sessions run in the users' slice.
READ = "cat /proc/sys/kernel/ns_last_pid; cd /sys/fs/cgroup; grep -s usage_usec user.slice/cpu.stat system.slice/*/cpu.stat; true"


class Reading(NamedTuple):
    at: float
    last_pid: int
    cpu_us: dict[str, int]


def read(host: Host) -> Reading:
    last_pid, *lines = host.sh(READ).splitlines()
    return Reading(time.monotonic(), int(last_pid), {line.split("/")[-2]: int(line.split()[-1]) for line in lines})


def at_rest(hosts: Sequence[Host]) -> list[str]:
    """A line for each host: its process starts, and each unit's share of a core."""
    readings = [read(host) for host in hosts]
    time.sleep(MEASURED_S)
    lines = []
    for host, before in zip(hosts, readings, strict=True):
        after = read(host)
        span = after.at - before.at
        shares = {unit: (us - before.cpu_us.get(unit, 0)) / span / 1e4 for unit, us in after.cpu_us.items()}
        units = ", ".join(f"{unit.removesuffix('.service')} {share:.1f} %" for unit, share in sorted(shares.items()) if share >= NOTABLE)
        lines.append(f"at rest, {host.name} starts {(after.last_pid - before.last_pid) / span:.1f} processes a second: {units}")
    return lines
