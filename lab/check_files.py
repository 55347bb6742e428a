"""Runs `sitegate check` on the files of the suites that are too slow for CI: python3 -m lab.check_files PROGRAMS"""

import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from lab.suites.clusters.cluster import Cluster
from lab.suites.clusters.software import SOFTWARE
from lab.suites.manual.files import files_of
from lab.suites.manual.main import ARBITRATOR, SITES


def hosts(programs: Path, scratch: Path) -> Iterator[tuple[str, dict[str, str]]]:
    for software in SOFTWARE:
        cluster = Cluster(programs, scratch / software, software)
        cluster.create()
        yield f"clusters-{software}", cluster.files_of("a")
    for member in (*SITES, ARBITRATOR):
        yield f"manual-{member}", files_of(member, SITES)
    yield "manual-one-node", files_of("paris", {site: nodes[:1] for site, nodes in SITES.items()})


def main(programs: Path) -> int:
    failures = 0
    with tempfile.TemporaryDirectory() as scratch:
        for host, files in hosts(programs, Path(scratch)):
            (directory := Path(scratch, host)).mkdir()
            for name, text in files.items():
                (directory / name).write_text(text)
            done = subprocess.run([programs / "sitegate", "check", directory], capture_output=True, text=True, check=False)
            print(f"{host}: " + (f"NOT OK\n{done.stdout}{done.stderr}" if done.returncode else "ok"))
            failures += done.returncode != 0
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]).resolve()))
