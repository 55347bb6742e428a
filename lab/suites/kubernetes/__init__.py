"""Two real clusters and an arbitrator."""

from lab.suite import FAULTS, HOST_NEEDS, PACKAGE, RUNS, SSH_NEEDS, Ci, Suite, in_parts, path
from lab.suites.kubernetes import main

SUITE = Suite(
    main.run,
    main.inside,
    main.SCENARIOS,
    [RUNS, FAULTS, PACKAGE, path("--kubernetes", "the tools: see lab/get_kubernetes.sh")],
    HOST_NEEDS | SSH_NEEDS | {"openssl": "openssl", "umoci": "umoci"},
    [Ci("kubernetes", "kubernetes", "--runs 1 --scenarios failover --package {package} --kubernetes {scratch}/kubernetes")],
    whole=in_parts(main.SCENARIOS, 2, "--kubernetes {kubernetes}"),
)
