"""The same faults under sitegate, booth and etcd."""

from argparse import Namespace
from pathlib import Path
from typing import Any

from lab.faults.scenarios import SCENARIOS
from lab.rig.lab import Lab
from lab.rig.times import CHAOS, COMPARE
from lab.suite import BOOTH, NO_KEY, RUNS, Say, Suite, Verdict, at_once, has_programs, option, systems
from lab.suites.compare import main

NEEDS = {"booth": {"crm_ticket": "pacemaker-cli-utils"}, "etcd": {"etcd": "etcd-server", "etcdctl": "etcd-client"}}


def has_systems(options: Namespace, say: Say) -> bool:
    return all(has_programs(NEEDS.get(system, {}), say) for system in options.sut.split(","))


def run(options: Namespace, directory: Path, spawn: Any, wait: Any, say: Say) -> int:
    return main.run(options, directory, spawn, wait, say) if has_systems(options, say) else 2


def inside(options: Namespace, ground: Path, say: Say) -> Verdict:
    options.times = CHAOS if options.loss_for else COMPARE
    lab = Lab(options, ground, options.directory, say)
    return lab.played(lab.scenario)


SUITE = Suite(
    run,
    inside,
    SCENARIOS,
    [
        RUNS,
        systems("sitegate,booth"),
        at_once(4),
        BOOTH,
        NO_KEY,
        option("--loss-for", "seconds for which `loss-30` and `loss-50` lose packets, under the short lease of `chaos`", type=float),
    ],
    whole=["--sut sitegate,booth,etcd --parallel 14 --booth {booth}"],
)
