"""The PostgreSQL part of `--suite workloads`. Every scenario is judged from the commits that a client had acknowledged."""

import json
import subprocess
import time
from argparse import Namespace
from pathlib import Path
from typing import Any

from lab.rig import scene
from lab.rig.hosts import PATIENCE_S, Say, expect
from lab.rig.machine import until
from lab.rig.systemd import Failed
from lab.suites.workloads.postgres import archives as postgres_archives
from lab.suites.workloads.postgres import operations as postgres_operations
from lab.suites.workloads.postgres import scenarios as postgres_scenarios
from lab.suites.workloads.postgres import setups as postgres_setups
from lab.suites.workloads.postgres import takeovers as postgres_takeovers
from lab.suites.workloads.postgres import tls as postgres_tls
from lab.suites.workloads.postgres.availability import availability, dead_host
from lab.suites.workloads.postgres.lab import MANUAL, PostgresLab
from lab.suites.workloads.postgres.patroni import beside_patroni, rest_of_patroni
from lab.suites.workloads.postgres.random_faults import random_faults

MODULES = (postgres_scenarios, postgres_setups, postgres_archives, postgres_operations, postgres_takeovers, postgres_tls)
COMPARISONS = (beside_patroni, rest_of_patroni, availability, dead_host)
SCENARIOS = {
    each.__name__.replace("_", "-"): each
    for each in (*(scenario for module in MODULES for scenario in module.SCENARIOS), random_faults, *COMPARISONS, *postgres_tls.UPGRADES)
}
ON_REQUEST = ("beside-patroni", "rest-of-patroni", "availability", "dead-host", "upgrade", "upgrade-without-tls", "upgrade-primary-first")
# `expire` and `acquire-after` in seconds. The first pair leaves a busy machine more time to fence.
TIMERS, MEASURED_TIMERS = (4, 4), (3, 2)
FAILURES = (RuntimeError, TimeoutError, subprocess.SubprocessError, Failed)


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    lab, names, why = PostgresLab(options, ground, say), options.scenarios.split(","), list[str]()
    passed: dict[str, list[dict[str, Any]]] = {name: [] for name in names}
    name = "the set-up"
    try:
        with scene.setting():
            lab.prepare()
            if names not in (["manual"], ["availability"], ["dead-host"]):
                lab.shorten(*(MEASURED_TIMERS if "beside-patroni" in names else TIMERS))
            lab.start()
        for lab.run_number in range(1, options.runs + 1):
            for name in names:
                began, (primary, standby) = time.monotonic(), lab.heal()
                lab.scenario_began = time.time()
                try:
                    figures = follow_manual(lab) if name == "manual" else SCENARIOS[name](lab, primary, standby)
                except FAILURES as error:
                    # The other scenarios still run, if the pair heals.
                    why.append(f"{name}: {error}")
                    say(f"run {lab.run_number}: FAILED {why[-1]}")
                    continue
                finally:
                    lab.judge()
                passed[name].append(figures or {})
                say(f"run {lab.run_number}: {name} {time.monotonic() - began:.1f} s {figures or ''}")
    except FAILURES as error:
        why.append(f"{name}: {error}")
    lab.end()
    commits = len(lab.client.commits()) if lab.client else 0
    return {"ok": not why, "why": why, "postgresql": lab.version, "commits": commits, "passed": passed}


def follow_manual(lab: PostgresLab) -> dict[str, Any]:
    """The rest of docs/postgresql.md, with the timers that `create` has written."""
    shown = MANUAL.block("console", "grant db").partition("…\n")[2]
    until("the status ends as in the manual", lambda: shown in lab.do("root@paris#", "sitegate status"), PATIENCE_S)
    expect(not json.loads(lab.sites[0].out("sitegate", "check", "--json"))["warnings"], "the manual's set-up causes no warning")
    since = time.monotonic()
    expect("\nwritten at paris\n" in lab.follow(MANUAL, "CREATE TABLE notes"), "lyon has the row")
    lab.follow(MANUAL, "move db --to paris")
    lab.sql(lab.sites[0], "DROP TABLE notes")
    return {"pause_s": lab.writing.pause(since)}
