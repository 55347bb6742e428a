"""The benchmark `availability`: one series of outages, played to sitegate and to Patroni, each in two set-ups."""

import itertools
import random
import time
from collections.abc import Callable
from functools import partial
from typing import Any

from lab.rig.bare_hosts import SITES
from lab.rig.hosts import PATIENCE_S, Host
from lab.rig.machine import until
from lab.suites.workloads.postgres.commits import Client, overlaps
from lab.suites.workloads.postgres.lab import MANUAL, PostgresLab
from lab.suites.workloads.postgres.patroni import Patroni
from lab.suites.workloads.postgres.scenarios import Figures

# A shorter wait between two commits is no outage.
OUTAGE_S = 0.5
# After each event, so that its late effects count, and none meets the next: more than Patroni's `loop_wait`.
SETTLE_S = 12
# How long the standby has been down when the third host is patched, and how long that takes.
STANDBY_DOWN_S, PATCHING_S = 40, 30
TUNED = "10s"
# The time of a failover depends on when the holder last renewed, which Patroni does every 10 s.
DEATHS, RENEWS_WITHIN_S = 5, 10


class Series:
    def __init__(self, lab: PostgresLab, client: Client, heal: Callable[[], tuple[Host, Host]]) -> None:
        self.lab, self.client, self.heal = lab, client, heal
        self.ended: list[Host] = []

    def play(self) -> dict[str, Any]:
        events: dict[str, Callable[[Host, Host], None]] = {
            "host-dies": lambda primary, _: self.power_off(primary),
            "patched": self.patch,
            **{f"link-{seconds}": partial(self.cut, seconds) for seconds in (2, 10, 60)},
            "server-dies": lambda primary, _: self.lab.signal(primary, "KILL", "bin/postgres"),
        }
        down, resets = {}, 0
        for name, event in events.items():
            primary, standby = self.heal()
            self.expect_writes()
            began, self.ended = time.monotonic(), []
            event(primary, standby)
            self.expect_writes()
            resets += sum(not host.is_running() for host in self.lab.sites if host not in self.ended)
            self.heal()
            time.sleep(SETTLE_S)
            self.expect_writes()
            down[name] = self.down_s(began)
            self.lab.say(f"  {name}: {down[name]} s")
        return {"down_s": round(sum(down.values()), 1), "events": down, "resets": resets}

    def deaths(self) -> list[float]:
        down = []
        for _ in range(DEATHS):
            primary, _standby = self.heal()
            self.expect_writes()
            time.sleep(SETTLE_S + random.uniform(0, RENEWS_WITHIN_S))
            began = time.monotonic()
            self.power_off(primary)
            self.expect_writes()
            down.append(self.down_s(began))
            self.lab.say(f"  host-dies: {down[-1]} s")
        return sorted(down)

    def expect_writes(self) -> None:
        since = time.monotonic()
        until("a write succeeds", lambda: self.client.writer(since), 2 * PATIENCE_S)

    def down_s(self, since: float) -> float:
        times = sorted(commit.acknowledged for commit in self.client.commits())
        return round(sum(b - a for a, b in itertools.pairwise(times) if b > since and b - a > OUTAGE_S), 1)

    def power_off(self, host: Host) -> None:
        self.ended.append(host)
        host.end()

    def patch(self, _: Host, standby: Host) -> None:
        self.power_off(standby)
        time.sleep(STANDBY_DOWN_S)
        self.power_off(self.lab.tiebreak)
        time.sleep(PATCHING_S)
        self.lab.tiebreak.boot()

    def cut(self, seconds: int, primary: Host, standby: Host) -> None:
        self.lab.cut(primary, [standby, self.lab.tiebreak])
        time.sleep(seconds)
        self.lab.reconnect()


def tune(lab: PostgresLab) -> None:
    """Gives the formation the plans and the timers that `create` writes with `--failover-within`."""
    create = lab.adapted(MANUAL.commands("sitegate create")[0][1])
    lab.do("$", f"{create} --failover-within {TUNED} --dir tuned")
    for site in SITES:
        lab.do("$", f"scp tuned/hosts/{site}/fenced.toml root@{site}:/etc/sitegate/")
        # A reload cannot change `kill-within`.
        lab.do("$", f"ssh root@{site} systemctl restart sitegate-fenced")
    # The site whose server has died would refuse the move until `check-hold` has passed.
    lab.do("$", "ssh root@paris sitegate resume db")
    # The holder keeps its plan until it is next fenced.
    lab.move_to(lab.heal()[1])
    lab.heal()
    lab.do("$", "scp tuned/formation.toml root@paris:tuned.toml && ssh root@paris sitegate config apply tuned.toml")
    # A lease keeps its length until the ticket moves.
    lab.move_to(lab.heal()[1])


def availability(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Without `--patroni`, only sitegate with its defaults is measured."""

    def ours() -> dict[str, Any]:
        figures = Series(lab, lab.writing, lab.heal).play()
        return figures | {"lost": len(lab.lost(lab.heal()[0])), "overlaps": len(overlaps(lab.writing.commits()))}

    columns = {"sitegate": ours()}
    if not lab.options.patroni:
        return {**columns}
    tune(lab)
    columns["sitegate-tuned"] = ours()
    for name, tuning in (("patroni-sync", {"synchronous_mode": True}), ("patroni", {})):
        with Patroni(lab, tuning) as patroni:
            columns[name] = Series(lab, patroni.client, patroni.heal).play() | patroni.harm()
    ratio, sync_ratio = (round(columns["sitegate"]["down_s"] / columns[name]["down_s"], 2) for name in ("patroni", "patroni-sync"))
    return {**columns, "ratio": ratio, "sync_ratio": sync_ratio}


def dead_host(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The primary's host dies at random moments, with the defaults of each system."""

    def heal() -> tuple[Host, Host]:
        hosts = lab.heal()
        # The failovers would add up to `takeover-limit`.
        lab.do("$", "ssh root@tiebreak sitegate resume db")
        return hosts

    figures = {"sitegate": Series(lab, lab.writing, heal).deaths()}
    if lab.options.patroni:
        with Patroni(lab, {}) as patroni:
            figures["patroni"] = Series(lab, patroni.client, patroni.heal).deaths()
    return {**figures}
