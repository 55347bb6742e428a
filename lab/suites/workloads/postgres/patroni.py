"""The client's pause under sitegate and under Patroni: the same hosts, PostgreSQL, client and faults, one system after the other."""

import json
import statistics
import time
from collections.abc import Callable
from typing import Any

from lab.rig import cost
from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.rig.network import PREFIX, address
from lab.suites.workloads.postgres.commits import SCHEMA, Client, overlaps
from lab.suites.workloads.postgres.lab import PostgresLab
from lab.suites.workloads.postgres.scenarios import Figures

PORT, API_PORT = 5433, 8008
MOVES, FAILOVERS = 7, 3
# Before each fault, so that no system is measured while it still cleans up after the last one.
SETTLE_S = 2
# Synchronous mode, with the smallest times that Patroni allows.
FASTEST = {"ttl": 20, "loop_wait": 1, "retry_timeout": 3, "synchronous_mode": True}


def measure(client: Client, heal: Callable[[], tuple[Host, Host]], move: Callable[[Host, Host], object]) -> dict[str, Any]:
    def pause(fault: Callable[[Host, Host], object]) -> float:
        primary, standby = heal()
        time.sleep(SETTLE_S)
        since = time.monotonic()
        fault(primary, standby)
        until("the standby accepts writes", lambda: client.writer(since) == standby.name, PATIENCE_S)
        # A new primary may make commits wait again when its standby returns.
        time.sleep(SETTLE_S)
        steady = time.monotonic()
        until("the writes go on", lambda: client.writer(steady), PATIENCE_S)
        return client.pause(since)

    moves = [pause(move) for _ in range(MOVES)]
    failovers = [pause(lambda primary, _: primary.end()) for _ in range(FAILOVERS)]
    return {"move_s": statistics.median(moves), "failover_s": statistics.median(failovers), "moves_s": moves, "failovers_s": failovers}


def enable(host: Host, name: str, service: str) -> None:
    unit = f"[Service]\n{service}\n[Install]\nWantedBy=multi-user.target\n"
    host.run("sh", "-c", 'printf %s "$1" >"$0"', f"/etc/systemd/system/{name}.service", unit)
    host.run("systemctl", "enable", "--now", name)


def install(lab: PostgresLab, tuning: dict[str, Any]) -> None:
    """etcd has a member on each host."""
    hosts = [*lab.sites, lab.tiebreak]
    peers = ",".join(f"{host.name}=http://{address(host.place)}:2380" for host in hosts)
    for host in hosts:
        client, peer = (f"http://{address(host.place)}:{port}" for port in (2379, 2380))
        urls = (
            f"--listen-client-urls {client} --advertise-client-urls {client} --listen-peer-urls {peer} --initial-advertise-peer-urls {peer}"
        )
        enable(host, "lab-etcd", f"ExecStart=etcd --name {host.name} --data-dir=/var/lib/lab-etcd --initial-cluster {peers} {urls}")
    hba = ["local all all trust", *(f"host {database} all {PREFIX}.0/24 trust" for database in ("all", "replication"))]
    cluster = {**tuning, "postgresql": {"use_pg_rewind": True, "pg_hba": hba}}
    for host in lab.sites:
        api, server = (f"{address(host.place)}:{port}" for port in (API_PORT, PORT))
        postgresql = {
            "listen": server,
            "connect_address": server,
            "data_dir": "/var/lib/postgresql/patroni",
            "bin_dir": lab.bin,
            "parameters": {"unix_socket_directories": "/run/postgresql"},
            "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
        }
        settings = {
            "scope": "lab",
            "name": host.name,
            "etcd3": {"hosts": [f"{address(member.place)}:2379" for member in hosts]},
            "restapi": {"listen": api, "connect_address": api},
            "bootstrap": {"initdb": ["data-checksums", {"locale": "C.UTF-8"}], "dcs": cluster},
            "watchdog": {"mode": "off"},
            "postgresql": postgresql,
        }
        host.run("sh", "-c", 'printf %s "$0" >/etc/patroni.yml', json.dumps(settings))
        enable(host, "lab-patroni", f"User=postgres\nExecStart={lab.options.patroni} /etc/patroni.yml")


class Patroni:
    """It takes the place of sitegate's pair while it is entered."""

    def __init__(self, lab: PostgresLab, tuning: dict[str, Any]) -> None:
        self.lab, self.tuning = lab, tuning

    def __enter__(self) -> "Patroni":
        lab = self.lab
        self.primary = lab.judge()[0]
        lab.tiebreak.run("sitegate", "revoke", "db")
        for host in lab.sites:
            host.run("systemctl", "disable", "--now", "sitegate-postgres")
        lab.stop_server(lab.other(self.primary))
        install(lab, self.tuning)
        lab.sql(self.heal()[0], SCHEMA, port=PORT)
        self.client = lab.new_client(f"patroni-commits-{time.time():.0f}", PORT)
        return self

    def __exit__(self, *_: object) -> None:
        self.client.end()
        self.boot()
        for host in self.lab.sites:
            # A clean stop of a synchronous primary can wait for minutes.
            host.run("systemctl", "kill", "--signal=KILL", "lab-patroni", check=False)
            host.run("sh", "-c", "systemctl disable --now lab-patroni && rm -r /var/lib/postgresql/patroni")
            host.run("systemctl", "enable", "--now", "sitegate-postgres")
        for host in [*self.lab.sites, self.lab.tiebreak]:
            host.run("sh", "-c", "systemctl disable --now lab-etcd && rm -r /var/lib/lab-etcd")
        self.lab.expect_well()
        self.lab.tiebreak.run("sitegate", "grant", "db", "--site", self.primary.name)

    def ask(self, host: Host, path: str, *more: str) -> str:
        url = f"http://{address(host.place)}:{API_PORT}{path}"
        return str(self.lab.desk.out("curl", "--silent", "--noproxy", "*", "--max-time", "60", *more, url, check=False))

    def switch_over(self, leader: Host, standby: Host) -> None:
        self.ask(leader, "/switchover", "--data", json.dumps({"leader": leader.name, "candidate": standby.name}))

    def boot(self) -> None:
        self.lab.reconnect()
        self.lab.on_each([host for host in self.lab.hosts.values() if not host.is_running()], Host.boot)

    def heal(self) -> tuple[Host, Host]:
        self.boot()
        standby, roles = "sync_standby" if self.tuning.get("synchronous_mode") else "replica", dict[str, Host]()

        def is_whole() -> bool:
            roles.clear()
            members = json.loads(self.ask(self.lab.sites[0], "/cluster") or "{}").get("members", [])
            roles.update({it["role"]: self.lab.hosts[it["name"]] for it in members if it["state"] in ("running", "streaming")})
            streams = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'"
            return set(roles) == {"leader", standby} and self.lab.psql(roles["leader"], streams, port=PORT).stdout == "1\n"

        until("Patroni has a standby", is_whole, 2 * PATIENCE_S)
        return roles["leader"], roles[standby]

    def harm(self) -> dict[str, int]:
        leader, commits = self.heal()[0], list(self.client.commits())
        stored = set(json.loads(self.lab.sql(leader, "SELECT json_agg(id) FROM commits", port=PORT)))
        return {"lost": sum(commit.row not in stored for commit in commits), "overlaps": len(overlaps(commits))}


def beside_patroni(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    expect(lab.options.patroni, "--patroni names the program")
    ours = measure(lab.writing, lab.heal, lambda _, standby: lab.move_to(standby))
    with Patroni(lab, FASTEST) as patroni:
        theirs = measure(patroni.client, patroni.heal, patroni.switch_over) | patroni.harm()
    ratios = {f"{kind}_ratio": round(ours[f"{kind}_s"] / theirs[f"{kind}_s"], 2) for kind in ("move", "failover")}
    return {"sitegate": ours, "patroni": theirs, **ratios}


def rest_of_patroni(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    """What Patroni and etcd cost while no client writes, with the default times, and synchronous mode."""
    expect(lab.options.patroni, "--patroni names the program")
    with Patroni(lab, {"synchronous_mode": True}) as patroni:
        patroni.client.end()
        return {"patroni": cost.at_rest([*patroni.heal(), lab.tiebreak])}
