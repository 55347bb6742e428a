"""Random faults for a PostgreSQL pair: single ones, double ones, and faults during a move."""

import contextlib
import math
import random
import subprocess
import time
from collections import Counter
from collections.abc import Callable

from lab.rig.hosts import Host
from lab.suites.workloads.postgres.lab import MEMBER_PORT, POSTGRES_PORT, PostgresLab
from lab.suites.workloads.postgres.scenarios import CLONED, REWOUND, Figures
from lab.suites.workloads.postgres.surroundings import DURING_FAULTS, SURROUNDINGS, admit_desk

FAULTS_PER_SETUP = 10
# From a blip to more than a lease and the fencing time, in seconds.
DURATIONS_S = (0.2, 1, 3, 6, 10)
FAULTS: dict[str, Callable[[PostgresLab, Host], object]] = {
    "power-cut": lambda lab, host: host.end(),
    "freeze-host": lambda lab, host: lab.freeze(host),
    "isolate": lambda lab, host: lab.cut(host, [lab.other(host), lab.tiebreak]),
    "cut-sites": lambda lab, host: lab.cut(host, [lab.other(host)]),
    "cut-replication": lambda lab, host: lab.cut(host, [lab.other(host)], POSTGRES_PORT),
    "cut-members": lambda lab, host: lab.cut(host, [lab.other(host), lab.tiebreak], MEMBER_PORT),
    "kill-server": lambda lab, host: lab.signal(host, "KILL"),
    "kill-postmaster": lambda lab, host: lab.signal(host, "KILL", "bin/postgres"),
    "kill-backend": lambda lab, host: lab.signal(host, "KILL", "checkpointer"),
    "freeze-server": lambda lab, host: lab.signal(host, "STOP"),
    "kill-agent": lambda lab, host: lab.signal_daemon(host, "KILL", "sitegate-postgres"),
    "freeze-agent": lambda lab, host: lab.signal_daemon(host, "STOP", "sitegate-postgres"),
    "kill-member": lambda lab, host: lab.signal_daemon(host, "KILL", "sitegated"),
    "freeze-member": lambda lab, host: lab.signal_daemon(host, "STOP", "sitegated"),
    "kill-fence-daemon": lambda lab, host: lab.signal_daemon(host, "KILL", "sitegate-fenced"),
    "freeze-arbitrator": lambda lab, host: lab.freeze(lab.tiebreak),
}


def inflict(lab: PostgresLab, dice: random.Random, primary: Host, kinds: Counter[str], rounds: Counter[str]) -> None:
    """One fault or two."""
    standby, story, frozen = lab.other(primary), [], set()
    if is_moving := dice.random() < 0.4:
        lab.tiebreak.run("sitegate", "move", "db", "--to", standby.name, "--no-wait", check=False)
        time.sleep(dice.uniform(0, 0.6))
        story.append(f"move to {standby.name}")
    for name in dice.choices(list(FAULTS), k=(count := dice.choice((1, 2)))):
        # A command would never return on a host that is frozen.
        host = dice.choice([host for host in (primary, primary, standby) if host.name not in frozen])
        frozen.update([host.name] if name == "freeze-host" else [])
        # The host may have been powered off, by the first fault or by its own fence.
        with contextlib.suppress(RuntimeError, subprocess.SubprocessError):
            FAULTS[name](lab, host)
            kinds[name] += 1
        time.sleep(duration_s := dice.choice(DURATIONS_S))
        story.append(f"{name} at {host.name} for {duration_s} s")
    rounds.update({"double": count == 2, "during_move": is_moving})
    lab.say(f"  {kinds.total()}: {', '.join(story)}")


def draw_setups(dice: random.Random, count: int) -> list[list[str]]:
    """Each surrounding is in one of them at least."""
    sure = {name: dice.randrange(count) for name in SURROUNDINGS}
    return [[name for name in SURROUNDINGS if sure[name] == index or dice.random() < 0.3] for index in range(count)]


def random_faults(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """`--faults` of them, from `--seed`, in a new set-up for each ten. After one or two, the pair must heal by itself and is judged."""
    dice, kinds, kept, rounds = random.Random(f"{lab.options.seed} {lab.run_number}"), Counter[str](), 0, Counter[str]()
    setups = draw_setups(dice, math.ceil(lab.options.faults / FAULTS_PER_SETUP))
    admit_desk(lab)
    lab.sql(primary, "CREATE TABLE IF NOT EXISTS ballast (pad text) WITH (fillfactor = 10)")
    # Each row takes a page of 8 kB.
    for _ in range(0, lab.options.megabytes, 64):
        lab.sql(primary, "INSERT INTO ballast SELECT repeat('x', 500) FROM generate_series(1, 8192)")
    for number, setup in enumerate(setups, 1):
        lab.say(f"  set-up: {', '.join(setup) or 'a bare pair'}")
        with contextlib.ExitStack() as surroundings:
            for name in setup:
                surroundings.enter_context(SURROUNDINGS[name](lab))
            primary = lab.heal()[0]
            while kinds.total() < min(number * FAULTS_PER_SETUP, lab.options.faults):
                with contextlib.ExitStack() as conditions:
                    for name in (name for name in DURING_FAULTS if name in setup):
                        conditions.enter_context(DURING_FAULTS[name](lab, primary))
                    inflict(lab, dice, primary, kinds, rounds)
                primary = lab.judge()[0]
                for host in lab.sites:
                    # As an operator would, when the problem names them.
                    kept += len(directories := lab.kept(host))
                    host.run("rm", "-rf", *directories)
    remedies = {
        name: sum(lab.logged(host, words) for host in lab.sites) for name, words in (("rewinds", REWOUND), ("base_backups", CLONED))
    }
    return {"faults": kinds.total(), **rounds, "kinds": dict(kinds), "kept_directories": kept, **remedies, "setups": setups}
