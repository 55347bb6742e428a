"""`--suite workloads`: real services under tickets, on hosts with real systemd and real partitions.

Each part is a module with `SCENARIOS` and `inside`, and gets hosts of its own.
"""

import json
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any

from lab.rig.hosts import Say, chosen
from lab.suites.workloads import clients as workloads_clients
from lab.suites.workloads import dependencies as workloads_dependencies
from lab.suites.workloads import files, mariadb, mariadb_copies, patroni_pair, prepared, rabbitmq, tutorial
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
}
ON_REQUEST = [name for part in PARTS.values() for name in getattr(part, "ON_REQUEST", ())]


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    first = options.scenarios.split(",")[0]
    verdict: dict[str, Any] = next(part for part in PARTS.values() if first in part.SCENARIOS).inside(options, ground, say)
    return verdict


def run(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    """Scenarios in a part's `ON_REQUEST` run only if they are named."""
    names = chosen(options, [name for part in PARTS.values() for name in part.SCENARIOS], say)
    names = [name for name in names if options.scenarios or name not in ON_REQUEST]
    plan = {title: own for title, part in PARTS.items() if (own := [name for name in names if name in part.SCENARIOS])}
    # Each of these needs fresh hosts.
    plan |= {name: [name] for name in plan.pop("prepared", [])}
    if not plan:
        return 2
    say(f"workloads: {', '.join(names)}, in {directory}")
    verdicts: dict[str, dict[str, Any]] = {}
    for title, own in plan.items():
        ended = wait([spawn(options, directory / title, 3, scenarios=",".join(own))])
        path = directory / title / "verdict.json"
        verdicts[title] = json.loads(path.read_text()) if path.exists() else {"ok": False, "why": [ended or "no verdict"]}
        if not options.json:
            print("\n".join([f"{title}: {'ok' if verdicts[title]['ok'] else 'NOT OK'}", *verdicts[title]["why"]]), flush=True)
        if ended:
            break
    is_ok = all(verdict["ok"] for verdict in verdicts.values())
    if options.json:
        print(json.dumps({"ok": is_ok, "parts": verdicts}), flush=True)
    return 0 if is_ok else 1
