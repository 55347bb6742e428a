"""An administrator's routine work on Pacemaker clusters with slow resources."""

from lab.suite import CLUSTER_NEEDS, HOST_NEEDS, PACKAGE, RUNS, STACK, Suite, option
from lab.suites.maintenance import faults, main, year

STACKS = ("", " --cluster-stack {pacemaker}")

SUITE = Suite(
    main.run,
    main.inside,
    main.SCENARIOS,
    [
        RUNS,
        PACKAGE,
        STACK,
        option("--nodes", "of the site that holds the ticket", type=int, default=2, choices=[2, 3]),
        option("--slow", "seconds that the database takes to start; other resources are slower", type=int, default=50),
    ],
    CLUSTER_NEEDS | HOST_NEEDS | {"pcs": "pcs"},
    whole=[
        *(f"--runs 1 --nodes {nodes} --scenarios {','.join(year.SCENARIOS)}{stack}" for nodes in (2, 3) for stack in STACKS),
        *(f"--runs 1 --nodes 3 --slow 25 --scenarios {','.join(faults.SCENARIOS)}{stack}" for stack in STACKS),
    ],
)
