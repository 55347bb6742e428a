"""The judges that look at the services' writes and at what members say meanwhile. Those of single commands are in commands.py."""

import json
import time
from collections.abc import Collection

from lab.judge import checker
from lab.judge.history import read_events, read_writes
from lab.judge.ledger import ledger
from lab.suites.administrator.desk import Desk, Picture, Violation
from lab.suites.administrator.formation import STEP

NEVER_TWO, TRUE_COMMANDS, TRUE_HEALTH, NO_HARM, WAY_OUT = "never two", "commands", "health", "no harm", "way out"
NOTICED_WITHIN_S, STARTS_WITHIN_S = 10, 2
# The exit codes of `health`.
OK, WARNING = 0, 1
# The clocks of a receipt and of a write are read at different moments.
SKEW_S = 0.02


def never_two(desk: Desk) -> None:
    desk.collect_receipts()
    tenures = checker.tenures_of(read_writes(desk.writes))
    for name, ticket in desk.drawn.items():
        # An edit may have added or removed the step.
        for resource in {*ticket.resources, *[STEP] * (name == "db")}:
            for overlap in checker.overlaps_of(tenures[resource]):
                raise Violation(NEVER_TWO, f"{resource} ran at {overlap['older']} and {overlap['newer']}")
            for of, site, token, at in desk.receipts:
                for tenure in tenures[resource]:
                    if (of, site) == (name, tenure.site) and tenure.token <= token and tenure.last > at + SKEW_S:
                        raise Violation(NEVER_TWO, f"{resource} ran at {site} for {tenure.last - at:.1f} s after its receipt")


def true_health(desk: Desk) -> None:
    """While a ticket has long run nowhere, no member says OK. One that does not vote, or has just started, may merely warn."""

    def is_missed(name: str) -> bool:
        lasts = [desk.last_write(resource) for resource in desk.drawn[name].resources]
        return any(time.monotonic() - max(last.at if last else 0, desk.granted[name]) > NOTICED_WITHIN_S for last in lasts)

    def is_too_mild(host: str, code: int) -> bool:
        if code != WARNING:
            return code == OK
        if desk.has_started_within(host, NOTICED_WITHIN_S):
            return False
        shown = desk.ask(host, "status", "--json").stdout
        return not shown.startswith("{") or json.loads(shown)["standing"] == "voting"

    for name in filter(is_missed, desk.granted):
        for host in desk.up():
            if not is_too_mild(host, desk.ask(host, "health", "--timeout", "1s").returncode):
                continue
            # A problem ends when its cause does, a moment before the service is back or the next problem is found.
            if desk.comes_true(lambda name=name: not is_missed(name), STARTS_WITHIN_S):
                break
            done = desk.ask(host, "health", "--timeout", "1s")
            if is_too_mild(host, done.returncode) and is_missed(name):
                raise Violation(TRUE_HEALTH, f"{name} has not run for {NOTICED_WITHIN_S} s, and {host} says {done.stdout.split('|')[0]}")


def watch(desk: Desk, seconds: float) -> None:
    end = time.monotonic() + seconds
    while (left := end - time.monotonic()) > 0:
        desk.watch_for(min(left, 1))
        true_health(desk)


def kept(desk: Desk, before: Picture, after: Picture, but: Collection[str], cause: str) -> None:
    """What ran still does, without a stop in between, apart from the tickets `but`."""
    for name, ticket in desk.drawn.items():
        for resource in ticket.resources:
            if name not in but and resource in before and after.get(resource) != before[resource]:
                raise Violation(NO_HARM, f"{cause} has stopped {resource} at {before[resource][0]}")


def no_needless_second(desk: Desk, names: Collection[str], since: float) -> None:
    """Of these tickets, and no needless reset."""
    writes, now = read_writes(desk.writes), time.monotonic()
    tenures = checker.tenures_of(writes)
    events = [event for event in read_events(desk.directory / "history.jsonl") if event["at"] >= since]
    roles = {host: desk.formation.roles[host] for host in desk.hosts}
    # An edit may have lengthened the lease by a second.
    plan = {"roles": roles, "failover_s": desk.failover_s + desk.options.times.expire_s / 2 + 1.5}
    outages = {name: checker.outages_of(writes, tenures[name], name, since, now) for name in names}
    starts = read_events(desk.starts)
    found = ledger(outages, events, plan, {name: checker.starts_of(tenures[name], starts) for name in names})
    for part in found["needless"]:
        raise Violation(NO_HARM, f"{part['ticket']} was down for {part['seconds']} needless seconds")
    for reset in found["needless_resets"]:
        raise Violation(NO_HARM, f"{reset['member']} was reset needlessly")
