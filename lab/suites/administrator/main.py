"""A seed fixes the formation and the acts, but not their timing. So a failure prints its story."""

import itertools
import json
import random
import subprocess
import time
from argparse import Namespace
from pathlib import Path
from typing import Any

from lab.judge.verdict import read_verdict
from lab.suite import Say, Verdict
from lab.suites.administrator import alone, commands, drills, edits, faults, judges, members, obstacles, tickets, upgrades, workstations
from lab.suites.administrator.created import CreatedDesk, create
from lab.suites.administrator.desk import Desk, Violation
from lab.suites.administrator.formation import TIMES, draw_roles, draw_tickets
from lab.suites.administrator.maintenance import maintain
from lab.suites.administrator.remedies import grant_somewhere, let_sites_take, restore

SHOWN_MAX = 25


def command(desk: Desk) -> None:
    if not commands.command_at_rest(desk):
        restore(desk)


def change_members(desk: Desk) -> None:
    restore(desk)
    if not desk.has_changed:
        desk.has_changed = True
        desk.dice.choice(members.CHANGES)(desk)
        restore(desk)


def add_ticket(desk: Desk) -> None:
    if desk.options.is_new and not desk.formation.seats:
        restore(desk)
        let_sites_take(desk, desk.hosts[0], {})
        tickets.add_and_remove(desk)


def fault(desk: Desk) -> None:
    faults.strike(desk, restore)


def two_faults(desk: Desk) -> None:
    faults.strike_twice(desk)
    restore(desk)


def forecast(desk: Desk) -> None:
    faults.test_forecast(desk, restore)


def edit_before_power_cut(desk: Desk) -> None:
    faults.edit_before_power_cut(desk, restore)


def drill(desk: Desk) -> None:
    restore(desk)
    drills.drill(desk)
    restore(desk)


def run_alone(desk: Desk) -> None:
    restore(desk)
    alone.run_alone(desk)
    restore(desk)


def obstruct(desk: Desk) -> None:
    restore(desk)
    obstacles.obstruct(desk)
    restore(desk)


def fail_prerequisite(desk: Desk) -> None:
    obstacles.fail_prerequisite(desk)
    restore(desk)


ACTS = {
    command: 40,
    fault: 26,
    obstruct: 50,
    fail_prerequisite: 5,
    forecast: 5,
    edits.edit_formation: 10,
    edits.edit_fenced: 7,
    edits.roll_back: 4,
    add_ticket: 3,
    edit_before_power_cut: 5,
    drill: 6,
    run_alone: 10,
    workstations.work_at_once: 6,
    two_faults: 20,
    maintain: 12,
}


def play(desk: Desk, count: int) -> None:
    desk.start()
    # Any site may be the first holder, a seat too.
    sites = desk.dice.sample(desk.site_names(), len(desk.site_names()))
    for name in desk.drawn:
        if not grant_somewhere(desk, "paris", name, among=sites[:1]):
            raise RuntimeError(f"the set-up: {name} is not granted")
    upgrades.upgrade_all(desk, restore)
    acts = desk.dice.choices(list(ACTS), [weight * desk.liking(act.__name__) ** 0.5 for act, weight in ACTS.items()], k=count)
    if desk.dice.random() < 0.4:
        acts.insert(desk.dice.randrange(count), change_members)
    for act in acts:
        # What is left of a recovery tolerates no fault.
        if len(desk.hosts) >= 3 or act is command:
            act(desk)
            judges.never_two(desk)
    restore(desk)
    for name in desk.drawn:
        revoke = commands.revoke(desk, name)
        commands.expect_true(desk, revoke, desk.hosts[0], commands.carry_out(desk, revoke, desk.hosts[0]))
    desk.watch_for(0.5)
    judges.never_two(desk)


def inside(options: Namespace, ground: Path, say: Say) -> Verdict:
    dice = random.Random(options.seed)
    # A release without drills has neither `without-quorum` nor `ticket add`.
    options.is_new = subprocess.run([options.programs / "sitegate", "drill", "--help"], capture_output=True, check=False).returncode == 0
    options.roles, options.drawn, options.times = draw_roles(dice), draw_tickets(dice, options.is_new), TIMES
    options.seats = ["lyon"] * (dice.random() < 0.35)
    options.members = len(options.roles)
    is_mixed = options.last_release and dice.random() < 0.25
    options.outdated = dice.sample(sorted(options.roles), dice.randint(1, options.members)) if is_mixed else []
    options.is_created = not options.seats and not is_mixed and dice.random() < 0.6
    if options.is_created:
        create(options, ground, dice)
    desk, why = (CreatedDesk if options.is_created else Desk)(options, ground, say), []
    try:
        play(desk, options.acts)
    except (Violation, RuntimeError, OSError, subprocess.SubprocessError) as error:
        why = [str(error)]
        for host in desk.up():
            (options.directory / f"{host}.json").write_text(json.dumps(desk.status(host), indent=1))
    (options.directory / "story").write_text("\n".join(desk.story) + "\n")
    return {"ok": not why, "why": why, "lines": len(desk.story)}


def run(options: Namespace, directory: Path, spawn: Any, wait: Any, say: Say) -> int:
    end, seeds = time.monotonic() + 60 * options.minutes, list[int]()

    def started() -> Any:
        for seed in itertools.takewhile(lambda seed: seed == options.seed or time.monotonic() < end, itertools.count(options.seed)):
            seeds.append(seed)
            yield spawn(options, directory / str(seed), 0, seed=seed)

    say(f"from seed {options.seed} on, in {directory}")
    ended = wait(started(), options.parallel)
    verdicts = {seed: read_verdict(directory / str(seed), ended) for seed in seeds}
    failed = {seed: verdict["why"][0] for seed, verdict in verdicts.items() if not verdict["ok"]}
    for seed, why in failed.items():
        story = directory / str(seed) / "story"
        say("\n".join([f"seed {seed}: {why}", *(story.read_text().splitlines()[-SHOWN_MAX:] if story.exists() else []), f"see {story}"]))
    print(json.dumps(verdicts) if options.json else f"{len(seeds) - len(failed)} of {len(seeds)} formations violate nothing")
    return 1 if failed else 0
