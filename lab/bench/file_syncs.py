"""What the syncs of copied files cost a database on the primary's disk: python3 -m lab.bench.file_syncs DIRECTORY

Needs root and PostgreSQL. pgbench runs beside a stream of uploads, in turns with and without the primary's passes.
"""

import argparse
import contextlib
import os
import re
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from lab.bench.files import fill
from lab.rig.copied_files import Site, enter_namespaces

# The agent's pause with the default `max-lag`.
PASS_EVERY_S = 3
UPLOADS_PER_PASS = 15
UPLOAD_BYTES = 100_000


def as_postgres(program: str, *arguments: object) -> list[str]:
    path = max(Path("/usr/lib/postgresql").glob(f"*/bin/{program}"))
    return ["runuser", "-u", "postgres", "--", str(path), *map(str, arguments)]


@contextlib.contextmanager
def database(home: Path) -> Iterator[None]:
    """A server with pgbench's tables, whose files and socket are in `home`."""
    shutil.chown(home, "postgres")
    start = ("pg_ctl", "start", "-D", "db", "-l", "log", "-o", f"-k {home} -h ''")
    for program, *words in (("initdb", "db"), start, ("pgbench", "-h", str(home), "-i", "-s10")):
        subprocess.run(as_postgres(program, *words), check=True, capture_output=True, cwd=home)
    yield
    subprocess.run(as_postgres("pg_ctl", "stop", "-D", "db"), check=True, capture_output=True, cwd=home)


def commits_per_second(home: Path, site: Site, has_passes: bool) -> float:
    site.run("position")
    with subprocess.Popen(as_postgres("pgbench", "-h", home, "-nN", "-c4", "-T", PASS_EVERY_S), stdout=subprocess.PIPE, text=True) as bench:
        for _ in range(UPLOADS_PER_PASS):
            (site.data / str(time.time_ns())).write_bytes(os.urandom(UPLOAD_BYTES))
            time.sleep(1 / UPLOADS_PER_PASS)
        if has_passes:
            site.run("position")
        return float(re.findall(r"tps = ([\d.]+)", bench.communicate()[0])[0])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path, help="on the disk to measure")
    parser.add_argument("--files", type=int, default=10_000)
    parser.add_argument("--turns", type=int, default=15)
    options = parser.parse_args()
    enter_namespaces()
    with tempfile.TemporaryDirectory(dir=options.directory.resolve()) as name:
        os.chdir(home := Path(name))
        site = Site(home / "files")
        fill(site.data, options.files)
        with database(home):
            site.promote()
            costs = [1 - commits_per_second(home, site, True) / commits_per_second(home, site, False) for _ in range(options.turns)]
    low, median, high = statistics.quantiles(costs)
    print(f"the passes cost {median:.1%} of the commits; the quartiles are {low:.1%} and {high:.1%}")


if __name__ == "__main__":
    main()
