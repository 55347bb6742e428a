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


SCENARIOS: list[Scenario] = [strict]
