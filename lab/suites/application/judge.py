"""What the clients have seen of an event, and whether that is acceptable."""

import itertools
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from lab.suites.application.messages import Message, Span, missed_pages, untrue_ends

OK, CRITICAL = 0, 2
# So long without an acknowledgement is an outage, even if no request fails.
STALL_S = 3
# Each client sends once a second, so the ends of an outage are known no better.
MARGIN_S = 1
SERVED_AFTER_REQUESTS = 4
# How far a reported downtime may be from the one that clients have seen.
DOWNTIME_OFF_S = 2
# This user's requests take so long. One that ends during a drain does not show that new requests are served.
SLOW_USER, SLOW_S = "Slow", 5


class Request(NamedTuple):
    # USER-NUMBER for an edit, and USER-NUMBER-SUFFIX.txt for an upload.
    name: str
    sent: float
    ended: float
    error: str


class Health(NamedTuple):
    asked: float
    answered: float
    code: int
    text: str


@dataclass
class Record:
    requests: list[Request] = field(default_factory=list)
    health: list[Health] = field(default_factory=list)
    lost: set[str] = field(default_factory=set)
    resets: list[str] = field(default_factory=list)
    acts: list[str] = field(default_factory=list)
    # The diverged data that is left once the pair is whole again.
    kept: list[str] = field(default_factory=list)
    # Without duplicates.
    messages: list[Message] = field(default_factory=list)
    # What `history` says of the group: seconds, and whether that is only a part.
    downtimes: list[tuple[float, bool]] = field(default_factory=list)


class Figures(NamedTuple):
    """The measurements of an event, or their limits."""

    failed_requests: float = 0
    longest_wait_s: float = 0
    lost_edits: float = 0
    lost_uploads: float = 0
    resets: float = 0
    operator_acts: float = 0
    health_wrong_s: float = 0
    kept_copies: float = 0
    longest_request_s: float = 0
    longest_slow_request_s: float = 0
    downtime_off_s: float = DOWNTIME_OFF_S
    messages: float = 0
    missed_pages: float = 0
    untrue_ends: float = 0


def is_served(requests: Sequence[Request], users: Collection[str], since: float) -> bool:
    """Whether the latest requests of every user were all sent after `since`, and acknowledged."""
    recent = [it for it in requests if it.sent > since]
    latest = ([it for it in recent if it.name.startswith(user)][-SERVED_AFTER_REQUESTS:] for user in users)
    return all(sum(not it.error for it in own) == SERVED_AFTER_REQUESTS for own in latest)


def measure(record: Record) -> Figures:
    failed = [it for it in record.requests if it.error]
    slow = [it for it in record.requests if it.name.startswith(SLOW_USER)]
    quick = [it for it in record.requests if not it.name.startswith(SLOW_USER)]
    waits = list(itertools.pairwise(sorted(it.ended for it in quick if not it.error)))
    outages = [(begin, end) for begin, end in waits if end - begin > STALL_S or any(begin < it.ended < end for it in failed)]

    def is_wrong(health: Health) -> bool:
        """OK during an outage, or CRITICAL outside of one."""
        if health.code == OK:
            return any(begin + MARGIN_S < health.asked and health.answered < end - MARGIN_S for begin, end in outages)
        may_be_down = any(begin - MARGIN_S < health.answered and health.asked < end + MARGIN_S for begin, end in outages)
        return health.code == CRITICAL and not may_be_down

    uploads = sum(name.endswith(".txt") for name in record.lost)
    return Figures(
        failed_requests=len(failed),
        longest_wait_s=round(max(end - begin for begin, end in waits), 1),
        lost_edits=len(record.lost) - uploads,
        lost_uploads=uploads,
        resets=len(record.resets),
        operator_acts=len(record.acts),
        health_wrong_s=sum(map(is_wrong, record.health)),
        kept_copies=len(record.kept),
        longest_request_s=longest(quick),
        longest_slow_request_s=longest(slow),
        downtime_off_s=downtime_off_s(record.downtimes, max(end - begin for begin, end in waits)),
        messages=len(record.messages),
        missed_pages=missed_pages(record.messages, outages, without_target(record.health)),
        untrue_ends=untrue_ends(record.messages, outages),
    )


def downtime_off_s(downtimes: Sequence[tuple[float, bool]], wait_s: float) -> float:
    """Compares the longest downtime with the longest wait, which includes up to MARGIN_S between two requests."""
    down_s, at_least = max(downtimes, default=(0, True))
    return round(max(0, down_s - wait_s, 0 if at_least else wait_s - MARGIN_S - down_s), 1)


def without_target(health: Sequence[Health]) -> list[Span]:
    """When `health` has said that nothing could fail over."""
    runs = itertools.groupby(health, lambda it: "no site could take" in it.text or "cannot fail over" in it.text)
    return [(polls[0].answered, polls[-1].asked) for lacks, run in runs if lacks and (polls := list(run))]


def longest(requests: Sequence[Request]) -> float:
    return round(max((it.ended - it.sent for it in requests), default=0), 1)


def excesses(figures: Figures, limits: Figures) -> list[str]:
    compared = zip(Figures._fields, figures, limits, strict=True)
    return [f"{name} is {value}, and its limit {limit}" for name, value, limit in compared if value > limit]
