"""When a member's status shows that it is ready for a command. Rigs wait for that, and then take a refusal as a finding."""

from collections.abc import Collection, Mapping
from typing import Any

# `status` calls a member unreachable after three heartbeats, but `recover` waits for a retry more.
MISSED_MS = 5000


def is_ready(status: Mapping[str, Any], peers: Collection[str] | None = None) -> bool:
    """The member votes, may renew leases, and reaches its fence daemon and `peers`: by default all. An empty status is not ready."""
    if status.get("standing") != "voting" or status["fence"] == "down" or status.get("bar"):
        return False
    return all(member["reachable"] for member in status["members"] if peers is None or member["name"] in peers)


def has_lost(status: Mapping[str, Any], dead: Collection[str]) -> bool:
    """The member has noticed that these are gone."""
    lost = [member for member in status.get("members", []) if member["name"] in dead]
    return bool(status) and all(not member["reachable"] and (member["heard_ago_ms"] or MISSED_MS) >= MISSED_MS for member in lost)
