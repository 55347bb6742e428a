"""Drills: complete, interrupted, or beside a fault."""

import threading
import time

from lab.judge.history import read_writes
from lab.suites.administrator.commands import REFUSED
from lab.suites.administrator.desk import Desk, Violation
from lab.suites.administrator.judges import NO_HARM, TRUE_COMMANDS, kept, watch


def drill(desk: Desk) -> None:
    dice, before = desk.dice, desk.settled()
    if not (running := sorted(before.keys() & desk.drawn.keys())):
        return
    name = dice.choice(running)
    holder, stays, began = before[name][0], dice.random() < 0.4, time.monotonic()
    mishap = dice.choices(("", "Ctrl-C", "power cut"), (3, 1, 1))[0]
    after_s = dice.uniform(0.2, desk.options.times.expire_s + desk.options.times.acquire_after_s)
    victim = desk.machines[dice.choice([host for host in desk.hosts if host != holder])]
    cut = threading.Timer(after_s, victim.power_off)
    if mishap == "power cut":
        desk.tell(f"# {victim.name} loses power in {after_s:.1f} s")
        cut.start()
    done = desk.type(holder, "drill", name, "--yes", *["--stay"] * stays, "--timeout", "15s", interrupt_s=after_s * (mishap == "Ctrl-C"))
    if mishap == "power cut":
        cut.join()
        desk.boot(victim)
    # A drill whose command has ended is cancelled, or goes on to its end.
    watch(desk, desk.failover_s if mishap else 0)
    after = desk.settled()
    struck = {other for other in desk.drawn if mishap == "power cut" and before.get(other, ("",))[0] == victim.name}
    kept(desk, before, after, {name, *desk.followers(name), *struck}, f"the drill of {name}")
    others = {write.site for write in read_writes(desk.writes) if write.ticket == name and write.at > began} - {holder}
    if done.returncode == 0 and not mishap and (not others or after.get(name, ("",))[0] not in (others if stays else {holder})):
        raise Violation(TRUE_COMMANDS, f"the drill has passed, but {name} has run at {sorted(others)}, and is at {after.get(name)}")
    if done.returncode == REFUSED and "stopped renewing" not in done.stdout and not mishap and after != before:
        raise Violation(NO_HARM, f"the drill was refused, but has stopped {name}")
    if done.returncode != 0 and "stopped renewing" in done.stdout and not mishap:
        raise Violation(TRUE_COMMANDS, f"the drill of {name} has begun in a healthy formation, and failed")
