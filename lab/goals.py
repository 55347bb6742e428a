"""What sitegate aims at with 10 000 tickets, and whether the figures of one run of `bench.py` come up to it."""

from typing import NamedTuple

MANY = 10_000
MIB_MAX = {"holder": ("sitegated", 10, 40), "fenced": ("sitegate-fenced", 6, 24), "arbitrator": ("sitegate-arbitrator", 7, 16)}
IDLE = ("idle_holder", "idle_fenced", "idle_other", "idle_arbitrator")


class Goal(NamedTuple):
    what: str
    # None if it was not measured.
    found: float
    bound: float
    side: str = "at most"

    def verdict(self):
        if self.found is None:
            return "not measured"
        return "met" if (self.found <= self.bound if self.side == "at most" else self.found >= self.bound) else "**missed**"


def goals(one, many):
    """By the figures of one ticket and of 10 000."""
    yield Goal("idle, the busiest daemon: % of a core", max(many[row] for row in IDLE), 1)
    yield Goal("idle, against one ticket, the worst daemon: times", max(many[row] / one[row] for row in IDLE), 2)
    yield Goal("bytes and frames, off those of one ticket: %", max(100 * abs(many[row] / one[row] - 1) for row in ("bytes", "frames")), 5)
    for daemon, (name, with_one, with_many) in MIB_MAX.items():
        rows = [f"{after}_{daemon}" for after in ("each", "resident", "restarted")] + ["taken_other"] * (daemon == "holder")
        yield Goal(f"resident at rest, {name}: MiB", max(many[row] for row in rows), with_many)
        yield Goal("the same with one ticket", max(one[row] for row in rows), with_one)
    yield Goal("grant all, one command: s", many["grant_all_s"], 3)
    yield Goal("grant all, one at a time: s", many["grant_each_s"], 8)
    yield Goal("failover: s", many["failover_s"], 0.3)
    yield Goal("restart: s", many["restart_s"], 1)
    yield Goal("latest heartbeat under readers: ms", many["late_ms"], 100)
    yield Goal("latest deadline under readers of sitegate-fenced: ms", many["published_ms"], 100)
    yield Goal("GET /v1/status?limit=1000: ms", many["status_ms"], 100)
    yield Goal("`sitegate status`: ms", many["command_ms"], 100)
    yield Goal("one grant while a member hangs, against none: times", many["grant_without_ms"] / many["grant_ms"], 1.2)
    yield Goal("one grant, against etcd: times", many["etcd_ms"] and many["grant_in_turn_ms"] / many["etcd_ms"], 0.5)
    yield Goal("simulator: events/s", many["simulator"], 100_000, "at least")
