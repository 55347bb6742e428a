"""A ticket on DRBD: the real one, in two virtual machines."""

from lab.suite import CLUSTER_NEEDS, HOST_NEEDS, PACKAGE, RUNS, SSH_NEEDS, STACK, Suite, at_once
from lab.suites.drbd import main

GUEST_NEEDS = {"qemu-system-x86_64": "qemu-system-x86", "busybox": "busybox-static", "cpio": "cpio"}

SUITE = Suite(
    main.run,
    main.inside,
    main.SCENARIOS,
    [RUNS, PACKAGE, STACK, at_once(1)],
    CLUSTER_NEEDS | HOST_NEEDS | SSH_NEEDS | GUEST_NEEDS | {"pcs": "pcs"},
    whole=[f"--runs 1 --scenarios {name}" for name in main.SCENARIOS],
)
