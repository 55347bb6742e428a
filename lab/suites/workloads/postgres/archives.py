"""A PostgreSQL pair with Debian's pgBackRest, set up as in docs/postgresql.md."""

import contextlib
import shutil
from collections.abc import Iterator

from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.rig.text import replaced
from lab.suites.workloads.postgres.lab import MANUAL, PostgresLab
from lab.suites.workloads.postgres.scenarios import CLONED, REWOUND, Figures, Scenario, delete_kept, diverge
from lab.suites.workloads.postgres.setups import archived_position, as_postgres, expect_archive_forgotten, restarted_with

REPOSITORY = "/srv/lab/repository"
READY = "pg_ls_archive_statusdir() WHERE name LIKE '%.ready'"
SWITCH = ("SELECT FROM pg_logical_emit_message(true, '', '')", "SELECT pg_walfile_name(pg_switch_wal())")


def pgbackrest(lab: PostgresLab, host: Host, arguments: str) -> None:
    host.run(*as_postgres(lab, f"pgbackrest --stanza=db {arguments}"))


@contextlib.contextmanager
def backed_up(lab: PostgresLab) -> Iterator[None]:
    """With one full backup. While the file /tmp/stalled exists on a host, its archiver does nothing."""
    expect(shutil.which("pgbackrest"), "pgBackRest is installed: apt-get install pgbackrest")
    repository = lab.shared / "repository"
    repository.mkdir()
    repository.chmod(0o777)
    options = "start-fast=y\ncompress-type=lz4\nlog-level-file=off\nrepo1-retention-full=1"
    configuration = f"[global]\nrepo1-path={REPOSITORY}\n{options}\n[db]\npg1-path={lab.data}\n"
    for host in lab.sites:
        host.run("sh", "-c", 'printf %s "$0" >/etc/pgbackrest.conf && chmod 644 /etc/pgbackrest.conf', configuration)
    primary = lab.heal()[0]
    pgbackrest(lab, primary, "stanza-create")
    stall = "archive_command = 'while [ -e /tmp/stalled ]; do sleep 1; done; "
    try:
        with restarted_with(lab, replaced(MANUAL.block("ini", "archive-push"), "archive_command = '", stall)):
            pgbackrest(lab, primary, "backup")
            until("both agents know of the archive", lambda: all(archived_position(lab, host) for host in lab.sites), PATIENCE_S)
            yield
        expect_archive_forgotten(lab)
    finally:
        shutil.rmtree(repository)


def expect_restorable(lab: PostgresLab) -> None:
    """A restore from the first backup has every commit that was acknowledged until now."""
    primary, standby = lab.judge()
    last = lab.writing.commits()[-1].row
    lab.sql(primary, *SWITCH)
    behind = "slot_name = 'sitegate_archive' AND pg_current_wal_lsn() - restart_lsn > 16 << 20"
    pending = f"SELECT FROM pg_replication_slots WHERE {behind} UNION ALL SELECT FROM {READY}"
    until("all is archived", lambda: lab.sql(primary, f"SELECT EXISTS ({pending})") == "f", 2 * PATIENCE_S)
    copy = "/var/lib/postgresql/restored"
    options = f"-c config_file={lab.etc}/postgresql.conf -c data_directory={copy} -c port=5499 -c listen_addresses= -c external_pid_file="
    pgbackrest(lab, standby, f"restore --pg1-path={copy} --archive-mode=off --tablespace-map-all={copy}.spaces")
    try:
        standby.run(*as_postgres(lab, f"pg_ctl start -D {copy} --log={copy}.log -o '{options}'"))
        until("the restore ends", lambda: lab.psql(standby, "SELECT pg_is_in_recovery()", port=5499).stdout == "f\n", 3 * PATIENCE_S)
        digest = f"SELECT count(*), sum(id) FROM commits WHERE id BETWEEN 0 AND {last}"
        found, wanted = lab.sql(standby, digest, port=5499), lab.sql(primary, digest)
        expect(found == wanted, f"the restore has every commit: {found}, and not {wanted}; {standby.out('tail', f'{copy}.log')}")
    finally:
        standby.run(*as_postgres(lab, f"pg_ctl stop -D {copy} --mode=immediate; rm -rf {copy} {copy}.*"), check=False)


def archive_without_gap(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The primary is lost with more unarchived WAL than `wal_keep_size`. Its rewind needs WAL that only the archive has."""
    with backed_up(lab):
        lab.move_to(standby)
        lab.heal()
        standby.run("touch", "/tmp/stalled")
        for _ in range(4):
            lab.sql(standby, *SWITCH * 3, "CHECKPOINT")
            lab.sql(primary, "CHECKPOINT")
        diverge(lab, standby, primary)
        until("the new primary archives the rest", lambda: lab.logged(primary, "has not archived"), PATIENCE_S)
        lab.undo_faults()
        standby.run("rm", "-f", "/tmp/stalled")
        expect_restorable(lab)
        expect(lab.logged(standby, REWOUND) == 1 and not lab.kept(standby), "the former primary is rewound")
    return None


def lose_data(lab: PostgresLab, standby: Host) -> None:
    lab.stop_server(standby)
    lab.expect_mark(standby, "no")
    standby.run("sh", "-c", f"rm -r {lab.data}; systemctl start sitegate-postgres")


def clone_from_backup(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The backup is from an earlier timeline. A command that fails half-way gives way to a base backup, which is throttled."""
    with backed_up(lab), lab.configured(MANUAL.block("toml", "clone-command").strip()):
        lab.move_to(standby)
        lab.heal()
        lose_data(lab, primary)
        lab.judge()
        expect(lab.logged(primary, "cloning with") == 1 and not lab.logged(primary, CLONED), "no base backup is taken")
    with lab.configured('clone-command = ["/bin/sh", "-c", "touch $PGDATA/half; false"], max-rate = "20MB"'):
        standby = lab.heal()[1]
        lose_data(lab, standby)
        until("the base backup is throttled", lambda: lab.pids(standby, "pg_basebackup.*--max-rate=20480k"), PATIENCE_S)
    return None


def point_in_time(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The manual's restore undoes a mistake, and the other site keeps what came after it. The revoke comes just after a move."""
    paris, lyon = lab.sites
    with backed_up(lab):
        lab.sql(primary, "CREATE TABLE precious AS SELECT 1 n")
        lab.move_to(standby)
        target = lab.sql(standby, "SELECT now()")
        lab.sql(standby, "DROP TABLE precious", *SWITCH)
        lab.heal()
        lab.follow(MANUAL, "--type=time", {"2030-01-31 12:00:00+00": target})
        until("replay pauses", lambda: lab.psql(paris, "SELECT pg_get_wal_replay_pause_state()").stdout == "paused\n", PATIENCE_S)
        lab.do("root@paris#", "sitegate grant db --site paris")
        expect(lab.forgive(paris) and lab.sql(paris, "TABLE precious") == "1", "the pair is back at the target")
        lab.judge()
        delete_kept(lab, lyon)
        lab.sql(paris, "DROP TABLE precious")
        expect_restorable(lab)
    return None


SCENARIOS: list[Scenario] = [archive_without_gap, clone_from_backup, point_in_time]
