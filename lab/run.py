#!/usr/bin/env python3
"""The lab: real daemons in namespaces of this kernel, a seeded nemesis, and a checker that believes only what was written.

    python3 lab/run.py --programs target/release --suite chaos --faults 60 --seed 1 [--members 3,4,5] [--json]

docs/dev/testing.md, "The lab", says what it does. Root; Debian packages iproute2, nftables, e2fsprogs, util-linux. Everything runs
in a process and a mount namespace of its own, so nothing outlives the lab, however it ends: the kernel removes processes,
mounts, loop devices and networks. What is kept is the directory that is printed.
"""

import argparse
import json
import os
import select
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

import alerts
import ansible_suite
import booth_suite
import cluster_stack
import compare
import fencing
import from_booth
import from_crm
import install
import kubernetes_suite
import lifecycle
import manual
import membership
import pacemaker
import package_suite
import problems
import systemd_suite
import vm_suite
import workloads
from monitored_lab import MonitoredLab
from times import CHAOS, COMPARE, FENCING, MANY, PACEMAKER, PACEMAKER_MANY, STALLS, WATCHED
from verdict import merge, summary

HERE = Path(__file__).resolve().parent
GROUND_MIB = 700
END_S_MAX = 20
NEEDED = ("ip", "nft", "tc", "ss", "unshare", "nsenter", "losetup", "mkfs.ext4", "e2fsck", "fsfreeze")
# What else the other systems of `compare` and `latency` need, and the Debian packages that have it.
NEEDED_BY = {
    "booth": ("crm_ticket", "cibadmin"),
    "etcd": ("etcd", "etcdctl"),
}
PACKAGES = {"booth": "pacemaker-cli-utils", "etcd": "etcd-server etcd-client"}
# Suites whose sites are real Pacemaker clusters.
CLUSTERS = {"pacemaker": pacemaker, "manual": manual, "from-booth": from_booth, "from-crm": from_crm, "booth": booth_suite}
CLUSTERS["lifecycle"] = lifecycle
# Suites that judge what the members report.
MONITORED = {"problems": problems, "alerts": alerts}
CLUSTERS["install"] = install
CLUSTERS["packages"] = package_suite
CLUSTERS["ansible"] = ansible_suite
CLUSTERS["workloads"] = workloads
CLUSTERS["kubernetes"] = kubernetes_suite


def arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--programs", default=HERE.parent / "target/release", type=Path, help="where the daemons are")
    parser.add_argument("--suite", default="chaos", choices=["chaos", "compare", "latency", "fencing", "pacemaker", "manual", "from-booth", "from-crm", "booth", "systemd", "install", "lifecycle", "packages", "membership", "vm", "ansible", "workloads", "kubernetes", *MONITORED])
    parser.add_argument("--faults", type=int, default=60, help="how many, over all sizes of formations")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--members", default="3,4,5", help="sizes of the formations, all at work at once")
    parser.add_argument("--beside", type=int, default=0, metavar="N",
                        help="N more tickets in `chaos`, `pacemaker`, `membership` or `problems`, with nothing to run under them")
    parser.add_argument("--kinds", help="only these kinds of faults of `chaos` or `problems`, or networks of `booth`, with commas")
    parser.add_argument("--sut", default="sitegate,booth", help="what `compare` and `booth` compare")
    parser.add_argument("--runs", type=int, default=4, help="of each scenario of `compare`, `booth` or `pacemaker`, and of `disturbed` of `membership`")
    parser.add_argument("--parallel", type=int, help="formations at once in `compare`, `booth` and `membership` (4), or in `problems` (11)")
    parser.add_argument("--within", type=float, default=10, metavar="SECONDS", help="how soon `problems` expects each problem")
    parser.add_argument("--healthy", type=float, metavar="SECONDS", help="`problems` injects no fault, and expects no problem for so long")
    parser.add_argument("--booth", type=Path, help="where boothd and booth are: see lab/get_booth.sh")
    parser.add_argument("--cluster-stack", type=lambda path: Path(path).resolve(), metavar="DIRECTORY",
                        help="clusters run the Pacemaker and pcs in there: see lab/get_pacemaker.sh")
    parser.add_argument("--package", type=Path, help="the .deb that `lifecycle` and the stops of `pacemaker` install, if not one built from --programs")
    parser.add_argument("--previous", type=Path, help="the older .deb for `upgraded` and `rolled-back` of `lifecycle`, if not the same")
    parser.add_argument("--release", type=lambda path: Path(path).resolve(), metavar="DIRECTORY",
                        help="the programs of 3b42b4c, for `packages` and `upgraded` of `membership`: RELEASE=3b42b4c python3 tests/release --build-only")
    parser.add_argument("--postgres", type=Path, metavar="PREFIX", help="`workloads` runs the PostgreSQL in PREFIX/bin instead of Debian's")
    parser.add_argument("--patroni", type=Path, metavar="PROGRAM", help="the Patroni for `beside-patroni` of `workloads`")
    parser.add_argument("--kubernetes", type=Path, metavar="DIRECTORY", help="the tools for `kubernetes`: see lab/get_kubernetes.sh")
    parser.add_argument("--no-key", action="store_true", help="booth without its authfile")
    parser.add_argument("--scenarios", help="only these of `compare`, `booth`, `fencing`, `pacemaker`, `membership`, `systemd` or `vm`, with commas")
    parser.add_argument("--loss-for", type=float,
                        help="seconds for which `loss-30` and `loss-50` of `compare` lose packets, under the short lease of `chaos`")
    parser.add_argument("--rounds", type=int, default=8, help="of each scenario of `fencing`: four losses each")
    parser.add_argument("--fencing", help=argparse.SUPPRESS)
    parser.add_argument("--pacemaker", help=argparse.SUPPRESS)
    parser.add_argument("--latency", type=int, help=argparse.SUPPRESS)
    parser.add_argument("--scenario", help=argparse.SUPPRESS)
    parser.add_argument("--hold", type=float, default=30, help="seconds for which `many-lost` of `pacemaker` holds its tickets before it loses them")
    parser.add_argument("--promotable", action="store_true", help="`pacemaker` gates the promoted role of a clone, not a resource")
    parser.add_argument("--postgresql", action="store_true", help="`pacemaker` gates a PostgreSQL too, and writes into it: needs Debian's package postgresql")
    parser.add_argument("--arbitrators", type=int, default=1, choices=[1, 2], help="of the formation of `pacemaker`")
    parser.add_argument("--both", action="store_true", help="lyon of `pacemaker` has two nodes as well")
    parser.add_argument("--pretend", action="store_true",
                        help="fence plans that do nothing and report success: must be found out")
    parser.add_argument("--directory", type=Path, help="where to keep what happened; a new one in /tmp unless given")
    parser.add_argument("--json", action="store_true", help="the verdict as JSON on standard output")
    parser.add_argument("--judge", type=Path, help="judge an earlier run's directory again, and run nothing")
    parser.add_argument("--inside", type=int, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.healthy:
        options.suite = "problems"
    options.parallel = options.parallel or (problems.PARALLEL if options.suite == "problems" else 4)
    return options


def say(text):
    print(text, file=sys.stderr, flush=True)


# Outside: one child for each size of formation.

def not_found(names):
    return [name for name in names if shutil.which(name) is None]


def outside(options):
    missing = not_found(NEEDED)
    if os.geteuid() != 0 or missing:
        say(f"error: the lab needs root{' and ' + ', '.join(missing) if missing else ''}")
        return 2
    needy = {**CLUSTERS, "alerts": alerts}.get(options.suite)
    if needy and (missing := not_found(needy.NEEDED)):
        say(f"error: the suite `{options.suite}` needs {', '.join(missing)} here: apt-get install {needy.PACKAGES}")
        return 2
    if options.cluster_stack and (problem := cluster_stack.problem(options.cluster_stack)):
        say(f"error: {problem}")
        return 2
    for system in options.sut.split(",") if options.suite in ("compare", "latency") else ():
        if missing := not_found(NEEDED_BY.get(system, ())):
            say(f"error: {system} needs {', '.join(missing)} here: apt-get install {PACKAGES[system]}")
            return 2
    directory = options.directory or Path(tempfile.mkdtemp(prefix="sitegate-lab-", dir="/tmp"))
    directory.mkdir(parents=True, exist_ok=True)
    directory.chmod(0o755)
    if options.beside and options.suite not in ("chaos", "pacemaker", "membership", "problems"):
        say(f"error: --beside is for the suites `chaos`, `pacemaker`, `membership` and `problems`, not for `{options.suite}`")
        return 2
    suites = {"compare": compare.run, "latency": compare.latency, "fencing": fencing.run, **{name: suite.run for name, suite in CLUSTERS.items()}}
    suites["systemd"] = systemd_suite.run
    suites["membership"] = membership.run
    suites["vm"] = vm_suite.run
    suites.update({name: suite.run_suite for name, suite in MONITORED.items()})
    if suite := suites.get(options.suite):
        return suite(options, directory, spawn, wait, say)
    sizes = [int(size) for size in options.members.split(",")]
    shares = [options.faults // len(sizes) + (n < options.faults % len(sizes)) for n in range(len(sizes))]
    say(f"{options.faults} faults, seed {options.seed}, formations of {options.members} members, in {directory}")
    children = [spawn(options, directory / f"members-{size}", size, faults=share) for size, share in zip(sizes, shares)]
    ended = wait(children)
    verdict = merge(options.seed, directory, sizes)
    if ended:
        verdict.update(ok=False, why=[ended] + verdict["why"])
    (directory / "verdict.json").write_text(json.dumps(verdict, indent=1) + "\n")
    print(json.dumps(verdict) if options.json else summary(verdict), flush=True)
    return 0 if verdict["ok"] else 1


def spawn(options, directory, members, **more):
    """A formation of its own; `more` are further options."""
    # The shell reaps what loses its parent, as an init must: a machine whose processes are not all reaped never goes off.
    line = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", '"$@"; exit $?', "sh", sys.executable, "-B", __file__,
            "--inside", str(members), "--suite", options.suite, "--programs", str(options.programs.resolve()), "--directory", str(directory)]
    for name, value in {"seed": options.seed, "kinds": options.kinds, "booth": options.booth, "loss-for": options.loss_for,
                        "beside": options.beside, "hold": options.hold, "arbitrators": options.arbitrators, "cluster-stack": options.cluster_stack,
                        "sut": "sitegate", **more}.items():
        line += [f"--{name}", str(value)] if value else []
    line += ["--pretend"] if options.pretend else []
    line += ["--no-key"] if options.no_key else []
    line += ["--promotable"] if options.promotable else []
    line += ["--both"] if options.both else []
    line += ["--postgresql"] if options.postgresql else []
    # It ends when its standard input does: when this process ends, in whatever way.
    return subprocess.Popen(line, stdin=subprocess.PIPE, start_new_session=True)


def wait(children, at_once=sys.maxsize):
    """Until all have ended, or this is told to end: then it says so, and ends them. Takes no more of them than may run at once."""
    told, coming, running = [], iter(children), []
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
        child.stdin.close()
    limit = time.monotonic() + END_S_MAX
    while any(child.poll() is None for child in running) and time.monotonic() < limit:
        time.sleep(0.05)
    for child in running:
        child.kill()
        child.wait()
    return f"ended by {told[0]}" if told else None


def judge_again(directory):
    """The checker's word on what was kept."""
    import checker
    from formation import TICKETS
    from history import read_events, read_writes
    well = True
    for part in sorted(directory.glob("members-*")):
        bound_s = json.loads((part / "verdict.json").read_text())["recovery_ms"]["bound"] / 1000
        verdict = checker.judge(read_writes(part / "writes"), read_events(part / "history.jsonl"), TICKETS, bound_s)
        print(json.dumps(verdict), flush=True)
        well = well and verdict["ok"]
    return 0 if well else 1


# Inside: in namespaces of its own, one formation.

def is_harmless(kinds):
    """Whether there are only faults that must cost nothing."""
    return bool(kinds) and set(kinds.split(",")) <= {"log-stuck", "fenced-stalls"}


def inside(options):
    from lab import Lab
    from latency import Latency
    from picture import draw
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    ground = Path("/mnt")
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={GROUND_MIB}m", "tmpfs", str(ground)], check=True)
    os.makedirs("/run/netns", exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run/netns"], check=True)
    if suite := MONITORED.get(options.suite):
        options.directory.mkdir(parents=True)
        lab = MonitoredLab(options, ground, lambda text: say(f"[{options.directory.name}] {text}"))
        threading.Thread(target=end_with_input, args=[lab], daemon=True).start()
        return conclude(options.directory, lab.outcome(suite.story))
    if suite := {**CLUSTERS, "membership": membership}.get(options.suite):
        if options.cluster_stack:
            cluster_stack.use(options.cluster_stack, ground)
        options.times = PACEMAKER_MANY if options.beside else PACEMAKER
        options.directory.mkdir(parents=True)
        threading.Thread(target=end_with_input, daemon=True).start()
        return conclude(options.directory, suite.inside(options, ground, say))
    options.members = options.inside
    options.many, options.watched = options.fencing in fencing.MANY, options.fencing in fencing.WATCHED
    options.times = (MANY if options.many else WATCHED if options.watched else FENCING if options.fencing
                     else CHAOS if options.loss_for else COMPARE if options.scenario else STALLS if is_harmless(options.kinds) else CHAOS)
    options.directory.mkdir(parents=True)
    lab = Lab(options, ground, options.directory, lambda text: say(f"[{options.members}] {text}"))
    threading.Thread(target=end_with_input, args=[lab], daemon=True).start()
    if options.latency:
        try:
            figures = Latency(lab, options.latency).run()
            (options.directory / "latency.json").write_text(json.dumps(figures, indent=1) + "\n")
        finally:
            lab.thaw()
        return 0
    try:
        lab.fence() if options.fencing else lab.scenario() if options.scenario else lab.chaos()
    finally:
        lab.thaw()
        verdict = {"members": options.members, **lab.verdict}
        (options.directory / "verdict.json").write_text(json.dumps(verdict, indent=1) + "\n")
        draw(options.directory, verdict)
    return 0 if verdict["ok"] else 1


def conclude(directory, verdict):
    """Saves the verdict, and returns the exit code."""
    (directory / "verdict.json").write_text(json.dumps(verdict, indent=1) + "\n")
    return 0 if verdict["ok"] else 1


def end_with_input(lab=None):
    select.select([sys.stdin], [], [])
    if lab:
        lab.thaw()
    os._exit(1)


def main():
    options = arguments()
    if options.judge:
        sys.exit(judge_again(options.judge))
    sys.exit(inside(options) if options.inside else outside(options))


if __name__ == "__main__":
    main()
