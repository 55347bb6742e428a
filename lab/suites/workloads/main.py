"""`--suite workloads`: real services under tickets, on hosts with real systemd and real partitions.

Each part is a module with `SCENARIOS` and `inside`, and gets hosts of its own.
"""

from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any

from lab.rig.hosts import Say, chosen, start_parts
from lab.suite import divided
from lab.suites.workloads import adoption, files, mariadb, mariadb_copies, patroni_pair, prepared, rabbitmq, standby, tutorial
from lab.suites.workloads import clients as workloads_clients
from lab.suites.workloads import dependencies as workloads_dependencies
from lab.suites.workloads import manual as workloads_manual
from lab.suites.workloads.postgres import main as workloads_postgres
from lab.suites.workloads.replicas import rules as replicas

PARTS: dict[str, ModuleType] = {
    "clients": workloads_clients,
    "dependencies": workloads_dependencies,
    "manual": workloads_manual,
    "tutorial": tutorial,
    "postgres": workloads_postgres,
    "mariadb": mariadb,
    "mariadb-copies": mariadb_copies,
    "files": files,
    "replicas": replicas,
    "patroni": patroni_pair,
    "rabbitmq": rabbitmq,
    "prepared": prepared,
    "adoption": adoption,
    "standby": standby,
}
ON_REQUEST = [name for part in PARTS.values() for name in getattr(part, "ON_REQUEST", ())]
# The first begin without a formation, and each benchmark has timers of its own.
ON_FRESH_HOSTS = [*prepared.SCENARIOS, *adoption.SCENARIOS, *standby.SCENARIOS, *workloads_postgres.ON_REQUEST]


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    first = options.scenarios.split(",")[0]
    verdict: dict[str, Any] = next(part for part in PARTS.values() if first in part.SCENARIOS).inside(options, ground, say)
    return verdict


def run(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    """Scenarios in a part's `ON_REQUEST` run only if they are named. With `--parallel`, a single part is divided."""
    names = chosen(options, [name for part in PARTS.values() for name in part.SCENARIOS], say)
    names = [name for name in names if options.scenarios or name not in ON_REQUEST]
    together = [name for name in names if name not in ON_FRESH_HOSTS]
    plan = {title: own for title, part in PARTS.items() if (own := [name for name in together if name in part.SCENARIOS])}
    plan |= {name: [name] for name in names if name in ON_FRESH_HOSTS}
    if len(plan) == 1 and options.parallel > 1:
        title, own = plan.popitem()
        plan = {f"{title}-{number}": share for number, share in enumerate(divided(own, options.parallel), 1)}
    if not plan:
        return 2
    say(f"workloads: {', '.join(names)}, in {directory}")
    return start_parts(options, directory, spawn, wait, plan)
