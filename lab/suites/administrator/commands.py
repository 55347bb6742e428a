"""The commands that change something, and whether they tell the truth and do no harm."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field

from lab.suites.administrator.desk import Desk, Done, Picture, Violation
from lab.suites.administrator.judges import NO_HARM, TRUE_COMMANDS, kept

REFUSED, UNREACHABLE, UNFINISHED, FAILED, INTERRUPTED = 1, 3, 4, 7, 130
TIMEOUT = ("--timeout", "7s")
# From the end of a command until a busy machine shows its effect.
SHOWS_WITHIN_S = 2


@dataclass
class Command:
    words: list[str]
    # Whether what it reports holds, given the member that was asked and the time of the report.
    holds: Callable[[str, float], bool]
    # The tickets that it is meant to stop or move.
    stops: set[str] = field(default_factory=set)
    # The ticket that it grants.
    grants: str | None = None


def give(desk: Desk, verb: str, name: str, site: str) -> Command:
    words = [verb, name, "--to" if verb == "move" else "--site", desk.formation.member_of(site), "--wait-started"]
    return Command(words, lambda _, at: desk.runs_at(name, site, at), {name, *desk.followers(name)}, name)


def could_move(desk: Desk, name: str, site: str) -> bool:
    return desk.ask(site, *give(desk, "move", name, site).words, "--dry-run").returncode == 0


def revoke(desk: Desk, name: str) -> Command:
    def has_stopped(_: str, at: float) -> bool:
        desk.watch_for(0.3)
        return not any((last := desk.last_write(resource)) and last.at > at for resource in desk.drawn[name].resources)

    return Command(["revoke", name], has_stopped, {name, *desk.followers(name)})


def pause(desk: Desk, verb: str, name: str) -> Command:
    return Command([verb, name], lambda host, _: desk.ticket(host, name).get("paused") == (verb == "pause"))


def standby(desk: Desk, site: str, before: Picture) -> Command:
    there = {name for name, ticket in desk.drawn.items() if not ticket.is_manual and before.get(name, ("",))[0] == site}

    def has_left(_: str, at: float) -> bool:
        desk.watch_for(0.3)
        return not any(desk.runs_at(name, site, at) for name in there)

    return Command(["standby", desk.formation.member_of(site)], has_left, there)


def accept(desk: Desk, site: str, is_online: bool) -> Command:
    name = desk.formation.member_of(site)

    def is_shown(host: str, _: float) -> bool:
        mode = next((it["standby"] for it in desk.status(host).get("members", []) if it["name"] == name), None)
        return mode == ("online" if is_online else "keep")

    return Command(["online", name] if is_online else ["standby", name, "--keep"], is_shown)


def attribute(desk: Desk, name: str, site: str, value: str) -> Command:
    where = ["--site", desk.formation.member_of(site)]
    stops = desk.moves_with(name) if value == "no" else set()
    read = ["attr", "get", name, "ready", *where, "--consistent"]
    return Command(["attr", "set", name, "ready", value, *where], lambda host, _: desk.ask(host, *read).stdout.strip() == value, stops)


def draw(desk: Desk, before: Picture) -> Command:
    dice = desk.dice
    name, site = dice.choice(sorted(desk.drawn)), dice.choice(desk.site_names())
    weighted = [
        (4, give(desk, "move", name, site)),
        (3, give(desk, "grant", name, site)),
        (2, revoke(desk, name)),
        (1, pause(desk, "pause", name)),
        (1, pause(desk, "resume", name)),
        (1, standby(desk, site, before)),
        (1, accept(desk, site, False)),
        (2, accept(desk, site, True)),
        (2, attribute(desk, name, site, dice.choice(("yes", "no")))),
    ]
    return dice.choices([command for _, command in weighted], [weight * desk.liking(it.words[0]) for weight, it in weighted])[0]


def desired(desk: Desk, host: str) -> object:
    status = desk.status(host)
    tickets = [(it["wanted"], it["preferred"], it["paused"]) for it in status.get("tickets", [])]
    return tickets, [member["standby"] for member in status.get("members", [])], status.get("config_version")


def carry_out(desk: Desk, command: Command, host: str, interrupt_s: float = 0) -> Done:
    """Keeps track of what is granted."""
    name = command.words[1]
    if command.words[0] == "revoke" or command.grants:
        was_granted = desk.granted.pop(name, None)
    for stopped in command.stops:
        desk.log("move", ticket=stopped)
    done = desk.type(host, *command.words, *TIMEOUT, interrupt_s=interrupt_s)
    # A ticket whose start has failed is granted all the same, so `health` must not be OK while it is down.
    if command.grants and done.returncode in (0, FAILED):
        desk.granted[name] = time.monotonic()
    elif command.grants and done.returncode == REFUSED and was_granted:
        desk.granted[name] = was_granted
    return done


def expect_true(desk: Desk, command: Command, host: str, done: Done) -> None:
    at = time.monotonic()
    if done.returncode == 0 and not desk.comes_true(lambda: command.holds(host, at), SHOWS_WITHIN_S):
        raise Violation(TRUE_COMMANDS, f"`{' '.join(command.words)}` has exited with 0, but that is not so")
    if done.returncode not in (0, REFUSED, UNREACHABLE, UNFINISHED, FAILED):
        raise Violation(TRUE_COMMANDS, f"`{' '.join(command.words)}` has exited with {done.returncode}")


def command_at_rest(desk: Desk) -> bool:
    """One command while nothing is broken. Returns whether it has ended: one that has not may act at any time."""
    dice, before = desk.dice, desk.settled()
    command, host = draw(desk, before), dice.choice(desk.hosts)
    line, wanted = " ".join(command.words), desired(desk, host)
    dry = desk.type(host, *command.words, "--dry-run", *TIMEOUT) if command.grants and dice.random() < 0.6 else None
    if is_interrupted := dice.random() < 0.15:
        carry_out(desk, command, host, dice.uniform(0.01, 0.15))
    done = carry_out(desk, command, host)
    expect_true(desk, command, host, done)
    if dry and (dry.returncode == 0) != (done.returncode == 0):
        raise Violation(TRUE_COMMANDS, f"`{line}` has exited with {done.returncode}, and its dry run with {dry.returncode}")
    after = desk.settled()
    kept(desk, before, after, command.stops, f"`{line}`")
    # A start may be the late effect of the previous command. One that this command has caused shows in the desired state.
    if done.returncode == REFUSED and not is_interrupted and (before.items() - after.items() or desired(desk, host) != wanted):
        raise Violation(TRUE_COMMANDS, f"`{line}` was refused, but has changed something")
    if command.grants in before and done.returncode != 0 and after.get(command.grants or "") != before[command.grants or ""]:
        raise Violation(NO_HARM, f"`{line}` has started a move that it could not finish")
    if done.returncode == 0 and dice.random() < 0.3:
        again = desk.type(dice.choice(desk.hosts), *command.words, *TIMEOUT)
        if again.returncode != 0:
            raise Violation(TRUE_COMMANDS, f"repeated, `{line}` exits with {again.returncode}")
        kept(desk, after, desk.settled(), (), f"repeating `{line}`")
    return done.returncode != UNFINISHED
