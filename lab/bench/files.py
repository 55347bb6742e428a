"""What a pass over unchanged files costs the standby, beside plain rsync: python3 -m lab.bench.files [--files N…] [--passes N]

Needs root. Both read from an rsync daemon on this machine, and take turns.
"""

import argparse
import os
import resource
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from lab.rig.copied_files import Site, enter_namespaces

FILES_PER_FOLDER = 100


def fill(directory: Path, count: int) -> None:
    for number in range(count):
        folder = directory / f"{number // FILES_PER_FOLDER**2}/{number // FILES_PER_FOLDER}"
        if number % FILES_PER_FOLDER == 0:
            folder.mkdir(parents=True)
        os.mknod(folder / f"upload-{number}.jpg")


def cost(work: Callable[[], object]) -> tuple[float, float]:
    """The seconds of CPU and of the clock."""

    def now() -> tuple[float, float]:
        used = resource.getrusage(resource.RUSAGE_CHILDREN)
        return used.ru_utime + used.ru_stime, time.monotonic()

    cpu, clock = now()
    work()
    return now()[0] - cpu, now()[1] - clock


def measure(home: Path, count: int, passes: int) -> str:
    primary, standby = Site(home / "primary"), Site(home / "standby")
    fill(primary.data, count)
    primary.promote()
    daemon = primary.serve()
    standby.run("follow")
    plain = ["rsync", "-aHAX", "--delete", "--exclude=/.sitegate*", "127.0.0.1::data/", f"{standby.data}/"]
    rounds = [(*cost(lambda: standby.run("follow")), *cost(lambda: subprocess.run(plain, check=True))) for _ in range(passes)]
    daemon.kill()
    daemon.wait()
    cpu, clock, plain_cpu, _ = map(statistics.median, zip(*rounds, strict=True))
    return f"| {count} | {clock:.2f} | {cpu:.2f} | {plain_cpu:.2f} | {cpu / plain_cpu:.2f} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--files", type=int, nargs="+", default=[100_000, 1_000_000])
    parser.add_argument("--passes", type=int, default=5)
    options = parser.parse_args()
    enter_namespaces()
    print("| Files | Length (s) | CPU (s) | CPU of rsync (s) | Ratio |")
    for count in options.files:
        with tempfile.TemporaryDirectory() as home:
            print(measure(Path(home), count, options.passes), flush=True)


if __name__ == "__main__":
    main()
