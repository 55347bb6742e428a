"""`--adopt` for Pacemaker clusters, and `import booth --adopt`. No resource may stop during a command."""

from lab.suite import BOOTH, CLUSTER_NEEDS, HOST_NEEDS, PACKAGE, RUNS, SSH_NEEDS, STACK, Ci, Suite, at_once, option
from lab.suites.cluster_adoption import main
from lab.suites.maintenance import STACKS

IN_CI = "--booth {scratch}/booth --cluster-stack {scratch}/stack --package {package}"

SUITE = Suite(
    main.run,
    main.inside,
    main.SCENARIOS,
    [
        RUNS,
        PACKAGE,
        STACK,
        BOOTH,
        at_once(1),
        option("--slow", "seconds that the database takes to start in `year`", type=int, default=50),
    ],
    CLUSTER_NEEDS | HOST_NEEDS | SSH_NEEDS | {"pcs": "pcs", "crm": "crmsh"},
    [
        Ci(
            "pacemaker",
            "pacemaker-3",
            "--runs 1 --scenarios booth-disk --booth {scratch}/booth --cluster-stack {scratch}/stack --package {package}",
        )
    ],
    whole=[f"--runs 1 --booth {{booth}} --scenarios {name}{stack}" for name in main.SCENARIOS for stack in STACKS],
)
