"""Members are added, removed and replaced under real writers."""

from lab.suite import RELEASE, Ci, Suite, at_once
from lab.suites import pacemaker
from lab.suites.membership import main

SUITE = Suite(
    main.run,
    main.inside,
    [*main.STORIES, main.CLUSTER],
    [at_once(4), RELEASE, *pacemaker.SUITE.options],
    ci=[Ci("workloads", "membership", "--scenarios recovered")],
    whole=["--release {release}", "--scenarios cluster"],
)
