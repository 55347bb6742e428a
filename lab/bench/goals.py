"""The floor that sitegate keeps with 10 000 tickets, its aims, and whether the figures of one run of `tickets.py` come up to them."""

from typing import NamedTuple

MANY = 10_000
IDLE = ("idle_holder", "idle_fenced", "idle_other", "idle_arbitrator")
AT_REST = [f"{after}_{daemon}" for after in ("each", "resident", "restarted") for daemon in ("holder", "fenced", "arbitrator")]
RESIDENT = (*AT_REST, "taken_other", "lost_fenced")


class Goal(NamedTuple):
    what: str
    # None if it was not measured.
    found: float
    bound: float

    def verdict(self):
        if self.found is None:
            return "not measured"
        return "met" if self.found <= self.bound else "**missed**"


def goals(found, lease_s):
    """`found` has the figures by the number of tickets."""
    many = found[MANY]
    yield Goal("one grant, against etcd: times", many["etcd_ms"] and many["grant_in_turn_ms"] / many["etcd_ms"], 1)
    yield Goal("grant all, one command: s", many["grant_all_s"], 5)
    yield Goal("failover, beyond the lease: s", many["failover_s"], 1)
    yield Goal("loss of all, until the last receipt: s", many["fenced_s"], 1)
    yield Goal("restart: s", many["restart_s"], 2)
    yield Goal("idle, the busiest daemon: % of a core", max(many[row] for row in IDLE), 1)
    yield Goal("resident, the largest daemon: MiB", max(many[row] for row in RESIDENT), 64)
    yield Goal("aim: add an arbitrator: s", many["add_s"], lease_s + 5)
    yield Goal("aim: `config apply`, with 1 000 tickets: s", found.get(1000, {}).get("apply_s"), 1)
