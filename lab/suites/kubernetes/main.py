"""`--suite kubernetes`: two real clusters and an arbitrator, judged from what the pods write."""

from argparse import Namespace
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from lab.rig.hosts import Say, chosen, start
from lab.suites.kubernetes import life
from lab.suites.kubernetes import load as kubernetes_load
from lab.suites.kubernetes import scenarios as kubernetes_scenarios
from lab.suites.kubernetes.lab import KubernetesLab

SCENARIOS = {**kubernetes_scenarios.SCENARIOS, **life.SCENARIOS, **kubernetes_load.SCENARIOS}


def play(scenario: Callable[[KubernetesLab], None], lab: KubernetesLab) -> None:
    scenario(lab)
    lab.bring_home()


def set_up(lab: KubernetesLab) -> None:
    lab.set_up()
    lab.bring_home()


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    lab = KubernetesLab(options, ground, say)
    verdict = lab.play(set_up, {name: partial(play, scenario) for name, scenario in SCENARIOS.items()}, ["shop", "ledger"])
    late = lab.late_writes()
    judged = {"ok": verdict["ok"] and not late, "why": verdict["why"] + late}
    return {**verdict, **judged, "receipts": len(lab.receipts.all), "writes_after_receipts": len(late), "figures": lab.figures}


def run(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    if not options.kubernetes or not (options.kubernetes / "bin/kubelet").exists():
        say("error: the suite `kubernetes` needs --kubernetes DIRECTORY, filled by lab/get_kubernetes.sh")
        return 2
    names = chosen(options, list(SCENARIOS), say)
    if not names:
        return 2
    say(f"kubernetes: {', '.join(names)}, in {directory}")
    return start(options, directory / "kubernetes", spawn, wait, names)
