"""The part of `--suite workloads` that types docs/tutorial.md word for word."""

import subprocess
import time
from argparse import Namespace
from pathlib import Path
from typing import Any

from lab import ROOT
from lab.rig import systemd
from lab.rig.hosts import Say, expect
from lab.rig.page import Page
from lab.suites.workloads.postgres.lab import PostgresLab

TUTORIAL = Page(ROOT / "docs/tutorial.md")
FILES = {"visits": "python", "visits.service": "ini", "visits.cfg": "haproxy"}


def tutorial(lab: PostgresLab) -> dict[str, Any]:
    def visit(answer: str) -> None:
        expect(answer in lab.follow(TUTORIAL, answer), f'the application answers "{answer}"')

    lab.boot()
    lab.install_servers()
    for name, language in FILES.items():
        (lab.shared / "desk" / name).write_text(TUTORIAL.block(language, ""))
    lab.follow(TUTORIAL, "scp visits")
    lab.follow(TUTORIAL, "sitegate create")
    visit("visit 1 at paris")
    visit("visit 2 at paris")
    lab.hosts["paris"].end()
    lost_at = time.monotonic()
    visit("visit 3 at lyon")
    down_s = time.monotonic() - lost_at
    lab.hosts["paris"].boot()
    visit("visit 4 at paris")
    return {"down_s": round(down_s, 1)}


SCENARIOS = {"tutorial": tutorial}


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    lab, why = PostgresLab(options, ground, say), []
    try:
        say(f"tutorial: {tutorial(lab)}")
    except (RuntimeError, TimeoutError, subprocess.SubprocessError, systemd.Failed) as error:
        why = [str(error)]
    lab.save_logs()
    return {"ok": not why, "why": why}
