"""What btrfs and its snapshots cost a database, beside ext4: python3 -m lab.bench.snapshots DIRECTORY

Needs root and PostgreSQL. Each file system is an image in DIRECTORY, and pgbench runs on them in turns.
"""

import argparse
import contextlib
import os
import re
import statistics
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

from lab.bench.file_syncs import PASS_EVERY_S, as_postgres, database
from lab.rig.copied_files import enter_namespaces
from lab.rig.snapshots import Volume

RUN_S = 12
STEADY_RATE = 50
SECTOR_BYTES = 512


def written_bytes(home: Path) -> int:
    """What the file system has written to its device, once it has nothing pending."""
    subprocess.run(as_postgres("psql", "-h", home, "-qc", "CHECKPOINT"), check=True)
    subprocess.run(["sync", "--file-system", home], check=True)
    device = Path(subprocess.check_output(["findmnt", "-nvo", "SOURCE", "-T", home], text=True).strip())
    return int(Path(f"/sys/block/{device.name}/stat").read_text().split()[6]) * SECTOR_BYTES


def commits_per_second(home: Path, follow: Callable[[], object], *options: str) -> float:
    follow()
    line = as_postgres("pgbench", "-h", home, "-nN", "-c4", "-T", RUN_S, *options)
    with subprocess.Popen(line, stdout=subprocess.PIPE, text=True) as bench:
        while True:
            try:
                return float(re.findall(r"tps = ([\d.]+)", bench.communicate(timeout=PASS_EVERY_S)[0])[0])
            except subprocess.TimeoutExpired:
                follow()


def measure(home: Path, follow: Callable[[], object]) -> tuple[float, float]:
    """The most commits a second, and the bytes for each commit at a steady rate."""
    most = commits_per_second(home, follow)
    before = written_bytes(home)
    rate = commits_per_second(home, follow, f"--rate={STEADY_RATE}")
    return most, (written_bytes(home) - before) / rate / RUN_S


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path, help="on the disk to measure")
    parser.add_argument("--turns", type=int, default=3)
    options = parser.parse_args()
    enter_namespaces()
    with contextlib.ExitStack() as stack:
        os.chdir(home := Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.directory.resolve()))))
        home.chmod(0o755)
        subprocess.run(["sh", "-ec", "mkfs.ext4 -q -E lazy_itable_init=0 img 8G >&2; mount -m -o loop,noatime img ext4"], check=True)
        stack.callback(subprocess.run, ["umount", "--lazy", "ext4"], check=True)
        primary, standby = Volume.pair(home, "8G", stack)
        for place in (home / "ext4", primary.subvolume):
            stack.enter_context(database(place))
        standby.copy()
        setups: dict[str, tuple[Path, Callable[[], object]]] = {
            "ext4": (home / "ext4", lambda: None),
            "btrfs": (primary.subvolume, lambda: None),
            "btrfs, replicated": (primary.subvolume, lambda: standby.run("follow")),
        }
        turns = [{name: measure(*setup) for name, setup in setups.items()} for _ in range(options.turns)]
    print(f"| On | Commits a second | Written for a commit, at {STEADY_RATE} a second (kB) |")
    for name in setups:
        most, written = map(statistics.median, zip(*(turn[name] for turn in turns), strict=True))
        print(f"| {name} | {most:.0f} | {written / 1000:.0f} |")


if __name__ == "__main__":
    main()
