"""What can happen to a PostgreSQL pair. Each scenario gets a pair in sync, is judged afterwards, and may return measurements."""

import json
import time
from collections.abc import Callable
from typing import Any

from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.suites.workloads.postgres.lab import MEMBER_PORT, POSTGRES_PORT, PostgresLab

Figures = dict[str, Any] | None
Scenario = Callable[[PostgresLab, Host, Host], Figures]
ASYNC = 'mode = "async", max-lag = "4MB"'
REWOUND, CLONED = "rewinding to the history", "taking a base backup"


def paused(lab: PostgresLab, fault: Callable[[], object], then_at: Host) -> dict[str, Any]:
    """The client's pause from `fault` until `then_at` accepts writes."""
    since = time.monotonic()
    fault()
    lab.expect_writes(then_at)
    return {"pause_s": lab.writing.pause(since)}


def leave_behind(lab: PostgresLab, primary: Host, standby: Host) -> None:
    """Cuts replication, and waits for commits that only the primary has."""
    lab.cut(primary, [standby], POSTGRES_PORT)
    lab.expect_mark(standby, "no")
    lab.expect_writes(primary)


def diverge(lab: PostgresLab, primary: Host, standby: Host) -> None:
    """The primary is lost with WAL that nobody has acknowledged, and the standby takes over."""
    primary.run("systemctl", "stop", "sitegate-postgres")
    lab.cut(primary, [standby], POSTGRES_PORT)
    lab.sql(primary, "SET synchronous_commit = local", "INSERT INTO commits VALUES (-1)")
    primary.end()
    lab.expect_writes(standby)
    lab.reconnect()


def delete_kept(lab: PostgresLab, host: Host) -> None:
    kept = lab.kept(host)
    expect(len(kept) == 1, f"{host.name} has kept one directory: {kept}")
    lab.expect_problem("data-kept", kept[0])
    host.run("rm", "-r", *kept)


# Moves.


def move(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The standby is promoted in place, and is then in the ticket's containment."""
    postmaster = standby.out("head", "-1", f"{lab.data}/postmaster.pid")
    figures = paused(lab, lambda: lab.move_to(standby), standby)
    expect("sitegate-fenced.service" in standby.out("cat", f"/proc/{postmaster}/cgroup"), "the same postmaster is contained")
    since = time.monotonic()
    lab.expect_mark(primary, "yes")
    return {**figures, "back_in_sync_s": round(time.monotonic() - since, 2)}


def move_back(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Each move follows the last one at once, before the former primary streams again."""
    for host in (standby, primary) * 3:
        lab.move_to(host)
    lab.expect_writes(primary)
    return None


def move_async(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    with lab.configured(ASYNC):
        until("commits do not wait", lambda: lab.sql(primary, "SHOW synchronous_standby_names") == "", PATIENCE_S)
        lab.write_wal(primary, 3)
        figures = paused(lab, lambda: lab.move_to(standby), standby)
    expect(not lab.kept(primary), "a move leaves nothing to keep")
    return figures


def move_to_lagging(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """An asynchronous standby lacks the last WAL: its start refuses, the command fails, and the ticket comes back."""
    with lab.configured('mode = "async"'):
        lab.heal()
        lab.signal(standby, "STOP", "walreceiver")
        since = time.monotonic()
        expect("is not in sync" in lab.move_to(standby, 7), "the move names the cause")
        lab.expect_writes(primary)
        return {"pause_s": lab.writing.pause(since)}


def move_to_dead(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Refused before the primary stops, whether the standby hangs or is down."""
    token = lab.tiebreak.ticket("db")["token"]

    def expect_refusal() -> None:
        until("a dry run is refused", lambda: not lab.may_move_to(standby), PATIENCE_S)
        lab.move_to(standby, 1)

    lab.signal(standby, "STOP")
    expect_refusal()
    lab.signal(standby, "CONT")
    lab.stop_server(standby)
    expect_refusal()
    expect(lab.tiebreak.ticket("db")["token"] == token and lab.mark(primary) == "yes", "the primary was not disturbed")
    return None


def start_on_hung(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Without `before-acquire`, a standby that hangs gets the ticket. It must not disqualify the site that works."""
    standby.run("cp", "-p", "/etc/sitegate/member.toml", "/etc/sitegate/member.toml.whole")
    standby.edit("/etc/sitegate/member.toml", "^before-acquire.*", "")
    standby.run("sitegate", "reload")
    try:
        # A check that has failed still counts for two seconds.
        until("the standby is ready", lambda: lab.may_move_to(standby), PATIENCE_S)
        lab.signal(standby, "STOP", "bin/postgres")
        said = lab.move_to(standby, 7)
        expect("does not answer" in said, f"the move names the cause: {said}")
        lab.expect_writes(primary)
    finally:
        standby.run("sh", "-c", "mv /etc/sitegate/member.toml.whole /etc/sitegate/member.toml && sitegate reload")
    return None


def shutdown(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    takeovers = lab.tiebreak.ticket("db")["takeovers"]
    figures = paused(lab, primary.shut_down, standby)
    # Less than the 90 s for which systemd waits for a server that is left.
    primary.expect_off(60)
    expect("no standby runs" in primary.saved_journal(), "the standby was shut down")
    expect(lab.tiebreak.ticket("db")["takeovers"] <= takeovers, "the ticket was handed over")
    return figures


def lower_limit(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """A standby cannot start with fewer connections than its primary has. The start restarts it, in the containment."""
    limit = int(lab.sql(primary, "SHOW max_connections")) - 1
    for host in lab.sites:
        host.run("sh", "-c", f"echo max_connections = {limit} >{lab.etc}/conf.d/limit.conf")
    lab.stop_server(standby)
    lab.heal()
    figures = paused(lab, lambda: lab.move_to(standby), standby)
    expect(lab.sql(standby, "SHOW max_connections") == str(limit), "the primary has the lower limit")
    expect(
        "sitegate-fenced.service" in standby.out("sh", "-c", f"cat /proc/$(head -1 {lab.data}/postmaster.pid)/cgroup"), "it is contained"
    )
    return figures


def raised_limit(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Only the primary gets more connections. The standby's replay pauses, and the agent restarts it with enough of them."""
    limit, conf = int(lab.sql(primary, "SHOW max_connections")), f"{lab.etc}/conf.d/raised.conf"
    primary.run("sh", "-c", f"echo max_connections = {limit + 10} >{conf}")
    lab.move_to(standby)
    lab.heal()
    lab.move_to(primary)
    lab.judge()
    expect(lab.sql(standby, "SHOW max_connections") == str(limit + 10), "the standby has the primary's limit")
    primary.run("rm", conf)
    lab.move_to(standby)
    for host in lab.sites:
        until(f"{host.name} has its own limit", lambda host=host: lab.psql(host, "SHOW max_connections").stdout == f"{limit}\n", PATIENCE_S)
    return None


# The primary fails.


def primary_killed(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    return paused(lab, primary.end, standby)


def primary_cut_off(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Without a quorum, commits wait for the standby, although the client still reaches the primary."""
    figures = paused(lab, lambda: lab.cut(primary, [standby, lab.tiebreak]), standby)
    lab.reconnect()
    lab.expect_mark(primary, "yes")
    expect(not lab.kept(primary), "commits that have ended in errors are not kept")
    return figures


def cancelled_commit(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """A driver's timeout ends the wait for the standby, and the client sees a success."""
    lab.cut(primary, [standby, lab.tiebreak])
    psql = [f"{lab.bin}/psql", "-XAt", "--command=INSERT INTO commits VALUES (-2)"]
    said = primary.out("env", "--chdir=/", "runuser", "-u", "postgres", "--", "timeout", "--signal=INT", "1", *psql, check=False)
    expect("INSERT 0 1" in said, f"the commit succeeds: {said}")
    lab.expect_writes(standby)
    lab.reconnect()
    lab.expect_mark(primary, "yes")
    expect(lab.sql(standby, "SELECT count(*) FROM commits WHERE id = -2") == "0", "the new primary lacks the row")
    delete_kept(lab, primary)
    return None


def daemon_frozen(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The fence kills the primary at the deadline, and spares the standby that follows it there."""
    figures = paused(lab, lambda: lab.signal_daemon(primary, "STOP", "sitegated"), standby)
    lab.heal()
    postmaster = lab.pids(primary, "bin/postgres")
    fenced = primary.out("env", "SITEGATE_TOKEN=0", "sitegate-postgres", "fence", lab.data, "--within=30s")
    expect("no primary runs" in fenced and lab.pids(primary, "bin/postgres") == postmaster, "a standby survives the fence")
    return figures


def server_killed(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The ticket is handed over. The failed site is a candidate again as soon as it is in sync."""
    figures = paused(lab, lambda: lab.signal(primary, "KILL", "bin/postgres"), standby)
    lab.heal()
    standby.end()
    lab.expect_writes(primary)
    return figures


def server_frozen(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    return paused(lab, lambda: lab.signal(primary, "STOP"), standby)


def late_fence(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The whole site stands still and resumes before its fence daemon. Its agent misses the standby, and must not go on alone."""
    primary.run("sh", "-c", "systemctl service-watchdogs no; pkill -STOP --full '^/usr/sbin/sitegate-fenced'")
    lab.freeze(primary)
    lab.cut(primary, [standby], POSTGRES_PORT)
    lab.expect_writes(standby)
    lab.freeze(primary, False)
    until("the agent kills the former primary", lambda: not lab.pids(primary, "postgres"), PATIENCE_S)
    expect(lab.mark(standby) == "yes", "the new primary keeps its mark")
    return None


def both_restart(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    lab.on_each([primary, standby], Host.end)
    lab.undo_faults()
    since = time.monotonic()
    lab.expect_writes()
    return {"after_boot_s": round(time.monotonic() - since, 2)}


# The standby fails.


def goes_on_alone(lab: PostgresLab, primary: Host, standby: Host, fault: Callable[[], object]) -> dict[str, Any]:
    def until_recorded() -> None:
        fault()
        lab.expect_mark(standby, "no")

    return paused(lab, until_recorded, primary)


def standby_killed(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    return goes_on_alone(lab, primary, standby, standby.end)


def standby_frozen(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    figures = goes_on_alone(lab, primary, standby, lambda: lab.signal(standby, "STOP"))
    lab.expect_problem("no-failover-target", f"now: {standby.name} ")
    expect("NOT IN SYNC" in primary.out("sitegate", "health", check=False), "health shows the sync state")
    return figures


def standby_then_primary(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The stale standby stays a standby, also if its member has missed the mark and still has `yes`."""
    lab.cut(standby, [primary, lab.tiebreak])
    lab.expect_mark(standby, "no")
    lab.expect_writes(primary)
    primary.end()
    expect(standby.out("sitegate", "attr", "get", "db", "in-sync") == "yes", "the standby's copy of its mark is stale")
    lab.reconnect()
    lab.expect_no_takeover(standby)
    primary.boot()
    since = time.monotonic()
    lab.expect_writes(primary)
    return {"after_boot_s": round(time.monotonic() - since, 2)}


def late_yes(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """A `yes` that was decided before the standby failed arrives after the `no`."""
    token = lab.tiebreak.ticket("db")["token"]
    version = primary.out("sitegate", "attr", "get", "db", "in-sync", "--site", standby.name, "--with-version").split()[0]
    leave_behind(lab, primary, standby)
    late = ["sitegate", "attr", "set", "db", "in-sync", "yes", "--site", standby.name, f"--token={token}", f"--if-version={version}"]
    expect(lab.tiebreak.run(*late, check=False).returncode == 1, "the late write is refused")
    primary.end()
    lab.expect_no_takeover(standby)
    return None


def stalled_checkpointer(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """PostgreSQL calls the standby synchronous while commits do not wait for it."""
    leave_behind(lab, primary, standby)
    lab.signal(primary, "STOP", "checkpointer")
    lab.reconnect()
    until(
        "the standby is called synchronous",
        lambda: "sync" in lab.sql(primary, "SELECT sync_state FROM pg_stat_replication").split(),
        PATIENCE_S,
    )
    lab.signal(standby, "STOP", "walreceiver")
    lab.expect_writes(primary)
    expect(lab.mark(standby) == "no", "the standby is not marked while commits pass it")
    return None


def stale_no(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """A wrong mark on either site is corrected, and the primary keeps its ticket."""
    token = lab.tiebreak.ticket("db")["token"]
    for host in (primary, standby):
        lab.tiebreak.run("sitegate", "attr", "set", "db", "in-sync", "no", "--site", host.name)
        lab.expect_mark(host, "yes")
    expect(lab.tiebreak.ticket("db")["token"] == token, "the primary keeps its ticket")
    return None


def lost_slot(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The primary's disk does not fill, and the standby gets a base backup."""
    expect(lab.sql(standby, "SELECT count(*) FROM pg_replication_slots") == "0", "a standby has no slot")
    clones = lab.logged(standby, CLONED)
    lab.stop_server(standby)
    lab.expect_problem("postgres-degraded", "the agent is stopped")
    limits = ("max_slot_wal_keep_size", "wal_keep_size")
    lab.sql(primary, *(f"ALTER SYSTEM SET {name} = '16MB'" for name in limits), "SELECT pg_reload_conf()")
    for _ in range(5):
        lab.write_wal(primary, 1)
        lab.sql(primary, "SELECT pg_switch_wal()", "CHECKPOINT")
    lab.sql(primary, *(f"ALTER SYSTEM RESET {name}" for name in limits), "SELECT pg_reload_conf()")
    until("the lag is shown", lambda: lab.tiebreak.status()["databases"][0]["lag_bytes"] > 32 << 20, PATIENCE_S)
    lab.heal()
    expect(lab.logged(standby, CLONED) > clones and not lab.kept(standby), "the standby was cloned, and nothing is left over")
    return None


# Divergence.


def rewind(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    rewinds, clones = lab.logged(primary, REWOUND), lab.logged(primary, CLONED)
    diverge(lab, primary, standby)
    primary.boot()
    since = time.monotonic()
    lab.expect_mark(primary, "yes")
    figures = {"back_in_sync_s": round(time.monotonic() - since, 2)}
    expect(lab.logged(primary, REWOUND) > rewinds and lab.logged(primary, CLONED) == clones, "a rewind was enough")
    expect(not lab.kept(primary) and lab.sql(primary, "SELECT count(*) FROM commits WHERE id < 0") == "0", "the row is gone")
    return figures


def interrupted_rewind(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The host fails before pg_rewind has ended."""
    stalling = f'#!/bin/sh\n{lab.bin}/pg_rewind "$@"; touch /tmp/rewound; exec sleep 600\n'
    primary.run(
        "sh",
        "-c",
        'mkdir -p /opt/bin && ln -sf "$0"/* /opt/bin && rm /opt/bin/pg_rewind && printf %s "$1" >/opt/bin/pg_rewind',
        lab.bin,
        stalling,
    )
    primary.run("sh", "-c", "chmod 755 /opt/bin/pg_rewind && cp -p /etc/sitegate/fenced.toml /etc/sitegate/fenced.toml.whole")
    primary.edit("/etc/sitegate/fenced.toml", "standby-timeout =", 'bin-dir = "/opt/bin", standby-timeout =')
    clones = lab.logged(primary, CLONED)
    diverge(lab, primary, standby)
    primary.boot()
    until("the rewind stalls", lambda: primary.run("test", "-e", "/tmp/rewound", check=False).returncode == 0, PATIENCE_S)
    primary.run("mv", "/etc/sitegate/fenced.toml.whole", "/etc/sitegate/fenced.toml")
    primary.end()
    lab.heal()
    expect(lab.logged(primary, CLONED) > clones, "a base backup follows")
    delete_kept(lab, primary)
    return None


def promoted_by_hand(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    lab.psql(standby, "SELECT pg_promote(false)")
    until("the agent keeps a copy", lambda: lab.kept(standby), PATIENCE_S)
    expect(lab.heal()[0] is primary, "the primary is the same")
    delete_kept(lab, standby)
    return None


def started_by_hand(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """`pg_ctl start` on a crashed primary, without the agent. It acknowledges nothing, and the fence daemon finds it."""
    primary.run("systemctl", "disable", "sitegate-postgres")
    primary.end()
    lab.expect_writes(standby)
    primary.boot()
    start = [f"{lab.bin}/pg_ctl", "start", "--no-wait", "-D", lab.etc, "--log=/tmp/by-hand.log"]
    primary.run("env", "--chdir=/", "runuser", "-u", "postgres", "--", *start)
    until(
        "it is fenced",
        lambda: "runs-without-ticket" in primary.out("sitegate", "fence", "history", "db", "--json") and not lab.pids(primary, "postgres"),
        PATIENCE_S,
    )
    primary.run("systemctl", "enable", "sitegate-postgres")
    lab.heal()
    primary.run("rm", "-rf", *lab.kept(primary))
    return None


def other_cluster(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """A directory with another cluster is never touched."""
    lab.stop_server(standby)
    lab.expect_mark(standby, "no")
    # In place, initdb's server would be fenced as a primary without a ticket.
    other = f"{lab.data}.other"
    standby.run("env", "--chdir=/", "runuser", "-u", "postgres", "--", f"{lab.bin}/initdb", "--no-sync", "--locale=C.UTF-8", other)
    standby.run("sh", "-c", 'rm -r "$1" && mv "$0" "$1"', other, lab.data)
    standby.run("systemctl", "start", "sitegate-postgres")
    lab.expect_problem("postgres-degraded", f"holds another cluster than {primary.name}")
    until("its server is stopped", lambda: not lab.pids(standby, "bin/postgres"), PATIENCE_S)
    standby.run("rm", "-r", lab.data)
    return None


def force(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The operator is told what is lost, and the former primary's directory still has it."""
    command = ["sitegate", "postgres", "force", "db", "--to", standby.name]
    expect("needs no force" in standby.run(*command, check=False).stderr, "a standby in sync is not forced")
    leave_behind(lab, primary, standby)
    expect("nothing has to be lost" in standby.run(*command, check=False).stderr, "a running primary is not replaced")
    lab.write_wal(primary, 12)
    until("the lag is shown", lambda: lab.tiebreak.status()["databases"][0]["lag_bytes"] > 10 << 20, PATIENCE_S)
    primary.end()
    lab.reconnect()
    lab.expect_no_takeover(standby)
    asked = standby.run(*command, check=False)
    expect(asked.returncode == 2 and "LOSES" in asked.stderr and "MB of WAL" in asked.stderr, f"the loss is named: {asked.stderr}")
    lab.tiebreak.run("sitegate", "attest-dead", primary.name, "--reason", "off", "--yes-i-have-seen-it-dead", "--no-wait")
    standby.run(*command, "--yes-lose-commits")
    lab.expect_writes(standby)
    lost = lab.forgive(standby)
    expect(lost, "the forced standby lacks commits")
    lab.heal()
    kept, options = lab.kept(primary)[0], "-c port=5499 -c listen_addresses= -c external_pid_file=/tmp/kept.pid"
    pg_ctl = ["env", "--chdir=/", "runuser", "-u", "postgres", "--", f"{lab.bin}/pg_ctl", "-D", kept]
    primary.run("rm", "-f", f"{kept}/standby.signal", f"{kept}/postgresql.auto.conf")
    primary.run(
        *pg_ctl, "start", "--log=/tmp/kept.log", "-o", f"{options} -c config_file={lab.etc}/postgresql.conf -c data_directory={kept}"
    )
    saved = set(json.loads(lab.sql(primary, "SELECT json_agg(id) FROM commits", port=5499)))
    primary.run(*pg_ctl, "stop")
    expect(all(commit.row in saved for commit in lost), "the kept directory has the lost commits")
    delete_kept(lab, primary)
    return {"lost": len(lost)}


def async_failover(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Commits pass a lost standby until the lag limit, and then wait for a quorum. Only with the setting is the directory overwritten."""
    figures = {}
    for keys in (ASYNC, f"{ASYNC}, discard-diverged = true"):
        with lab.configured(keys):
            primary, standby = lab.heal()
            until("commits do not wait", lambda primary=primary: lab.sql(primary, "SHOW synchronous_standby_names") == "", PATIENCE_S)
            lab.cut(primary, [standby, lab.tiebreak])
            lab.expect_writes(standby)
            lost = lab.forgive(standby)
            expect(lost, "an asynchronous failover loses commits")
            lab.heal()
            figures["lost"] = len(lost)
            if "discard" in keys:
                expect(not lab.kept(primary), "nothing is kept")
            else:
                delete_kept(lab, primary)
    return figures


def lag_limit(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Beyond the limit, the standby does not take over. Until the quorum has stored that, commits wait."""
    with lab.configured(ASYNC):
        lab.reconfigure('standby-timeout = "2s"', 'standby-timeout = "2m"')
        lab.heal()
        lab.signal(standby, "STOP", "walreceiver")
        lab.write_wal(primary, 1)
        lab.expect_writes(primary)
        expect(lab.mark(standby) == "yes", "a standby within the limit may take over")
        lab.cut(primary, [standby, lab.tiebreak], MEMBER_PORT)
        lab.write_wal(primary, 4)
        until("commits wait", lambda: lab.sql(primary, "SHOW synchronous_standby_names") == "sitegate", PATIENCE_S)
        lab.reconnect()
        lab.expect_mark(standby, "no")
        lab.expect_writes(primary)
        primary.end()
        lab.expect_no_takeover(standby)
        lab.heal()
        lab.reconfigure('standby-timeout = "2m"', 'standby-timeout = "2s"')
    return None


# The manual's other claims.


def limits(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """What PostgreSQL reports as success although the standby lacks it, and what it does not."""
    primary.run("systemctl", "stop", "sitegate-postgres")
    lab.signal(standby, "STOP", "walreceiver")
    waiting = "FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND usename = 'postgres'"

    def interrupted(row: int, function: str) -> Any:
        ended = []

        def step(host: Host) -> None:
            if host is primary:
                ended.append(lab.psql(primary, "SET statement_timeout = '1s'", f"INSERT INTO commits VALUES ({row})"))
            else:
                overdue = f"SELECT {function}(pid) {waiting} AND now() - query_start > interval '2 s'"
                until("the commit outlasts statement_timeout", lambda: lab.sql(primary, overdue), PATIENCE_S)

        lab.on_each([primary, standby], step)
        return ended[0]

    cancelled = interrupted(-2, "pg_cancel_backend")
    expect(cancelled.returncode == 0 and "WARNING" in cancelled.stderr, "a cancelled commit succeeds with a warning")
    expect(interrupted(-3, "pg_terminate_backend").returncode != 0, "a terminated commit fails")
    lab.sql(primary, "INSERT INTO commits VALUES (-3) ON CONFLICT DO NOTHING")
    lab.sql(primary, "SET synchronous_commit = local", "INSERT INTO commits VALUES (-4)")
    expect(lab.sql(standby, "SELECT count(*) FROM commits WHERE id < 0") == "0", "the standby has none of these rows")
    lab.sql(primary, "SET synchronous_commit = local", "DELETE FROM commits WHERE id < 0")
    return None


def checks(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """`sitegate check` names each mistake, and PostgreSQL's user cannot give commands."""
    warnings = json.loads(primary.out("sitegate", "check", "--json"))["warnings"]
    expect(len(warnings) == 1 and "wal_keep_size" in str(warnings), f"only the lab's small wal_keep_size causes a warning: {warnings}")
    conf, start, password = f"{lab.etc}/conf.d/zz.conf", f"{lab.etc}/start.conf", "/etc/sitegate/postgres.password"
    unit, formation = f"postgresql@{lab.version}-main", "/etc/sitegate/formation.toml"
    mistakes = [
        (f"echo {name} = {value} >{conf}", f"rm {conf}", name)
        for name, value in (("max_slot_wal_keep_size", -1), ("synchronous_commit", "local"), ("hot_standby", "off"), ("no_such_setting", 1))
    ] + [
        (f"echo auto >{start}", f"echo disabled >{start}", "start.conf"),
        (f"systemctl enable {unit}", f"systemctl disable {unit}", "is enabled"),
        (f"chmod 644 {password}", f"chmod 600 {password}", "mode 600"),
        (f"sed -i 's/auto in-sync/always in-sync/' {formation}", f"sed -i 's/always in-sync/auto in-sync/' {formation}", "`always`"),
    ]
    for make, correct, words in mistakes:
        primary.run("sh", "-c", make)
        done = primary.run("sitegate", "check", check=False)
        primary.run("sh", "-c", correct)
        expect(done.returncode == 5 and words in done.stdout, f"after `{make}`, check fails with {words!r}: {done.stdout}")
    expect("would kill" in primary.out("sitegate", "fence", "test", "db"), "the plan can be tested")
    as_postgres = ["runuser", "-u", "postgres", "--", "/usr/sbin/sitegate", "attr", "set", "db", "in-sync", "yes"]
    expect(standby.run(*as_postgres, check=False).returncode != 0, "postgres has no access to the member")
    return None


def new_password(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The agents take it up, and the primary keeps running."""
    postmaster, password = lab.pids(primary, "bin/postgres"), f"it's: \\{time.monotonic()}"
    standby.run("sh", "-c", 'printf "%s\\r\\n" "$0" >/etc/sitegate/postgres.password', password)
    lab.stop_server(standby)
    standby.run("systemctl", "start", "sitegate-postgres")
    lab.expect_problem("postgres-degraded", "password authentication failed")
    primary.run("sh", "-c", 'printf %s "$0" >/etc/sitegate/postgres.password', password)
    lab.heal()
    expect(lab.pids(primary, "bin/postgres") == postmaster, "the primary kept running")
    expect(all(password not in host.out("journalctl", "--output=cat") for host in lab.sites), "no log has the password")
    return None


SCENARIOS: list[Scenario] = [
    move, move_back, move_async, move_to_lagging, move_to_dead, start_on_hung, shutdown, lower_limit, raised_limit,
    primary_killed, primary_cut_off, cancelled_commit, daemon_frozen, server_killed, server_frozen, late_fence, both_restart,
    standby_killed, standby_frozen, standby_then_primary, late_yes, stalled_checkpointer, stale_no, lost_slot,
    rewind, interrupted_rewind, promoted_by_hand, started_by_hand, other_cluster, force, async_failover, lag_limit,
    limits, checks, new_password,
]  # fmt: skip
