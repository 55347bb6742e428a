"""`fence_sitegate` under the kernel's lock manager or Pacemaker, in virtual machines."""

from lab.suite import Suite, option
from lab.suites.clusters import main, software, stories

SUITE = Suite(
    main.run,
    scenarios=stories.STORIES,
    options=[option("--software", "the cluster software", choices=list(software.SOFTWARE), default="dlm")],
    needs={
        "qemu-system-x86_64": "qemu-system-x86",
        "busybox": "busybox-static",
        "cpio": "cpio",
        "socat": "socat",
        "gcc": "gcc",
        "dlm_controld": "dlm-controld libdlm-dev",
        "corosync": "corosync",
        "crm_mon": "pacemaker pacemaker-cli-utils",
    },
    whole=["--software dlm", "--software pacemaker"],
)
