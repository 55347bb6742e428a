"""What the units of some hosts cost while nothing happens."""

import subprocess
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from lab.rig.hosts import Host

# Everything that runs regularly does so within this time.
MEASURED_S = 60
# A unit is left out if it stays below this in both percent of a core and starts a second.
NOTABLE = 0.05
# Control groups have no counter of starts, so perf counts the kernel's event for each. The flag is CLONE_THREAD.
COUNT_STARTS = ["perf", "stat", "--all-cpus", "--field-separator", ",", "--log-fd", "1"]
COUNT_STARTS += ["--event", "task:task_newtask", "--filter", "!(clone_flags & 0x10000)"]


class Cost(NamedTuple):
    percent: float
    starts: float

    def __str__(self) -> str:
        return f"{self.percent:.1f} % and {self.starts:.1f}"


def units(host: Host) -> list[Path]:
    """The control groups of a host's units. ssh sessions run in the users' slice."""
    return sorted([*host.cgroup.glob("user.slice/"), *host.cgroup.glob("system.slice/*/")])


def cpu_us(group: Path) -> int:
    return int(dict(line.split() for line in (group / "cpu.stat").read_text().splitlines())["usage_usec"])


def count_starts(groups: Iterable[Path], root: Path) -> dict[Path, int]:
    """Waits for `MEASURED_S`, and returns how many processes each group has started meanwhile."""
    names = ",".join(str(group.relative_to(root)) for group in groups)
    line = [*COUNT_STARTS, "--for-each-cgroup", names, "--", "sleep", str(MEASURED_S)]
    rows = [row.split(",") for row in subprocess.run(line, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()]
    # A group that never ran has no count.
    return {root / name: 0 if count == "<not counted>" else int(count) for count, _, _, name, *_ in rows}


def at_rest(hosts: Sequence[Host]) -> list[str]:
    """A line for each host, with the share of a core and the process starts of the whole host and of each unit."""
    groups = {host: units(host) for host in hosts}
    began, before = time.monotonic(), {group: cpu_us(group) for host in hosts for group in (host.cgroup, *groups[host])}
    starts = count_starts(before, hosts[0].lab.cgroups)
    span = time.monotonic() - began
    costs = {group: Cost((cpu_us(group) - us) / span / 1e4, starts[group] / MEASURED_S) for group, us in before.items() if group.exists()}
    lines = []
    for host in hosts:
        notable = [group for group in groups[host] if group in costs and max(costs[group]) >= NOTABLE]
        each = ", ".join(f"{group.name.removesuffix('.service')} {costs[group]}" for group in notable)
        lines.append(f"at rest, {host.name} needs {costs[host.cgroup]} process starts a second: {each}")
    return lines
