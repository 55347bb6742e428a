"""A formation is upgraded from an earlier package."""

from lab.suite import HOST_NEEDS, PACKAGE, PREVIOUS, RELEASE, Suite
from lab.suites.packages import main

SUITE = Suite(
    main.run,
    main.inside,
    main.SCENARIOS,
    [PACKAGE, PREVIOUS, RELEASE],
    HOST_NEEDS | {"git": "git", "rpmbuild": "rpm"},
    whole=["--release {release}"],
)
