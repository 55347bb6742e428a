"""What `random-faults` puts around a PostgreSQL pair. The programs run on the workstation, which no fault touches."""

import contextlib
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager

from lab.rig.hosts import PATIENCE_S, Host
from lab.rig.machine import until
from lab.rig.network import PREFIX, address
from lab.suites.workloads.postgres.archives import backed_up, expect_restorable
from lab.suites.workloads.postgres.lab import PostgresLab
from lab.suites.workloads.postgres.setups import OVERFLOW, as_postgres, decoding, restarted_with, service

Surrounding = Callable[[PostgresLab], AbstractContextManager[object]]
CONNECTIONS_MAX = 30
SPACE = "/var/lib/postgresql/busy"


def at_desk(lab: PostgresLab, name: str, script: str) -> AbstractContextManager[None]:
    """libpq finds the primary."""
    hosts = ",".join(address(host.place) for host in lab.sites)
    variables = f"PGHOST={hosts} PGTARGETSESSIONATTRS=read-write PGCONNECT_TIMEOUT=2 PGSSLMODE=disable PGDATABASE=postgres"
    programs = f"{lab.options.postgres}/bin" if lab.options.postgres else lab.bin
    return service(lab, lab.desk, f"export PATH={programs}:$PATH {variables}; {script}", name)


def repeated(script: str) -> str:
    return f"for round in $(seq 3600); do {script} || true; sleep 1; done"


def admit_desk(lab: PostgresLab) -> None:
    for host in lab.sites:
        host.run("sh", "-c", f"echo host all,replication postgres {PREFIX}.0/24 trust >>{lab.etc}/pg_hba.conf")
        lab.sql(host, "SELECT pg_reload_conf()")


@contextlib.contextmanager
def tablespace(lab: PostgresLab) -> Iterator[None]:
    for host in lab.sites:
        host.run(*as_postgres(lab, f"mkdir -p -m 700 {SPACE}"))
    lab.sql(lab.heal()[0], f"CREATE TABLESPACE busy LOCATION '{SPACE}'", "CREATE TABLE busy (n int) TABLESPACE busy")
    with at_desk(lab, "tablespace", repeated("psql -qc 'INSERT INTO busy SELECT generate_series(1, 100)'")):
        yield
    lab.sql(lab.heal()[0], "DROP TABLE busy", "DROP TABLESPACE busy")


@contextlib.contextmanager
def archive(lab: PostgresLab) -> Iterator[None]:
    with backed_up(lab):
        yield
        expect_restorable(lab)


@contextlib.contextmanager
def extra_replica(lab: PostgresLab) -> Iterator[None]:
    clone = f"rm -rf /tmp/replica {SPACE}; pg_basebackup -c fast -D /tmp/replica; cd /tmp/replica; touch standby.signal postgresql.conf"
    own = "echo \"primary_conninfo = 'host=$PGHOST application_name=reports'\" >postgresql.auto.conf; echo local all all peer >pg_hba.conf"
    with at_desk(lab, "replica", f"{clone}; {own}; exec postgres -D . -k /tmp -h ''"):
        streams = "SELECT 1 FROM pg_stat_replication WHERE application_name = 'reports'"
        until("the replica streams", lambda: any(lab.sql(host, streams) for host in lab.sites), PATIENCE_S)
        yield


@contextlib.contextmanager
def logical_subscriber(lab: PostgresLab) -> Iterator[None]:
    """It creates its slot again if that is lost."""
    with decoding(lab) as copies:
        create = f"psql -qc \"SELECT pg_create_logical_replication_slot('feed', 'test_decoding', false, false{', true' * copies})\""
        with at_desk(lab, "subscriber", repeated(f"{create} || true; pg_recvlogical -d postgres -S feed --start --no-loop -f /dev/null")):
            yield


def savepoints(lab: PostgresLab) -> AbstractContextManager[None]:
    return at_desk(lab, "savepoints", repeated(f"psql -qc 'BEGIN; {OVERFLOW} SELECT pg_sleep(15); ROLLBACK'"))


def few_connections(lab: PostgresLab) -> AbstractContextManager[None]:
    return restarted_with(lab, f"max_connections = {CONNECTIONS_MAX}")


@contextlib.contextmanager
def full_connection_table(lab: PostgresLab, primary: Host) -> Iterator[None]:
    """Superusers take the reserved connections too."""
    with at_desk(lab, "crowd", f"for client in $(seq {CONNECTIONS_MAX + 5}); do sleep 600 | psql & done; wait"):
        until("no connection is left", lambda: "too many clients" in lab.psql(primary, "SELECT").stderr, PATIENCE_S)
        yield


@contextlib.contextmanager
def paused_replay(lab: PostgresLab, primary: Host) -> Iterator[None]:
    standby = lab.other(primary)
    lab.sql(standby, "SELECT pg_wal_replay_pause()")
    yield
    lab.undo_faults()
    lab.psql(standby, "SELECT pg_wal_replay_resume()")


# In the order in which they are set up. The backup must know the tablespace, or its restore would write into the one in use.
SURROUNDINGS: dict[str, Surrounding] = {
    "tablespace": tablespace,
    "full-connection-table": few_connections,
    "logical-subscriber": logical_subscriber,
    "archive": archive,
    "extra-replica": extra_replica,
    "savepoints": savepoints,
    "paused-replay": lambda lab: contextlib.nullcontext(),
}
# These last only as long as the faults, because the verdict needs sessions and replay.
DURING_FAULTS = {"paused-replay": paused_replay, "full-connection-table": full_connection_table}
