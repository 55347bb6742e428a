"""The level `systemd` under a real systemd."""

from lab.suite import HOST_ROOT, SYSTEMD_NEEDS, Ci, Suite
from lab.suites.systemd import main

IN_CI = (
    "failover,exec-stop,exec-stop-post,forking,starting,nspawn,unlinked,stop-fails,"
    "crashed,crashed-stop-fails,check-failed,masked,empty-target,monitored"
)


SUITE = Suite(
    main.run,
    scenarios=main.NAMES,
    options=[HOST_ROOT],
    needs=SYSTEMD_NEEDS,
    ci=[Ci("systemd", "systemd", f"--scenarios {IN_CI}")],
)
