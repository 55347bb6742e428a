"""`--suite booth`: booth and sitegate side by side, under the command lines of booth's users, in real Pacemaker clusters.

What came of a scenario is read from the shared file, the exit codes and what `booth list` says.
"""

import json
import subprocess
from collections import defaultdict

from lab.suites.booth import units as booth_units
from lab.judge import checker
from lab.rig import packages
from lab.suites.booth.scenarios import LIVE, MORE, SCENARIOS
from lab.suites.booth.sites import BUILT, FAILOVER_S, FAULTS, SYSTEMS, TICKET, BoothSites
from lab.suites.booth.tools import TOOLS
from lab.judge.history import read_events, read_writes

NAMES = [*SCENARIOS, booth_units.NAME]
# They need sitegate's own files.
OURS_ONLY = [*TOOLS, booth_units.NAME]


def inside(options, ground, say):
    """One scenario after the other, up to the first that fails: who plays the next must not find what that has left."""
    names = options.scenario.split(",")
    if names == [booth_units.NAME]:
        found = booth_units.inside(options, ground, say)
        verdict = {"system": options.sut, "faults": options.kinds, "scenario": names[0], **{key: found[key] for key in ("ok", "overlaps", "losses", "why")}}
        return {"ok": found["ok"], "verdicts": [verdict], "unfit": None}
    sites = BoothSites(options, ground, options.directory, MORE.get(names[0], []))
    verdicts = []
    for name in names:
        try:
            if verdicts:
                sites.restore()
            else:
                sites.bring_up()
                FAULTS[options.kinds](sites.network)
        except (RuntimeError, TimeoutError, subprocess.SubprocessError) as error:
            return {"ok": False, "verdicts": verdicts, "unfit": str(error)}
        verdicts.append(play(sites, name))
        if not verdicts[-1]["ok"]:
            break
    return {"ok": verdicts[-1]["ok"], "verdicts": verdicts, "unfit": None}


def play(sites, name):
    """Judged by what was written meanwhile."""
    since, why = sites.log("scenario", name=name), []
    try:
        SCENARIOS[name](sites)
    except (RuntimeError, TimeoutError, subprocess.SubprocessError) as error:
        why = [str(error)]
        sites.log("has failed", what=repr(error))
    writes = [write for write in read_writes(sites.writes) if write.at >= since]
    events = [event for event in read_events(sites.directory / "history.jsonl") if event["at"] >= since]
    verdict = checker.judge(writes, events, [TICKET] if writes else [], FAILOVER_S)
    return {"system": sites.options.sut, "faults": sites.options.kinds, "scenario": name, "ok": verdict["ok"] and not why, "overlaps": verdict["overlaps"],
            "losses": verdict["losses"], "why": why + verdict["why"]}


def run(options, directory, spawn, wait, say):
    """Exit code: 0 if sitegate has passed everything, however it was set up."""
    systems, faults = options.sut.split(","), options.kinds.split(",") if options.kinds else list(FAULTS)
    names = options.scenarios.split(",") if options.scenarios else NAMES
    for what, asked, known in (("system", systems, SYSTEMS), ("kind of fault", faults, FAULTS), ("scenario", names, NAMES)):
        if unknown := [name for name in asked if name not in known]:
            say(f"error: no such {what}: {', '.join(unknown)}; there are {', '.join(known)}")
            return 2
    if "booth" in systems and not options.booth:
        say("error: --booth is missing: where lab/get_booth.sh has unpacked it; or --sut sitegate")
        return 2
    if "by-authfile" in systems:
        packages.build(options.programs, directory / BUILT)
    # What hurts booth's users needs no bad network.
    left = [(system, kind, number, group) for number in range(options.runs) for kind in faults for group in groups_of(names) for system in systems
            if (group[0] in LIVE or kind == faults[0]) and (system == "sitegate" or group[0] not in OURS_ONLY)]
    verdicts, unfit, ended = [], [], None
    while left and not ended:
        say(f"{sum(len(group) for *_, group in left)} scenarios in {len(left)} formations, {options.parallel} at a time, in {directory}")
        at = {directory / "-".join(map(str, (*of, group[0]))): (*of, group) for *of, group in left}

        def started(at=at):
            for count, (place, (system, kind, number, group)) in enumerate(at.items(), 1):
                say(f"{count} of {len(at)}: {system} {kind} {number} {','.join(group)}")
                yield spawn(options, place, 3, sut=system, kinds=kind, scenario=",".join(group))
        ended, left = wait(started(), options.parallel), []
        for place, (system, kind, number, group) in at.items():
            found = verdicts_of(place, system, kind, group[0])
            verdicts += found["verdicts"]
            unfit += [f"{place.name}, after {len(found['verdicts'])} scenarios: {found['unfit']}"] if found["unfit"] else []
            left += [(system, kind, number, rest)] if (rest := group[len(found["verdicts"]):]) else []
    for verdict in verdicts if options.json else []:
        print(json.dumps(verdict))
    if not options.json:
        print(table(verdicts), flush=True)
    for line in [*unfit, *([ended] if ended else [])]:
        say(line)
    ours = [verdict["ok"] for verdict in verdicts if verdict["system"] != "booth"] + [line.startswith("booth") for line in unfit]
    return 0 if not ended and all(ours) else 1


def groups_of(names):
    """What booth's tests do leaves everything as it was found: those with the same booth.conf have one formation. What hurts has one each."""
    live, groups = defaultdict(list), []
    for name in names:
        if name in LIVE or name in TOOLS:
            live[tuple(MORE.get(name, []))].append(name)
        else:
            groups.append([name])
    return [*live.values(), *groups]


def verdicts_of(place, system, kind, first):
    """A formation without a scenario would come again for ever."""
    path = place / "verdict.json"
    found = json.loads(path.read_text()) if path.exists() else {"verdicts": [], "unfit": None}
    if not found["verdicts"]:
        why = found["unfit"] or "no verdict"
        found = {"unfit": None, "verdicts": [{"system": system, "faults": kind, "scenario": first, "ok": False, "overlaps": 0, "losses": 0, "why": [f"the lab failed: {why}"]}]}
    return found


def table(verdicts):
    """A line for each scenario, a column for each system."""
    cells = defaultdict(list)
    for verdict in verdicts:
        cells[verdict["faults"], verdict["scenario"], verdict["system"]].append(verdict)
    systems = list(dict.fromkeys(system for _, _, system in cells))
    lines = [f"| network | scenario | {' | '.join(systems)} |", f"|---|---|{'---|' * len(systems)}"]
    for kind, name in dict.fromkeys((kind, name) for kind, name, _ in cells):
        lines.append(f"| {kind} | `{name}` | {' | '.join(cell(cells[kind, name, system]) for system in systems)} |")
    why = {f"{verdict['system']}, {verdict['scenario']} ({verdict['faults']}): {verdict['why'][0]}": None for verdict in verdicts if verdict["why"]}
    return "\n".join([*lines, "", *why])


def cell(verdicts):
    if not verdicts:
        return "not run"
    passed, twice = sum(verdict["ok"] for verdict in verdicts), sum(verdict["overlaps"] > 0 for verdict in verdicts)
    return f"{passed} of {len(verdicts)}" + (f", **ran twice** in {twice}" if twice else "")
