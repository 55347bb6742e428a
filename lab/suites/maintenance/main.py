"""`--suite maintenance`: each scenario begins and ends with the ticket at paris, and with a healthy formation."""

from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab.rig.hosts import Say, chosen, start
from lab.suites.maintenance import faults, year
from lab.suites.maintenance.sites import Sites

SCENARIOS = year.SCENARIOS | faults.SCENARIOS


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    return Sites(options, ground, say).play(Sites.set_up, SCENARIOS, ["db"])


def run(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    names = chosen(options, list(SCENARIOS), say)
    return start(options, directory / "maintenance", spawn, wait, names) if names else 2
