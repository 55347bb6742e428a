"""What it costs to find and copy ten changed files, beside plain rsync: python3 -m lab.bench.files [--files N…] [--passes N]

Needs root. Both read from an rsync daemon on this machine, and take turns. The recipe `snapshots` gets the same files on btrfs.
"""

import argparse
import contextlib
import os
import resource
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from lab.rig.copied_files import Site, enter_namespaces
from lab.rig.snapshots import Volume

FILES_PER_FOLDER = 100
CHANGES = 10


def fill(directory: Path, count: int) -> None:
    for number in range(count):
        folder = directory / f"{number // FILES_PER_FOLDER**2}/{number // FILES_PER_FOLDER}"
        if number % FILES_PER_FOLDER == 0:
            folder.mkdir(parents=True)
        os.mknod(folder / f"upload-{number}.jpg")


def change(directory: Path) -> None:
    for number in range(CHANGES):
        (directory / f"0/0/upload-{number}.jpg").write_bytes(os.urandom(100_000))


def cost(work: Callable[[], object]) -> tuple[float, float]:
    """The seconds of CPU and of the clock."""

    def now() -> tuple[float, float]:
        used = resource.getrusage(resource.RUSAGE_CHILDREN)
        return used.ru_utime + used.ru_stime, time.monotonic()

    cpu, clock = now()
    work()
    return now()[0] - cpu, now()[1] - clock


def follow_snapshots(home: Path, count: int, stack: contextlib.ExitStack) -> tuple[Path, Callable[[], object]]:
    primary, standby = Volume.pair(home, "20G", stack)
    fill(primary.subvolume, count)
    standby.copy()
    return primary.subvolume, lambda: standby.run("follow")


def measure(home: Path, count: int, passes: int) -> str:
    primary, standby = Site(home / "primary"), Site(home / "standby")
    fill(primary.data, count)
    primary.promote()
    daemon = primary.serve()
    standby.run("follow")
    plain = ["rsync", "-aHAX", "--delete", "--exclude=/.sitegate*", "127.0.0.1::data/", f"{home}/plain/"]
    subprocess.run(plain, check=True)
    with contextlib.ExitStack() as stack:
        stack.callback(stack.enter_context(daemon).kill)
        subvolume, follow = follow_snapshots(home, count, stack)
        works = {
            "files": lambda: (primary.run("position"), standby.run("follow")),
            "rsync": lambda: subprocess.run(plain, check=True),
            "snapshots": follow,
        }
        rounds = []
        for _ in range(passes):
            change(primary.data)
            change(subvolume)
            rounds.append({name: cost(work) for name, work in works.items()})
    cpu, clock = ({name: statistics.median(it[name][index] for it in rounds) for name in works} for index in (0, 1))
    return "\n".join(f"| {count} | {name} | {clock[name]:.2f} | {cpu[name]:.3f} | {clock[name] / clock['rsync']:.2f} |" for name in works)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--files", type=int, nargs="+", default=[100_000, 1_000_000])
    parser.add_argument("--passes", type=int, default=5)
    options = parser.parse_args()
    enter_namespaces()
    print("| Files | With | Length (s) | CPU (s) | Length beside rsync |")
    for count in options.files:
        with tempfile.TemporaryDirectory() as home:
            print(measure(Path(home), count, options.passes), flush=True)


if __name__ == "__main__":
    main()
