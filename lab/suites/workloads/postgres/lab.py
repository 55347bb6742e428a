"""A PostgreSQL pair that is set up by docs/postgresql.md, a client that writes to it, and the faults that it can be given."""

import contextlib
import json
import os
import re
import subprocess
import time
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from lab import ROOT
from lab.rig.bare_hosts import INSTALL, SITES, InstallLab
from lab.rig.hosts import PATIENCE_S, Host, Say, expect
from lab.rig.machine import until
from lab.rig.network import PREFIX, Network, address
from lab.rig.page import Page
from lab.rig.systemd import host_root
from lab.rig.text import substituted
from lab.suites.workloads.postgres.commits import SCHEMA, Client, Commit, overlaps

MANUAL = Page(ROOT / "docs/postgresql.md")
# The version in the manual.
VERSION = "15"
FENCED = "/etc/sitegate/fenced.toml"
MEMBER_PORT, POSTGRES_PORT = 9929, 5432
DAEMONS = ("sitegate-fenced", "sitegated", "sitegate-postgres")


class PostgresLab(InstallLab):
    def __init__(self, options: Namespace, ground: Path, say: Say, more: tuple[str, ...] = ()) -> None:
        super().__init__(options, ground, say, list(more))
        self.sites = [self.hosts[site] for site in SITES]
        programs = options.postgres and subprocess.run(
            [options.postgres / "bin/postgres", "-V"], capture_output=True, text=True, check=True
        )
        self.version: str = re.findall(r"\d+", programs.stdout)[0] if programs else max(os.listdir(host_root() / "usr/lib/postgresql"))
        self.data, self.etc, self.bin = (
            f"/var/lib/postgresql/{self.version}/main",
            f"/etc/postgresql/{self.version}/main",
            f"/usr/lib/postgresql/{self.version}/bin",
        )
        self.client: Client | None = None
        self.run_number, self.scenario_began = 0, time.time()
        # The rows that a scenario was allowed to lose.
        self.forgiven: set[int] = set()

    # Set-up.

    def adapted(self, command: str) -> str:
        return re.sub(rf"(?<=/){VERSION}(?=/)|(?<= ){VERSION}(?= main)", self.version, command)

    def prepare(self) -> None:
        """Fresh hosts, and the manual up to the bundles."""
        self.boot()
        self.prepare_servers()
        self.follow(MANUAL, "sitegate create")

    def prepare_servers(self) -> None:
        """The manual up to `create`."""
        self.install_servers()
        self.prepare_replication()

    def install_servers(self) -> None:
        def install_postgresql(host: Host) -> None:
            host.run("sh", "-c", "rm -rf /etc/postgresql/* /var/lib/postgresql/*")
            if self.options.postgres:
                host.run("sh", "-c", 'mkdir -p "${1%/bin}" && ln -s "$0/bin" "$1"', str(self.options.postgres), self.bin)
            host.run("pg_createcluster", self.version, "main", "--locale=C.UTF-8")
            host.run("sh", "-c", "systemctl enable postgresql && systemctl daemon-reload && systemctl start postgresql")

        self.on_each(self.sites, install_postgresql)
        self.on_each([*self.sites, self.tiebreak], lambda host: host.run("rm", "-f", "/var/lib/man-db/auto-update"))
        self.follow(INSTALL, "dpkg --install")

    def prepare_replication(self) -> None:
        (self.shared / "desk/sitegate.conf").write_text(MANUAL.block("ini", "wal_log_hints"))
        (self.shared / "desk/hba.conf").write_text(MANUAL.block("text", "hostssl") + f"host postgres client {PREFIX}.0/24 trust\n")
        for has in ("postgres.password", "/unused"):
            self.follow(MANUAL, has)

    def shorten(self, expire_s: int, acquire_after_s: int) -> None:
        """Replaces the timers that `create` has written, and lets the ticket fail over any number of times."""
        level_ms = acquire_after_s * 1000 - 1100

        def edit(path: Path, replacements: dict[str, str]) -> None:
            text = path.read_text()
            for pattern, new in replacements.items():
                text = substituted(text, pattern, new)
            path.write_text(text)

        timers = {
            "^heartbeat = .*": 'heartbeat = "300ms"\nrtt-max = "100ms"',
            "^expire = .*": f'expire = "{expire_s}s"\ntakeover-limit = 1000',
            "^acquire-after = .*": f'acquire-after = "{acquire_after_s}s"',
        }
        plan = {
            r"^\[resource": 'monitor-every = "1s"\nstatus-every = "5s"\n[resource',
            "^failover-after = .*": 'failover-after = "2s"',
            'within = "2s" }': f'within = "{level_ms}ms", standby-timeout = "2s" }}',
            '"reboot", within = "1s"': '"reboot", within = "300ms"',
        }
        edit(self.shared / "desk/formation.toml", timers)
        for host in self.sites:
            # So that scenarios can recycle WAL quickly.
            host.edit(f"{self.etc}/conf.d/sitegate.conf", "^wal_keep_size = .*", "wal_keep_size = '128MB'")
        for site in SITES:
            edit(self.shared / f"desk/hosts/{site}/fenced.toml", plan)
        self.do("$", "sitegate bundle && for host in paris lyon tiebreak; do scp $host.bundle root@$host:; done")

    def start(self) -> None:
        """The manual up to a standby that is in sync, and then the client."""
        self.follow(MANUAL, "join lyon.bundle")
        self.follow(MANUAL, "grant db")
        self.sql(self.sites[0], SCHEMA)
        self.client = self.new_client("commits", POSTGRES_PORT)

    def new_client(self, log: str, port: int) -> Client:
        addresses = {host.name: address(host.place) for host in self.sites}
        return Client(self.network.enter(self.desk.place), self.options.directory / log, port, addresses)

    # Questions.

    @property
    def writing(self) -> Client:
        assert self.client is not None
        return self.client

    def psql(self, host: Host, *statements: str, port: int = POSTGRES_PORT) -> Any:
        commands = [f"--command={statement}" for statement in statements]
        psql = [f"{self.bin}/psql", "-XAtq", "-vON_ERROR_STOP=1", "--host=/run/postgresql", f"--port={port}"]
        return host.run("env", "--chdir=/", "PGCONNECT_TIMEOUT=10", "runuser", "-u", "postgres", "--", *psql, *commands, check=False)

    def sql(self, host: Host, *statements: str, port: int = POSTGRES_PORT) -> str:
        done = self.psql(host, *statements, port=port)
        expect(done.returncode == 0, f"{statements} succeeds at {host.name}: {done.stderr}")
        return str(done.stdout.strip())

    def mark(self, host: Host) -> str:
        """Its `in-sync`, from a quorum."""
        return str(self.tiebreak.out("sitegate", "attr", "get", "db", "in-sync", "--site", host.name, "--consistent", check=False))

    def expect_mark(self, host: Host, mark: str) -> None:
        until(f"in-sync of {host.name} is {mark}", lambda: self.mark(host) == mark, PATIENCE_S)

    def expect_writes(self, host: Host | None = None) -> Host:
        """Waits for a commit that is sent from now on."""
        since = time.monotonic()
        names = [host.name] if host else SITES
        until(f"{' or '.join(names)} accepts writes", lambda: self.writing.writer(since) in names, PATIENCE_S)
        return self.hosts[self.writing.commits()[-1].site]

    def expect_problem(self, kind: str, words: str) -> None:
        def is_shown() -> bool:
            return any(problem["id"] == kind and words in problem["text"] for problem in self.tiebreak.status().get("problems") or [])

        until(f"there is the problem {kind} with {words!r}", is_shown, PATIENCE_S)

    def expect_no_takeover(self, standby: Host) -> None:
        """Waits until the members have found that nobody takes the ticket, and then for a whole lease more."""

        def is_stranded() -> bool:
            """A holder that may run alone is only unreachable."""
            status = self.tiebreak.status()
            is_alone = (status["tickets"][0]["forecast"] or {}).get("running_alone")
            wanted = "holder-unreachable" if is_alone else "ticket-not-running"
            return any(problem["id"] == wanted and problem["severity"] == "critical" for problem in status["problems"])

        until("the outage is critical", is_stranded, PATIENCE_S)
        ticket, since = self.tiebreak.ticket("db"), time.monotonic()
        time.sleep((ticket["expire_ms"] + ticket["acquire_after_ms"]) / 1000)
        expect(
            self.writing.writer(since) is None and self.sql(standby, "SELECT pg_is_in_recovery()") == "t", f"{standby.name} stays a standby"
        )

    def logged(self, host: Host, words: str) -> int:
        """How often the agent or its server has logged `words` in this scenario. The journal drops older entries as it grows."""
        which = ["--identifier=sitegate-postgres", f"--grep={words}", f"--since=@{self.scenario_began:.0f}"]
        return int(host.out("journalctl", "--quiet", "--output=cat", *which, check=False).count(words))

    def kept(self, host: Host) -> list[str]:
        return list(host.out("find", str(Path(self.data).parent), "-maxdepth", "1", "-name", "main.diverged-*").split())

    def pids(self, host: Host, pattern: str) -> list[str]:
        """The processes of `postgres` on the host whose command line matches."""
        return list(host.out("pgrep", "--euid=postgres", "--full", pattern, check=False).split())

    # Faults.

    def signal(self, host: Host, name: str, pattern: str = "postgres") -> None:
        if pids := self.pids(host, pattern):
            host.run("kill", f"-{name}", *pids, check=False)

    def signal_daemon(self, host: Host, name: str, unit: str) -> None:
        """systemd would kill a daemon that is stopped."""
        host.run("systemctl", "service-watchdogs", "no")
        host.run("systemctl", "kill", "--kill-who=main", f"--signal={name}", unit, check=False)

    def freeze(self, host: Host, is_frozen: bool = True) -> None:
        (host.cgroup / "cgroup.freeze").write_text(str(int(is_frozen)))

    def cut(self, one: Host, others: list[Host], port: int | None = None) -> None:
        """The client still reaches both sites."""
        rules = [rule for other in others for rule in Network.one_way(one.place, other.place) + Network.one_way(other.place, one.place)]
        ports = [f"tcp sport {port} ", f"tcp dport {port} "] if port else [""]
        self.network.drop(f"{one.name} {[other.name for other in others]} {port}", [only + rule for rule in rules for only in ports])

    def reconnect(self) -> None:
        for key in list(self.network.rules):
            self.network.heal(key)

    def stop_server(self, host: Host) -> None:
        """As the manual stops a standby."""
        host.run("systemctl", "stop", "sitegate-postgres")
        host.run("env", "--chdir=/", "runuser", "-u", "postgres", "--", f"{self.bin}/pg_ctl", "stop", "-D", self.data)

    def write_wal(self, host: Host, megabytes: int) -> None:
        self.sql(host, "SET synchronous_commit = local", *["SELECT pg_logical_emit_message(true, '', repeat('x', 1 << 20))"] * megabytes)

    def move_to(self, host: Host, exit_code: int = 0) -> str:
        done = self.tiebreak.run("sitegate", "move", "db", "--to", host.name, check=False)
        expect(done.returncode == exit_code, f"the move exits with {exit_code}, not {done.returncode}: {done.stdout}{done.stderr}")
        return str(done.stdout + done.stderr)

    def may_move_to(self, host: Host) -> bool:
        return bool(self.tiebreak.run("sitegate", "move", "db", "--to", host.name, "--dry-run", check=False).returncode == 0)

    @contextlib.contextmanager
    def configured(self, keys: str) -> Iterator[None]:
        """With further keys in the level at both sites."""
        self.reconfigure('standby-timeout = "2s"', rf"\g<0>, {keys}")
        try:
            yield
        finally:
            self.heal()
            self.reconfigure('(standby-timeout = "2s").* }', r"\1 }")

    def reconfigure(self, pattern: str, new: str) -> None:
        for host in self.sites:
            agent = host.main_pid("sitegate-postgres")
            host.edit(FENCED, pattern, new)
            host.run("sitegate", "reload")
            until(
                "the agent has restarted",
                lambda host=host, agent=agent: host.main_pid("sitegate-postgres") != agent and host.is_active("sitegate-postgres"),
            )

    # The verdict.

    def undo_faults(self) -> None:
        self.reconnect()
        for host in [*self.sites, self.tiebreak]:
            if host.is_running():
                self.freeze(host, False)

        def revive(host: Host) -> None:
            # A last fence level may end the host at any moment.
            if not host.is_running():
                host.end()
                host.boot()
            elif host is not self.tiebreak:
                script = f"pkill -CONT --euid=postgres; pkill -CONT ^sitegate; systemctl start {' '.join(DAEMONS)}"
                with contextlib.suppress(RuntimeError):
                    host.run("sh", "-c", script, check=False)

        self.on_each([*self.sites, self.tiebreak], revive)

    def heal(self) -> tuple[Host, Host]:
        """Ends all faults, and waits until the pair is in sync. Returns the primary and the standby."""
        self.undo_faults()
        since = time.monotonic()

        def is_whole() -> bool:
            if not all(host.is_running() for host in self.sites):
                self.undo_faults()
            status, primary = self.tiebreak.status(), self.writing.writer(since)
            servers = {
                server["site"]: (server["role"], server["in_sync"]) for each in status.get("databases", []) for server in each["servers"]
            }
            is_reported = servers == {site: ("primary" if site == primary else "standby", "yes") for site in SITES}
            if not (primary and is_reported and status["tickets"][0]["service"] == "running"):
                return False
            if any(attribute["name"] == "sitegate-unready" for attribute in status["tickets"][0]["attributes"]):
                return False
            streams = f"client_addr = '{address(self.other(self.hosts[primary]).place)}' AND state = 'streaming'"
            sql = f"SELECT count(*) FROM pg_stat_replication WHERE {streams} AND reply_time > now() - interval '2 s'"
            return bool(self.psql(self.hosts[primary], sql).stdout == "1\n")

        try:
            until("the pair heals", is_whole, 2 * PATIENCE_S)
        except TimeoutError as error:
            raise RuntimeError(f"{error}: {self.tiebreak.out('sitegate', 'status', check=False)}") from error
        primary = self.expect_writes()
        return primary, self.other(primary)

    def other(self, host: Host) -> Host:
        return next(site for site in self.sites if site is not host)

    def lost(self, primary: Host) -> list[Commit]:
        """The acknowledged commits that `primary` lacks."""
        commits = list(self.writing.commits())
        stored = set(json.loads(self.sql(primary, "SELECT coalesce(json_agg(id), '[]') FROM commits"))) | self.forgiven
        return [commit for commit in commits if commit.row not in stored]

    def forgive(self, primary: Host) -> list[Commit]:
        lost = self.lost(primary)
        self.forgiven.update(commit.row for commit in lost)
        return lost

    def judge(self) -> tuple[Host, Host]:
        """Heals the pair. Both servers must then have every acknowledged commit, and no two may ever have accepted writes at once."""
        primary, standby = self.heal()
        last = self.writing.commits()[-1].row
        lost, twice = self.lost(primary), overlaps(self.writing.commits())
        expect(not lost and not twice, f"no commit is lost, and there is one primary: {len(lost)} lost, first {lost[:1]}; {twice}")
        digest = f"SELECT count(*), sum(id) FROM commits WHERE id <= {last}"
        until(
            "the standby has the primary's rows", lambda: self.psql(standby, digest).stdout == self.sql(primary, digest) + "\n", PATIENCE_S
        )
        return primary, standby

    def end(self) -> None:
        if self.client:
            self.client.end()
        for host in self.hosts.values():
            if host.is_running():
                self.freeze(host, False)
        self.save_logs()
