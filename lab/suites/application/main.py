"""The events follow each other in one formation. `major-upgrade` has its own, and `upgrade` one that the last release creates."""

import json
import subprocess
import time
from argparse import Namespace
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path
from typing import Any

from lab.judge.verdict import read_verdict
from lab.rig import packages, scene, systemd
from lab.rig.hosts import chosen
from lab.suite import Say, Verdict
from lab.suites.application import audit, events, procedures, set_up, two_faults
from lab.suites.application.judge import Figures, excesses, measure
from lab.suites.application.wiki import RENDER, Wiki

EVENTS = events.EVENTS | procedures.PROCEDURES | two_faults.EVENTS
# A move that keeps clients waiting for so long pages, and one of 100 000 files can.
SLOW_MOVE_S = 12
HEADINGS = ("Failed requests", "Longest wait, s", "Lost edits", "Lost uploads", "Resets", "Operator's acts", "`health` wrong, s", "Kept")
HEADINGS_OF_REQUESTS = ("Longest request, s", "Of 5 s")
HEADINGS_OF_MESSAGES = ("Downtime off, s", "Messages", "Missed pages", "Untrue ends")


def play(wiki: Wiki, name: str, kept: Path) -> audit.Played:
    # In real life, events are so far apart that the count of failovers has lapsed, and a group may move again.
    wiki.lab.do("$", "sitegate resume db files web")
    if prepare := EVENTS[name].prepare:
        prepare(wiki)
    began = time.time()
    with wiki.recording() as record:
        EVENTS[name].happen(wiki, *wiki.holder_and_standby())
        wiki.restore_service()
        wiki.restore_standby()
        wiki.receiver.await_ends(record.messages)
    record.downtimes += wiki.downtimes(time.time() - began)
    kept.write_text(json.dumps(asdict(record), default=sorted))
    for message in record.messages:
        wiki.say(f"  message from {message.sender}: {message.text}")
    return audit.Played(name, began, time.time(), measure(record), EVENTS[name].limits, bool(record.downtimes))


def inside(options: Namespace, ground: Path, say: Say) -> Verdict:
    wiki, why, name = Wiki(options, ground, say), [], "the set-up"
    measured: dict[str, list[Figures]] = {name: [] for name in options.events}
    played: list[audit.Played] = []
    try:
        with scene.setting():
            set_up.install(wiki)
        set_up.protect(wiki)
        wiki.receiver.start()
        wiki.start_clients()
        for number in range(1, options.runs + 1):
            for name in options.events:
                runs = measured[name]
                played.append(play(wiki, name, options.directory / f"{name}-{len(runs) + 1}.json"))
                runs.append(played[-1].figures)
                say(f"run {number}: {name}: {runs[-1]}")
        name = "the report"
        why += audit.disagreements(wiki, played)
        name = "the hand-back"
        set_up.leave(wiki)
    except (RuntimeError, TimeoutError, subprocess.SubprocessError, systemd.Failed) as error:
        why.append(f"{name}: {error}")
        if wiki.lab.tiebreak.is_running():
            say(wiki.lab.tiebreak.out("sitegate", "status", check=False))
    wiki.lab.save_logs()
    logged = (line for host in wiki.lab.sites for line in (options.directory / f"{host.name}.log").read_text(errors="replace").splitlines())
    why += [f"a false alarm: {line}" for line in logged if "`accept = [" in line or "crashes in a loop" in line][:1]
    rows = []
    for name, runs in measured.items():
        for figures in runs:
            limits = EVENTS[name].limits
            if options.real_size and figures.longest_wait_s >= SLOW_MOVE_S:
                limits = limits._replace(messages=max(limits.messages, 2))
            exceeded = excesses(figures, limits)
            why += [f"{name}: {text}" for text in exceeded]
            rows.append({"event": name, **figures._asdict(), "result": "FAILED" if exceeded else "ok"})
    return {"ok": not why, "why": why, "events": rows}


def table(rows: list[dict[str, Any]]) -> str:
    head = ("Event", *HEADINGS, *HEADINGS_OF_REQUESTS, *HEADINGS_OF_MESSAGES, "Result")
    lines = [head, ["---"] * len(head), *([str(cell) for cell in row.values()] for row in rows)]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    return "\n".join(f"| {' | '.join(map(str.ljust, line, widths))} |" for line in lines)


def run(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    if not (names := chosen(options, list(EVENTS), say)):
        return 2
    if not (systemd.host_root() / "usr/share/mediawiki").exists():
        say("error: the hosts lack MediaWiki: run `lab/get_debian.sh DIRECTORY`, and pass --host-root DIRECTORY")
        return 2
    say(f"events: {', '.join(names)}, in {directory}")
    subprocess.run([*RENDER, "--install"], check=True)
    package = options.package or packages.build(options.programs, directory / "packages")
    parts: dict[str, dict[str, Any]] = {}
    if ordinary := [name for name in names if name not in ("upgrade", "major-upgrade")]:
        parts["events"] = {"events": ordinary, "package": package}
    if "major-upgrade" in names and options.database == "postgresql":
        parts["major-upgrade"] = {"events": ["major-upgrade"], "package": package, "runs": 1}
    if "upgrade" in names:
        previous = options.previous or packages.of_last_release(directory / "previous")
        parts["upgrade"] = {"events": ["upgrade"], "package": previous, "upgrade_to": package, "runs": 1}
    ended = wait((spawn(options, directory / part, 3, postgres=None, **own) for part, own in parts.items()), 1)
    verdicts = [read_verdict(directory / part, ended) for part in parts]
    why, rows = ([it for verdict in verdicts for it in verdict.get(key, [])] for key in ("why", "events"))
    text = "\n".join([table(rows), "NOT OK" if why else "ok", *why])
    print(json.dumps({"ok": not why, "why": why, "events": rows}) if options.json else text)
    return 1 if why else 0
