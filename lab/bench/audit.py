"""How long `history --report` takes: python3 -m lab.bench.audit [--programs DIRECTORY] [--rounds N…]

Real daemons on loopback hold 100 tickets, and move all of them in each round. Each member also gets a year of hourly entries.
"""

import argparse
import json
import statistics
import tempfile
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

from lab import ROOT
from lab.rig.crowd import Crowd, ticket_names
from lab.rig.loopback import MEMBERS

TICKETS = ticket_names(100)
HOURS = 365 * 24


def add_year(journal: Path) -> None:
    state = {"availability": "protected", "failover_loss": "no-data", "move_loss": "no-data"}
    now = datetime.now(UTC)
    with open(journal / f"{0:012}.leases", "w") as archive:
        for hour in range(HOURS):
            detail = {"most": state, "others": []} | ({} if hour % 24 else {"names": TICKETS})
            at = (now - timedelta(hours=HOURS - hour)).isoformat(timespec="milliseconds")
            entry = {"at": at, "boot_ns": 0, "detail": detail, "kind": "groups", "raw_ns": 0, "seq": 0, "text": "", "ticket": None}
            print(json.dumps(entry, separators=(",", ":")), file=archive)


def measure(crowd: Crowd) -> str:
    def seconds(file: Path) -> float:
        began = time.monotonic()
        crowd.run("sitegate", "history", "--since", "1y", "--report", file, "--socket", crowd.socket("paris"))
        return time.monotonic() - began

    took = statistics.median(seconds(crowd.directory / "report.html") for _ in range(3))
    seconds(file := crowd.directory / "report.json")
    changes = sum(len(it["changes"]) for it in json.loads(file.read_text())["groups"])
    size = sum(it.stat().st_size for it in crowd.directory.glob("*/state/journal/*"))
    return f"{changes} | {size / 2**20:.0f} | {took:.1f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=Path, default=ROOT / "target/release")
    parser.add_argument("--rounds", type=int, nargs="+", default=[12, 120])
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        crowd = Crowd(options.programs.resolve(), directory, TICKETS, 500, 30, 5)
        try:
            crowd.prepare()
            crowd.start()
            for member in MEMBERS:
                add_year(crowd.directory / member / "state/journal")
            crowd.wish("grant", "*", "--site", "paris")
            print("| Rounds | Moves in the report | Journals (MiB) | Time (s) |")
            for number in range(1, max(options.rounds) + 1):
                crowd.wish("move", "*", "--to", "lyon" if number % 2 else "paris")
                if number in options.rounds:
                    print(f"| {number} | {measure(crowd)} |", flush=True)
        finally:
            crowd.remove()


if __name__ == "__main__":
    main()
