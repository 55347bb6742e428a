"""A standby that is in sync can take over, or sitegate says why not. A change of primary loses nothing."""

import contextlib
from collections.abc import Iterator

from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.suites.workloads.postgres.archives import SWITCH, backed_up, expect_restorable
from lab.suites.workloads.postgres.lab import PostgresLab
from lab.suites.workloads.postgres.operations import command
from lab.suites.workloads.postgres.scenarios import CLONED, Figures, Scenario, paused
from lab.suites.workloads.postgres.setups import archived_position, archiving, as_postgres, restarted_with, service


@contextlib.contextmanager
def changed(host: Host, change: str, undo: str) -> Iterator[None]:
    host.run("sh", "-ec", change)
    try:
        yield
    finally:
        if host.is_running():
            host.run("sh", "-ec", undo)


def recycle_wal(lab: PostgresLab, primary: Host, standby: Host) -> None:
    """Writes more than `wal_keep_size`."""
    for _ in range(4):
        lab.sql(primary, *SWITCH * 3, "CHECKPOINT")
        lab.sql(standby, "CHECKPOINT")


def not_ready(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The standby streams, but a hook would get no session, or it would not start again."""
    hba, conf, reload = f"{lab.etc}/pg_hba.conf", f"{lab.etc}/conf.d/library.conf", "pkill -HUP --euid=postgres --oldest postgres"
    for change, undo, words in (
        (f"sed -i '1i local all postgres reject' {hba}; {reload}", f"sed -i 1d {hba}; {reload}", "would get no session"),
        (f"echo shared_preload_libraries = absent >{conf}", f"rm {conf}", "would not start again"),
    ):
        with changed(standby, change, undo):
            lab.expect_problem("postgres-degraded", words)
            lab.expect_problem("no-failover-target", words)
            lab.move_to(standby, 1)
        lab.heal()
    with changed(primary, f"echo shared_preload_libraries = absent >{conf}", f"rm {conf}"):
        command(lab, "restart", "db", exit_code=1, says="absent")
    with changed(standby, f"echo shared_preload_libraries = absent >{conf}", f"rm {conf}"):
        standby.run(*as_postgres(lab, f"pg_ctl stop -D {lab.data}"))
        lab.expect_problem("postgres-degraded", 'does not start: could not access file "absent"')
    return None


def failed_promotion(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The standby cannot create the first file of its timeline."""
    until("a move is possible", lambda: lab.may_move_to(standby), PATIENCE_S)
    with changed(standby, f"chmod 500 {lab.data}/pg_wal", f"chmod 700 {lab.data}/pg_wal"):
        return paused(lab, lambda: lab.move_to(standby, 7), primary)


def fresh_cluster(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """An empty cluster takes the place of a standby that is marked as in sync."""
    fresh, real = f"{lab.data}.fresh", f"{lab.data}.real"
    standby.run(*as_postgres(lab, f"initdb --no-sync --locale=C.UTF-8 {fresh}"))
    primary.run("sitegate", "revoke", "db")
    command(lab, "maintenance", "db", "on")
    lab.stop_server(standby)
    standby.run("sh", "-ec", f"mv {lab.data} {real}; mv {fresh} {lab.data}; systemctl start sitegate-postgres")
    # The agent first connects to the new cluster during the maintenance.
    standby.run(*as_postgres(lab, f"touch {lab.data}/standby.signal; pg_ctl start -D {lab.etc} --log=/tmp/by-hand.log"))
    sessions = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'"
    until("the agent has a session", lambda: lab.sql(standby, sessions) == "2", PATIENCE_S)
    command(lab, "maintenance", "db", "off", "--site", standby.name)
    lab.expect_problem("postgres-degraded", "holds another cluster")
    health = lab.tiebreak.out("sitegate", "health", check=False)
    expect(f"{standby.name} foreign (NOT IN SYNC)" in health, f"the other cluster is not shown as in sync: {health}")
    granted = standby.run("sitegate", "grant", "db", "--site", standby.name, "--timeout=8s", check=False)
    expect(granted.returncode != 0 and lab.mark(primary) == "yes", f"the empty cluster is not promoted: {granted.stdout}")
    command(lab, "maintenance", "db", "off")
    lab.expect_writes(primary)
    primary.run("sitegate", "grant", "db", "--site", primary.name)
    standby.run("rm", "-r", real, lab.data)
    return None


def lost_archive(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """`restore_command` hangs when the primary is lost. It is in force again after the promotion."""
    restore = "if [ -e /tmp/lost ]; then sleep 3600; fi; false"
    with restarted_with(lab, f"restore_command = '{restore}'"), changed(standby, "touch /tmp/lost", "rm /tmp/lost"):
        figures = paused(lab, primary.end, standby)
        until("the command is back", lambda: lab.sql(standby, "SHOW restore_command") == restore, PATIENCE_S)
    return figures


def slow_archive(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Each request to the archive takes 2 s. A move makes none while its clients wait, and the archive has no gap."""
    with archiving(lab, delay_s=2) as archive:
        until("a move is possible", lambda: lab.may_move_to(standby), PATIENCE_S)
        lab.sql(standby, "ALTER SYSTEM SET restore_command = 'sleep 2; cp /srv/lab/archive/%f %p 2>/dev/null'", "SELECT pg_reload_conf()")
        try:
            until("the standby's check leaves the archive", lambda: lab.may_move_to(standby) and is_bypassed(lab, standby), PATIENCE_S)
            last = lab.sql(primary, "SELECT pg_walfile_name(pg_current_wal_lsn())")
            figures = paused(lab, lambda: lab.move_to(standby), standby)
            expect(figures["pause_s"] < 2, f"no commit waits for the archive: {figures}")
            until("the last file of the former primary is archived", (archive / last).exists, PATIENCE_S)
            lab.move_to(lab.heal()[1])
            lab.heal()
            # A failover finds a request in progress, and waits for that one alone.
            lab.sql(standby, "ALTER SYSTEM SET restore_command = 'sleep 2; false'", "SELECT pg_reload_conf()")
            crash = paused(lab, lambda: lab.signal(primary, "KILL"), standby)
            expect(crash["pause_s"] < 6, f"the promotion makes no request: {crash}")
        finally:
            lab.sql(standby, "ALTER SYSTEM RESET restore_command", "SELECT pg_reload_conf()")
    return figures | {"failover_s": crash["pause_s"]}


def is_bypassed(lab: PostgresLab, host: Host) -> bool:
    return "sitegate" in lab.sql(host, "SHOW restore_command")


def archive_after_two_moves(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The archive refuses writes while the ticket moves there and back."""
    with backed_up(lab):
        with changed(primary, "chmod -R a-w /srv/lab/repository", "chmod -R u+w /srv/lab/repository"):
            for source, target in ((primary, standby), (standby, primary)):
                recycle_wal(lab, source, target)
                lab.move_to(target)
                lab.heal()
        expect_restorable(lab)
    return None


def archive_gap(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The primary is lost with files that the standby could not keep. It archives them when it returns."""
    with archiving(lab) as archive:
        limits = ("max_slot_wal_keep_size", "wal_keep_size")
        lab.sql(standby, *(f"ALTER SYSTEM SET {name} = '16MB'" for name in limits), "SELECT pg_reload_conf()")
        since = lab.sql(primary, "SELECT pg_current_wal_lsn()")
        lab.sql(primary, *SWITCH)

        def follows() -> bool:
            return lab.sql(primary, f"SELECT '{archived_position(lab, standby) or '0/0'}'::pg_lsn >= '{since}'") == "t"

        until("the standby follows the archiver", follows, PATIENCE_S)
        archive.chmod(0o555)
        recycle_wal(lab, primary, standby)
        lab.sql(standby, *(f"ALTER SYSTEM RESET {name}" for name in limits), "SELECT pg_reload_conf()")
        lab.move_to(standby)
        lab.expect_problem("postgres-degraded", "archiving")
        lab.stop_server(primary)
        archive.chmod(0o777)
        lab.expect_problem("postgres-degraded", "the WAL archive lacks")
        lab.heal()
        until("the gap is closed", lambda: not lab.tiebreak.status().get("problems"), PATIENCE_S)
    return None


def unused_slot(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    with restarted_with(lab, "max_wal_size = 32MB"):
        lab.sql(primary, "SELECT pg_create_physical_replication_slot('reports', true)")
        lab.move_to(standby)
        lab.heal()
        recycle_wal(lab, standby, primary)
        lab.expect_problem("postgres-degraded", "the unused slot reports")
        lab.sql(primary, "SELECT pg_drop_replication_slot('reports')")
    return None


def paused_standby(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """It has received WAL that the primary has deleted since, and then loses its connection."""
    lab.sql(standby, "SELECT pg_wal_replay_pause()")
    recycle_wal(lab, primary, standby)
    lab.sql(primary, "SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
    lab.expect_problem("postgres-degraded", "replay is paused")
    lab.sql(standby, "SELECT pg_wal_replay_resume()")
    lab.heal()
    expect(not lab.logged(standby, CLONED), "it keeps its data")
    return None


def full_primary(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The standby restarts while applications have every ordinary connection. Commits do not wait for it meanwhile."""
    crowd = "for client in $(seq 20); do sleep 600 | psql --host=$(hostname -I | cut -d' ' -f1) -U client postgres & done; wait"
    with restarted_with(lab, "max_connections = 16"), service(lab, primary, crowd):
        until("the primary is full", lambda: int(lab.sql(primary, "SELECT sum(numbackends) FROM pg_stat_database")) > 13, PATIENCE_S)
        lab.stop_server(standby)
        lab.expect_mark(standby, "no")
        lab.heal()
    return None


def lone_restart(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The primary crashes while it runs alone, and neither other member is up."""
    standby.end()
    until("it runs alone", lambda: "running alone" in primary.out("sitegate", "status", check=False), PATIENCE_S)
    lab.tiebreak.end()
    return paused(lab, lambda: lab.signal(primary, "KILL"), primary)


def slow_recovery(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """A backend is killed, and the crash recovery does not end. The standby takes over without `failover-after`."""
    wait = "sed -i 's/^failover-after = .*/failover-after = \"{}\"/' /etc/sitegate/fenced.toml; sitegate reload"
    hold = "timeout 60 sh -c 'until pkill -STOP --euid=postgres --full \" [s]tartup\"; do :; done'"
    with changed(primary, wait.format("1h"), wait.format("2s")):
        lab.write_wal(primary, 200)
        lab.heal()
        return paused(lab, lambda: primary.run("sh", "-c", f"pkill -KILL --euid=postgres --full '[c]heckpointer'; {hold}"), standby)


def stepped_clock(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The standby's pid file seems older than its server, as after a step of the clock."""
    standby.run("touch", "--date=2001-01-01", f"{lab.data}/postmaster.pid")
    return paused(lab, lambda: lab.move_to(standby), standby)


SCENARIOS: list[Scenario] = [
    not_ready, failed_promotion, fresh_cluster, lost_archive, slow_archive, archive_after_two_moves, archive_gap,
    unused_slot, paused_standby, full_primary, lone_restart, slow_recovery, stepped_clock,
]  # fmt: skip
