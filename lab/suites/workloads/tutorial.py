"""The part of `--suite workloads` that types docs/tutorial.md word for word."""

import contextlib
import subprocess
import time
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from lab import ROOT
from lab.rig import systemd
from lab.rig.hosts import Say
from lab.rig.network import Network, address
from lab.rig.page import Page
from lab.suites.workloads.postgres.lab import PostgresLab

TUTORIAL = Page(ROOT / "docs/tutorial.md")
FILES = {"visits": "python", "visits.service": "ini", "visits.cfg": "haproxy"}


@contextlib.contextmanager
def switched_off(lab: PostgresLab, name: str) -> Iterator[None]:
    """A host without power does not even refuse a connection."""
    host = lab.hosts[name]
    lab.network.drop("off", Network.cut_in(host.place) + Network.cut_out(host.place))
    host.end()
    yield
    lab.network.heal("off")
    host.boot()


def tutorial(lab: PostgresLab) -> dict[str, Any]:
    def follow(has: str) -> float:
        began = time.monotonic()
        lab.follow(TUTORIAL, has)
        return round(time.monotonic() - began, 1)

    lab.boot()
    lab.install_servers()
    # The site that is lost comes first.
    names = "".join(f"{address(site.place)} visits.example.net\n" for site in lab.sites)
    lab.desk.run("sh", "-c", 'printf %s "$0" >>/etc/hosts', names)
    for name, language in FILES.items():
        (lab.shared / "desk" / name).write_text(TUTORIAL.block(language, ""))
    for has in ("scp visits", "sitegate create", "$ sitegate status", "visit 1 at paris", "visit 2 at paris"):
        follow(has)
    waited_s = {}
    with switched_off(lab, "paris"):
        waited_s["paris"] = follow("visit 3 at lyon")
        follow("$ sitegate health")
    follow("visit 4 at paris")
    for name, answer in (("lyon", "visit 5 at paris"), ("tiebreak", "visit 6 at paris")):
        lab.do("$", "until sitegate health; do sleep 1; done")
        with switched_off(lab, name):
            waited_s[name] = follow(answer)
    return {"waited_s": waited_s}


SCENARIOS = {"tutorial": tutorial}


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    lab, why = PostgresLab(options, ground, say), []
    try:
        say(f"tutorial: {tutorial(lab)}")
    except (RuntimeError, TimeoutError, subprocess.SubprocessError, systemd.Failed) as error:
        why = [str(error)]
    lab.save_logs()
    return {"ok": not why, "why": why}
