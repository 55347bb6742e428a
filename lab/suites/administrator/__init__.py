"""A random administrator, with commands, files and signals, and five judges."""

from lab.suite import Ci, Suite, at_once, option, path
from lab.suites.administrator import main

SUITE = Suite(
    main.run,
    main.inside,
    options=[
        option("--minutes", "draw a formation after another for so long, from --seed on; else only that seed", type=float, default=0),
        option("--acts", "in each formation", type=int, default=14),
        path("--last-release", "its programs, with which some hosts then begin: python3 tests/release --build-only"),
        at_once(3),
    ],
    needs={"ps": "procps"},
    ci=[Ci("chaos", "administrator", "--seed 1 --acts 8")],
    whole=["--minutes 20 --seed {seed} --last-release {last_release}"],
)
