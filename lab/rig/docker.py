"""Suites whose hosts run Docker, and whose scenarios follow each other in one formation."""

import json
import subprocess
import time
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab.judge.verdict import read_verdict
from lab.rig import scene, systemd
from lab.rig.hosts import PATIENCE_S, HostsLab, Say, chosen

# The hosts' root is an overlay.
CONFIGURATION = ("/etc/docker/daemon.json", '{"storage-driver": "vfs", "bridge": "none", "iptables": false, "ip6tables": false}')


def expect_problem(lab: HostsLab, part: str) -> str:
    """Waits for a problem, and returns its whole text."""

    def find() -> str | None:
        time.sleep(0.5)
        return next((problem["text"] for problem in lab.tiebreak.status().get("problems", []) if part in problem["text"]), None)

    return str(systemd.until(f"a problem says: {part}", find, PATIENCE_S))


def play(lab: HostsLab, set_up: Callable[[], None], play_one: Callable[[str], None]) -> dict[str, Any]:
    why, name = [], "the set-up"
    try:
        with scene.setting():
            set_up()
        for name in lab.options.scenarios.split(","):
            began = time.monotonic()
            play_one(name)
            lab.say(f"{name}: {time.monotonic() - began:.1f} s")
    except (RuntimeError, TimeoutError, subprocess.SubprocessError, systemd.Failed) as error:
        why.append(f"{name}: {error}")
        if lab.tiebreak.is_running():
            lab.say(lab.tiebreak.out("sitegate", "status", check=False))
    lab.save_logs()
    return {"ok": not why, "why": why}


def run(known: list[str], options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    if not (names := chosen(options, known, say)):
        return 2
    if not (systemd.host_root() / "usr/sbin/dockerd").exists():
        say("error: the hosts lack Docker: run `lab/get_debian.sh DIRECTORY`, and pass --host-root DIRECTORY")
        return 2
    say(f"scenarios: {', '.join(names)}, in {directory}")
    place = directory / "hosts"
    verdict = read_verdict(place, wait([spawn(options, place, 3, scenarios=",".join(names))]))
    print(json.dumps(verdict) if options.json else "\n".join(["ok" if verdict["ok"] else "NOT OK", *verdict["why"]]))
    return 0 if verdict["ok"] else 1
