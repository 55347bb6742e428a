"""The scenarios follow each other in one formation. After each, it is healthy, and no host has been reset."""

import json
import subprocess
import time
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab.judge.verdict import read_verdict
from lab.rig import scene, systemd
from lab.rig.hosts import chosen, expect
from lab.suite import Say, Verdict
from lab.suites.containers import compose, habits, units
from lab.suites.containers.engines import Engines

SCENARIOS = compose.SCENARIOS | habits.SCENARIOS | units.SCENARIOS


def inside(options: Namespace, ground: Path, say: Say) -> Verdict:
    lab, why, name = Engines(options, ground, say), [], "the set-up"
    try:
        with scene.setting():
            lab.set_up()
        compose.protect(lab)
        lab.expect_healthy()
        for name in options.scenarios.split(","):
            began = time.monotonic()
            SCENARIOS[name](lab)
            expect(all(host.is_running() for host in lab.sites), "no host was reset")
            # The failovers would add up to `takeover-limit`.
            lab.do("$", "sitegate resume '*'")
            lab.expect_healthy()
            for ticket in lab.expected:
                lab.expect_only_at(lab.holder_and_standby(ticket)[0], ticket)
            say(f"{name}: {time.monotonic() - began:.1f} s")
    except (RuntimeError, TimeoutError, subprocess.SubprocessError, systemd.Failed) as error:
        why.append(f"{name}: {error}")
        if lab.tiebreak.is_running():
            say(lab.tiebreak.out("sitegate", "status", check=False))
    lab.save_logs()
    return {"ok": not why, "why": why}


def run(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    if not (names := chosen(options, list(SCENARIOS), say)):
        return 2
    if not (systemd.host_root() / "usr/sbin/dockerd").exists():
        say("error: the hosts lack Docker: run `lab/get_debian.sh DIRECTORY`, and pass --host-root DIRECTORY")
        return 2
    say(f"scenarios: {', '.join(names)}, in {directory}")
    place = directory / "hosts"
    verdict = read_verdict(place, wait([spawn(options, place, 3, scenarios=",".join(names))]))
    print(json.dumps(verdict) if options.json else "\n".join(["ok" if verdict["ok"] else "NOT OK", *verdict["why"]]))
    return 0 if verdict["ok"] else 1
