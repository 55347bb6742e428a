"""docs/install.md on bare hosts, from the packages to a failover."""

from lab.suite import HOST_NEEDS, PACKAGE, SSH_NEEDS, STACK, Ci, Suite
from lab.suites.install import main

SUITE = Suite(
    main.run,
    main.inside,
    main.SCENARIOS,
    [PACKAGE, STACK],
    HOST_NEEDS | SSH_NEEDS | {"sudo": "sudo"},
    [Ci("set-up", "install", "--scenarios quick --package {package}")],
)
