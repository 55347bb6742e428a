"""The problem that each kind of fault must raise on every member that answers."""

from dataclasses import dataclass, field, replace
from typing import Any

from lab.rig.monitored import ARBITRATOR, HOLDER, OTHER_SITE
from lab.rig.times import DEFAULTS, Times


@dataclass(frozen=True)
class Symptom:
    # None for a fault that cannot reach the daemons, and must raise nothing.
    problem: str | None
    # Replaces the fault's random choices, so that the victim and the strength are known.
    detail: dict[str, Any] = field(default_factory=lambda: {"member": HOLDER})
    # What members report instead when the fault cuts them off from the others.
    instead: dict[str, str] = field(default_factory=dict)
    # The member whose daemon cannot answer during the fault.
    silent: str | None = None
    # How long the formation runs before the fault.
    settle_s: float = 0
    # Whether the fault lasts until the other site has taken over.
    until_failover: bool = False
    times: Times = DEFAULTS

    def problem_at(self, member: str) -> str | None:
        return self.instead.get(member, self.problem)


HOLDER_CUT_OFF = Symptom("holder-unreachable", {"members": [HOLDER], "group": [HOLDER]}, instead={HOLDER: "quorum-lost"})
HOLDER_GONE = Symptom("holder-unreachable", silent=HOLDER)
ARBITRATOR_GONE = Symptom("member-unreachable", {"member": ARBITRATOR}, silent=ARBITRATOR)
LINK_DOWN = Symptom("link-down", {"members": [HOLDER, OTHER_SITE]})

# By kind of fault, or by KIND@VARIANT. The longest come first.
SYMPTOMS = {
    "partition@failover": replace(HOLDER_CUT_OFF, until_failover=True),
    "power-cut@failover": replace(HOLDER_GONE, until_failover=True),
    "partition": HOLDER_CUT_OFF,
    "partition-in": HOLDER_CUT_OFF,
    "partition-out": HOLDER_CUT_OFF,
    "partition-halves": Symptom("holder-unreachable", {"group": [HOLDER]}, instead={HOLDER: "quorum-lost"}),
    "partition-pair": LINK_DOWN,
    "partition-pair-one-way": LINK_DOWN,
    # Light loss, and a delay below `rtt-max`, are no problem.
    "loss": Symptom("link-slow", {"percent": 40}),
    "delay": Symptom("link-slow", {"member": HOLDER, "delay_ms": 200, "jitter_ms": 10}),
    # With the default heartbeat, an idle member needs less than 8 kbit/s and never fills the line. With the shortest, it does.
    "rate": Symptom("holder-unreachable", {"member": HOLDER, "kbit": 4}, instead={HOLDER: "member-unreachable"},
                    times=DEFAULTS._replace(heartbeat_s=0.05)),
    "flood": Symptom("connection-flood"),
    # TCP discards the copies as duplicates of what it has already delivered.
    "forged": Symptom(None, {"to": [HOLDER, OTHER_SITE, ARBITRATOR]}),
    "dns-outage": Symptom("dns-fails"),
    "dead-name-server": Symptom("dns-fails"),
    # Until the members have replaced the silent connections.
    "proxy-stalls": Symptom("link-down", instead={HOLDER: "quorum-lost"}),
    # A path is checked at most every 10 s, and the first check follows the start.
    "mtu-black-hole": Symptom("mtu-black-hole", settle_s=11),
    "kill-sitegated": Symptom("member-restarted"),
    "kill-fenced": Symptom("member-restarted"),
    "kill-both": Symptom("member-restarted"),
    "kill-arbitrator": Symptom("member-restarted", {"member": ARBITRATOR}),
    "down-sitegated": HOLDER_GONE,
    "down-arbitrator": ARBITRATOR_GONE,
    "freeze-sitegated": HOLDER_GONE,
    "freeze-fenced": Symptom("member-restarted"),
    "freeze-both": HOLDER_GONE,
    "freeze-arbitrator": ARBITRATOR_GONE,
    "log-stuck": Symptom("log-blocked", {"member": HOLDER, "daemon": "sitegated"}),
    "log-stuck@fenced": Symptom("log-blocked", {"member": HOLDER, "daemon": "sitegate-fenced"}),
    # Without the watchdog of its unit, which makes this the same as `freeze-fenced`.
    "fenced-stalls": Symptom("fence-daemon-down", times=DEFAULTS._replace(watchdog_s=None)),
    "power-cut": HOLDER_GONE,
    "other-clocks": Symptom("member-restarted"),
    "disk-full": Symptom("disk-fails"),
    "disk-read-only": Symptom("disk-fails"),
    "disk-error": Symptom("disk-fails"),
    "disk-frozen": Symptom("disk-fails"),
}
