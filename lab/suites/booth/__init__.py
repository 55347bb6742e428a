"""booth and sitegate side by side."""

from lab.suite import BOOTH, CLUSTER_NEEDS, HOST_NEEDS, KINDS, NO_KEY, RUNS, SSH_NEEDS, STACK, Suite, at_once, systems
from lab.suites.booth import main

SUITE = Suite(
    main.run,
    main.inside,
    main.NAMES,
    [RUNS, KINDS, systems("sitegate,booth"), at_once(4), BOOTH, NO_KEY, STACK],
    CLUSTER_NEEDS | SSH_NEEDS | HOST_NEEDS | {"crm": "crmsh"},
    whole=["--booth {booth}"],
)
