"""Random faults for a PostgreSQL pair: single ones, double ones, and faults during a move."""

import contextlib
import random
import subprocess
import time
from collections import Counter
from collections.abc import Callable

from lifecycle_lab import Host
from postgres_lab import MEMBER_PORT, POSTGRES_PORT, PostgresLab
from postgres_scenarios import CLONED, REWOUND, Figures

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


def random_faults(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """`--faults` of them, from `--seed`. After one or two, the pair must heal by itself and is judged."""
    dice, kinds, kept, rounds = random.Random(f"{lab.options.seed} {lab.run_number}"), Counter[str](), 0, Counter[str]()
    while kinds.total() < lab.options.faults:
        story, frozen = [], set()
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
        primary, standby = lab.judge()
        for host in lab.sites:
            # As an operator would, when the problem names them.
            kept += len(directories := lab.kept(host))
            host.run("rm", "-rf", *directories)
    remedies = {
        name: sum(lab.logged(host, words) for host in lab.sites) for name, words in (("rewinds", REWOUND), ("base_backups", CLONED))
    }
    return {"faults": kinds.total(), **rounds, "kinds": dict(kinds), "kept_directories": kept, **remedies}
