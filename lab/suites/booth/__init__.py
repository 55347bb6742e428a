"""booth and sitegate side by side."""

from lab.suite import BOOTH, CLUSTER_NEEDS, HOST_NEEDS, KINDS, NO_KEY, RUNS, SSH_NEEDS, STACK, Suite, at_once, divided, systems
from lab.suites.booth import main
from lab.suites.booth.scenarios import LIVE
from lab.suites.booth.sites import FAULTS

DEGRADED = [kind for kind in FAULTS if kind != "none"]

SUITE = Suite(
    main.run,
    main.inside,
    main.NAMES,
    [RUNS, KINDS, systems("sitegate,booth"), at_once(4), BOOTH, NO_KEY, STACK],
    CLUSTER_NEEDS | SSH_NEEDS | HOST_NEEDS | {"crm": "crmsh"},
    whole=[
        "--booth {booth} --kinds none",
        *(f"--booth {{booth}} --kinds {','.join(kinds)} --scenarios {','.join(LIVE)}" for kinds in divided(DEGRADED, 2)),
    ],
)
