"""Sites that are real Pacemaker clusters."""

from lab.suite import BESIDE, CLUSTER_NEEDS, PACKAGE, RUNS, STACK, Ci, Suite, in_parts, option, switch
from lab.suites.pacemaker import main, stops

SCENARIOS = [*main.SCENARIOS, *stops.SCENARIOS]
# The scenarios that need another formation than the usual one, by its options.
SPECIAL = {"--beside 1000": "many-lost,slow-beside", "--arbitrators 2": "seat-dead-alone", "--arbitrators 1": "seat-dead,node-replaced",
           "--both": "seats-dead,seats-crashed"}
USUAL = [name for name in SCENARIOS if name not in ",".join(SPECIAL.values()).split(",")]

SUITE = Suite(
    main.run,
    main.inside,
    SCENARIOS,
    [
        RUNS,
        PACKAGE,
        BESIDE,
        STACK,
        option("--hold", "seconds for which `many-lost` holds its tickets before it loses them", type=float, default=30),
        switch("--promotable", "gate the promoted role of a clone, not a resource"),
        switch("--postgresql", "gate Debian's PostgreSQL too, and write into it"),
        option("--arbitrators", "of the formation", type=int, default=1, choices=[1, 2]),
        switch("--both", "lyon has two nodes as well"),
    ],
    CLUSTER_NEEDS,
    [
        Ci(
            "pacemaker",
            "pacemaker",
            "--runs 1 --scenarios moved,daemon-killed,granted-by-hand,no-constraint,set-by-reference,high-epoch,runnable",
        ),
    ],
    whole=[
        *in_parts(USUAL, 3),
        *in_parts(USUAL, 3, "--cluster-stack {pacemaker}"),
        *(f"{options} --scenarios {names}" for options, names in SPECIAL.items()),
    ],
)
