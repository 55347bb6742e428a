"""PostgreSQL as it is really run: with further replicas, archives, tablespaces and restores. Each scenario undoes its set-up."""

import contextlib
import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.suites.workloads.postgres.lab import PostgresLab
from lab.suites.workloads.postgres.scenarios import CLONED, REWOUND, Figures, Scenario, delete_kept, diverge, leave_behind, paused

# More subtransactions than a snapshot holds.
OVERFLOW = "".join(f"SAVEPOINT s; INSERT INTO commits VALUES ({-1000 - number}); " for number in range(100))


def as_postgres(lab: PostgresLab, script: str) -> list[str]:
    variables = [f"PATH={lab.bin}:/usr/sbin:/usr/bin:/bin", "PGHOST=/run/postgresql"]
    return ["env", "--chdir=/", *variables, "runuser", "-u", "postgres", "--", "sh", "-ec", script]


@contextlib.contextmanager
def restarted_with(lab: PostgresLab, settings: str) -> Iterator[None]:
    """Both servers run with these settings, in the roles that they had."""
    file = f"{lab.etc}/conf.d/{settings.split()[0]}.conf"

    def restart_after(script: str) -> None:
        for host in lab.sites:
            host.run("sh", "-c", script, settings)
        for _ in lab.sites:
            standby = lab.heal()[1]
            until("a move would keep all slots", partial(lab.may_move_to, standby), PATIENCE_S)
            lab.move_to(standby)
        lab.heal()

    restart_after(f'echo "$0" >{file}')
    try:
        yield
    finally:
        lab.heal()
        restart_after(f"rm {file}")


def archived_position(lab: PostgresLab, host: Host) -> str:
    """Empty if the host's agent knows of no archive."""
    return str(host.out("cat", f"/var/lib/sitegate-postgres{lab.data}/archived", check=False))


def expect_archive_forgotten(lab: PostgresLab) -> None:
    """Otherwise the next archive would rightly lack the files since this one's last."""
    until("both sites forget the archive", lambda: not any(archived_position(lab, host) for host in lab.sites), PATIENCE_S)


@contextlib.contextmanager
def archiving(lab: PostgresLab, delay_s: float = 0) -> Iterator[Path]:
    """Both sites share a directory as their archive."""
    archive, there = lab.shared / "archive", "/srv/lab/archive"
    archive.mkdir()
    archive.chmod(0o777)
    store = f"sleep {delay_s}; cp %p {there}/%f.new && mv {there}/%f.new {there}/%f"
    try:
        with restarted_with(lab, f"archive_mode = on\narchive_command = '{store}'\nrestore_command = 'cp {there}/%f %p 2>/dev/null'"):
            yield archive
        expect_archive_forgotten(lab)
    finally:
        shutil.rmtree(archive)


@contextlib.contextmanager
def decoding(lab: PostgresLab) -> Iterator[bool]:
    """With logical decoding. Yields whether the standby copies slots."""
    copies = int(lab.version) >= 17
    with restarted_with(lab, "wal_level = logical" + "\nsync_replication_slots = on\nhot_standby_feedback = on" * copies):
        try:
            yield copies
        finally:
            lab.heal()
            # A standby cannot drop a copy, and removes it by itself.
            logical = "FROM pg_replication_slots WHERE slot_type = 'logical'"

            def is_dropped(host: Host) -> bool:
                lab.psql(host, f"SELECT pg_drop_replication_slot(slot_name) {logical}")
                return lab.sql(host, f"SELECT count(*) {logical}") == "0"

            until("the slots are gone", lambda: all([is_dropped(host) for host in lab.sites]), PATIENCE_S)  # noqa: C419


@contextlib.contextmanager
def service(lab: PostgresLab, host: Host, script: str, name: str = "client") -> Iterator[None]:
    """A program of the administrator's."""
    host.run("systemd-run", f"--unit=lab-{name}", "--collect", "--property=KillSignal=SIGKILL", *as_postgres(lab, script))
    try:
        yield
    finally:
        if host.is_running():
            host.run("systemctl", "stop", f"lab-{name}", check=False)


def namesake(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Another receiver of WAL changes nothing, unless it has the standby's name."""
    receive = "mkdir -p /tmp/wal; exec pg_receivewal --synchronous -D /tmp/wal -d application_name="
    with service(lab, primary, receive + "backup"):
        until("it streams", lambda: lab.sql(primary, "SELECT count(flush_lsn) FROM pg_stat_replication") == "2", PATIENCE_S)
        expect(lab.mark(standby) == "yes", "the standby stays in sync")
    with service(lab, primary, receive + "Sitegate"):
        lab.expect_mark(standby, "no")
        lab.expect_problem("postgres-degraded", "another replica")
        lab.expect_writes(primary)
    primary.run("rm", "-r", "/tmp/wal")
    return None


def recovery_target(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """A target that a restore has left is removed, or else keeps the standby from being in sync."""
    target, file = "recovery_target_time = '2020-01-01 00:00:00+00'", f"{lab.etc}/conf.d/target.conf"
    lab.stop_server(standby)
    standby.run("sh", "-c", f'echo "$0" | tee {file} >>{lab.data}/postgresql.auto.conf', target)
    try:
        lab.expect_mark(standby, "no")
        standby.run("systemctl", "start", "sitegate-postgres")
        lab.expect_problem("postgres-degraded", "recovery_target_time is set")
        expect(lab.mark(standby) == "no", "the standby is no failover target")
    finally:
        standby.run("rm", file)
    lab.heal()
    primary.end()
    lab.expect_writes(standby)
    return None


def linked_directories(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """A tablespace and a separate pg_wal are kept with a diverged directory, and cloned again without help."""
    space, wal = "/var/lib/postgresql/space", "/var/lib/postgresql/wal"
    for host in lab.sites:
        host.run(*as_postgres(lab, f"mkdir -p -m 700 {space}"))
    lab.sql(primary, f"CREATE TABLESPACE space LOCATION '{space}'", "CREATE TABLE spaced TABLESPACE space AS SELECT 1 n", "CHECKPOINT")
    leave_behind(lab, primary, standby)
    primary.run("systemctl", "disable", "sitegate-postgres")
    primary.end()
    lab.reconnect()
    lab.expect_no_takeover(standby)
    standby.run("sitegate", "postgres", "force", "db", "--to", standby.name, "--yes-lose-commits")
    lab.expect_writes(standby)
    lab.forgive(standby)
    primary.boot()
    primary.run(*as_postgres(lab, f"[ -L {lab.data}/pg_wal ] || {{ mv {lab.data}/pg_wal {wal}; ln -s {wal} {lab.data}/pg_wal; }}"))
    primary.run("systemctl", "enable", "sitegate-postgres")
    lab.heal()
    expect(primary.out("readlink", f"{lab.data}/pg_wal") == wal and lab.sql(primary, "TABLE spaced") == "1", "the layout is as before")
    kept = lab.kept(primary)[0]
    targets = primary.out("sh", "-c", f"realpath {kept}/pg_wal {kept}/pg_tblspc/*/PG_*").split()
    expect(len(targets) == 2 and all(target.startswith(kept) for target in targets), f"the kept directory shares nothing: {targets}")
    delete_kept(lab, primary)
    lab.sql(standby, "DROP TABLE spaced", "DROP TABLESPACE space")
    return None


def savepoints(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Both sites lose power under a transaction whose snapshot has overflowed, so neither standby ever opens."""
    with service(lab, primary, f"exec psql -c 'BEGIN; {OVERFLOW} SELECT pg_sleep(600)'"):
        until("it is open", lambda: lab.sql(primary, "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), PATIENCE_S)
        position = lab.sql(primary, "CHECKPOINT", "SELECT pg_current_wal_flush_lsn()")
        until("it is replayed", lambda: lab.sql(standby, f"SELECT pg_last_wal_replay_lsn() >= '{position}'") == "t", PATIENCE_S)
        lab.sql(standby, "CHECKPOINT")
        lab.on_each(lab.sites, Host.end)
    lab.undo_faults()
    lab.expect_writes()
    return None


def archived_timelines(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Neither a foreign timeline in the archive, nor the new primary's, keeps a former primary from being rewound."""
    with archiving(lab) as archive:
        timeline = int(lab.sql(primary, "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)"), 16)
        (archive / f"{timeline + 1:08X}.history").write_text(f"{timeline}\t0/1000000\ta restore test\n")
        fetched = ["test", "-e", f"{lab.data}/pg_wal/{timeline + 1:08X}.history"]
        until("the standby knows that timeline", lambda: standby.run(*fetched, check=False).returncode == 0, PATIENCE_S)
        diverge(lab, primary, standby)
        segment = lab.sql(standby, "SELECT pg_walfile_name(pg_switch_wal())")
        expect(segment.startswith(f"{timeline + 2:08X}"), f"the promotion has skipped the foreign timeline: {segment}")
        until("the new timeline is archived", (archive / segment).exists, PATIENCE_S)
        lab.judge()
        expect(lab.logged(primary, REWOUND) == 1, "the former primary is rewound")
    return None


def move_with_backlog(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The archiver is behind by more than `standby-timeout` when the move begins."""
    with archiving(lab, delay_s=1) as archive:
        switch = ["SELECT FROM pg_logical_emit_message(true, '', '')", "SELECT pg_walfile_name(pg_switch_wal())"]
        segments = lab.sql(primary, *switch * 10).split()
        lab.move_to(standby)
        expect(len(segments) == 10 and all((archive / name).exists() for name in segments), "every segment is archived")
    return None


def hung_archiver(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """`archive_command` never returns, so the primary's shutdown would not end."""
    with archiving(lab):
        command = "ALTER SYSTEM SET archive_command = 'sleep 3600'"
        lab.sql(primary, command, "SELECT pg_reload_conf()", "SELECT pg_sleep(0.5)", "SELECT pg_switch_wal()")
        try:
            until("the archiver hangs", lambda: lab.pids(primary, "^sleep 3600"), PATIENCE_S)
            figures = paused(lab, lambda: lab.move_to(standby), standby)
            expect(primary.is_running(), f"{primary.name} was not reset")
            expect(figures["pause_s"] < 5, f"no commit waits for the archiver: {figures}")
        finally:
            lab.heal()
            for host in lab.sites:
                lab.sql(host, "ALTER SYSTEM RESET archive_command", "SELECT pg_reload_conf()")
                # As a standby, the former primary runs the command for the files that it has left.
                host.run("pkill", "--full", "^sleep 3600", check=False)
        lab.move_to(primary)
    return figures


def own_archives(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Each server archives into a directory of its own, also as a standby, and refuses to overwrite. The primary's host is shut down."""
    there = "/var/lib/postgresql/archive"
    for host in lab.sites:
        host.run(*as_postgres(lab, f"mkdir -p {there}"))
    with restarted_with(lab, f"archive_mode = always\narchive_command = 'test ! -f {there}/%f && cp %p {there}/%f'\narchive_timeout = 300"):
        figures = paused(lab, primary.shut_down, standby)
        primary.expect_off()
        lab.heal()
        lab.move_to(primary)
    for host in lab.sites:
        host.run("rm", "-r", there)
    return figures


def rewind_without_wal(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The former primary has lost its WAL, so it can neither start nor be rewound."""
    clones = lab.logged(primary, CLONED)
    primary.run("systemctl", "disable", "sitegate-postgres")
    diverge(lab, primary, standby)
    primary.boot()
    primary.run(*as_postgres(lab, f"find {lab.data}/pg_wal -maxdepth 1 -type f ! -name '*.history' -delete"))
    primary.run("systemctl", "enable", "--now", "sitegate-postgres")
    lab.heal()
    expect(lab.logged(primary, CLONED) > clones, "a base backup follows")
    delete_kept(lab, primary)
    return None


def wrong_settings(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    file = f"{lab.etc}/conf.d/typo.conf"
    standby.run("sh", "-c", f"echo 'work_memory = 64MB' >{file}")
    lab.sql(primary, "ALTER SYSTEM SET synchronous_commit = local", "SELECT pg_reload_conf()")
    try:
        lab.expect_mark(standby, "no")
        for words in (f"{file}:1", "synchronous_commit is local"):
            lab.expect_problem("postgres-degraded", words)
    finally:
        standby.run("rm", file)
        lab.sql(primary, "ALTER SYSTEM RESET synchronous_commit", "SELECT pg_reload_conf()")
    return None


def blocked_replay(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """A report holds replay up. The status shows it, a move is refused, and a failover ends the report."""
    lab.sql(primary, "CREATE TABLE report AS SELECT 1 n")
    lab.sql(standby, "ALTER SYSTEM SET max_standby_streaming_delay = -1", "SELECT pg_reload_conf()")
    until("the table is there", lambda: lab.psql(standby, "TABLE report").returncode == 0, PATIENCE_S)
    with service(lab, standby, "exec psql -c 'SELECT pg_sleep(600) FROM report'"):
        until("it runs", lambda: lab.sql(standby, "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), PATIENCE_S)
        lab.sql(primary, "DROP TABLE report")
        lab.write_wal(primary, 24)
        until("the lag is shown", lambda: "MB not replayed" in lab.tiebreak.out("sitegate", "status", check=False), PATIENCE_S)
        lab.move_to(standby, 1)
        primary.end()
        lab.expect_writes(standby)
    lab.sql(standby, "ALTER SYSTEM RESET max_standby_streaming_delay", "SELECT pg_reload_conf()")
    return None


def revoked(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The last primary is left as `pg_upgrade` needs it."""
    primary.run("sitegate", "revoke", "db")
    until("its agent has seen it", lambda: f"{primary.name} stopped" in lab.tiebreak.status()["databases"][0]["text"], PATIENCE_S)
    primary.run(*as_postgres(lab, f"pg_controldata {lab.data} | grep 'state: *shut down$'"))
    primary.run("sitegate", "grant", "db", "--site", primary.name)
    return None


def locked_down(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Only named roles may connect, and the server needs a variable."""
    lab.sql(primary, "GRANT CONNECT ON DATABASE postgres TO client", "REVOKE CONNECT ON DATABASE postgres FROM PUBLIC")
    primary.run("sh", "-c", f"echo \"VAULT = 'a b'\" >>{lab.etc}/environment")
    lab.move_to(standby)
    lab.heal()
    environment = primary.out("sh", "-c", f"cat /proc/$(head -1 {lab.data}/postmaster.pid)/environ")
    expect("VAULT=a b\0" in environment, "the server has the variable")
    return None


def own_file_system(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """A data directory that is a mount point is cloned, set aside and cloned again. A full disk is a problem."""
    lab.stop_server(standby)
    lab.expect_mark(standby, "no")
    mount = f"mount -t tmpfs -o size=700M,mode=700,uid=postgres,gid=postgres disk {lab.data}"
    standby.run("sh", "-ec", f"find {lab.data} -mindepth 1 -delete; {mount}; mkdir -m 700 {lab.data}/lost+found")
    lab.heal()
    standby.run("sh", "-c", f"fallocate -l $(($(df --output=avail -B1 {lab.data} | tail -1) - 60000000)) {lab.data}/filler")
    lab.expect_problem("postgres-degraded", "free some space")
    standby.run("rm", f"{lab.data}/filler")
    lab.psql(standby, "SELECT pg_promote(false)")
    until("the agent keeps a copy", lambda: lab.kept(standby), PATIENCE_S)
    lab.heal()
    delete_kept(lab, standby)
    lab.stop_server(standby)
    lab.expect_mark(standby, "no")
    standby.run("umount", lab.data)
    return None


def logical_consumer(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """A consumer that confirms nothing does not hold a move up. Its slot follows the primary, or `check` says that it does not."""
    with decoding(lab) as copies:
        expect(("slots are lost" in primary.out("sitegate", "check")) != copies, "check tells whether slots survive")
        lab.sql(primary, f"SELECT pg_create_logical_replication_slot('feed', 'test_decoding', false, false{', true' * copies})")
        peek = "SELECT count(*) FROM pg_logical_slot_peek_changes('feed', NULL, NULL) WHERE data LIKE '%:-77'"

        def is_copied(source: Host) -> bool:
            lab.sql(source, "SELECT pg_log_standby_snapshot()", "SELECT count(*) FROM pg_logical_slot_get_changes('feed', NULL, NULL)")
            return bool(lab.sql(lab.other(source), "SELECT 1 FROM pg_replication_slots WHERE synced AND NOT temporary"))

        if copies:
            until("the slot is copied", lambda: is_copied(primary), PATIENCE_S)
        with service(lab, primary, "exec pg_recvlogical --dbname=postgres --slot=feed --start --file=/dev/null --fsync-interval=0"):
            until("it streams", lambda: lab.sql(primary, "SELECT count(*) FROM pg_stat_replication") == "2", PATIENCE_S)
            lab.signal(primary, "STOP", "pg_recvlogical")
            figures = paused(lab, lambda: lab.move_to(standby), standby)
            lab.signal(primary, "KILL", "pg_recvlogical")
        if copies:
            lab.heal()
            until("the slot is copied back", lambda: is_copied(standby), PATIENCE_S)
            lab.sql(standby, "INSERT INTO commits VALUES (-77)")
            standby.end()
            lab.expect_writes(primary)
            expect(lab.sql(primary, peek) == "1", "the consumer gets the last change after a failover")
            lab.sql(primary, "DELETE FROM commits WHERE id = -77")
    return figures


SCENARIOS: list[Scenario] = [
    namesake,
    recovery_target,
    linked_directories,
    savepoints,
    archived_timelines,
    move_with_backlog,
    hung_archiver,
    own_archives,
    rewind_without_wal,
    wrong_settings,
    blocked_replay,
    revoked,
    locked_down,
    own_file_system,
    logical_consumer,
]
