"""The scenarios follow each other in one formation. After each, the data is sound and the formation is healthy."""

import functools
from argparse import Namespace
from pathlib import Path

from lab.rig import docker
from lab.suite import Say, Verdict
from lab.suites.snapshots.scenarios import BEFORE_ADOPTION, SCENARIOS
from lab.suites.snapshots.shop import Shop

run = functools.partial(docker.run, list(SCENARIOS))


def inside(options: Namespace, ground: Path, say: Say) -> Verdict:
    shop = Shop(options, ground, say)

    def play(name: str) -> None:
        if name not in BEFORE_ADOPTION and not shop.is_adopted:
            shop.adopt()
        SCENARIOS[name](shop)
        shop.judge()
        if shop.is_adopted:
            shop.settle()

    return docker.play(shop, shop.set_up, play)
