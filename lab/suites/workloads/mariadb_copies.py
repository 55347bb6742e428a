"""The part of `--suite workloads` that asks whether MariaDB's standby is an exact copy, and stays one beside an administrator."""

import contextlib
import itertools
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.suites.workloads.mariadb import FAULTS, FENCED, KEPT, MariadbLab, play

EVERY_KIND = Path(__file__).with_name("every_kind.sql").read_text()
FAILOVERS = 10
# A copy takes this file away with the old data.
MARKER = "/var/lib/mysql/marker"
KEY = "/etc/sitegate/mariadb.key"
CONTENTS = r"""
tables=$(mariadb -Ne "SELECT group_concat(table_schema, '.', table_name ORDER BY table_schema, table_name) FROM information_schema.tables
    WHERE table_schema IN ('kinds', 'lab') AND table_type != 'VIEW'")
mariadb -Ne "CHECKSUM TABLE $tables EXTENDED; SELECT *, row_start FROM kinds.versions FOR SYSTEM_TIME ALL; SHOW GRANTS FOR reader"
mariadb-dump --no-data --routines --events --skip-comments --skip-lock-tables kinds
"""


def sql(host: Host, text: str) -> str:
    return str(host.out("mariadb", "-Ne", text))


def expect_problem(lab: MariadbLab, text: str) -> None:
    until(f"a problem has {text!r}", lambda: any(text in it["text"] for it in lab.tiebreak.status()["problems"]), PATIENCE_S)


def reinit(lab: MariadbLab, standby: Host) -> None:
    lab.do("$", f"sitegate replica reinit db --site {standby.name}")
    standby.run("sh", "-c", f"rm -r {KEPT}")
    lab.heal()


def move(lab: MariadbLab, target: Host) -> None:
    lab.do("$", f"sitegate move db --to {target.name}")
    until(f"{target.name} is primary, and in sync", lambda: lab.heal()[0] is target, PATIENCE_S)


@contextlib.contextmanager
def without_copy(lab: MariadbLab) -> Iterator[None]:
    lab.on_each(lab.sites, lambda host: host.run("touch", MARKER))
    yield
    copied = [host.name for host in lab.sites if host.run("test", "-e", MARKER, check=False).returncode != 0]
    expect(not copied, f"no site has needed a copy: {copied}")


def expect_equal(lab: MariadbLab) -> None:
    lab.is_paused = True
    until("both sites have the same GTIDs", lambda: len({sql(host, "SELECT @@gtid_binlog_pos") for host in lab.sites}) == 1, PATIENCE_S)
    one, other = (host.out("sh", "-ec", CONTENTS).splitlines() for host in lab.sites)
    lab.is_paused = False
    expect(one == other, f"both sites have the same contents: {set(one) ^ set(other)}")


def exact(lab: MariadbLab) -> dict[str, Any]:
    """Every kind of object is the same at both sites, after a copy under writes and after failovers, of which none needs a copy."""
    lab.start_clients()
    primary, standby = lab.heal()
    # Only the copy brings these to the standby.
    sql(primary, f"SET sql_log_bin = 0; {EVERY_KIND}")
    append = "while mariadb -e 'INSERT INTO kinds.myisam VALUES (rand()); INSERT INTO kinds.aria VALUES (rand())'; do sleep 0.02; done"
    primary.run("systemd-run", "--unit=appender", "sh", "-c", append)
    reinit(lab, standby)
    primary.run("systemctl", "stop", "appender")
    expect_equal(lab)
    with without_copy(lab):
        move(lab, standby)
        for kind in itertools.islice(itertools.cycle(["primary is isolated", "primary loses power", "primary crashes"]), FAILOVERS):
            primary, standby = lab.heal()
            FAULTS[kind](lab, primary, standby)
            until(f'{standby.name} takes over after "{kind}"', lambda site=standby.name: lab.rows[-1].site == site, PATIENCE_S)
        expect(not lab.lost(lab.heal()[0]), "no row is lost")
    expect_equal(lab)
    sql(lab.heal()[0], "DROP DATABASE kinds")
    return {"failovers": FAILOVERS, "rows": len(lab.rows)}


def filter_costs_the_mark(lab: MariadbLab, _: Host, standby: Host) -> None:
    change = "STOP SLAVE; SET GLOBAL replicate_ignore_db = '{}'; START SLAVE"
    sql(standby, change.format("other"))
    expect_problem(lab, "replicate_ignore_db")
    expect(lab.tiebreak.run("sitegate", "move", "db", "--to", standby.name, check=False).returncode == 1, "a move is refused")
    sql(standby, change.format(""))


def killed_commit_is_a_problem(lab: MariadbLab, primary: Host, standby: Host) -> None:
    waiting = "SELECT concat('KILL QUERY ', id, ';') FROM information_schema.processlist WHERE state LIKE '%semi-sync ACK%'"
    standby.run("pkill", "-STOP", "mariadbd")
    until("a commit waits", lambda: primary.out("sh", "-c", 'mariadb -Ne "$0" | tee /dev/stderr | mariadb -v', waiting), PATIENCE_S)
    standby.run("pkill", "-CONT", "mariadbd")
    expect_problem(lab, "a KILL has made commits succeed")
    primary.run("rm", "/var/lib/sitegate-replica/var/lib/mysql/unguarded")


def own_statement_is_reported(lab: MariadbLab, _: Host, standby: Host) -> None:
    """It causes no copy. `reinit` then works although the server does not start."""
    with without_copy(lab):
        sql(standby, "FLUSH PRIVILEGES")
        expect_problem(lab, "FLUSH without LOCAL")
    standby.run("sh", "-ec", "rm /var/lib/mysql/ibdata1; systemctl stop mariadb")
    expect_problem(lab, "does not start")
    reinit(lab, standby)


def applier_error_is_reported(lab: MariadbLab, primary: Host, standby: Host) -> None:
    with without_copy(lab):
        sql(standby, "SET sql_log_bin = 0; INSERT INTO lab.rows_ VALUES (-1)")
        sql(primary, "INSERT INTO lab.rows_ VALUES (-1)")
        expect_problem(lab, "repair the standby and START SLAVE")
        sql(standby, "SET sql_log_bin = 0; DELETE FROM lab.rows_ WHERE id = -1; START SLAVE")
        lab.heal()


def foreign_id_costs_the_mark(lab: MariadbLab, primary: Host, standby: Host) -> None:
    own = sql(primary, "SELECT @@server_id")
    sql(primary, "SET GLOBAL server_id = 77")
    expect_problem(lab, "server_id has been changed")
    expect(lab.tiebreak.run("sitegate", "move", "db", "--to", standby.name, check=False).returncode == 1, "a move is refused")
    # A standby remembers the id that it has read when it connected.
    sql(standby, "STOP SLAVE; START SLAVE")
    until("it has read 77", lambda: "Master_Server_Id: 77" in standby.out("mariadb", "-e", r"SHOW SLAVE STATUS\G"), PATIENCE_S)
    sql(primary, f"SET GLOBAL server_id = {own}")


def failover_needs_no_key(lab: MariadbLab, primary: Host, standby: Host) -> None:
    lab.on_each(lab.sites, lambda host: host.run("mv", KEY, f"{KEY}.away"))
    with without_copy(lab):
        FAULTS["primary is isolated"](lab, primary, standby)
        until(f"{standby.name} takes over", lambda: lab.rows[-1].site == standby.name, PATIENCE_S)
        lab.heal()
    lab.on_each(lab.sites, lambda host: host.run("mv", f"{KEY}.away", KEY))


def move_needs_no_root_and_ends_a_job(lab: MariadbLab, primary: Host, standby: Host) -> None:
    primary.run("systemd-run", "mariadb", "-e", "INSERT INTO lab.rows_ SELECT -sleep(600)")
    until("the job runs", lambda: "User sleep" in sql(primary, "SHOW PROCESSLIST"), PATIENCE_S)
    sql(primary, "ALTER USER root@localhost IDENTIFIED BY 'lab'")
    move(lab, standby)
    standby.run("mariadb", "--password=lab", "-e", "ALTER USER root@localhost IDENTIFIED VIA unix_socket")
    until("root gets in at both sites", lambda: primary.run("mariadb", "-e", "DO 0", check=False).returncode == 0, PATIENCE_S)


def events_follow_the_primary(lab: MariadbLab, primary: Host, standby: Host) -> None:
    for host in lab.sites:
        lab.write(host.name, "/etc/mysql/mariadb.conf.d/70-events.cnf", "[mariadbd]\nevent_scheduler = ON\n")
    event = "CREATE EVENT lab.{0} ON SCHEDULE EVERY 1 SECOND {0} DO INSERT INTO lab.ticks VALUES ('{0}', @@hostname);"
    sql(primary, "CREATE TABLE lab.ticks (name TEXT, site TEXT);" + event.format("enable") + event.format("disable"))
    for old, new in ((primary, standby), (standby, primary)):
        move(lab, new)
        sql(new, "DELETE FROM lab.ticks")
        until("the event runs", lambda at=new: int(sql(at, "SELECT count(*) FROM lab.ticks")) >= 3, PATIENCE_S)
        ticks = sql(old, "SELECT DISTINCT * FROM lab.ticks WHERE name = 'disable' OR site != @@hostname").split()
        expect(ticks == ["enable", sql(new, "SELECT @@hostname")], f"only the enabled event runs: {ticks}")
        expect(sql(old, "SELECT @@event_scheduler") == "OFF", "the standby runs no events")
    sql(primary, "DROP EVENT lab.enable; DROP EVENT lab.disable")


def dump_changes_nothing(lab: MariadbLab, primary: Host, standby: Host) -> None:
    """A pair without a key is told so, and dumps only a schema that survives it."""
    standby.run("mv", KEY, f"{KEY}.away")
    expect_problem(lab, "an exact copy needs")
    sql(primary, "CREATE TABLE lab.places (longitude FLOAT)")
    with without_copy(lab):
        lab.do("$", f"sitegate replica reinit db --site {standby.name}", 1, "a dump could change lab.places (float)")
        lab.heal()
    sql(primary, "DROP TABLE lab.places")
    reinit(lab, standby)
    standby.run("mv", f"{KEY}.away", KEY)
    move(lab, standby)


def stopped_standby_is_not_awaited(lab: MariadbLab, primary: Host, standby: Host) -> None:
    def set_timeout(seconds: int) -> None:
        agent = primary.main_pid("sitegate-replica")
        primary.edit(FENCED, 'standby-timeout = "[^"]*"', f'standby-timeout = "{seconds}s"')
        primary.run("sitegate", "reload")
        until("the agent has restarted", lambda: primary.main_pid("sitegate-replica") != agent, PATIENCE_S)
        lab.heal()

    set_timeout(60)
    standby.run("sh", "-ec", "systemctl stop sitegate-replica; systemctl stop mariadb")
    since = time.monotonic()
    until("the primary goes on long before the timeout", lambda: lab.rows[-1].sent > since, 30)
    standby.run("systemctl", "start", "sitegate-replica")
    set_timeout(3)


RULES: list[Callable[[MariadbLab, Host, Host], None]] = [
    filter_costs_the_mark, killed_commit_is_a_problem, own_statement_is_reported, move_needs_no_root_and_ends_a_job,
    applier_error_is_reported, foreign_id_costs_the_mark, failover_needs_no_key, events_follow_the_primary, dump_changes_nothing,
    stopped_standby_is_not_awaited,
]  # fmt: skip


def under_writes(rule: Callable[[MariadbLab, Host, Host], None], lab: MariadbLab) -> dict[str, Any]:
    lab.start_clients()
    rule(lab, *lab.heal())
    expect(not lab.lost(lab.heal()[0]), "no row is lost")
    return {}


SCENARIOS: dict[str, Callable[[MariadbLab], dict[str, Any]]] = {
    **{"mariadb-" + rule.__name__.replace("_", "-"): partial(under_writes, rule) for rule in RULES},
    "mariadb-exact": exact,
}
inside = partial(play, SCENARIOS)
