"""The commands of docs/pacemaker-by-hand.md and docs/install.md, word for word."""

from lab.suite import SHELL_NEEDS, STACK, Suite
from lab.suites.manual import main

SUITE = Suite(
    main.run,
    main.inside,
    options=[STACK],
    needs=SHELL_NEEDS,
)
