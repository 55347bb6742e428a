"""`--suite kubernetes`: two real clusters and an arbitrator, judged from what the pods write."""

from argparse import Namespace
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from lab.judge import checker
from lab.judge.history import read_writes
from lab.rig.hosts import Say, chosen, start
from lab.suites.kubernetes import life
from lab.suites.kubernetes import load as kubernetes_load
from lab.suites.kubernetes import scenarios as kubernetes_scenarios
from lab.suites.kubernetes.downtime import TICKETS
from lab.suites.kubernetes.lab import KubernetesLab
from lab.suites.kubernetes.receipts import boot_time

SCENARIOS = {**kubernetes_scenarios.SCENARIOS, **life.SCENARIOS, **kubernetes_load.SCENARIOS}


def play(scenario: Callable[[KubernetesLab], None], lab: KubernetesLab) -> None:
    scenario(lab)
    lab.bring_home()
    lab.downtime.ended = boot_time()


def set_up(lab: KubernetesLab) -> None:
    lab.set_up()
    lab.bring_home()
    lab.downtime.begin(lab.ticket("shop")["forecast"]["within_ms"] / 1000)


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    lab = KubernetesLab(options, ground, say)
    verdict = lab.play(set_up, {name: partial(play, scenario) for name, scenario in SCENARIOS.items()}, TICKETS)
    late, why = lab.late_writes(), verdict["why"]
    downtime = lab.downtime.judge(read_writes(lab.writes)) if lab.downtime.ended else {}
    why += late + checker.needless_of(downtime)
    counts = {"receipts": len(lab.receipts.all), "writes_after_receipts": len(late)}
    return {**verdict, **counts, "ok": not why, "why": why, "downtime": downtime, "figures": lab.figures}


def run(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    if not options.kubernetes or not (options.kubernetes / "bin/kubelet").exists():
        say("error: the suite `kubernetes` needs --kubernetes DIRECTORY, filled by lab/get_kubernetes.sh")
        return 2
    names = chosen(options, list(SCENARIOS), say)
    if not names:
        return 2
    say(f"kubernetes: {', '.join(names)}, in {directory}")
    return start(options, directory / "kubernetes", spawn, wait, names)
