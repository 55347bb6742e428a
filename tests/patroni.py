#!/usr/bin/env python3
"""The gate and the fence of sitegate-patroni, with real PostgreSQL servers and no root: python3 tests/patroni.py

A process that only sleeps stands in for Patroni, and no member answers. The lab's scenarios `patroni-…` have the real ones.
"""

import os
import shutil
import socket
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from postgres_server import ROOT, until

BIN = max(Path("/usr/lib/postgresql").glob("*/bin"), default=None) or Path(shutil.which("initdb")).parent
GATED = "pre_promote: /usr/sbin/sitegate-patroni pre-promote"


class Node(unittest.TestCase):
    def setUp(self):
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        # Bound and not listening, so that it refuses.
        api = self.enterContext(socket.socket())
        api.bind(("127.0.0.1", 0))
        text = (ROOT / "conf/patroni/sitegate-patroni").read_text()
        for path, ours in (
            ("/etc/sitegate", self.home),
            ("/run/sitegate-patroni", self.home / "run"),
            ("/usr/sbin/sitegate", "/bin/false"),
        ):
            self.assertIn(f'"{path}"', text)
            text = text.replace(f'"{path}"', f'"{ours}"')
        (self.home / "script").write_text(text)
        self.config, self.settings = self.home / "config.yml", self.home / "patroni.conf"
        self.config.write_text(f"restapi:\n  connect_address: 127.0.0.1:1\npostgresql:\n  data_dir: {self.home}/ours\n  {GATED}\n")
        own = f"ticket = db\nconfig = {self.config}\nunit = {self.home.name}.service\napi-port = {api.getsockname()[1]}\n"
        self.settings.write_text(f"[hosts]\nparis = 127.0.0.1\nlyon = 127.0.0.1\n[patroni]\n{own}")

    def expect(self, action, code, says="", token=257):
        variables = {**os.environ, "SITEGATE_TOKEN": str(token), "SITEGATE_SITE": "paris"}
        done = subprocess.run(
            ["/usr/bin/python3", "-I", self.home / "script", action], env=variables, capture_output=True, text=True, timeout=60
        )
        self.assertEqual(done.returncode, code, done.stderr)
        self.assertIn(says, done.stderr)
        self.assertNotIn("Traceback", done.stderr)

    def spawn(self, *command):
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(lambda: (process.terminate(), process.wait()))
        return process

    def server(self, name, is_standby=False):
        data = self.home / name
        subprocess.run([BIN / "initdb", "--no-sync", "--auth=trust", "--locale=C", data], stdout=subprocess.DEVNULL, check=True)
        if is_standby:
            (data / "standby.signal").touch()
        return self.serve(name)

    def serve(self, name):
        data = self.home / name
        process = self.spawn(BIN / "postgres", "-D", data, "-h", "", "-k", data)
        until(f"{name} runs", lambda: subprocess.run([BIN / "pg_isready", "-q", "-h", data]).returncode == 0)
        return process

    def psql(self, name):
        return [BIN / "psql", "-XqAt", "-h", self.home / name, "-d", "postgres"]

    def ask(self, name, query):
        return subprocess.check_output([*self.psql(name), "-c", query], text=True).strip()

    def script(self, text):
        with tempfile.NamedTemporaryFile("w", dir=self.home, delete=False) as file:
            file.write(text)
        return file.name

    def patroni(self):
        (self.home / "patroni").write_text("import time; time.sleep(600)")
        return self.spawn(sys.executable, self.home / "patroni", self.config)

    def test_only_a_node_with_the_gate_is_promoted(self):
        self.expect("pre-promote", 1, "does not have the ticket")
        self.expect("start", 0)
        self.expect("pre-promote", 0)
        self.expect("fence", 0)
        self.expect("pre-promote", 1)
        self.config.write_text(self.config.read_text().replace(GATED, ""))
        self.expect("start", 1, "lacks `pre_promote")
        self.expect("pre-promote", 1)

    def test_a_primary_without_the_ticket_is_found_and_killed_with_its_patroni_and_nothing_else(self):
        ours, another, patroni = self.server("ours"), self.server("another"), self.patroni()
        self.expect("status", 0, token=0)
        self.expect("fence", 0)
        self.assertEqual((ours.wait(10), patroni.wait(10), another.poll()), (-9, -9, None))
        self.expect("status", 3, token=0)

    def test_a_standby_is_killed_only_if_it_had_the_gate_and_whatever_the_files_say_by_then(self):
        ours, patroni = self.server("ours", is_standby=True), self.patroni()
        self.expect("status", 3, token=0)
        self.expect("fence", 0)
        self.assertEqual((ours.poll(), patroni.poll()), (None, None))
        self.expect("start", 0)
        self.settings.unlink()
        self.config.write_text(": :")
        self.expect("fence", 0)
        self.assertEqual((ours.wait(10), patroni.wait(10)), (-9, -9))

    def test_fence_lets_acknowledged_commits_reach_a_connected_standby(self):
        ours = self.server("ours")
        self.ask("ours", "create table t (id int)")
        subprocess.run([BIN / "pg_basebackup", "-RN", "-c", "fast", "-h", self.home / "ours", "-D", self.home / "copy"], check=True)
        (self.home / "copy/.s.PGSQL.5432.lock").unlink()
        self.serve("copy")
        until("the standby streams", lambda: self.ask("ours", "select state from pg_stat_replication") == "streaming")
        # In the order of process IDs, these sessions lie between the WAL sender and the writer.
        self.spawn(BIN / "pgbench", "-n", "-c", "80", "-f", self.script("select pg_sleep(600)"), "-h", self.home / "ours", "postgres")
        until("they are connected", lambda: self.ask("ours", "select count(*) from pg_stat_activity where wait_event = 'PgSleep'") == "80")
        inserts = self.script("select format('insert into t values (%s) returning id', generate_series(1, 1000000)) \\gexec")
        acknowledged = self.home / "acknowledged"
        writer = self.spawn(*self.psql("ours"), "-f", inserts, "-o", acknowledged)
        until("commits arrive", lambda: self.ask("copy", "select max(id) from t"))
        self.expect("fence", 0)
        self.assertEqual((ours.wait(10), writer.wait(10)), (-9, 2))
        until("the stream ends", lambda: not self.ask("copy", "select 1 from pg_stat_wal_receiver"))
        self.ask("copy", "select pg_promote()")
        self.assertGreaterEqual(int(self.ask("copy", "select max(id) from t")), int(acknowledged.read_text().split()[-1]))

    def test_settings_are_read_as_people_save_them_and_mistakes_are_named(self):
        good = self.settings.read_text()
        self.settings.write_text("\ufeff" + good.replace("\n", "  # note\r\n") + "max-lag = 2 GB")
        self.expect("start", 0)
        for text, says in (
            (good + "maxlag = 1", "takes only"),
            (good + "max-lag = much", "as in 16MB"),
            (good.replace("lyon = 127.0.0.1", "lyon ="), "list the database hosts"),
            (good.replace("paris", "rome"), "[hosts] lacks paris"),
            (good + "ticket = twice", "already exists"),
            (good, "no Patroni answers on 127.0.0.1"),
        ):
            self.settings.write_text(text)
            self.expect("ready", 1, says)


if __name__ == "__main__":
    unittest.main()
