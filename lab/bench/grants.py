"""How long one grant takes, for `tickets.py`: with all members, with one that hangs, without a disk, and beside etcd where it is installed.

With etcd a ticket is a lease, and a key that only the first can put. Three members on loopback, their files where those of sitegate's
are, asked over the JSON gateway of one of them.
"""

import base64
import http.client
import json
import os
import shutil
import signal
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from lab.rig.crowd import IN_MEMORY, Crowd
from lab.rig.loopback import Unix, free_ports
from lab.rig.machine import until

GRANTS = 60
PAUSE_S = 0.03
MEMBERS = 3
START_S_MAX = 60
LEASE_S = 60


def one_grant(crowd):
    """Medians, in ms. With etcd it is None if that is not installed."""
    found = {"grant_ms": median_ms(granting(crowd))}
    hanging = [daemon for (name, _), daemon in crowd.daemons.items() if name == "lyon"]
    for daemon in hanging:
        daemon.send_signal(signal.SIGSTOP)
    found["grant_without_ms"] = median_ms(granting(crowd))
    for daemon in hanging:
        daemon.send_signal(signal.SIGCONT)
    until("lyon is back", lambda: crowd.metric("paris", 'sitegate_member_reachable{peer="lyon"}') == 1 and crowd.votes("lyon"),
          START_S_MAX)
    return {**found, "grant_in_memory_ms": in_memory(crowd), "syncs_ms": syncs(crowd), **with_etcd(crowd)}


def syncs(crowd):
    """What would be left if there were nothing but the disk: a promise, a vote and an arming, one after the other."""
    def once(_):
        began = time.monotonic()
        for _ in range(3):
            os.pwrite(file.fileno(), bytes(4096), 0)
            os.fdatasync(file)
        return time.monotonic() - began

    with tempfile.TemporaryFile(dir=crowd.directory) as file:
        return median_ms(once)


def in_memory(like):
    """What would be left if commits had no disk to wait for."""
    if IN_MEMORY is None:
        return None
    with tempfile.TemporaryDirectory(prefix="sitegate-bench.", dir=IN_MEMORY) as ground:
        crowd = Crowd(like.programs, ground, like.tickets, like.heartbeat_ms, like.expire_s, like.acquire_after_s)
        try:
            crowd.prepare()
            crowd.start()
            return median_ms(granting(crowd))
        finally:
            crowd.remove()


def median_ms(once):
    return medians_ms(once)[0]


def medians_ms(*each):
    """They take turns, so that a slow minute of the machine is one for all."""
    times = [[] for _ in each]
    for number in range(GRANTS):
        for once, found in zip(each, times):
            found.append(1000 * once(number))
            time.sleep(PAUSE_S)
    return [statistics.median(found) for found in times]


def granting(crowd):
    """What gives the seconds from a command until it is done, and frees the ticket again. Over one connection, as with etcd."""
    connection = Unix(crowd.socket("paris"))

    def command(wish):
        body = json.dumps({"ticket": crowd.tickets[0], **wish})
        connection.request("POST", "/v1/commands", body, {"Content-Type": "application/json"})
        answer = connection.getresponse().read()
        if b'"done"' not in answer:
            raise RuntimeError(f"{wish}: {answer[-300:]}")

    def once(_):
        began = time.monotonic()
        command({"command": "grant", "site": "paris"})
        took = time.monotonic() - began
        command({"command": "revoke"})
        return took

    return once


def with_etcd(crowd):
    figures = ("grant_in_turn_ms", "etcd_ms")
    if shutil.which("etcd") is None:
        return dict.fromkeys(figures)
    with tempfile.TemporaryDirectory(prefix="sitegate-bench.") as ground:
        etcd = Etcd(ground)
        try:
            etcd.start()
            return dict(zip(figures, medians_ms(granting(crowd), lambda number: etcd.grant(f"t{number}"))))
        finally:
            etcd.remove()


class Etcd:
    def __init__(self, ground):
        self.ground, self.daemons = Path(ground), []
        self.peers, self.clients = free_ports(MEMBERS), free_ports(MEMBERS)

    def start(self):
        def at(port):
            return f"http://127.0.0.1:{port}"

        cluster = ",".join(f"m{number}={at(port)}" for number, port in enumerate(self.peers))
        for number, (peer, client) in enumerate(zip(self.peers, self.clients)):
            with open(self.ground / f"etcd-{number}.log", "ab") as log:
                self.daemons.append(subprocess.Popen(
                    ["etcd", "--name", f"m{number}", "--data-dir", self.ground / f"etcd-{number}", "--initial-cluster", cluster,
                     "--listen-peer-urls", at(peer), "--initial-advertise-peer-urls", at(peer),
                     "--listen-client-urls", at(client), "--advertise-client-urls", at(client)],
                    stdin=subprocess.DEVNULL, stdout=log, stderr=log))
        self.client = http.client.HTTPConnection("127.0.0.1", self.clients[0], timeout=START_S_MAX)
        until("etcd grants", self.grants, START_S_MAX)

    def remove(self):
        for daemon in self.daemons:
            daemon.kill()
            daemon.wait()

    def ask(self, path, body):
        self.client.request("POST", path, json.dumps(body))
        answer = self.client.getresponse()
        text = answer.read()
        if answer.status != 200:
            raise OSError(f"{path}: {text[-300:]}")
        return json.loads(text)

    def grants(self):
        try:
            # An answer that comes too late may have left a key.
            self.grant(f"first-{time.monotonic_ns()}")
            return True
        except OSError:
            self.client.close()
            return False

    def grant(self, name):
        """Seconds from the question for a lease until the key is there."""
        key = base64.b64encode(name.encode()).decode()
        began = time.monotonic()
        lease = self.ask("/v3/lease/grant", {"TTL": LEASE_S})["ID"]
        absent = {"key": key, "target": "CREATE", "create_revision": "0"}
        put = {"requestPut": {"key": key, "value": key, "lease": lease}}
        if not self.ask("/v3/kv/txn", {"compare": [absent], "success": [put]}).get("succeeded"):
            raise RuntimeError(f"somebody has {name}")
        return time.monotonic() - began
