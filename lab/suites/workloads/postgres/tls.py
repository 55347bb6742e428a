"""How the two servers verify each other."""

import shutil

from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.suites.workloads.postgres.lab import PostgresLab
from lab.suites.workloads.postgres.scenarios import Figures, Scenario

ENCRYPTED = "SELECT bool_and(ssl) FROM pg_stat_replication JOIN pg_stat_ssl USING (pid)"
DISCONNECT = "SELECT pg_terminate_backend(pid) FROM pg_stat_replication"


def reconfigure(lab: PostgresLab, host: Host, file: str, pattern: str, new: str, count: int = 1) -> None:
    host.edit(f"{lab.etc}/{file}", pattern, new, count)
    lab.sql(host, "SELECT pg_reload_conf()")


def expect_verified(lab: PostgresLab, primary: Host, standby: Host) -> None:
    def is_verified() -> bool:
        # A former primary may not be up yet.
        receiver = lab.psql(standby, "SELECT conninfo FROM pg_stat_wal_receiver").stdout
        return "channel_binding=require" in receiver and lab.sql(primary, ENCRYPTED) == "t"

    until("the standby streams with a bound login", is_verified, PATIENCE_S)
    lab.expect_mark(standby, "yes")


def impostor(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The server at the primary's address does not prove that it knows the password."""
    reconfigure(lab, primary, "pg_hba.conf", "(?<=example.net )scram-sha-256", "trust", 2)
    lab.sql(primary, DISCONNECT)
    lab.expect_problem("postgres-degraded", "channel binding")
    expect(lab.sql(primary, "SELECT count(*) FROM pg_stat_replication") == "0", "the standby does not stream")
    reconfigure(lab, primary, "pg_hba.conf", "(?<=example.net )trust", "scram-sha-256", 2)
    expect_verified(lab, primary, standby)
    return None


def without_tls(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """The agents bring a certificate, which survives a move, and makes way for the user's own."""
    for host in lab.sites:
        reconfigure(lab, host, "postgresql.conf", "^ssl = on", "ssl = off")
    lab.sql(primary, DISCONNECT)
    for host in lab.sites:
        until("the server has a certificate", lambda at=host: lab.sql(at, "SHOW ssl_cert_file") == "sitegate.pem", PATIENCE_S)
    expect_verified(lab, primary, standby)
    lab.move_to(standby)
    expect_verified(lab, standby, primary)
    for host in lab.sites:
        reconfigure(lab, host, "postgresql.conf", "^ssl = off", "ssl = on")
        until("the user's certificate counts", lambda at=host: "snakeoil" in lab.sql(at, "SHOW ssl_cert_file"), PATIENCE_S)
    return None


def upgrade(lab: PostgresLab, primary: Host, standby: Host, order: list[Host] | None = None) -> Figures:
    """From `--package` to `--upgrade-to`, one member at a time. Neither server restarts, and the standby can always connect."""
    shutil.copytree(lab.options.upgrade_to.parent, lab.shared / "new")
    postmasters = [host.out("head", "-1", f"{lab.data}/postmaster.pid") for host in lab.sites]
    for host in (lab.tiebreak, *(order or [standby, primary])):
        host.sh(f"dpkg --install /srv/lab/new/{'sitegate-arbitrator' if host is lab.tiebreak else 'sitegate'}_*.deb")
        lab.sql(primary, DISCONNECT)
        until("the standby streams again", lambda: lab.sql(primary, ENCRYPTED) != "", PATIENCE_S)
        lab.expect_mark(standby, "yes")
    expect_verified(lab, primary, standby)
    until("health is OK", lambda: lab.tiebreak.run("sitegate", "health", check=False).returncode == 0, PATIENCE_S)
    expect(postmasters == [host.out("head", "-1", f"{lab.data}/postmaster.pid") for host in lab.sites], "no server has restarted")
    lab.move_to(standby)
    expect_verified(lab, standby, primary)
    return None


def turn_tls_off(lab: PostgresLab) -> None:
    for host in lab.sites:
        host.edit(f"{lab.etc}/pg_hba.conf", "^hostssl", "host", 2)
        reconfigure(lab, host, "postgresql.conf", "^ssl = on", "ssl = off")


def upgrade_without_tls(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    turn_tls_off(lab)
    return upgrade(lab, primary, standby)


def upgrade_primary_first(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    turn_tls_off(lab)
    return upgrade(lab, primary, standby, [primary, standby])


SCENARIOS: list[Scenario] = [impostor, without_tls]
# Each needs a run of its own.
UPGRADES: list[Scenario] = [upgrade, upgrade_without_tls, upgrade_primary_first]
