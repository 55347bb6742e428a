"""`--suite pacemaker`: sites that are real Pacemaker clusters, paris of two nodes and lyon of one, and an arbitrator or two.

At paris the deputies run `sitegated` on one of the nodes, the seat; at lyon there is only one. What a ticket gates is a resource of Pacemaker that writes to the shared file, from which
overlaps are judged, and never from what a daemon or a CIB says. Each scenario begins and ends with the ticket at paris.
"""

import json

from lab.suites.pacemaker import cib as pacemaker_cib
from lab.suites.pacemaker import stops as pacemaker_stops
from lab.judge import fence_times
from lab.judge.history import read_events
from lab.rig.times import PACEMAKER_SEATS
from lab.suites.pacemaker.lab import PacemakerLab
from lab.suites.pacemaker.scenarios import SCENARIOS, fits

SCENARIOS |= pacemaker_cib.SCENARIOS
# In these scenarios, another node must take the active role within the lease.
NEW_SEAT = {"seat-dead", "node-replaced", "seat-dead-alone"}


def failed_levels(directory):
    """What the fence daemons say of levels that failed, which is why a site is reset."""
    return [f"{log.name}: {line}" for log in sorted(directory.glob("nodes/*.sitegate-fenced.log"))
            for line in log.read_text().splitlines() if "a level of the fence plan failed" in line]


def inside(options, ground, say):
    """One formation, and all scenarios so many times."""
    if not hasattr(options, "pacemaker"):
        return pacemaker_stops.inside(options, ground, say)
    if not NEW_SEAT.isdisjoint(options.pacemaker.split(",")):
        options.times = max(options.times, PACEMAKER_SEATS, key=lambda times: times.expire_s)
    lab = PacemakerLab(options, ground, options.directory, say)

    def work():
        for number in range(1, options.runs + 1):
            for name in options.pacemaker.split(","):
                began = lab.log("begin", kind=name, id=name, member="paris")
                SCENARIOS[name](lab)
                say(f"run {number}: {name} {lab.log('heal', kind=name, id=name) - began:.1f} s")
        return "paris"
    verdict = lab.judged(work)
    if not verdict["ok"]:
        verdict["why"] += failed_levels(options.directory)
    moves = [event["voting_s"] for event in read_events(options.directory / "history.jsonl") if event["event"] == "seat moved"]
    logs = options.directory.glob("nodes/*.sitegate-fenced.log")
    verdict.update(fenced_ms=sorted(ms for log in logs for ms in fence_times.in_log(log.read_text())), seat_voting_s=sorted(moves))
    return verdict


def run(options, directory, spawn, wait, say):
    names = options.scenarios.split(",") if options.scenarios else [
        name for name in SCENARIOS if fits(name, options)]
    names = [name for name in names if name not in pacemaker_stops.SCENARIOS]
    if not names:
        return pacemaker_stops.run(options, directory, spawn, wait, say)
    if unknown := [name for name in names if name not in SCENARIOS]:
        say(f"error: no such scenario: {', '.join(unknown)}; there are {', '.join([*SCENARIOS, *pacemaker_stops.SCENARIOS])}")
        return 2
    if unfit := [name for name in names if not fits(name, options)]:
        say(f"error: {', '.join(unfit)}: `many-lost` and `slow-beside` need --beside, and `seat-dead-alone` --arbitrators 2")
        return 2
    if directory.resolve().parts[1:2] in [(top,) for top in ("etc", "usr", "var", "run", "mnt")]:
        say(f"error: the nodes cannot write to {directory}, because each has its own /{directory.resolve().parts[1]}; use a directory in /tmp")
        return 2
    say(f"{options.runs} runs of {', '.join(names)}, in {directory}")
    ended = wait([spawn(options, directory / "pacemaker", 3, pacemaker=",".join(names), runs=options.runs)])
    path = directory / "pacemaker/verdict.json"
    verdict = json.loads(path.read_text()) if path.exists() else {"ok": False, "why": [ended or "no verdict"]}
    print(json.dumps(verdict) if options.json else "\n".join(
        [f"{'ok' if verdict['ok'] else 'NOT OK'}: {verdict.get('overlaps')} overlaps in {verdict.get('tenures')} tenures", *verdict["why"],
         f"from a deadline to the proof that nothing runs, ms: {fence_times.summary(verdict.get('fenced_ms', []))}",
         f"from the start of sitegated on another node until it votes, s: {verdict.get('seat_voting_s')}"]),
        flush=True)
    return pacemaker_stops.run(options, directory, spawn, wait, say) if verdict["ok"] else 1
