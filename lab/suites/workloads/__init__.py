"""Real services under tickets."""

from lab.suite import FAULTS, HOST_NEEDS, HOST_ROOT, PACKAGE, RUNS, SSH_NEEDS, Ci, Suite, option, path
from lab.suites.workloads import main

SERVERS = {"pg_createcluster": "postgresql", "curl": "curl", "named": "bind9", "dig": "bind9-dnsutils", "haproxy": "haproxy"}
SERVERS |= {"mariadbd": "mariadb-server", "mariadb-backup": "mariadb-backup", "setfacl": "acl", "rsync": "rsync"}


SUITE = Suite(
    main.run,
    main.inside,
    [name for part in main.PARTS.values() for name in part.SCENARIOS],
    [
        RUNS,
        FAULTS,
        PACKAGE,
        HOST_ROOT,
        path("--postgres", "run the PostgreSQL in PATH/bin instead of Debian's"),
        option("--megabytes", "how large `random-faults` makes the database", type=int, default=0),
        path("--patroni", "the program for `beside-patroni`, `availability` and `patroni-…`"),
    ],
    HOST_NEEDS | SSH_NEEDS | SERVERS,
    [Ci("workloads", "workloads", "--runs 1 --scenarios move,with-move --package {package}")],
    whole=[
        "--runs 1",
        *(f"--runs 1 --patroni {{patroni}} --scenarios {','.join(part)}" for part in main.ON_REQUEST),
        "--runs 1 --host-root {debian} --scenarios tutorial,mariadb-manual,mariadb-exact,files-manual",
    ],
)
