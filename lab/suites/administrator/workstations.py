"""Two operators at two workstations, who act at the same moment and know nothing of each other."""

import subprocess
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from lab.rig.network import address, run
from lab.suites.administrator import commands, edits
from lab.suites.administrator.desk import COMMAND_S_MAX, Desk, Done, Violation
from lab.suites.administrator.judges import NO_HARM, TRUE_COMMANDS, kept

OPERATORS = ("ann", "bob")


def type_at_once(desk: Desk, lines: Sequence[Sequence[object]]) -> list[Done]:
    """Each operator types one line, and reaches a member of their own choice over TLS."""
    program, pki = desk.formation.program("sitegate"), desk.ground / "pki"
    calls = []
    for index, (operator, words) in enumerate(zip(OPERATORS, lines, strict=True)):
        certificate = pki / f"operator-{operator}/{operator}.pem"
        if not certificate.exists():
            run([program, "pki", "issue", "--operator", operator, "--pki", str(pki)])
        member = address(desk.machines[desk.dice.choice(desk.hosts)].node)
        place = desk.network.enter(desk.network.nodes - 1 - index)
        calls.append([*place, program, *map(str, words), *commands.TIMEOUT, "--member", member, "--cert", str(certificate)])
    with ThreadPoolExecutor() as pool:
        results = list(
            pool.map(lambda call: subprocess.run(call, capture_output=True, text=True, timeout=COMMAND_S_MAX, check=False), calls)
        )
    for operator, words, done in zip(OPERATORS, lines, results, strict=True):
        desk.tell_of(f"{operator}$", words, done, "at the same moment, ")
    return results


def move_twice(desk: Desk) -> None:
    before = desk.settled()
    if not (running := sorted(before.keys() & desk.drawn.keys())):
        return
    name, sites = desk.dice.choice(running), desk.dice.sample(desk.site_names(), 2)
    moves = [commands.give(desk, "move", name, site) for site in sites]
    results = type_at_once(desk, [move.words for move in moves])
    if name in desk.granted:
        desk.granted[name] = time.monotonic()
    after = desk.settled(2.5)
    kept(desk, before, after, moves[0].stops, "two moves at once")
    if name not in after:
        raise Violation(NO_HARM, f"after two moves at once, {name} runs nowhere")
    if all(done.returncode == 0 for done in results) and after[name][0] not in sites:
        raise Violation(TRUE_COMMANDS, f"both moves have succeeded, but {name} runs at {after[name][0]}")


def apply_twice(desk: Desk) -> None:
    """Both edit the same version. An edit that is reported as applied must not be lost."""
    before, host, name = desk.settled(), desk.hosts[0], desk.dice.choice(sorted(desk.drawn))
    edits.apply(desk, lambda text: text + "# committed\n", "a comment")
    text, version = desk.ask(host, "config", "show").stdout, desk.status(host)["config_version"]
    changes = [("ticket-defaults", desk.dice.randint(3, 999)), (f"ticket.{name}", desk.dice.randint(1000, 1999))]
    files = [desk.ground / f"{operator}.toml" for operator in OPERATORS]
    for file, (table, limit) in zip(files, changes, strict=True):
        file.write_text(edits.with_key(table, "takeover-limit", str(limit))(text))
    results = type_at_once(desk, [["config", "apply", file, "--replaces", version] for file in files])
    kept(desk, before, desk.settled(), (), "two edits at once")
    in_force = desk.ask(host, "config", "show").stdout
    for operator, (_, limit), done in zip(OPERATORS, changes, results, strict=True):
        is_in_force = f"takeover-limit = {limit}\n" in in_force
        if done.returncode in (0, commands.REFUSED) and is_in_force != (done.returncode == 0):
            raise Violation(TRUE_COMMANDS, f"`config apply` of {operator} has exited with {done.returncode}, but that is not so")


def work_at_once(desk: Desk) -> None:
    desk.dice.choice((move_twice, apply_twice))(desk)
