"""The part of `--suite workloads` with Debian's MariaDB: docs/mariadb.md word for word, and random faults under clients that write."""

import itertools
import random
import subprocess
import threading
import time
from argparse import Namespace
from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from lab import ROOT
from lab.rig import systemd
from lab.rig.bare_hosts import DESK, INSTALL, SITES, InstallLab
from lab.rig.hosts import PATIENCE_S, Host, Say, expect
from lab.rig.machine import until
from lab.rig.network import Network, address
from lab.rig.page import Page
from lab.rig.ready import has_lost

MANUAL = Page(ROOT / "docs/mariadb.md")
FENCED = "/etc/sitegate/fenced.toml"
SCHEMA = (
    "CREATE DATABASE lab; CREATE TABLE lab.rows_ (id BIGINT PRIMARY KEY); "
    "CREATE USER client IDENTIFIED BY 'client'; GRANT INSERT ON lab.* TO client"
)
KEPT = "/var/lib/mysql/.sitegate/diverged-*"
READ_KEPT = f"""mariadbd --no-defaults --user=mysql --datadir=$(ls -d {KEPT} | tail -n 1) --socket=/tmp/kept --skip-networking 2>/dev/null &
until mariadb --socket=/tmp/kept -Ne 'SELECT id FROM lab.rows_; SHUTDOWN'; do kill -0 $! && sleep 1 || exit; done; wait; rm -r {KEPT}"""
CONNECTIONS_MAX = 10
# More clients than the server admits, each of which takes a free connection at once.
CROWD = f"""for _ in $(seq {CONNECTIONS_MAX + 1}); do
    while :; do mariadb --no-defaults --host=127.0.0.1 --user=client --password=client -e 'DO SLEEP(600)'; sleep 0.1; done 2>/dev/null &
done; wait"""
COUNT_CROWD = "mariadb -Ne \"SELECT count(*) FROM information_schema.processlist WHERE state = 'User sleep'\" || true"
# A pass may hold the connection for a moment. The 65 s cover the replacement of the agent's shell.
LOG_IN_OFTEN = """log_in() { for _ in $(seq 10); do mariadb -e 'DO 0' 2>/dev/null && return; sleep 0.1; done; echo refused; }
for _ in $(seq 65); do log_in; sleep 1; done"""
COUNT_ABORTED = "journalctl --unit=mariadb | grep -c \"Aborted connection.*user: 'sitegate\" || true"
RAISE_LIMIT = "mariadb -e 'SET GLOBAL max_connections = DEFAULT'"
EXPIRE_S, ACQUIRE_AFTER_S = 4, 5
# A fault lasts for a moment, past the standby's timeout, or past a failover.
LENGTHS_S = (1, 5, EXPIRE_S + ACQUIRE_AFTER_S + 4)


class Row(NamedTuple):
    number: int
    site: str
    sent: float
    acknowledged: float


def install_server(host: Host) -> None:
    fresh = "rm -rf /var/lib/mysql/* /var/lib/mariadb/*; mariadb-install-db --user=mysql --skip-test-db; systemctl enable --now mariadb"
    host.run("sh", "-ec", f"install -d -o mysql /run/mysqld; {fresh}")


def prepare_replication(lab: InstallLab) -> None:
    (lab.shared / "desk/60-sitegate.cnf").write_text(MANUAL.block("ini", "read_only"))
    lab.follow(MANUAL, "mariadb.password")


class MariadbLab(InstallLab):
    def __init__(self, options: Namespace, ground: Path, say: Say) -> None:
        super().__init__(options, ground, say, [])
        self.sites = [self.hosts[site] for site in SITES]
        self.rows: list[Row] = []
        self.numbers = itertools.count(1)
        self.is_over = threading.Event()
        self.is_paused = False

    def set_up(self) -> None:
        self.boot()
        self.install_servers()
        self.prepare_replication()
        self.follow(MANUAL, "sitegate create")

    def install_servers(self) -> None:
        self.on_each(self.sites, install_server)
        self.on_each([*self.sites, self.tiebreak], lambda host: host.run("rm", "-f", "/var/lib/man-db/auto-update"))
        self.follow(INSTALL, "dpkg --install")

    def prepare_replication(self) -> None:
        prepare_replication(self)

    def write_at(self, host: Host) -> None:
        """Each site has a client of its own, which no partition cuts off."""
        client = ["mariadb", "--no-defaults", "--connect-timeout=1", f"--host={address(host.place)}", "--user=client", "--password=client"]
        while not self.is_over.wait(0.05):
            if self.is_paused:
                continue
            number, sent = next(self.numbers), time.monotonic()
            line = [*self.network.enter(self.desk.place), "timeout", "20", *client, f"--execute=INSERT INTO lab.rows_ VALUES ({number})"]
            if subprocess.run(line, capture_output=True, check=False).returncode == 0:
                self.rows.append(Row(number, host.name, sent, time.monotonic()))
            else:
                time.sleep(0.2)

    def shorten(self) -> None:
        for host in self.sites:
            host.edit(FENCED, 'recipe = "mariadb"', r'\g<0>, standby-timeout = "3s"')
            host.edit(FENCED, '"reboot", within = "1s"', '"reboot", within = "300ms"')
            host.edit(FENCED, "^failover-after = .*", 'failover-after = "2s"')
            host.run("sitegate", "reload")
        self.do("$", "sitegate config show >short.toml")
        self.desk.edit(short := f"{DESK}/short.toml", "^expire = .*", f'expire = "{EXPIRE_S}s"\ntakeover-limit = 1000')
        self.desk.edit(short, "^acquire-after = .*", f'acquire-after = "{ACQUIRE_AFTER_S}s"')
        self.desk.edit(short, "^heartbeat = .*", 'heartbeat = "400ms"\nrtt-max = "100ms"')
        self.do("$", "sitegate config apply short.toml")

    def cut(self, one: Host, *others: Host) -> None:
        rules = [rule for other in others for rule in Network.one_way(one.place, other.place) + Network.one_way(other.place, one.place)]
        self.network.drop("cut", rules)

    def heal(self) -> tuple[Host, Host]:
        """Ends all faults, and waits until the pair is in sync. Returns the primary and the standby."""
        self.network.heal("cut")
        since = time.monotonic()

        def is_whole() -> bool:
            for host in (host for host in self.sites if not host.is_running()):
                host.end()
                host.boot()
            status, last = self.tiebreak.status(), self.rows[-1:]
            found = {it["site"]: (it["role"], it["in_sync"]) for pair in status.get("databases", []) for it in pair["servers"]}
            return any(
                it.sent > since and found == {site: ("primary" if site == it.site else "standby", "yes") for site in SITES} for it in last
            )

        try:
            until("the pair heals", is_whole, PATIENCE_S)
        except TimeoutError as error:
            raise RuntimeError(f"{error}: {self.tiebreak.out('sitegate', 'status', check=False)}") from error
        primary = self.hosts[self.rows[-1].site]
        return primary, next(host for host in self.sites if host is not primary)

    def lost(self, primary: Host) -> list[Row]:
        rows = list(self.rows)
        stored = set(map(int, primary.out("mariadb", "-Ne", "SELECT id FROM lab.rows_").split()))
        return [row for row in rows if row.number not in stored]

    def start_clients(self) -> None:
        if not self.rows:
            self.sites[0].run("mariadb", "-e", SCHEMA)
            self.shorten()
            for host in self.sites:
                threading.Thread(target=self.write_at, args=[host], daemon=True).start()


def kill(host: Host, unit: str) -> None:
    host.run("systemctl", "kill", "--signal=KILL", unit, check=False)


def lose_both(lab: MariadbLab, primary: Host, standby: Host) -> None:
    """A backup's lock keeps the standby from applying what it confirms. Both sites lose power, and the standby returns first."""
    standby.run("systemd-run", "mariadb", "-e", "LOCK TABLES lab.rows_ READ; SELECT SLEEP(60)")
    time.sleep(2)
    primary.end()
    standby.end()
    standby.boot()


def lose_lone_primary(lab: MariadbLab, primary: Host, standby: Host) -> None:
    lab.cut(primary, standby)
    time.sleep(LENGTHS_S[1] + 2)
    primary.end()
    lab.network.heal("cut")


FAULTS: dict[str, Callable[[MariadbLab, Host, Host], object]] = {
    "move": lambda lab, _, standby: lab.tiebreak.run("sitegate", "move", "db", "--to", standby.name, check=False),
    "primary loses power": lambda _, primary, __: primary.end(),
    "standby loses power": lambda _, __, standby: standby.end(),
    "primary is isolated": lambda lab, primary, standby: lab.cut(primary, standby, lab.tiebreak),
    "link is cut": lambda lab, primary, standby: lab.cut(primary, standby),
    "primary crashes": lambda _, primary, __: kill(primary, "mariadb"),
    "standby restarts": lambda _, __, standby: standby.run("systemctl", "restart", "mariadb"),
    "agent is killed": lambda _, primary, __: kill(primary, "sitegate-replica"),
    "both lose power": lose_both,
    "lone primary loses power": lose_lone_primary,
}


def manual(lab: MariadbLab) -> dict[str, Any]:
    expect("written at paris" in lab.follow(MANUAL, "app.notes"), "lyon has the row from paris")
    until("the forecast states the loss", lambda: "and loses nothing" in lab.tiebreak.out("sitegate", "explain", "db"), PATIENCE_S)
    return {}


def repair(lab: MariadbLab) -> dict[str, Any]:
    """`reinit`, and `force` after the loss of a lone primary, which keeps the lost rows when it returns."""
    lab.start_clients()
    primary, standby = lab.heal()
    lab.do("$", f"sitegate replica reinit db --site {standby.name}")
    lab.heal()
    lose_lone_primary(lab, primary, standby)
    until("the primary is missed", lambda: all(has_lost(host.status(), [primary.name]) for host in (standby, lab.tiebreak)), PATIENCE_S)
    lab.tiebreak.run("sitegate", "attest-dead", primary.name, "--reason", "off", "--yes-i-have-seen-it-dead", "--no-wait")
    lab.do("$", f"sitegate replica force db --to {standby.name} --yes-lose-commits")
    expect(lab.heal()[0] is standby, "the forced standby stays primary")
    lost, kept = lab.lost(standby), primary.out("sh", "-c", READ_KEPT).split()
    expect(lost and all(str(row.number) in kept for row in lost), "the former primary has kept the rows that the force has lost")
    for row in lost:
        lab.rows.remove(row)
    return {"forced_away": len(lost)}


def connections(lab: MariadbLab) -> dict[str, Any]:
    """The agent keeps its clients, but they hide no refusal, and leave a full server's reserved connection to its administrator."""
    lab.start_clients()
    primary, standby = lab.heal()
    lab.is_paused = True
    for host in (primary, standby):
        host.run("mariadb", "-e", f"SET GLOBAL max_connections = {CONNECTIONS_MAX}")
        host.run("systemd-run", "--unit=crowd", "--collect", "bash", "-c", CROWD)
        until(f"{host.name} is full", lambda host=host: int(host.sh(COUNT_CROWD) or 0) >= CONNECTIONS_MAX - 3, PATIENCE_S)
        expect(not host.sh(LOG_IN_OFTEN), f"root can always log in at {host.name}")
        host.run("systemctl", "stop", "crowd")
        until("the limit is raised", lambda host=host: host.sh(f"{RAISE_LIMIT} && echo yes || true").strip(), PATIENCE_S)
        lab.is_paused = False
        lab.heal()
        lab.is_paused = True
    # Only a new connection shows a locked account, an expired certificate or a closed port.
    connects = "mariadb -Ne \"SELECT total_connections FROM information_schema.user_statistics WHERE user = 'sitegate'\""
    standby.run("mariadb", "-e", "SET GLOBAL userstat = ON")
    aborted = standby.sh(COUNT_ABORTED)
    until("the primary's agent connects for each pass", lambda: int(standby.sh(connects) or 0) >= 8, 14)
    until("both agents have replaced their shells", lambda: int(standby.sh(connects)) >= 65, 2 * PATIENCE_S)
    expect(standby.sh(COUNT_ABORTED) == aborted, "the agents' clients log out, so that the server logs no warning")
    lab.is_paused = False
    return {}


def crash(lab: MariadbLab) -> dict[str, Any]:
    """The standby takes over from a killed server, although no routine check is due."""
    lab.start_clients()
    primary, standby = lab.heal()
    primary.edit(FENCED, r"\A", 'monitor-every = "1h"\n')
    primary.run("sitegate", "reload")
    lab.heal()
    kill(primary, "mariadb")
    until("the standby takes writes", lambda: lab.rows[-1].site == standby.name, PATIENCE_S)
    expect(not lab.lost(standby), "no row is lost")
    primary.edit(FENCED, "^monitor-every = .*\n", "")
    primary.run("sitegate", "reload")
    return {}


def faults(lab: MariadbLab) -> dict[str, Any]:
    lab.start_clients()
    dice, counts = random.Random(lab.options.seed), Counter[str]()
    primary, standby = lab.heal()
    for _ in range(lab.options.faults):
        kind, length_s, began = dice.choice(sorted(FAULTS)), dice.choice(LENGTHS_S), time.monotonic()
        FAULTS[kind](lab, primary, standby)
        time.sleep(length_s)
        primary, standby = lab.heal()
        lost = lab.lost(primary)
        expect(not lost, f'no row is lost after "{kind}": {len(lost)} are, first {lost[:1]}')
        sites = [row.site for row in sorted(lab.rows, key=lambda row: row.acknowledged) if row.acknowledged > began]
        expect(len(list(itertools.groupby(sites))) <= 2, f'one site at a time accepts writes during "{kind}"')
        counts[kind] += 1
        lab.say(f"  {kind} for {length_s} s: {primary.name} is primary after {time.monotonic() - began:.0f} s")
    return {"rows": len(lab.rows), "faults": dict(counts)}


SCENARIOS = {
    "mariadb-manual": manual,
    "mariadb-repair": repair,
    "mariadb-connections": connections,
    "mariadb-crash": crash,
    "mariadb-faults": faults,
}


def play(scenarios: Mapping[str, Callable[[MariadbLab], object]], options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    lab, why = MariadbLab(options, ground, say), []
    try:
        lab.set_up()
        for name in (name for name in scenarios if name in options.scenarios.split(",")):
            say(f"{name}: {scenarios[name](lab)}")
    except (RuntimeError, TimeoutError, subprocess.SubprocessError, systemd.Failed) as error:
        why = [str(error)]
    lab.is_over.set()
    lab.save_logs()
    return {"ok": not why, "why": why}


inside = partial(play, SCENARIOS)
