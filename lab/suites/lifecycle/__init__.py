"""The holder's daemons are stopped, upgraded and removed."""

from lab.suite import HOST_NEEDS, HOST_ROOT, PACKAGE, PREVIOUS, RUNS, Ci, Suite
from lab.suites.lifecycle import main

SUITE = Suite(
    main.run,
    main.inside,
    main.SCENARIOS,
    [RUNS, PACKAGE, PREVIOUS, HOST_ROOT],
    HOST_NEEDS,
    [Ci("chaos", "lifecycle", "--runs 1 --scenarios shutdown,masked --package {package}")],
)
