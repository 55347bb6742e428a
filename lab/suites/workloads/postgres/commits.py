"""The commits that postgres_client.py had acknowledged, and what they prove."""

import itertools
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from lab import GUEST

SCHEMA = "CREATE ROLE client LOGIN; CREATE TABLE commits (id bigint PRIMARY KEY); GRANT ALL ON commits TO client"


class Commit(NamedTuple):
    row: int
    site: str
    timeline: str
    sent: float
    acknowledged: float


class Client:
    """Starts the client behind `enter`, and follows its log."""

    def __init__(self, enter: list[str], log: Path, port: int, addresses: dict[str, str]) -> None:
        log.touch()
        servers = [f"{site}={address}" for site, address in addresses.items()]
        command = [*enter, sys.executable, "-SEsB", str(GUEST / "postgres_client.py"), str(log), str(port), *servers]
        self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.log, self.offset = log, 0
        self.known: list[Commit] = []

    def commits(self) -> list[Commit]:
        with open(self.log, "rb") as log:
            log.seek(self.offset)
            whole = log.read().rpartition(b"\n")
        self.offset += len(whole[0] + whole[1])
        for row, site, timeline, sent, acknowledged in map(str.split, whole[0].decode().splitlines()):
            self.known.append(Commit(int(row), site, timeline, float(sent), float(acknowledged)))
        return self.known

    def writer(self, since: float) -> str | None:
        """The site of the last commit, if that was sent after `since`."""
        return next((last.site for last in self.commits()[-1:] if last.sent > since), None)

    def pause(self, since: float) -> float:
        """The longest time between two acknowledgements that ends after `since`."""
        times = sorted(commit.acknowledged for commit in self.commits())
        return round(max((later - earlier for earlier, later in itertools.pairwise(times) if later > since), default=0), 3)

    def end(self) -> None:
        self.process.kill()
        self.process.wait()


def overlaps(commits: list[Commit]) -> list[str]:
    """Two primaries overlap if each has accepted a statement that was sent after the other's first acknowledgement."""
    spans: dict[tuple[str, str], tuple[float, float]] = {}
    for commit in commits:
        first, last = spans.get((commit.site, commit.timeline), (commit.acknowledged, commit.sent))
        spans[commit.site, commit.timeline] = min(first, commit.acknowledged), max(last, commit.sent)
    pairs = itertools.combinations(spans.items(), 2)
    return [
        f"{one} and {other} both accepted writes" for (one, a), (other, b) in pairs if one[0] != other[0] and a[0] < b[1] and b[0] < a[1]
    ]
