"""How long a grant, a revoke, a move and a failover take."""

import json
from argparse import Namespace
from pathlib import Path
from typing import Any

from lab.rig.lab import Lab
from lab.rig.times import CHAOS
from lab.suite import BOOTH, NO_KEY, RUNS, Say, Suite, Verdict, systems
from lab.suites import compare
from lab.suites.compare.main import latency
from lab.suites.latency import main


def run(options: Namespace, directory: Path, spawn: Any, wait: Any, say: Say) -> int:
    return latency(options, directory, spawn, wait, say) if compare.has_systems(options, say) else 2


def inside(options: Namespace, ground: Path, say: Say) -> Verdict:
    options.times = CHAOS
    figures = main.Latency(Lab(options, ground, options.directory, say), options.latency).run()
    (options.directory / "latency.json").write_text(json.dumps(figures, indent=1) + "\n")
    return {"ok": True}


SUITE = Suite(
    run,
    inside,
    options=[RUNS, systems("sitegate,booth"), BOOTH, NO_KEY],
    whole=["--booth {booth}"],
)
