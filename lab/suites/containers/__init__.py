"""Containers of real Docker and Podman, which must never write at two sites."""

from lab.suite import HOST_NEEDS, HOST_ROOT, PACKAGE, SSH_NEEDS, Ci, Suite
from lab.suites.containers import main

SUITE = Suite(
    main.run,
    main.inside,
    main.SCENARIOS,
    [HOST_ROOT, PACKAGE],
    HOST_NEEDS | SSH_NEEDS | {"mmdebstrap": "mmdebstrap"},
    [Ci("application", "containers", "--scenarios up-at-standby,shutdown --package {package} --host-root {scratch}/debian")],
    whole=["--host-root {debian}"],
)
