"""Formations of several sizes, all at work at once, each under its own nemesis."""

import json
from argparse import Namespace
from pathlib import Path
from typing import Any

from lab.judge import checker
from lab.judge.history import read_events, read_writes
from lab.judge.verdict import merge, summary
from lab.rig.formation import TICKETS
from lab.rig.lab import Lab
from lab.rig.times import CHAOS, CREATED, STALLS
from lab.suite import Say, Verdict

HARMLESS = {"log-stuck", "fenced-stalls"}


def run(options: Namespace, directory: Path, spawn: Any, wait: Any, say: Say) -> int:
    if options.judge:
        return judge_again(options.judge)
    sizes = [int(size) for size in options.members.split(",")]
    shares = [options.faults // len(sizes) + (n < options.faults % len(sizes)) for n in range(len(sizes))]
    say(f"{options.faults} faults, seed {options.seed}, formations of {options.members} members, in {directory}")
    children = [
        spawn(options, directory / f"members-{size}", size, faults=share) for size, share in zip(sizes, shares, strict=True)
    ]
    ended = wait(children)
    verdict = merge(options.seed, directory, sizes)
    if ended:
        verdict.update(ok=False, why=[ended] + verdict["why"])
    (directory / "verdict.json").write_text(json.dumps(verdict, indent=1) + "\n")
    print(json.dumps(verdict) if options.json else summary(verdict), flush=True)
    return 0 if verdict["ok"] else 1


def inside(options: Namespace, ground: Path, say: Say) -> Verdict:
    options.times = STALLS if options.kinds and set(options.kinds.split(",")) <= HARMLESS else CHAOS
    options.times = CREATED if options.default_timers else options.times
    lab = Lab(options, ground, options.directory, lambda text: say(f"[{options.members}] {text}"))
    return lab.played(lab.chaos)


def judge_again(directory: Path) -> int:
    """The checker's word on what was kept."""
    well = True
    for part in sorted(directory.glob("members-*")):
        bound_s = json.loads((part / "verdict.json").read_text())["recovery_ms"]["bound"] / 1000
        verdict = checker.judge(read_writes(part / "writes"), read_events(part / "history.jsonl"), TICKETS, bound_s)
        print(json.dumps(verdict), flush=True)
        well = well and verdict["ok"]
    return 0 if well else 1
