"""docs/clusters.md with Patroni: each site has a seat, two database hosts and a host for its etcd.

A client writes to every server that lets it. Each scenario begins and ends with all four servers replicating.
"""

import json
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from lab.rig.bare_hosts import SITES, InstallLab
from lab.rig.hosts import PATIENCE_S, Host, Say, expect
from lab.rig.machine import until
from lab.rig.network import PREFIX, Network, address
from lab.rig.text import replaced
from lab.suites.install.clusters import CLUSTERS
from lab.suites.workloads.postgres.commits import SCHEMA, Client, overlaps
from lab.suites.workloads.postgres.patroni import API_PORT, enable

CONFIG, PORT, EXPIRE_S = "/etc/patroni/config.yml", 5432, 10
# As in Patroni's sources.
UNIT = "User=postgres\nExecStart={} " + CONFIG + "\nExecReload=/bin/kill -HUP $MAINPID\nKillMode=process\nTimeoutSec=30"
PARAMETERS = {"fsync": "off", "shared_buffers": "16MB", "wal_keep_size": "128MB", "wal_sender_timeout": "5s", "wal_log_hints": "on"}


def other(site: str) -> str:
    return SITES[1 - SITES.index(site)]


class PairLab(InstallLab):
    def __init__(self, options: Namespace, ground: Path, say: Say) -> None:
        super().__init__(options, ground, say, [f"{site}{number}" for site in SITES for number in "123"])
        self.servers = [host for site in SITES for host in self.of(site)]
        self.forgiven: set[int] = set()

    def of(self, site: str) -> list[Host]:
        return [self.hosts[f"{site}{number}"] for number in "12"]

    def etcd(self, site: str) -> Host:
        return self.hosts[f"{site}3"]

    def configure(self, host: Host, **more: str) -> None:
        api, server = (f"{address(host.place)}:{port}" for port in (API_PORT, PORT))
        hba = ["local all all trust", *(f"host {database} all {PREFIX}.0/24 trust" for database in ("all", "replication"))]
        dcs: dict[str, Any] = {"loop_wait": 2, "postgresql": {"use_pg_rewind": True, "pg_hba": hba, "parameters": PARAMETERS}}
        if host.site != SITES[0]:
            dcs["standby_cluster"] = {"host": ",".join(it.name for it in self.of(SITES[0])), "port": PORT}
        settings = {
            "scope": host.site,
            "name": host.name,
            "etcd3": {"host": f"{address(self.etcd(host.site).place)}:2379"},
            "restapi": {"listen": api, "connect_address": api, "authentication": {"username": "lab", "password": "lab"}},
            "bootstrap": {"initdb": [{"locale": "C.UTF-8"}, "no-sync"], "dcs": dcs},
            "watchdog": {"mode": "off"},
            "postgresql": {
                "listen": server,
                "connect_address": server,
                "data_dir": "/var/lib/postgresql/patroni",
                "bin_dir": str(max(Path("/usr/lib/postgresql").glob("*/bin"))),
                "basebackup": {"checkpoint": "fast"},
                "parameters": {"unix_socket_directories": "/tmp"},
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                **more,
            },
        }
        host.run("sh", "-c", 'mkdir -p "${1%/*}" && printf %s "$0" >"$1"', json.dumps(settings), CONFIG)

    def set_up(self) -> None:
        expect(self.options.patroni, "--patroni names the program")
        self.boot()
        install = "rm -f /var/lib/man-db/auto-update && dpkg --install /srv/lab/desk/packages/sitegate_*.deb"
        self.on_each([*self.servers, *(self.hosts[site] for site in SITES), self.tiebreak], lambda host: host.run("sh", "-c", install))
        for site in SITES:
            url = f"http://{address(self.etcd(site).place)}:2379"
            enable(
                self.etcd(site),
                "etcd",
                f"ExecStart=etcd --data-dir=/var/lib/lab-etcd --listen-client-urls {url} --advertise-client-urls {url}",
            )
            for host in self.of(site):
                host.run("ln", "-s", f"{self.options.patroni}ctl", "/usr/bin/patronictl")
                self.configure(host)
                enable(host, "patroni", UNIT.format(self.options.patroni))
            until(f"{site} has a leader", partial(self.leader, site), PATIENCE_S)
        self.settle(SITES[0], is_gated=False)
        self.sql(self.primary(SITES[0]), SCHEMA)
        addresses = {host.name: address(host.place) for host in self.servers}
        self.client = Client(self.network.enter(self.desk.place), self.options.directory / "commits", PORT, addresses)
        started = [self.ask(host)["postmaster_start_time"] for host in self.servers]
        self.type_manual()
        self.settle(SITES[0])
        expect(started == [self.ask(host)["postmaster_start_time"] for host in self.servers], "the set-up restarts no server")

    def type_manual(self) -> None:
        self.follow(CLUSTERS, "--patroni", {" --ssh": f" --ssh --expire {EXPIRE_S}s"})
        settings = self.shared / "desk/patroni.conf"
        settings.write_text(replaced(settings.read_text(), "[hosts]\nparis =\nlyon =\n", CLUSTERS.block("ini", "[hosts]")))
        key, value = CLUSTERS.block("yaml", "pre_promote").splitlines()[1].strip().split(": ")
        for host in self.servers:
            self.configure(host, **{key: value})
            host.run("mkdir", "/etc/systemd/system/patroni.service.d")
            self.write(host.name, "/etc/systemd/system/patroni.service.d/sitegate.conf", CLUSTERS.block("ini", "pre-start"))
        self.follow(CLUSTERS, "scp patroni.conf")

    def ask(self, host: Host, path: str = "patroni") -> dict[str, Any]:
        url = f"http://{address(host.place)}:{API_PORT}/{path}"
        said = self.desk.out("curl", "--silent", "--noproxy", "*", "--max-time", "2", url, check=False)
        return dict(json.loads(said)) if said.startswith("{") else {}

    def leader(self, site: str) -> Host | None:
        return next((host for host in self.of(site) if self.ask(host).get("role") in ("primary", "standby_leader")), None)

    def primary(self, site: str) -> Host:
        if found := self.leader(site):
            return found
        raise RuntimeError(f"{site} has no leader")

    def replica(self, site: str) -> Host:
        primary = self.primary(site)
        return next(host for host in self.of(site) if host is not primary)

    def sql(self, host: Host, statement: str) -> str:
        return str(host.out("psql", "-XAt", "-h", "/tmp", "-U", "postgres", "-c", statement))

    def patronictl(self, site: str, *words: str) -> None:
        # A fenced Patroni starts again only once the other site has the ticket.
        until(f"Patroni answers at {site}", lambda: all(map(self.ask, self.of(site))), PATIENCE_S)
        self.of(site)[0].run("patronictl", "-c", CONFIG, *words)

    def holder(self) -> str:
        return str(self.tiebreak.ticket("db")["holder"])

    def settle(self, site: str, is_gated: bool = True) -> None:
        wanted = {site: ["primary None", "replica streaming"], other(site): ["replica streaming", "standby_leader streaming"]}

        def replicates() -> bool:
            time.sleep(0.5)
            roles = {at: sorted(f"{it.get('role')} {it.get('replication_state')}" for it in map(self.ask, self.of(at))) for at in SITES}
            return roles == wanted

        until(f"all servers follow {site}", replicates, 2 * PATIENCE_S)
        if is_gated:
            shown = (f"{site} primary", f"{other(site)} standby (within the lag limit)", "mode async, lag")
            until("status shows roles and lag", lambda: all(it in str(self.tiebreak.status().get("databases")) for it in shown), PATIENCE_S)
            self.expect_healthy()

    def expect_writes(self, site: str) -> None:
        since = time.monotonic()
        until(f"{site} accepts writes", lambda: (self.client.writer(since) or "").startswith(site), 2 * PATIENCE_S)

    def judge(self, scenario: Callable[["PairLab", str], str], may_lose: bool) -> None:
        """`scenario` gets the holder, and returns the next one."""
        began = time.monotonic()
        site = scenario(self, self.holder())
        self.expect_writes(site)
        pause_s = self.client.pause(began)
        self.network.heal("fault")
        self.do("$", "sitegate resume db")
        self.on_each([host for host in self.hosts.values() if not host.is_running()], Host.boot)
        self.settle(site)
        commits = list(self.client.commits())
        stored = set(json.loads(self.sql(self.primary(site), "SELECT json_agg(id) FROM commits")))
        lost = {commit.row for commit in commits} - stored - self.forgiven
        self.forgiven |= lost
        self.say(f"  writes paused for {pause_s:.1f} s, and {len(lost)} commits are lost")
        expect(not overlaps(commits), f"no two servers accept writes: {overlaps(commits)}")
        expect(may_lose or not lost, "no commit is lost")

    def hold_back(self, site: str) -> None:
        """Cuts the replication to the other site."""
        pairs = [(ours.place, theirs.place) for ours in self.of(site) for theirs in self.of(other(site))]
        self.network.drop("fault", [rule for pair in pairs for rule in Network.one_way(*pair)])

    @contextmanager
    def without_etcd(self, site: str) -> Iterator[None]:
        self.etcd(site).run("systemctl", "stop", "etcd")
        yield
        self.etcd(site).run("systemctl", "start", "etcd")

    def lose_seat(self, site: str) -> str:
        self.hosts[site].end()
        self.expect_writes(other(site))
        expect(all(host.is_running() for host in self.servers), "the first level is enough")
        return other(site)

    def expect_refused(self, site: str, says: str) -> None:
        move = f"sitegate move db --to {other(site)}"
        until(f"a move says {says!r}", lambda: says in self.do("$", f"{move} --dry-run || true"), PATIENCE_S)
        self.do("$", move, 1, "before-acquire check fails")


def switchover(lab: PairLab, site: str) -> str:
    lab.patronictl(site, "switchover", "--force", "--candidate", lab.replica(site).name)
    return site


def move(lab: PairLab, site: str) -> str:
    lab.do("$", f"sitegate move db --to {other(site)} --wait-started")
    return other(site)


def move_held_back(lab: PairLab, site: str) -> str:
    """The standby still believes that it streams, so the move begins."""
    lab.hold_back(site)
    lab.do("$", f"! sitegate move db --to {other(site)} --wait-started", says="bytes of the WAL")
    lab.expect_writes(site)
    lab.network.heal("fault")
    lab.settle(site, is_gated=False)
    # As the problem `start-failed` asks.
    lab.do(f"root@{other(site)}#", "sitegate fence test db")
    return site


def frozen(lab: PairLab, site: str) -> str:
    lab.primary(site).run("systemctl", "kill", "--kill-who=main", "--signal=STOP", "patroni")
    return lab.lose_seat(site)


def frozen_held_back(lab: PairLab, site: str) -> str:
    lab.hold_back(site)
    return frozen(lab, site)


def power_loss(lab: PairLab, site: str) -> str:
    lab.on_each(lab.nodes(site), Host.end)
    return other(site)


def etcd_down(lab: PairLab, site: str) -> str:
    """Patroni demotes its primary, and the ticket follows."""
    with lab.without_etcd(site):
        lab.expect_writes(other(site))
    return other(site)


def failsafe(lab: PairLab, site: str) -> str:
    lab.patronictl(site, "edit-config", "--force", "--set", "failsafe_mode=true")
    until("Patroni lists its members", lambda: all(len(lab.ask(host, "failsafe")) == 2 for host in lab.of(site)), PATIENCE_S)
    with lab.without_etcd(site):
        lab.expect_refused(site, "has no leader in its etcd")
        lab.expect_writes(site)
        lab.lose_seat(site)
    lab.patronictl(site, "edit-config", "--force", "--set", "failsafe_mode=false")
    return other(site)


def paused(lab: PairLab, site: str) -> str:
    lab.patronictl(site, "pause", "--wait")
    lab.expect_refused(site, "is paused")
    lab.lose_seat(site)
    lab.patronictl(site, "resume")
    return other(site)


def standby_paused(lab: PairLab, site: str) -> str:
    def health() -> str:
        return lab.do("$", "sitegate status || true")

    lab.patronictl(other(site), "pause", "--wait")
    until("the forecast knows", lambda: "is paused" in (said := health()) and "is not ready" in said, PATIENCE_S)
    lab.patronictl(other(site), "resume")
    until("the site is ready again", lambda: "is not ready" not in health(), PATIENCE_S)
    return site


def replica_restarts(lab: PairLab, site: str) -> str:
    """Its Patroni, and then its host. The primary does not notice."""
    replica, primary = lab.replica(site), lab.primary(site)
    started = lab.ask(primary)["postmaster_start_time"]
    replica.run("systemctl", "restart", "patroni")
    lab.settle(site)
    replica.shut_down()
    replica.expect_off()
    replica.boot()
    lab.settle(site)
    expect(lab.ask(primary)["postmaster_start_time"] == started, "the primary keeps running")
    return site


def primary_shuts_down(lab: PairLab, site: str) -> str:
    primary = lab.primary(site)
    primary.shut_down()
    primary.expect_off()
    return site


def lagging(lab: PairLab, site: str) -> str:
    """Beyond `max-lag`, nothing takes over, and the site takes the ticket again when its seat is back."""
    lab.hold_back(site)
    lab.sql(lab.primary(site), "SELECT pg_logical_emit_message(true, 'lab', repeat('x', 20000000))")
    until("status shows the lag", lambda: "NOT IN SYNC" in lab.tiebreak.out("sitegate", "status"), PATIENCE_S)
    lab.hosts[site].end()
    until("the lease and the wait are over", lambda: not lab.tiebreak.ticket("db")["guard_remaining_ms"], PATIENCE_S)
    lab.do("root@tiebreak#", "sitegate status", says="has no standby that is in sync")
    expect(lab.holder() == site, "nothing has taken over")
    lab.hosts[site].boot()
    return site


LOSSLESS = (
    switchover, move, move_held_back, frozen, etcd_down, failsafe, paused, standby_paused, replica_restarts, primary_shuts_down, lagging,
)  # fmt: skip
SCENARIOS: dict[str, Callable[[PairLab], None]] = {
    f"patroni-{scenario.__name__.replace('_', '-')}": partial(PairLab.judge, scenario=scenario, may_lose=scenario not in LOSSLESS)
    for scenario in (*LOSSLESS, frozen_held_back, power_loss)
}
ON_REQUEST = list(SCENARIOS)


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    return PairLab(options, ground, say).play(PairLab.set_up, SCENARIOS, [])
