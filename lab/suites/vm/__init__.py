"""Debian's kernel under QEMU, for what namespaces cannot show."""

from lab.suite import Ci, Suite
from lab.suites.vm import main

SUITE = Suite(
    main.run,
    scenarios=main.STORIES,
    needs={"qemu-system-x86_64": "qemu-system-x86", "busybox": "busybox-static", "cpio": "cpio", "strip": "binutils", "socat": "socat"},
    ci=[Ci("vm", "vm", "--scenarios restart-loop")],
)
