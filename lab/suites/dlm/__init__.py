"""`fence_sitegate` under the kernel's lock manager, in virtual machines."""

from lab.suite import Suite
from lab.suites.dlm import main, stories

SUITE = Suite(
    main.run,
    scenarios=stories.STORIES,
    needs={
        "qemu-system-x86_64": "qemu-system-x86",
        "busybox": "busybox-static",
        "cpio": "cpio",
        "socat": "socat",
        "gcc": "gcc",
        "dlm_controld": "dlm-controld libdlm-dev",
        "corosync": "corosync",
    },
)
