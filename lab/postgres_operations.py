"""What an administrator does with a PostgreSQL pair."""

import time

from lifecycle_lab import PATIENCE_S, Host
from machine import until
from postgres_lab import PostgresLab, expect
from postgres_scenarios import Figures, Scenario, paused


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


SCENARIOS: list[Scenario] = [strict, readable_standby]
