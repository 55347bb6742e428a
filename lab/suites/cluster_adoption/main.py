"""`--suite cluster-adoption`: each scenario gets clusters that sitegate has never seen."""

from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab.rig.hosts import Say, chosen, start_parts
from lab.suites.cluster_adoption import booth, drbd, scenarios
from lab.suites.cluster_adoption.clusters import Clusters

SCENARIOS = scenarios.SCENARIOS | {
    "booth": booth.replaced,
    "booth-disk": booth.on_disk,
    "booth-disk-faults": booth.on_disk_with_faults,
    "booth-disk-drbd": drbd.watched,
    "booth-killed": booth.killed,
    "booth-power-cut": booth.power_cut,
}


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    tickets = ["db"] if options.scenarios.startswith(("year", "booth-disk")) else ["db", "books"]
    lab = Clusters(options, ground, say)
    if options.scenarios.endswith("drbd"):
        drbd.imitate(lab)
    return lab.play(Clusters.set_up, SCENARIOS, tickets)


def run(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    names = chosen(options, list(SCENARIOS), say)
    if any(name.startswith("booth") for name in names) and not options.booth:
        say("error: the scenarios with booth need --booth")
        return 2
    return start_parts(options, directory, spawn, wait, {name: [name] for name in names}) if names else 2
