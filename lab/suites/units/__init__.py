"""The shipped units under a real systemd."""

from lab.suite import SYSTEMD_NEEDS, Ci, Suite
from lab.suites.units import main

SUITE = Suite(
    main.run,
    needs=SYSTEMD_NEEDS,
    ci=[Ci("systemd", "units")],
)
