"""A Compose project with PostgreSQL, SQLite, uploads and git on replicated btrfs snapshots."""

from lab.suite import HOST_NEEDS, HOST_ROOT, PACKAGE, SSH_NEEDS, Ci, Suite, switch
from lab.suites.snapshots import main, scenarios

SUITE = Suite(
    main.run,
    main.inside,
    scenarios.SCENARIOS,
    [HOST_ROOT, PACKAGE, switch("--large-project", "the project has 2 GB in 100 000 files")],
    HOST_NEEDS | SSH_NEEDS | {"mmdebstrap": "mmdebstrap", "btrfs": "btrfs-progs", "zstd": "zstd"},
    [Ci("application", "snapshots", "--scenarios failed-adoption,power-cut,shutdown --package {package} --host-root {scratch}/debian")],
    whole=[
        "--host-root {debian} --scenarios " + ",".join(name for name in scenarios.SCENARIOS if name != "steady"),
        "--host-root {debian} --large-project --scenarios " + ",".join(["move", "power-cut", "power-cut-in-receive"] * 5),
        "--host-root {debian} --scenarios steady",
        "--host-root {debian_unstable} --scenarios move,power-cut",
    ],
)
