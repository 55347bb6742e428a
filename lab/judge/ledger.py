"""The ledger of downtime: each second in which a granted ticket runs nowhere is charged to a fault or a command, or is needless.

A fault is charged with what follows its beginning, up to the failover time, and `noticed_s` more if it has that. While no site could
run the ticket, it is also charged with that time, and with the failover time after it. A ticket with confirmed takeover may wait for
any fault to end. A reset is needless unless a fault has struck that host.
"""

import itertools
import math
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

Event = Mapping[str, Any]
# From the ticket to the first write: two Python programs start, on a busy machine.
START_S = 1.0


class Span(NamedTuple):
    begin: float
    end: float
    cause: str = ""


def faults_of(events: Sequence[Event]) -> Iterator[tuple[Span, Event]]:
    """Those that may cost a ticket."""
    healed = {event["id"]: event["at"] for event in events if event["event"] == "heal"}
    for event in events:
        if event["event"] == "begin" and not event.get("harmless"):
            yield Span(event["at"], healed.get(event["id"], math.inf), event["kind"]), event


def struck(fault: Event, members: Iterable[str]) -> list[set[str]]:
    """Each set of members without which the others are well."""
    if "group" in fault:
        return [set(fault["group"]), set(fault["members"]) - set(fault["group"])]
    if "members" in fault:
        return [{member} for member in fault["members"]]
    return [{fault["member"]}] if "member" in fault else [set(members)]


def could_run(faults: Iterable[Event], roles: Mapping[str, str]) -> bool:
    """Whether a site is part of a majority that no fault touches."""
    for lost in itertools.product(*(struck(fault, roles) for fault in faults)):
        well = set(roles).difference(*lost)
        if 2 * len(well) > len(roles) and any(roles[member] == "site" for member in well):
            return True
    return False


def excuses(events: Sequence[Event], plan: Event, ticket: str) -> Iterator[Span]:
    allowed_s, faults = plan["failover_s"] + START_S, list(faults_of(events))
    yield from (Span(span.begin, span.begin + allowed_s + fault.get("noticed_s", 0), span.cause) for span, fault in faults)
    moments = sorted({at for span, _ in faults for at in (span.begin, span.end)})
    for begin, end in itertools.pairwise(moments):
        present = [fault for span, fault in faults if span.begin <= begin < span.end]
        if not could_run(present, plan["roles"]) or (present and ticket in plan.get("confirmed", ())):
            yield Span(begin, end + allowed_s, present[-1]["kind"])
    for event in events:
        if event["event"] in ("move", "revoke") and event["ticket"] == ticket:
            yield Span(event["at"], event["at"] + allowed_s, "command")


def charge(outage: Span, spans: Iterable[Span]) -> Iterator[Span]:
    """The parts of an outage, each with its cause. A needless one has none."""
    at = outage.begin
    for span in sorted(spans):
        if span.end > at and span.begin < outage.end:
            if span.begin > at:
                yield Span(at, span.begin)
            begin, at = max(at, span.begin), min(span.end, outage.end)
            yield Span(begin, at, span.cause)
    if at < outage.end:
        yield Span(at, outage.end)


def needless_resets(events: Sequence[Event], plan: Event) -> Iterator[Event]:
    for reset in (event for event in events if event["event"] == "reset"):
        recent = [fault for span, fault in faults_of(events) if span.begin <= reset["at"] <= span.end + plan["failover_s"]]
        if not any(reset["member"] in lost for fault in recent for lost in struck(fault, plan["roles"])):
            yield reset


def ledger(outages: Mapping[str, Sequence[Span]], events: Sequence[Event], plan: Event) -> dict[str, Any]:
    """`plan` has the `roles` of the members, the formation's `failover_s`, and may list the `confirmed` tickets."""
    charged: Counter[str] = Counter()
    needless: list[dict[str, Any]] = []
    for ticket, spans in outages.items():
        known = list(excuses(events, plan, ticket))
        for part in (part for outage in spans for part in charge(outage, known)):
            if part.cause:
                charged[part.cause] += round(1000 * (part.end - part.begin))
            else:
                needless.append({"ticket": ticket, "at": round(part.begin, 2), "seconds": round(part.end - part.begin, 2)})
    return {
        "charged_ms": dict(charged.most_common()),
        "needless_s": round(sum(part["seconds"] for part in needless), 2),
        "needless": needless,
        "needless_resets": list(needless_resets(events, plan)),
    }
