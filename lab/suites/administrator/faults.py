"""One fault or two at a time, sometimes with a command meanwhile."""

import contextlib
import time
import tomllib
from collections.abc import Callable, Iterator
from typing import Any

from lab.judge import checker
from lab.judge.history import read_events, read_writes
from lab.suites.administrator import commands, edits
from lab.suites.administrator.desk import Desk, Picture, Violation
from lab.suites.administrator.expectation import Facts
from lab.suites.administrator.judges import NO_HARM, NOTICED_WITHIN_S, TRUE_HEALTH, kept, no_needless_second, watch
from lab.suites.administrator.troubles import BRIEF, DOWN, FURTHER, OF_HOSTS, OF_NODES, OF_SERVICES, WEIGHTS

LENGTHS_S = (0.5, 2, 8, NOTICED_WITHIN_S + 3)
# From the ticket to its start hook.
START_S = 2
BOOT_S_MAX = 30
DRAWS_MAX = 20


def forecasts(desk: Desk, before: Picture) -> dict[str, dict[str, Any]]:
    """Of the running tickets that would fail over."""
    tickets = desk.status(desk.dice.choice(desk.hosts)).get("tickets", [])
    return {it["ticket"]: it["forecast"] for it in tickets if it["ticket"] in before and (it.get("forecast") or {}).get("within_ms")}


def must_fail_over(desk: Desk, before: Picture) -> list[str]:
    """By the administrator's own reasoning. Sitegate must forecast the same."""
    texts = {desk.ask(host, "config", "show").stdout for host in desk.hosts}
    status = desk.status(desk.hosts[0])
    # Members whose files differ need not agree on a successor.
    if len(texts) > 1 or not status:
        return []
    holders = {name: desk.formation.member_of(before[name][0]) for name in desk.drawn if name in before}
    facts = Facts.of(tomllib.loads(texts.pop()), status, holders)
    expected = [name for name in holders if facts.successors(name)]
    if not desk.comes_true(lambda: set(expected) <= forecasts(desk, before).keys(), NOTICED_WITHIN_S) and desk.picture() == before:
        missed = {name: sorted(facts.successors(name)) for name in expected if name not in forecasts(desk, before)}
        raise Violation(TRUE_HEALTH, f"no failover is forecast, although these sites could take over: {missed}")
    return expected


def still_held(desk: Desk, paused: list[str]) -> None:
    for name in paused:
        if not desk.drawn[name].needs and not desk.ticket(desk.hosts[0], name).get("holder"):
            raise Violation(NO_HARM, f"{name} was given up although it is paused, so that no site can take it")


def kinds_of(desk: Desk) -> dict[str, Callable[..., Any]]:
    return OF_HOSTS | (OF_NODES if set(desk.formation.seats) & set(desk.hosts) else {}) | FURTHER


def draw_kind(desk: Desk) -> str:
    kinds = list(kinds_of(desk))
    return desk.dice.choices(kinds, [WEIGHTS.get(kind, 1) * desk.liking(kind) for kind in kinds])[0]


def hosts_of(detail: dict[str, Any]) -> set[str]:
    return set(detail.get("members") or [detail["member"]])


@contextlib.contextmanager
def suffering(desk: Desk, kind: str, **detail: object) -> Iterator[dict[str, Any]]:
    """A fault, which draws whatever `detail` leaves open."""
    fault = kinds_of(desk)[kind](desk, desk.dice, f"fault{len(desk.story)}")
    fault.detail |= detail
    desk.tell(f"# {kind}: {fault.detail}")
    desk.log("begin", kind=kind, id=fault.key, **fault.detail)
    fault.begin()
    yield fault.detail
    fault.heal()
    desk.log("heal", kind=kind, id=fault.key)
    desk.tell(f"# {kind} ends")


def strike_twice(desk: Desk) -> None:
    """A second host fails before the first is repaired. Tickets may stop, but `health` must stay true."""
    with suffering(desk, draw_kind(desk)) as first:
        watch(desk, desk.dice.choice(LENGTHS_S))
        drawn = ((kind := draw_kind(desk), kinds_of(desk)[kind](desk, desk.dice, "").detail) for _ in range(DRAWS_MAX))
        if second := next((it for it in drawn if not hosts_of(it[1]) & hosts_of(first)), None):
            with suffering(desk, second[0], **second[1]):
                watch(desk, desk.dice.choice(LENGTHS_S))
        watch(desk, desk.dice.choice(LENGTHS_S))


def strike(desk: Desk, restore: Callable[[Desk], None], kind: str = "", member: str = "", has_command: bool = True) -> None:
    """The kind of fault and its member are drawn unless they are given."""
    dice, before = desk.dice, desk.settled()
    promised = {*must_fail_over(desk, before), *forecasts(desk, before)}
    paused = [it["ticket"] for it in desk.status(desk.hosts[0]).get("tickets", []) if it["paused"] and it["holder"]]
    kind = kind or draw_kind(desk)
    since = time.monotonic()
    with suffering(desk, kind, **({"member": member} if member else {})) as detail:
        struck = hosts_of(detail)
        exposed = set() if kind in BRIEF else {name for name in desk.drawn if before.get(name, ("",))[0] in struck}
        command = commands.draw(desk, before) if has_command and dice.random() < 0.5 else None
        if command:
            watch(desk, dice.uniform(0, 2))
            host = dice.choice(desk.up())
            done = commands.carry_out(desk, command, host)
            # The fault may undo at once what the command has done at its host.
            if not struck & {host, command.words[-2]} and kind != "service-dies":
                commands.expect_true(desk, command, host, done)
        watch(desk, length_s := dice.choice(LENGTHS_S))
        if kind in DOWN and length_s > NOTICED_WITHIN_S / 2:
            edits.true_tolerance(desk, detail["member"])
    watch(desk, 2)
    if not command:
        kept(desk, before, desk.picture(), exposed, kind)
        still_held(desk, paused if kind == "service-dies" else [])
        free = [
            name for name in sorted(promised) if not desk.drawn[name].needs and (kind not in OF_SERVICES or desk.drawn[name].fails_over)
        ]
        no_needless_second(desk, free, since)
    restore(desk)


@contextlib.contextmanager
def without_power(desk: Desk, site: str) -> Iterator[float]:
    """Yields the time of the power cut. Afterwards it boots the site, and waits until a command can be typed there."""
    desk.tell(f"# {site} loses power")
    since = desk.log("begin", kind="power-cut", id=site, member=site)
    for machine in desk.formation.site(site):
        machine.power_off()
    yield since
    for machine in desk.formation.site(site):
        desk.boot(machine)
    desk.log("heal", kind="power-cut", id=site)
    if not desk.comes_true(lambda: desk.status(site), BOOT_S_MAX):
        raise Violation(NO_HARM, f"{site} does not answer after a power cut")


def start_began(desk: Desk, name: str) -> float:
    """When the ticket's last start hook began. The lab's own hook can take seconds on a busy machine."""
    last = checker.tenures_of(read_writes(desk.writes))[name][-1:]
    return float(min([last[0].first, *(start.begin for start in checker.starts_of(last, read_events(desk.starts)))]))


def test_forecast(desk: Desk, restore: Callable[[Desk], None]) -> None:
    """The holder loses power, and what a member has forecast must happen."""
    before = desk.settled()
    must_fail_over(desk, before)
    if not (promised := forecasts(desk, before)):
        return
    holder = before[desk.dice.choice(sorted(promised))][0]
    promised = {name: forecast for name, forecast in promised.items() if before[name][0] == holder}
    desk.tell(f"# forecast: {promised}")
    with without_power(desk, holder) as since:
        for name, forecast in promised.items():
            site = next(host for host in desk.hosts if desk.formation.member_of(host) == forecast["successor"])
            # A forecast leaves out the wait for other tickets, as docs/dependencies.md says.
            needed_s = desk.failover_s if desk.drawn[name].needs else 0
            due = since + forecast["within_ms"] / 1000 + needed_s + START_S
            runs = desk.comes_true(lambda name=name, site=site: desk.runs_at(name, site, since), due + NOTICED_WITHIN_S - time.monotonic())
            if not runs or start_began(desk, name) > due:
                raise Violation(TRUE_HEALTH, f"{name} does not run at {site} within the forecast time")
        if desk.dice.random() < 0.5:
            attest = ["attest-dead", desk.formation.member_of(holder), "--reason", "powered off", "--yes-i-have-seen-it-dead"]
            desk.type(desk.dice.choice(desk.up()), *attest, *commands.TIMEOUT)
    restore(desk)


def edit_before_power_cut(desk: Desk, restore: Callable[[Desk], None]) -> None:
    """A site boots with a plan that it has deferred, or has never loaded."""
    host = desk.dice.choice(desk.site_names())
    name = desk.dice.choice(sorted(desk.drawn))
    before = desk.settled()
    what, edit = edits.draw_plan_edit(desk, host, name)
    edits.put_in_force(desk, host, "fenced.toml", edit, what, may_forget=True)
    kept(desk, before, desk.settled(), (), "an edit of fenced.toml")
    strike(desk, restore, desk.dice.choice(("power-cut", "other-clocks")), host)
