"""Work on a service by hand, under `pause --unmanaged`."""

import time

from lab.suites.administrator import commands, faults
from lab.suites.administrator.desk import Desk, Violation
from lab.suites.administrator.judges import NO_HARM, NOTICED_WITHIN_S, TRUE_COMMANDS, watch
from lab.suites.administrator.obstacles import stopped
from lab.suites.administrator.remedies import restore


def maintain(desk: Desk) -> None:
    """Nothing starts the stopped service until `resume`. Then it runs where it last ran, since its data is there."""
    restore(desk)
    dice, before = desk.dice, desk.settled()
    if not (names := [name for name in faults.must_fail_over(desk, before) if desk.drawn[name].fails_over and not desk.drawn[name].needs]):
        return
    name = dice.choice(names)
    if dice.random() < 0.5:
        with faults.without_power(desk, before[name][0]) as since:
            stopped(desk, [name], since)
        restore(desk)
    holder = desk.settled().get(name, before[name])[0]
    pause = commands.pause(desk, "pause", name)
    pause.words.append("--unmanaged")
    if commands.carry_out(desk, pause, holder).returncode != 0:
        raise Violation(TRUE_COMMANDS, "`pause --unmanaged` fails in a healthy formation")
    # Meanwhile, nothing has to run.
    granted, desk.granted = desk.granted, {}
    with faults.suffering(desk, "service-dies", member=holder, resource=name):
        watch(desk, 2)
    if dice.random() < 0.5:
        with faults.without_power(desk, holder):
            watch(desk, desk.failover_s)
    watch(desk, NOTICED_WITHIN_S)
    if name in desk.picture():
        raise Violation(NO_HARM, f"{name} was started while it was unmanaged")
    commands.carry_out(desk, commands.pause(desk, "resume", name), holder)
    desk.granted = dict.fromkeys(granted, since := time.monotonic())
    if stopped(desk, [name], since) or not desk.runs_at(name, holder, since):
        raise Violation(NO_HARM, f"after `resume`, {name} does not run at {holder}, where it was stopped")
    restore(desk)
