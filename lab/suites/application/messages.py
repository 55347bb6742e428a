"""Checks the messages that a receiver with `events = "incidents"` got during an event against what the clients saw."""

from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

# An outage of this length must page, and so must the lack of a failover target.
PAGES_AFTER_S = 15
# A warning is sent 10 s after its problem, and the lab reads the messages once a second.
SENT_WITHIN_S = 5
Span = tuple[float, float]


class Message(NamedTuple):
    received: float
    id: str
    sender: str
    text: str
    # For the end of an incident: whether the lab could still see its cause.
    cause_lasts: bool = False

    @property
    def incident(self) -> str | None:
        """The part of the id that a page shares with its end."""
        return self.id.partition(":incident:")[2] or None

    @property
    def is_end(self) -> bool:
        return self.id.startswith("resolved:")


def unique(messages: Iterable[Message]) -> list[Message]:
    """Each member sends its own copy, and receivers drop those."""
    first: dict[str, Message] = {}
    for message in messages:
        first.setdefault(message.id, message)
    return list(first.values())


def unended(messages: Sequence[Message]) -> set[str]:
    """The pages that no end has followed."""
    last = {it.incident: it for it in messages if it.incident}
    return {incident for incident, message in last.items() if not message.is_end}


def is_same_cause(one: dict[str, Any], other: dict[str, Any]) -> bool:
    """Whether two problems are the same. A holder that has lost its tickets is still unreachable."""
    are_absences = all(it["id"].endswith("-unreachable") for it in (one, other))
    return bool(one["member"] == other["member"] and (are_absences or one["text"] == other["text"]))


def is_paged(messages: Sequence[Message], span: Span, severity: str = "") -> bool:
    """Whether an incident of that severity was open at some time of the span, or a failover has been reported."""
    begin, end = span
    before = {it.incident for it in messages if it.is_end and it.received < begin}
    pages = (it for it in messages if not it.is_end and it.received < end + SENT_WITHIN_S)
    return any(it.id.startswith(severity) and it.incident not in before if it.incident else it.received > begin for it in pages)


def missed_pages(messages: Sequence[Message], outages: Sequence[Span], unprotected: Sequence[Span]) -> int:
    due = [(span, "critical") for span in outages] + [(span, "") for span in unprotected]
    return sum(span[1] - span[0] >= PAGES_AFTER_S and not is_paged(messages, span, severity) for span, severity in due)


def untrue_ends(messages: Sequence[Message], outages: Sequence[Span]) -> int:
    """An incident's outage is one that was under way before its last problem had ended."""
    critical = {it.incident for it in messages if it.id.startswith("critical")}

    def is_in_outage(end: Message) -> bool:
        return end.incident in critical and any(begin + SENT_WITHIN_S < end.received < until for begin, until in outages)

    return sum(it.cause_lasts or is_in_outage(it) for it in messages if it.is_end)
