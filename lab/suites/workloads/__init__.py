"""Real services under tickets."""

from lab.suite import FAULTS, HOST_NEEDS, HOST_ROOT, PACKAGE, RUNS, SSH_NEEDS, Ci, Suite, at_once, in_parts, option, path
from lab.suites.workloads import main

SERVERS = {"pg_createcluster": "postgresql", "curl": "curl", "named": "bind9", "dig": "bind9-dnsutils", "haproxy": "haproxy"}
SERVERS |= {"mariadbd": "mariadb-server", "mariadb-backup": "mariadb-backup", "setfacl": "acl", "rsync": "rsync"}


def scenarios(*parts: str) -> list[str]:
    return [name for part in parts for name in main.PARTS[part].SCENARIOS]


SUITE = Suite(
    main.run,
    main.inside,
    scenarios(*main.PARTS),
    [
        at_once(1),
        RUNS,
        FAULTS,
        PACKAGE,
        HOST_ROOT,
        path("--postgres", "run the PostgreSQL in PATH/bin instead of Debian's"),
        path("--upgrade-to", "the package that the scenarios `upgrade…` install over `--package`"),
        option("--megabytes", "how large `random-faults` makes the database", type=int, default=0),
        path("--patroni", "the program for `…-patroni`, `availability`, `dead-host` and `patroni-…`"),
    ],
    HOST_NEEDS | SSH_NEEDS | SERVERS,
    [Ci("workloads", "workloads", "--runs 1 --scenarios move,with-move --package {package}")],
    whole=[
        *in_parts(scenarios("clients", "dependencies", "manual", "tutorial", "files"), 1),
        *in_parts((name for name in scenarios("postgres") if name not in {"random-faults", *main.ON_REQUEST}), 2, "--parallel 3"),
        "--scenarios random-faults",
        "--patroni {patroni} --scenarios beside-patroni,rest-of-patroni",
        *in_parts(scenarios("patroni"), 1, "--parallel 2 --patroni {patroni}"),
        *in_parts(scenarios("mariadb"), 1),
        *in_parts(scenarios("mariadb-copies"), 1),
        *in_parts(scenarios("prepared"), 1, "--parallel 2 --host-root {debian}"),
        *in_parts(scenarios("adoption"), 1, "--parallel 2 --host-root {debian}"),
        *in_parts(scenarios("standby"), 1, "--parallel 3 --host-root {debian}"),
        "--parallel 2 --host-root {debian} --scenarios tutorial,mariadb-manual,mariadb-exact,files-manual",
        *in_parts(scenarios("replicas"), 1),
        "--patroni {patroni} --scenarios availability",
        "--patroni {patroni} --scenarios dead-host",
        "--scenarios rabbitmq",
    ],
)
