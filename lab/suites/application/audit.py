"""Compares the report of docs/audit.md with what the clients have seen."""

import json
import shutil
from datetime import datetime
from typing import NamedTuple

from lab import ROOT
from lab.rig.page import Page
from lab.suites.application.judge import DOWNTIME_OFF_S, Figures, downtime_off_s
from lab.suites.application.wiki import Wiki

PAGE = Page(ROOT / "docs/audit.md")
NOTHING = {"at-most": {"bytes": 0, "ms": 0}}


class Played(NamedTuple):
    name: str
    began: float
    ended: float
    figures: Figures
    limits: Figures
    # Whether the history has shown a change of holder.
    has_moved: bool


def disagreements(wiki: Wiki, played: list[Played]) -> list[str]:
    """The report is kept as failovers.html."""
    lab = wiki.lab
    lab.follow(PAGE, "--rto")
    lab.follow(PAGE, "--report")
    shutil.copy(lab.shared / "desk/failovers.html", lab.options.directory)
    lab.do("$", "sitegate history --report failovers.json")
    report = json.loads((lab.shared / "desk/failovers.json").read_text())
    group = next(it for it in report["groups"] if it["ticket"] == "db")
    wiki.say(f"report: {group['summary']}")
    found = ["the report shows a violation"] if report["verify"]["verdict"] == "violated" else []
    for name, began, ended, figures, limits, has_moved in played:
        changes = [it for it in group["changes"] if began <= datetime.fromisoformat(it["at"]).timestamp() <= ended]
        downtimes = [(it["down_ms"] / 1000, it["at_least"]) for it in changes if it["down_ms"]]
        wiki.say(f"  {name}: clients waited {figures.longest_wait_s} s; {[(it['kind'], it['down_ms'], it['loss']) for it in changes]}")
        checks = {
            "lacks its downtime": has_moved and not downtimes,
            "has another downtime": downtime_off_s(downtimes, figures.longest_wait_s) > max(DOWNTIME_OFF_S, limits.downtime_off_s),
            "denies a loss": figures.lost_edits + figures.lost_uploads and changes and all(it["loss"] == NOTHING for it in changes),
            "has another result": "drill" in name
            and [it["drill"]["outcome"] for it in changes if it["drill"]] != ["failed" if "failed" in name else "passed"],
        }
        found += [f"{name}: the report {what}" for what, is_wrong in checks.items() if is_wrong]
    return found
