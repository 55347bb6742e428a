"""A formation that crmsh makes with booth's commands."""

from lab.suite import HOST_NEEDS, SHELL_NEEDS, STACK, Suite
from lab.suites.from_crm import main

SUITE = Suite(
    main.run,
    main.inside,
    options=[STACK],
    needs=SHELL_NEEDS | HOST_NEEDS,
)
