"""`--suite drbd`: each scenario gets hosts of its own."""

from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab.rig.hosts import Say, chosen, start_parts
from lab.suites.drbd import real

SCENARIOS: dict[str, Callable[[Any], None]] = {"real": real.stories}


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    return real.Sites(options, ground, say).play(real.Sites.set_up, SCENARIOS, [])


def run(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    names = chosen(options, list(SCENARIOS), say)
    return start_parts(options, directory, spawn, wait, {name: [name] for name in names}) if names else 2
