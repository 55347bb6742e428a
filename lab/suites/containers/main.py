"""The scenarios follow each other in one formation. After each, it is healthy, and no host has been reset."""

import functools
from argparse import Namespace
from pathlib import Path

from lab.rig import docker
from lab.rig.hosts import expect
from lab.suite import Say, Verdict
from lab.suites.containers import compose, habits, units
from lab.suites.containers.engines import Engines

SCENARIOS = compose.SCENARIOS | habits.SCENARIOS | units.SCENARIOS

run = functools.partial(docker.run, list(SCENARIOS))


def inside(options: Namespace, ground: Path, say: Say) -> Verdict:
    lab = Engines(options, ground, say)

    def play(name: str) -> None:
        if not lab.expected:
            compose.protect(lab)
            lab.expect_healthy()
        SCENARIOS[name](lab)
        expect(all(host.is_running() for host in lab.sites), "no host was reset")
        # The failovers would add up to `takeover-limit`.
        lab.do("$", "sitegate resume '*'")
        lab.expect_healthy()
        for ticket in lab.expected:
            lab.expect_only_at(lab.holder_and_standby(ticket)[0], ticket)

    return docker.play(lab, lab.set_up, play)
