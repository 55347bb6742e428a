"""What differs between the replicated products. Each value is a shell script, unless its name says otherwise."""

from typing import NamedTuple


class Product(NamedTuple):
    ticket: str
    directory: str
    agent: str
    # The port over which the standby copies.
    port: int
    # Stores the number `$0` as an ordinary client.
    write: str
    rows: str
    # Ends the primary and leaves its data intact.
    crash: str
    stop_server: str
    # Makes the last step of a promotion fail, and undoes that.
    break_promotion: tuple[str, str]
    # Matches the level in fenced.toml, and selects asynchronous mode.
    level_pattern: str
    asynchronous_keys: str
    # Writes 24 MB.
    bulk: str
    # Runs at the standby, and keeps it from applying what it receives. Copied files are applied as they arrive.
    hold_up: str = ""


def postgres(directory: str, programs: str) -> Product:
    psql = "cd /; timeout 20 runuser -u postgres -- psql -XAtq -vON_ERROR_STOP=1 -c"
    return Product(
        ticket="pg",
        directory=directory,
        agent="sitegate-postgres",
        port=5432,
        write=f'{psql} "INSERT INTO commits VALUES ($0)"',
        rows=f"{psql} 'TABLE commits'",
        crash="pkill -KILL --euid=postgres --full bin/postgres",
        stop_server=f"cd /; runuser -u postgres -- {programs}/pg_ctl stop -D {directory}",
        break_promotion=(f"chmod 500 {directory}/pg_wal", f"chmod 700 {directory}/pg_wal"),
        level_pattern='driver = "postgres"',
        asynchronous_keys='mode = "async", max-lag = "1GB"',
        bulk=f"{psql} \"INSERT INTO bulk SELECT repeat('x', 1000) FROM generate_series(1, 24000)\"",
        hold_up=f"{psql} 'SELECT pg_wal_replay_pause()'; trap \"{psql} 'SELECT pg_wal_replay_resume()'\" TERM; sleep 600 & wait",
    )


# A client that drops the statement of `promote`, in front of the real one.
REFUSING_CLIENT = """#!/bin/bash
text=$(cat); [[ $text != *"read_only = OFF"* ]] && exec /usr/bin/mariadb "$@" <<<"$text"
"""
MARIADB = Product(
    ticket="maria",
    directory="/var/lib/mysql",
    agent="sitegate-replica",
    port=3306,
    write='timeout 20 /usr/bin/mariadb --user=client --password=client -e "INSERT INTO lab.rows_ VALUES ($0)"',
    rows="/usr/bin/mariadb -Ne 'SELECT id FROM lab.rows_'",
    crash="systemctl kill --signal=KILL mariadb",
    stop_server="systemctl stop mariadb",
    break_promotion=(f"echo '{REFUSING_CLIENT}' | install /dev/stdin /usr/sbin/mariadb", "rm /usr/sbin/mariadb"),
    level_pattern='recipe = "mariadb"',
    asynchronous_keys='max-lag = "60s"',
    bulk="timeout 20 /usr/bin/mariadb lab -e \"INSERT INTO bulk SELECT repeat('x', 1000) FROM seq_1_to_24000\"",
    hold_up="exec /usr/bin/mariadb -e 'LOCK TABLES lab.bulk READ; SELECT SLEEP(600)'",
)
IS_PRIMARY = "/run/sitegate-replica/srv/app/primary"
FILES = Product(
    ticket="files",
    directory="/srv/app",
    agent="sitegate-replica",
    port=22,
    write=f'test -e {IS_PRIMARY} && touch "/srv/app/$0"',
    rows="ls /srv/app | grep -v bulk",
    crash=f"rm {IS_PRIMARY}",
    stop_server="true",
    break_promotion=("mkdir /srv/app/.sitegate/stamp.new", "rmdir /srv/app/.sitegate/stamp.new"),
    level_pattern='recipe = "files"',
    asynchronous_keys="",
    bulk="head -c 24M /dev/urandom >/srv/app/bulk",
)
