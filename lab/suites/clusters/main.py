"""The stories follow each other in one cluster, whose network and processes are the run's own."""

import json
import subprocess
import sys
import time
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path

from lab.rig.call import OWN_PROCESSES, calling
from lab.rig.hosts import chosen
from lab.suite import Say, Verdict
from lab.suites.clusters.cluster import Cluster
from lab.suites.clusters.software import SOFTWARE
from lab.suites.clusters.stories import STORIES
from lab.suites.vm import image
from lab.suites.vm.guest import Wrong


def run(options: Namespace, directory: Path, _spawn: object, wait: Callable[..., str | None], say: Say) -> int:
    if not (names := chosen(options, list(STORIES), say)):
        return 2
    directory, programs = directory.resolve(), options.programs.resolve()
    say(f"stories: {', '.join(names)}, in {directory}")
    image.kernel()
    own = [programs / name for name in ("sitegate", "sitegated", "sitegate-fenced")]
    SOFTWARE[options.software].initramfs(own, directory / "initramfs")
    # The emulated watchdog counts real time, so a guest that is starved of CPU is reset.
    line = ["unshare", "--net", *OWN_PROCESSES, "nice", "-n", "-10", *calling(play, programs, directory, options.software, ",".join(names))]
    ended = wait([subprocess.Popen(line, stdin=subprocess.PIPE, start_new_session=True)], 1)
    (directory / "initramfs").unlink()
    file = directory / "verdict.json"
    verdict: Verdict = json.loads(file.read_text()) if file.exists() else {"ok": False, "why": [ended or "no verdict"]}
    print(json.dumps(verdict) if options.json else "\n".join(["ok" if verdict["ok"] else "NOT OK", *verdict["why"]]))
    return 0 if verdict["ok"] else 1


def play(programs: Path, directory: Path, software: str, names: str) -> None:
    cluster, why = Cluster(programs, directory, software), []
    try:
        cluster.start()
        for name in names.split(","):
            began = time.monotonic()
            seen = STORIES[name](cluster)
            cluster.settle()
            print(f"{name}: {seen} ({time.monotonic() - began:.0f} s)", file=sys.stderr)
    except (Wrong, TimeoutError, subprocess.SubprocessError) as wrong:
        why = [str(wrong)]
        cluster.save_logs()
    why += cluster.overlaps()
    (directory / "verdict.json").write_text(json.dumps({"ok": not why, "why": why}) + "\n")
