"""Marks the part of a run that only sets its scene. Each formation has a process of its own, and so its own record."""

import contextlib
import subprocess
from collections.abc import Iterator, Mapping
from typing import Any

# Numbers in a verdict that count violations of safety.
VIOLATIONS = ("overlaps", "writes_after_receipts")
timeouts: list[Exception] = []


@contextlib.contextmanager
def setting() -> Iterator[None]:
    """Records a timeout. Any other failure, such as a refused command, is a finding even here."""
    try:
        yield
    except (TimeoutError, subprocess.TimeoutExpired) as error:
        timeouts.append(error)
        raise


def marked(verdict: Mapping[str, Any]) -> dict[str, Any]:
    """The verdict with the field `no_scene`, which lets CI repeat the run."""
    return {**verdict, "no_scene": bool(timeouts) and not any(map(verdict.get, VIOLATIONS))}
