"""The shipped units under a real systemd."""

from lab.suite import HOST_ROOT, SYSTEMD_NEEDS, Ci, Suite
from lab.suites.units import main

SUITE = Suite(
    main.run,
    options=[HOST_ROOT],
    needs=SYSTEMD_NEEDS,
    ci=[Ci("systemd", "units")],
)
