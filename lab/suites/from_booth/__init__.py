"""The commands of docs/from-booth.md, word for word."""

from lab.suite import BOOTH, SHELL_NEEDS, STACK, Suite
from lab.suites.from_booth import main

SUITE = Suite(
    main.run,
    main.inside,
    options=[BOOTH, STACK],
    needs=SHELL_NEEDS,
    whole=["--booth {booth}"],
)
