"""Containers of real Docker and Podman, which must never write at two sites."""

from lab.suite import HOST_NEEDS, HOST_ROOT, PACKAGE, SSH_NEEDS, Suite
from lab.suites.containers import main

SUITE = Suite(
    main.run,
    main.inside,
    main.SCENARIOS,
    [HOST_ROOT, PACKAGE],
    HOST_NEEDS | SSH_NEEDS | {"mmdebstrap": "mmdebstrap", "gcc": "gcc"},
    whole=["--host-root {debian}", "--host-root {debian_unstable} --scenarios adoption,move,power-cut"],
)
