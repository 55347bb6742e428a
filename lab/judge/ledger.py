"""The ledger of downtime: each second in which a granted ticket runs nowhere is charged to a fault or a command, or is needless.

A fault at the ticket's holder is charged with what follows its beginning, up to the failover time, and `noticed_s` more if it has that.
A fault at another site can prolong such an outage, but not begin one. While no site could run the ticket, the faults are charged with
that time, and with the failover time after it. A ticket with confirmed takeover may wait for a site's fault to end.

A reset is needless unless a fault has kept that host's fence daemon from working.
"""

import itertools
import math
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

Event = Mapping[str, Any]
# From the ticket to the first write, beside the start hook's measured time.
START_S = 1.0
# The kinds of faults after which a host may have no other way to fence in time.
HINDER_FENCING = ("kill-fenced", "kill-both", "freeze-fenced", "freeze-both", "fenced-stalls", "disk-frozen")


class Span(NamedTuple):
    begin: float
    end: float
    cause: str = ""
    # Of an outage: the site that wrote last. Empty if that is unknown.
    site: str = ""


# By ticket.
Spans = Mapping[str, Sequence[Span]]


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


def strikes(fault: Event, sites: set[str], roles: Mapping[str, str]) -> bool:
    """Whether `fault` strikes one of `sites`. A partition does not strike its majority."""
    return any(lost & sites and not ("group" in fault and 2 * len(lost) > len(roles)) for lost in struck(fault, roles))


def failovers(events: Sequence[Event], plan: Event, site: str = "") -> Iterator[Span]:
    """The failover time after each fault at `site`, or at any site."""
    sites = {site} if site else {member for member, role in plan["roles"].items() if role == "site"}
    for span, fault in faults_of(events):
        if strikes(fault, sites, plan["roles"]):
            yield Span(span.begin, span.begin + plan["failover_s"] + START_S + fault.get("noticed_s", 0), span.cause)


def waits(events: Sequence[Event], plan: Event, ticket: str) -> Iterator[Span]:
    """The times in which no site could run the ticket, and those of its commands."""
    allowed_s, faults = plan["failover_s"] + START_S, list(faults_of(events))
    sites = {member for member, role in plan["roles"].items() if role == "site"}
    moments = sorted({at for span, _ in faults for at in (span.begin, span.end)})
    for begin, end in itertools.pairwise(moments):
        present = [fault for span, fault in faults if span.begin <= begin < span.end]
        awaits_proof = ticket in plan.get("confirmed", ()) and any(strikes(fault, sites, plan["roles"]) for fault in present)
        if not could_run(present, plan["roles"]) or awaits_proof:
            yield Span(begin, end + allowed_s, present[-1]["kind"])
    for event in events:
        if event["event"] in ("move", "revoke") and event["ticket"] == ticket:
            yield Span(event["at"], event["at"] + allowed_s, "command")


def excuses(outage: Span, known: list[Span], starts: Sequence[Span], events: Sequence[Event], plan: Event) -> list[Span]:
    causes = [*known, *failovers(events, plan, outage.site)]
    has_cause = any(cause.begin < outage.end and outage.begin < cause.end for cause in causes)
    return [*causes, *failovers(events, plan), *starts] if has_cause else []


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
        if not any(fault["kind"] in HINDER_FENCING and fault.get("member") == reset["member"] for fault in recent):
            yield reset


def ledger(outages: Spans, events: Sequence[Event], plan: Event, starts: Spans | None = None) -> dict[str, Any]:
    """`plan` has the `roles` of the members, the formation's `failover_s`, and may list the `confirmed` tickets.

    `starts` are the measured run times of the start hooks. They prolong an outage, but explain none.
    """
    charged: Counter[str] = Counter()
    needless: list[dict[str, Any]] = []
    for ticket, spans in outages.items():
        known = list(waits(events, plan, ticket))
        hooks = (starts or {}).get(ticket, ())
        for part in (part for outage in spans for part in charge(outage, excuses(outage, known, hooks, events, plan))):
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
