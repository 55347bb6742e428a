"""docs/install.md on bare hosts, from the packages to a failover."""

from lab.suite import CLUSTER_NEEDS, HOST_NEEDS, HOST_ROOT, PACKAGE, SSH_NEEDS, STACK, Ci, Suite, at_once, in_parts
from lab.suites.install import main

SUITE = Suite(
    main.run,
    main.inside,
    main.SCENARIOS,
    [at_once(3), PACKAGE, STACK, HOST_ROOT],
    HOST_NEEDS | SSH_NEEDS | CLUSTER_NEEDS | {"sudo": "sudo", "pcs": "pcs", "curl": "curl", "haproxy": "haproxy"},
    [
        Ci("set-up", "install", "--scenarios quick --package {package}"),
        Ci("set-up", "node-tickets", "--scenarios node-tickets --package {package}"),
    ],
    whole=in_parts(main.SCENARIOS, 2),
)
