"""`--suite problems`: every kind of fault raises its problem (symptoms.py) on every member that answers, and none outlasts the fault.

Each kind gets a formation of its own, with the default timers. With `--healthy`, there is no fault, and there must be no problem.
"""

import json
import threading
import time
from pathlib import Path
from typing import Any
from urllib.parse import quote

from lab.faults.kinds import KINDS
from lab.judge.verdict import read_verdict
from lab.rig.formation import TICKETS
from lab.rig.machine import until
from lab.rig.monitored import ANSWER_S_MAX, HOLDER, OTHER_SITE, Json, MonitoredLab
from lab.suites.problems.symptoms import SYMPTOMS, Symptom

# Formations at once. They mostly wait.
PARALLEL = 11
HEALTHY = "healthy"
POLL_EVERY_S = 0.2
MOVE_EVERY_S = 20
# How long a member may take to turn a change of its problems into an event.
EVENT_S_MAX = 30


class Watch:
    """Polls every member's status and follows its events, each in a thread, so that a member that hangs delays no other."""

    def __init__(self, lab: MonitoredLab) -> None:
        self.lab, self.began = lab, time.monotonic()
        # By member and problem id: the problem as it was first seen, with `after_s`.
        self.seen: dict[str, dict[str, Json]] = {member: {} for member in lab.machines}
        self.answers = dict.fromkeys(lab.machines, 0)
        self.events: dict[str, list[Json]] = {member: [] for member in lab.machines}
        self.cursors: dict[str, str] = {}
        self.ended = threading.Event()
        self.threads = [threading.Thread(target=work, args=[member], daemon=True)
                        for member in lab.machines for work in (self.poll, self.follow)]
        for thread in self.threads:
            thread.start()
        until("all members stream events", lambda: len(self.cursors) == len(lab.machines))
        self.began = time.monotonic()

    def follow(self, member: str) -> None:
        while not self.ended.wait(POLL_EVERY_S):
            resume = f"?cursor={quote(self.cursors[member])}" if member in self.cursors else ""
            for line in self.lab.get(member, f"/v1/events{resume}"):
                self.cursors[member] = line["cursor"]
                self.events[member] += [line["event"]] if line["event"] else []

    def poll(self, member: str) -> None:
        while not self.ended.wait(POLL_EVERY_S):
            problems = self.lab.problems(member)
            self.answers[member] += problems is not None
            for problem in problems or []:
                self.seen[member].setdefault(problem["id"], {**problem, "after_s": round(time.monotonic() - self.began, 1)})

    def end(self) -> None:
        self.ended.set()
        for thread in self.threads:
            thread.join(2 * ANSWER_S_MAX)

    def unexpected(self) -> list[str]:
        return [f"{member} reported {problem['id']} after {problem['after_s']} s: {problem['text']}"
                for member, problems in self.seen.items() for problem in problems.values()]


def check_events(watch: Watch, symptom: Symptom, kind: str, members: list[str]) -> list[str]:
    """The members that report the same problem announce its beginning or its end under one event id."""
    def ids() -> dict[str, set[str]]:
        return {member: {event["id"] for event in watch.events[member]
                         if event["kind"] == kind and event["problem"]["id"] == symptom.problem}
                for member in members if member not in symptom.instead}

    try:
        until(f"the members agree on the id of the event {kind}", lambda: bool(set.intersection(*ids().values())), EVENT_S_MAX)
    except TimeoutError as error:
        return [f"{error}: {ids()}"]
    return []


def duplicate_segments(lab: MonitoredLab) -> int:
    """How many TCP segments the holder's kernel has received that it already had."""
    fields, values = Path(f"/proc/{lab.machines[HOLDER].init}/net/netstat").read_text().splitlines()[:2]
    return int(dict(zip(fields.split(), values.split(), strict=True))["DelayedACKLost"])


def under_fault(lab: MonitoredLab, verdict: Json) -> None:
    symptom, within_s = SYMPTOMS[lab.scenario_name], lab.options.within
    lab.formation.times = symptom.times
    lab.start({"db": HOLDER})
    time.sleep(symptom.settle_s)
    fault = KINDS[lab.scenario_name.partition("@")[0]](lab, lab.chance, "fault")
    fault.detail.update({key: value for key, value in symptom.detail.items() if key in fault.detail})
    members = [member for member in lab.machines if member != symptom.silent]
    duplicates, watch = duplicate_segments(lab), Watch(lab)
    fault.begin()

    def first_seen() -> dict[str, float | None]:
        return {member: watch.seen[member].get(str(symptom.problem_at(member)), {}).get("after_s") for member in members}

    while None in first_seen().values() and time.monotonic() < watch.began + within_s:
        time.sleep(POLL_EVERY_S)
    verdict.update(problem=symptom.problem, after_s=first_seen())
    if symptom.problem is None:
        verdict["discarded_segments"] = duplicate_segments(lab) - duplicates
        verdict["why"] += watch.unexpected() + ([] if verdict["discarded_segments"] else ["no forged segment arrived"])
    else:
        verdict["why"] += [f"{member} does not report {symptom.problem_at(member)} within {within_s:g} s, but {sorted(watch.seen[member])}"
                           for member, after_s in verdict["after_s"].items() if after_s is None or after_s > within_s]
        verdict["why"] = verdict["why"] or check_events(watch, symptom, "problem-began", members)
    if symptom.until_failover:
        until(f"{OTHER_SITE} takes over", lambda: lab.holders() == [OTHER_SITE], lab.bound_s)
        verdict["why"] += [f"{member} reports no problem after the failover" for member in members if not lab.problems(member)]
    fault.heal()
    healed = time.monotonic()
    verdict.update(seen=watch.seen, events=watch.events)
    lab.await_health()
    verdict["gone_after_s"] = round(time.monotonic() - healed, 1)
    if symptom.problem and not verdict["why"]:
        # A member that restarts does not know which problems it has announced.
        verdict["why"] += check_events(watch, symptom, "problem-ended", [name for name in members if name != fault.detail.get("member")])
    watch.end()


def healthy(lab: MonitoredLab, verdict: Json) -> None:
    lab.start({ticket: lab.sites[number % len(lab.sites)] for number, ticket in enumerate(TICKETS)})
    watch, moves = Watch(lab), 0
    while (left_s := watch.began + lab.options.healthy - time.monotonic()) > 0:
        time.sleep(min(left_s, lab.chance.uniform(0, MOVE_EVERY_S)))
        ticket = lab.chance.choice(lab.tickets)
        lab.tail.read_on()
        target = next(site for site in lab.sites if site != lab.tail.last[ticket].site)
        done, said = lab.formation.move(ticket, target, lab.chance.choice(lab.sites))
        moves += 1
        answer = lab.formation.ask(lab.chance.choice(sorted(lab.machines)), "health")
        if not done:
            verdict["why"].append(f"{ticket} does not move to {target}: {said}")
        # The member may not have heard of the start yet. That is a warning, but no problem.
        if "critical=0;;0;0 warnings=0;" not in answer.stdout:
            verdict["why"].append(f"`sitegate health` exits with {answer.returncode}: {answer.stdout}{answer.stderr}")
    watch.end()
    verdict.update(seconds=round(time.monotonic() - watch.began), moves=moves, answers=watch.answers)
    verdict["why"] += watch.unexpected()
    for member, its_events in watch.events.items():
        verdict["why"] += [f"{member} has the event {event['kind']}: {event['text']}" for event in its_events
                           if event["kind"] in ("problem-began", "failed-over")]
        if not watch.answers[member] or not any(event["kind"] == "moved" for event in its_events):
            verdict["why"].append(f"{member} does not answer, or has no event for any move")


def story(lab: MonitoredLab, verdict: Json) -> None:
    (healthy if lab.scenario_name == HEALTHY else under_fault)(lab, verdict)


def summary(name: str, verdict: Json) -> str:
    line = f"{name}: {'ok' if verdict['ok'] else 'NOT OK'}"
    if "moves" in verdict:
        line += f": {verdict['seconds']} s, {verdict['moves']} moves, {sum(verdict['answers'].values())} status requests"
    elif "discarded_segments" in verdict:
        line += f": no problem; the kernel discarded {verdict['discarded_segments']} segments"
    elif verdict["ok"]:
        line += f": {verdict['problem']} after {max(verdict['after_s'].values())} s; healthy {verdict['gone_after_s']} s after the fault"
    return "\n  ".join([line, *verdict["why"][:5]])


def run(options: Any, directory: Path, spawn: Any, wait: Any, say: Any) -> int:
    names = [HEALTHY] if options.healthy else list(dict.fromkeys(options.kinds.split(",") if options.kinds else SYMPTOMS))
    if not options.healthy and (unknown := [name for name in names if name not in SYMPTOMS]):
        say(f"error: unknown kind of fault: {', '.join(unknown)}; the kinds are {', '.join(SYMPTOMS)}")
        return 2
    say(f"{', '.join(names)}, in {directory}")
    ended = wait((spawn(options, directory / name, 3, scenario=name, within=options.within, healthy=options.healthy) for name in names),
                 options.parallel)
    verdicts = {name: read_verdict(directory / name, ended) for name in names}
    print(json.dumps(verdicts) if options.json else "\n".join(summary(name, verdict) for name, verdict in verdicts.items()), flush=True)
    return 0 if all(verdict["ok"] for verdict in verdicts.values()) else 1
