"""The holder loses its tickets while its fence daemon, its disk or its levels fail."""

from argparse import Namespace
from pathlib import Path

from lab.faults.scenarios import HOLDER
from lab.rig.lab import Lab
from lab.rig.times import FENCING, MANY, WATCHED
from lab.suite import PRETEND, Ci, Say, Suite, Verdict, at_once, option
from lab.suites.fencing import main


def inside(options: Namespace, ground: Path, say: Say) -> Verdict:
    options.many, options.watched = options.fencing in main.MANY, options.fencing in main.WATCHED
    options.times = MANY if options.many else WATCHED if options.watched else FENCING
    lab = Lab(options, ground, options.directory, lambda text: say(f"[{options.fencing}] {text}"))

    def work() -> None:
        lab.bring_up(lambda _: HOLDER)
        main.rounds(lab)
        if not options.many:
            lab.end()

    def measured() -> None:
        lab.judged(work)
        lab.verdict["figures"] = main.figures(lab)

    return lab.played(measured)


SUITE = Suite(
    main.run,
    inside,
    main.SCENARIOS,
    [at_once(4), PRETEND, option("--rounds", "of each scenario: four losses each", type=int, default=8)],
    ci=[Ci("chaos", "fencing", "--rounds 1 --parallel 3 --scenarios fenced-killed,both-killed,third-level")],
)
