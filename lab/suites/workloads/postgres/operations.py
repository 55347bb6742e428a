"""What an administrator does with a PostgreSQL pair."""

import time

from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.suites.workloads.postgres.lab import PostgresLab
from lab.suites.workloads.postgres.scenarios import CLONED, Figures, Scenario, delete_kept, paused
from lab.suites.workloads.postgres.setups import as_postgres


def strict(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """No commit passes a lost standby, which therefore still takes over. One that has lost its data is cloned again."""

    def expect_stall() -> None:
        since = time.monotonic()
        lab.expect_problem("postgres-degraded", "NO COMMIT SUCCEEDS")
        expect(lab.writing.writer(since) is None, "no commit is acknowledged")

    with lab.configured('mode = "strict"'):
        lab.heal()
        standby.end()
        expect_stall()
        primary.end()
        standby.boot()
        # By now the primary has run alone, so the takeover needs an attestation.
        lab.expect_problem("takeover-unconfirmed", "attest-dead")
        lab.tiebreak.run("sitegate", "attest-dead", primary.name, "--reason=off", "--yes-i-have-seen-it-dead")
        until("it is promoted", lambda: lab.psql(standby, "SELECT pg_is_in_recovery()").stdout == "f\n", PATIENCE_S)
        lab.expect_problem("postgres-degraded", f"until {primary.name} streams")
        expect(lab.sql(standby, "SHOW synchronous_standby_names") == "sitegate", "the new primary waits too")
        lab.judge()
        lab.stop_server(primary)
        primary.run("rm", "-r", lab.data)
        lab.judge()
        return paused(lab, lambda: lab.move_to(primary), primary)


def readable_standby(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    def expect_answer(host: Host, answer: str) -> None:
        ask = ["curl", "--silent", "--write-out", "%{http_code}", "http://127.0.0.1:9930/standbys/db"]
        until(f"{host.name} answers {answer!r}", lambda: host.out(*ask, check=False).startswith(answer), PATIENCE_S)

    for host in lab.sites:
        listen = "sed -i -e /^health-listen/d -e '1i health-listen = \"127.0.0.1:9930\"' /etc/sitegate/member.toml"
        host.run("sh", "-c", f"{listen} && systemctl restart sitegated")
        primary, standby = lab.heal()
    expect_answer(standby, "readable\n200")
    expect_answer(primary, "no readable standby\n503")
    lab.move_to(standby)
    expect_answer(primary, "readable\n200")
    expect_answer(standby, "no readable standby\n503")
    lab.cut(primary, [standby, lab.tiebreak])
    expect_answer(primary, "no quorum\n503")
    return None


def command(lab: PostgresLab, *arguments: str, exit_code: int = 0, says: str = "") -> None:
    done = lab.tiebreak.run("sitegate", "postgres", *arguments, check=False)
    said = done.stdout + done.stderr
    expect(done.returncode == exit_code and says in said, f"{arguments} exits with {exit_code} and {says!r}: {done.returncode}, {said}")


def maintenance(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Both servers are stopped and stay so. Only a primary that other hosts can reach is killed."""
    token, start = lab.tiebreak.ticket("db")["token"], f"pg_ctl start -D {lab.etc} --log=/tmp/by-hand.log"
    command(lab, "maintenance", "db", "on")
    try:
        lab.expect_problem("postgres-degraded", "in maintenance")
        command(lab, "restart", "db", exit_code=1, says="is in maintenance")
        lab.move_to(standby, 1)
        standby.run(*as_postgres(lab, f"pg_ctl stop -D {lab.data}"))
        lab.expect_mark(standby, "no")
        lab.expect_writes(primary)
        primary.run(*as_postgres(lab, f"pg_ctl stop -D {lab.data}"))
        standby.run(*as_postgres(lab, f"rm {lab.data}/standby.signal; {start} -o \"-c listen_addresses=''\""))
        lab.expect_problem("service-unknown", "db")
        expect(not lab.pids(primary, "bin/postgres") and lab.pids(standby, "bin/postgres"), "both are as the operator has left them")
        primary.run(*as_postgres(lab, start))
        lab.expect_writes(primary)
        expect(lab.tiebreak.ticket("db")["token"] == token, "the ticket has not moved")
        standby.run(*as_postgres(lab, f"pg_ctl stop -D {lab.data}; {start} --no-wait"))
        until("one with a port is killed", lambda: lab.logged(standby, "without the ticket; killing it"), PATIENCE_S)
    finally:
        command(lab, "maintenance", "db", "off")
    lab.judge()
    delete_kept(lab, standby)
    return None


def reinit(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """Commits do not wait for the standby that goes."""
    command(lab, "reinit", "db", "--site", primary.name, exit_code=1, says="is the primary")
    figures = paused(lab, lambda: command(lab, "reinit", "db", "--site", standby.name), primary)
    lab.heal()
    expect(lab.logged(standby, CLONED) == 1 and not lab.kept(standby), "it is cloned once, and nothing is left over")
    return figures


def restart(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """A setting waits for it. A mistake at either site stops it before anything has."""
    file, postmasters = f"{lab.etc}/conf.d/restart.conf", [lab.pids(host, "bin/postgres") for host in lab.sites]
    for host in lab.sites:
        host.run("sh", "-c", f"echo 'shared_bufers = 40MB' >{file}")
        command(lab, "restart", "db", exit_code=1, says="shared_bufers")
        host.run("sh", "-c", f"echo 'shared_buffers = {40 + lab.run_number}MB' >{file}")
        lab.sql(host, "SELECT pg_reload_conf()")
    expect([lab.pids(host, "bin/postgres") for host in lab.sites] == postmasters, "no server has stopped")

    def pending() -> int:
        return int(lab.tiebreak.out("sitegate", "status", check=False).count("restart pending for shared_buffers"))

    until("both restarts are pending", lambda: pending() == 2, PATIENCE_S)
    figures = paused(lab, lambda: command(lab, "restart", "db"), standby)
    lab.heal()
    expect(all(lab.sql(host, "SHOW shared_buffers") == f"{40 + lab.run_number}MB" for host in lab.sites), "both have the setting")
    until("none is pending", lambda: not pending(), PATIENCE_S)
    return figures


SCENARIOS: list[Scenario] = [strict, readable_standby, maintenance, reinit, restart]
