"""An obstacle to a ticket's next start stays in place while the ticket is moved or its holder is lost.

A single fault rarely shows an untrue OK or a stop without a way back: that takes the obstacle and a second event.
"""

import contextlib
import time
from collections.abc import Callable, Iterator

from lab.suites.administrator import commands, edits, faults
from lab.suites.administrator.desk import Desk, Picture, Violation
from lab.suites.administrator.formation import READY
from lab.suites.administrator.judges import NO_HARM, NOTICED_WITHIN_S, OK, TRUE_COMMANDS, TRUE_HEALTH, watch

# Given the ticket and the site that might run it next. Remedies clear whatever it leaves behind.
Obstacle = Callable[[Desk, str, str], contextlib.AbstractContextManager[object]]
Event = Callable[[Desk, Picture, list[str], str, str], None]


def fault_at_target(kind: str) -> Obstacle:
    return lambda desk, _, target: faults.suffering(desk, kind, member=target)


def cut_link(desk: Desk, name: str, target: str) -> contextlib.AbstractContextManager[object]:
    """Both sites still reach the arbitrator."""
    return faults.suffering(desk, "partition-pair", members=[desk.tail.last[name].site, target])


@contextlib.contextmanager
def failed_start(desk: Desk, name: str, target: str) -> Iterator[None]:
    """No test in advance shows that a start will fail, but after this move the formation knows."""
    with faults.suffering(desk, "start-fails", member=target):
        move(desk, desk.picture(), [name], name, target)
        yield


@contextlib.contextmanager
def reported_unready(desk: Desk, name: str, target: str) -> Iterator[None]:
    desk.type(target, "attr", "set", name, "sitegate-unready", "lagging", *commands.TIMEOUT)
    yield
    desk.type(target, "attr", "delete", name, "sitegate-unready", *commands.TIMEOUT)


@contextlib.contextmanager
def paused_follower(desk: Desk, name: str, _: str) -> Iterator[None]:
    commands.carry_out(desk, commands.pause(desk, "pause", desk.dice.choice(sorted(desk.followers(name)))), desk.hosts[0])
    yield


@contextlib.contextmanager
def excluded_follower(desk: Desk, name: str, target: str) -> Iterator[None]:
    table = f"ticket.{desk.dice.choice(sorted(desk.followers(name)))}"
    edits.apply(desk, edits.with_key(table, "never", f'["{desk.formation.member_of(target)}"]'), f"[{table}] never at {target}")
    yield
    edits.apply(desk, edits.with_key(table, "never", ""), f"[{table}] may run anywhere")


def stopped(desk: Desk, names: list[str], since: float) -> list[str]:
    """Those of the tickets that do not run again in good time. A dependent ticket may wait for one failover after another."""

    def missing() -> list[str]:
        return [name for name in names if not any(desk.runs_at(name, site, max(since, time.monotonic() - 1)) for site in desk.site_names())]

    desk.comes_true(lambda: not missing(), 2 * desk.failover_s + NOTICED_WITHIN_S)
    return missing()


def move(desk: Desk, before: Picture, expected: list[str], name: str, target: str) -> None:
    """The move is refused, or everything runs again. Scripts often leave out `--wait-started`."""
    command, host = commands.give(desk, "move", name, target), desk.dice.choice(desk.hosts)
    command.words.remove("--wait-started")
    watch(desk, desk.dice.choice((0, NOTICED_WITHIN_S)))
    done = commands.carry_out(desk, command, host)
    if lost := stopped(desk, expected, time.monotonic()):
        raise Violation(NO_HARM, f"after a move from {before[name][0]} that has exited with {done.returncode}, {lost[0]} runs nowhere")
    if done.returncode == 0 and desk.settled().get(name, ("",))[0] != target:
        raise Violation(TRUE_COMMANDS, f"`move` has exited with 0, but {name} does not run at {target}")


def force(desk: Desk, _: Picture, __: list[str], name: str, target: str) -> None:
    """`--force` overrides an obstacle that does not keep the service from starting."""
    command, host = commands.give(desk, "move", name, target), desk.dice.choice(desk.hosts)
    command.words.append("--force")
    if (done := commands.carry_out(desk, command, host)).returncode == commands.REFUSED:
        raise Violation(TRUE_COMMANDS, f"`move --force` is refused, although {name} could start at {target}")
    commands.expect_true(desk, command, host, done)


def move_at_arbitrator(desk: Desk, before: Picture, _: list[str], name: str, target: str) -> None:
    """The ticket moves, or is not stopped."""
    watch(desk, NOTICED_WITHIN_S)
    host = next((host for host in desk.hosts if host not in desk.sites), target)
    commands.carry_out(desk, commands.give(desk, "move", name, target), host)
    if (after := desk.settled().get(name, ("", 0))) != before[name] and after[0] != target:
        raise Violation(NO_HARM, f"a move to {target}, where {name} could start, has left it at {after[0] or 'no site'} after a stop")


def crash(desk: Desk, before: Picture, _: list[str], name: str, __: str) -> None:
    """The service crashes once. Its holder could restart it, so it must run again somewhere."""
    watch(desk, desk.dice.choice((0, NOTICED_WITHIN_S)))
    with faults.suffering(desk, "service-dies", member=before[name][0], resource=name):
        if stopped(desk, [name], time.monotonic()):
            raise Violation(NO_HARM, f"{name} stays down after one crash, although {before[name][0]} could restart it")


def fail_stop(desk: Desk, before: Picture, _: list[str], name: str, __: str) -> None:
    """The holder keeps its quorum, but cannot stop. It may reset itself only if another site then runs the ticket."""
    holder, resets = before[name][0], len(desk.resets)
    watch(desk, NOTICED_WITHIN_S)
    with faults.suffering(desk, "stop-fails", member=holder):
        since = time.monotonic()
        commands.carry_out(desk, commands.standby(desk, holder, before), desk.dice.choice([it for it in desk.up() if it != holder]))
        watch(desk, desk.failover_s)
        if desk.resets[resets:] and stopped(desk, [name], since):
            raise Violation(NO_HARM, f"{holder} has reset itself, although no site could take {name} over")


def lose_holder(desk: Desk, before: Picture, expected: list[str], name: str, _: str) -> None:
    """Either `health` warns, or the failover works."""
    holder = desk.settled().get(name, before[name])[0]
    if desk.comes_true(lambda: desk.ask(holder, "health", "--timeout", "1s").returncode != OK, 2 * NOTICED_WITHIN_S):
        return
    with faults.without_power(desk, holder) as since:
        if lost := stopped(desk, expected, since):
            raise Violation(TRUE_HEALTH, f"`health` was OK, but {lost[0]} runs nowhere after the loss of {holder}")


def obstruct(desk: Desk) -> None:
    dice, before = desk.dice, desk.settled()
    expected = faults.must_fail_over(desk, before)
    if not (leaders := [name for name in expected if "with" not in desk.drawn[name].terms]):
        return
    name = dice.choices(leaders, [1 + 4 * len(desk.followers(name)) for name in leaders])[0]
    busy = {site for site, _ in before.values()}
    if not (idle := [site for site in desk.site_names() if site not in busy]):
        return
    target = dice.choice(idle)
    # A pause is meant to prevent failovers, so it is not combined with the loss of the holder.
    pairs: list[tuple[Obstacle, Event]] = [(fault_at_target("start-fails"), move)]
    pairs.append((fault_at_target("run-full"), dice.choice((move, lose_holder))))
    if target in desk.formation.seats:
        pairs += [(fault_at_target("node-off"), event) for event in (move, lose_holder)]
    if desk.followers(name):
        pairs += [(paused_follower, move), (excluded_follower, move)]
        # With two sites, the follower would have no failover by design, which is no problem.
        pairs += [(excluded_follower, lose_holder)] * (len(desk.site_names()) > 2)
    if commands.could_move(desk, name, target):
        pairs += [(failed_start, lose_holder), (reported_unready, force), (cut_link, move_at_arbitrator)]
        pairs += [(fault_at_target(kind), crash) for kind in ("start-fails", "power-cut") if desk.drawn[name].fails_over]
        # The back end `process` has no stop that could fail, and a node is reset for reasons of its own.
        if not desk.options.is_created and before[name][0] not in desk.formation.seats:
            pairs.append((fault_at_target("down-sitegated"), fail_stop))
    obstacle, event = dice.choice(pairs)
    with obstacle(desk, name, target):
        event(desk, before, expected, name, target)


def fail_prerequisite(desk: Desk) -> None:
    """The holder fails an `always` prerequisite. If the ticket then runs nowhere, `health` must not be OK."""
    before = desk.settled()
    if not (running := sorted(before.keys() & desk.drawn.keys())):
        return
    name = desk.dice.choices(running, [1 + 3 * desk.drawn[name].is_manual for name in running])[0]
    edits.apply(desk, edits.with_key(f"ticket.{name}", "prerequisites", f'["{READY}"]'), f"{name} must always be ready")
    commands.carry_out(desk, commands.attribute(desk, name, before[name][0], "no"), desk.dice.choice(desk.hosts))
    watch(desk, 3)
    if name not in desk.picture():
        watch(desk, NOTICED_WITHIN_S + 1)
