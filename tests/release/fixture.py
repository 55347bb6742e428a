"""Keeps the files that a release stores, for tests/stored.rs."""

import json
import shutil
import signal
import time
from pathlib import Path

from formation import DAEMONS, MEMBERS, Formation
from upgrades import JOURNALS, fill

KEPT = (
    "pki",
    *JOURNALS,
    *(f"{member}/{file}" for member in MEMBERS for file in ("formation.toml", "member.toml")),
    *(f"paris/{file}" for file in ("fenced.toml", "state/store.redb", "state/members", "fence-state/journal")),
    *(f"paris/fence-run/{file}" for file in ("leases", "leases.d")),
)


def write(formation: Formation, destination: Path) -> None:
    formation.start(dict.fromkeys(DAEMONS, formation.programs))
    fill(formation)
    status = formation.status()
    formation.stop("lyon", "tiebreak")
    # Journals are written behind. Killing paris then leaves its store as a crash does.
    newest = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
    formation.sitegate("reload")
    formation.wait("paris has written its journal", lambda: last_entry_ns(formation) > newest)
    formation.stop("paris", how=signal.SIGKILL)
    fence_status = formation.ask_fence_daemon("paris", op="status")
    formation.stop(*formation.daemons)
    for name in KEPT:
        source, kept = formation.directory / name, destination / name
        kept.parent.mkdir(parents=True, exist_ok=True)
        if source.is_dir():
            shutil.copytree(source, kept)
        elif source.exists():
            shutil.copy(source, kept)
    for name, answer in {"status.json": status, "fence-status.json": fence_status}.items():
        (destination / name).write_text(json.dumps(answer) + "\n")


def last_entry_ns(formation: Formation) -> int:
    return int(json.loads(formation.http("paris", "/v1/history?limit=1")[1])["entries"][0]["boot_ns"])
