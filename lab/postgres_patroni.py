"""The client's pause under sitegate and under Patroni: the same hosts, PostgreSQL, client and faults, one system after the other.

Patroni runs in synchronous mode with the smallest times that it allows, and its etcd is on the arbitrator's host.
"""

import json
import statistics
import time
from collections.abc import Callable
from typing import Any

from lifecycle_lab import PATIENCE_S, Host
from machine import until
from network import PREFIX, address
from postgres_commits import SCHEMA, Client, overlaps
from postgres_lab import PostgresLab, expect
from postgres_scenarios import Figures

PORT, API_PORT = 5433, 8008
MOVES, FAILOVERS = 7, 3
# Before each fault, so that no system is measured while it still cleans up after the last one.
SETTLE_S = 2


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


def install(lab: PostgresLab) -> None:
    etcd = f"{address(lab.tiebreak.place)}:2379"
    urls = f"--listen-client-urls http://{etcd} --advertise-client-urls http://{etcd}"
    lab.tiebreak.run("systemd-run", "--unit=lab-etcd", "etcd", "--data-dir=/var/lib/lab-etcd", *urls.split())
    hba = ["local all all trust", *(f"host {database} all {PREFIX}.0/24 trust" for database in ("all", "replication"))]
    cluster = {
        "ttl": 20,
        "loop_wait": 1,
        "retry_timeout": 3,
        "synchronous_mode": True,
        "postgresql": {"use_pg_rewind": True, "pg_hba": hba},
    }
    unit = f"[Service]\nUser=postgres\nExecStart={lab.options.patroni} /etc/patroni.yml\n[Install]\nWantedBy=multi-user.target\n"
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
            "etcd3": {"host": etcd},
            "restapi": {"listen": api, "connect_address": api},
            "bootstrap": {"initdb": ["data-checksums", {"locale": "C.UTF-8"}], "dcs": cluster},
            "watchdog": {"mode": "off"},
            "postgresql": postgresql,
        }
        for path, text in (("/etc/patroni.yml", json.dumps(settings)), ("/etc/systemd/system/lab-patroni.service", unit)):
            host.run("sh", "-c", 'printf %s "$1" >"$0"', path, text)
        host.run("systemctl", "enable", "--now", "lab-patroni")


def beside_patroni(lab: PostgresLab, primary: Host, standby: Host) -> Figures:
    expect(lab.options.patroni, "--patroni names the program")
    ours = measure(lab.writing, lab.heal, lambda _, standby: lab.move_to(standby))
    primary, standby = lab.judge()
    lab.tiebreak.run("sitegate", "revoke", "db")
    for host in lab.sites:
        host.run("systemctl", "disable", "sitegate-postgres")
        until("the standby stops", lambda host=host: lab.psql(host, "SELECT").returncode == 0, PATIENCE_S)
        lab.stop_server(host)
    install(lab)

    def ask(host: Host, path: str, *more: str) -> str:
        return str(
            lab.desk.out(
                "curl",
                "--silent",
                "--noproxy",
                "*",
                "--max-time",
                "60",
                *more,
                f"http://{address(host.place)}:{API_PORT}{path}",
                check=False,
            )
        )

    def heal() -> tuple[Host, Host]:
        for host in lab.sites:
            if not host.is_running():
                host.boot()
        roles: dict[str, Host] = {}

        def is_whole() -> bool:
            roles.clear()
            members = json.loads(ask(lab.sites[0], "/cluster") or "{}").get("members", [])
            roles.update({member["role"]: lab.hosts[member["name"]] for member in members if member["state"] in ("running", "streaming")})
            return set(roles) == {"leader", "sync_standby"}

        until("Patroni has a synchronous standby", is_whole, 2 * PATIENCE_S)
        return roles["leader"], roles["sync_standby"]

    lab.sql(heal()[0], SCHEMA, port=PORT)
    client = lab.new_client("patroni-commits", PORT)
    try:
        theirs = measure(
            client,
            heal,
            lambda leader, standby: ask(leader, "/switchover", "--data", json.dumps({"leader": leader.name, "candidate": standby.name})),
        )
    finally:
        client.end()
    stored = set(json.loads(lab.sql(heal()[0], "SELECT json_agg(id) FROM commits", port=PORT)))
    theirs.update(lost=sum(commit.row not in stored for commit in client.commits()), overlaps=len(overlaps(client.commits())))
    for host in lab.sites:
        host.run(
            "sh",
            "-c",
            "systemctl disable --now lab-patroni && rm -r /var/lib/postgresql/patroni && systemctl enable --now sitegate-postgres",
        )
    lab.tiebreak.run("sh", "-c", "systemctl stop lab-etcd && rm -r /var/lib/lab-etcd")
    lab.tiebreak.run("sitegate", "grant", "db", "--site", primary.name)
    ratios = {f"{kind}_ratio": round(ours[f"{kind}_s"] / theirs[f"{kind}_s"], 2) for kind in ("move", "failover")}
    return {"sitegate": ours, "patroni": theirs, **ratios}
