"""Runs a suite of the lab, as root: python3 -m lab --suite NAME [--help]

Everything runs in a process and a mount namespace of its own, so nothing outlives the lab, however it ends: the kernel removes processes,
mounts, loop devices and networks. What is kept is the directory that is printed.
"""

import argparse
import importlib
import json
import os
import pkgutil
import select
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterable
from pathlib import Path

from lab import ROOT, suites
from lab.rig import cluster_stack, scene
from lab.rig.call import OWN_PROCESSES, calling
from lab.rig.machine import thaw_all
from lab.rig.times import PACEMAKER, PACEMAKER_MANY
from lab.suite import Suite, absolute, has_programs

Child = subprocess.Popen[bytes]
NAMES = [module.name.replace("_", "-") for module in pkgutil.iter_modules(suites.__path__)]
GROUND_MIB = 700
END_S_MAX = 20
NEEDS = {"ip": "iproute2", "nft": "nftables", "unshare": "util-linux", "losetup": "mount", "mkfs.ext4": "e2fsprogs"}
# What the rig reads, whether or not a suite offers it.
RIG_DEFAULTS = {"sut": "sitegate", "runs": 1, "faults": 0, "beside": 0} | dict.fromkeys(
    "booth cluster_stack fencing host_root kinds latency loss_for many no_key package pretend previous release scenario scenarios "
    "watched".split()
)


def suite_of(name: str) -> Suite:
    declared: Suite = importlib.import_module(f"{suites.__name__}.{name.replace('-', '_')}").SUITE
    return declared


def arguments() -> argparse.Namespace:
    first = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    first.add_argument("--suite", default="chaos", choices=NAMES)
    name = first.parse_known_args()[0].suite
    suite = suite_of(name)
    parser = argparse.ArgumentParser("python3 -m lab", parents=[first], description=__doc__)
    parser.set_defaults(**RIG_DEFAULTS)
    parser.add_argument("--programs", default=ROOT / "target/release", type=absolute, help="where the daemons are")
    parser.add_argument("--directory", type=absolute, help="where to keep what happened; a new one in /tmp unless given")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--json", action="store_true", help="the verdict as JSON on standard output")
    parser.add_argument("--list", action="store_true", help="only list the scenarios of all suites")
    parser.add_argument("--ci", metavar="STEP", help="only list the runs of a step of .ci/run, or with `needs` the programs of all")
    own = parser.add_argument_group(f"the suite `{name}`")
    if suite.scenarios:
        own.add_argument("--scenarios", help=f"only these, with commas: {', '.join(suite.scenarios)}")
    for flag, given in suite.options:
        own.add_argument(flag, **given)
    return parser.parse_args()


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def for_ci(step: str) -> list[str]:
    declared = {name: suite_of(name) for name in NAMES}
    if step == "needs":
        needs = NEEDS | {program: package for suite in declared.values() if suite.ci for program, package in suite.needs.items()}
        return [f"{program} {package}" for program, package in needs.items() if package]
    return [f"{run.name} --suite {name} {run.arguments}" for name, suite in declared.items() for run in suite.ci if run.step == step]


def main() -> int:
    options = arguments()
    if options.list or options.ci:
        print("\n".join(for_ci(options.ci) if options.ci else (f"{name}: {' '.join(suite_of(name).scenarios)}" for name in NAMES)))
        return 0
    suite = suite_of(options.suite)
    if os.geteuid() != 0:
        say("error: the lab needs root")
        return 2
    if not has_programs({**NEEDS, **suite.needs}, say):
        return 2
    if options.cluster_stack and (problem := cluster_stack.problem(options.cluster_stack)):
        say(f"error: {problem}")
        return 2
    if options.host_root:
        if not (options.host_root / "usr/lib/systemd/systemd").exists():
            say(f"error: {options.host_root} has no systemd: run `lab/get_debian.sh {options.host_root}` first")
            return 2
        os.environ["LAB_HOST_ROOT"] = str(options.host_root)
    directory = options.directory or Path(tempfile.mkdtemp(prefix="sitegate-lab-", dir="/tmp"))
    directory.mkdir(parents=True, exist_ok=True)
    directory.chmod(0o755)
    return suite.run(options, directory, spawn, wait, say)


def spawn(options: argparse.Namespace, directory: Path, members: int, **more: object) -> Child:
    """A formation of its own; `more` replaces options. It ends with its standard input: when this process ends, in whatever way."""
    own = argparse.Namespace(**{**vars(options), "directory": directory, "members": members, **more})
    return subprocess.Popen(["unshare", "--mount", *OWN_PROCESSES, *calling(inside, own)], stdin=subprocess.PIPE, start_new_session=True)


def wait(children: Iterable[Child], at_once: int = sys.maxsize) -> str | None:
    """Until all have ended, or this is told to end: then it says so, and ends them. Takes no more of them than may run at once."""
    told, coming, running = list[str](), iter(children), list[Child]()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: told.append(signal.Signals(number).name))
    while not told:
        running = [child for child in running if child.poll() is None]
        if len(running) < at_once and (child := next(coming, None)):
            running.append(child)
        elif running:
            time.sleep(0.1)
        else:
            break
    for child in running:
        assert child.stdin
        child.stdin.close()
    limit = time.monotonic() + END_S_MAX
    while any(child.poll() is None for child in running) and time.monotonic() < limit:
        time.sleep(0.05)
    for child in running:
        child.kill()
        child.wait()
    return f"ended by {told[0]}" if told else None


def inside(options: argparse.Namespace) -> int:
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    ground = Path("/mnt")
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={GROUND_MIB}m", "tmpfs", str(ground)], check=True)
    os.makedirs("/run/netns", exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run/netns"], check=True)
    if options.cluster_stack:
        cluster_stack.use(options.cluster_stack, ground)
    options.times = PACEMAKER_MANY if options.beside else PACEMAKER
    options.directory.mkdir(parents=True)
    threading.Thread(target=end_with_input, daemon=True).start()
    play = suite_of(options.suite).inside
    assert play
    try:
        verdict = scene.marked(play(options, ground, say))
    finally:
        thaw_all()
    (options.directory / "verdict.json").write_text(json.dumps(verdict, indent=1) + "\n")
    return 0 if verdict["ok"] else 1


def end_with_input() -> None:
    select.select([sys.stdin], [], [])
    thaw_all()
    os._exit(1)
