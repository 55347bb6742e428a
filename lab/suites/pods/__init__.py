"""The fence of a pod on pure cgroup v2, with crun and without a cluster."""

from lab.suite import SYSTEMD_NEEDS, Ci, Suite
from lab.suites.pods import main

NEEDS = SYSTEMD_NEEDS | {"crun": "crun", "strace": "strace"}
SUITE = Suite(main.run, main.inside, main.SCENARIOS, needs=NEEDS, ci=[Ci("systemd", "pods")])
