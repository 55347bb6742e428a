"""What may cost a ticket some downtime, for the ledger. A lost control plane, kubelet or controller may cost none."""

import contextlib
from collections.abc import Iterator, Sequence
from typing import Any

from lab.judge import checker
from lab.judge.history import Write
from lab.judge.ledger import ledger
from lab.suites.kubernetes.receipts import boot_time

ROLES = {"paris": "site", "lyon": "site", "tiebreak": "arbitrator"}
TICKETS = ["shop", "ledger"]
# From the ticket to a running pod, which no forecast counts.
POD_START_S = 5


class Downtime:
    def __init__(self) -> None:
        self.events: list[dict[str, Any]] = []
        self.began = self.ended = self.failover_s = 0.0

    def begin(self, failover_s: float) -> None:
        self.began, self.failover_s = boot_time(), failover_s

    @contextlib.contextmanager
    def fault(self, kind: str, site: str, noticed_s: float = 0) -> Iterator[None]:
        key = len(self.events)
        self.events.append({"event": "begin", "at": boot_time(), "id": key, "kind": kind, "member": site, "noticed_s": noticed_s})
        try:
            yield
        finally:
            self.events.append({"event": "heal", "at": boot_time(), "id": key})

    def command(self, words: Sequence[str], at: float) -> None:
        self.events += [{"event": words[0], "at": at, "ticket": ticket} for ticket in TICKETS if ticket in words]

    def judge(self, writes: list[Write]) -> dict[str, Any]:
        """Until the end of the last scenario that has passed."""
        tenures = checker.tenures_of(writes)
        outages = {ticket: checker.outages_of(writes, tenures[ticket], ticket, self.began, self.ended) for ticket in TICKETS}
        plan = {"roles": ROLES, "failover_s": self.failover_s + POD_START_S, "confirmed": ["ledger"]}
        return {**ledger(outages, self.events, plan), "failover_s": self.failover_s, "events": self.events}
