"""The manual's examples that need a provider or a power switch, against mocks of those."""

import json
import subprocess
import tempfile
import threading
import tomllib
import unittest
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from lab import ROOT
from lab.rig.page import Page
from lab.rig.text import replaced

CLIENTS, FENCING = (Page(ROOT / "docs" / name) for name in ("clients.md", "fencing.md"))


class Provider(BaseHTTPRequestHandler):
    def answer(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.calls.append((self.command, self.path, self.headers["Authorization"], body))
        self.send_response(self.server.status)
        self.end_headers()

    def do_PUT(self):
        self.answer()

    def do_POST(self):
        self.answer()

    def log_message(self, *_):
        pass


class Examples(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def announce(self, host, status):
        """Returns the exit code of the example that calls `host`, and the calls that it has made."""
        (self.directory / "provider.conf").write_text('header = "Authorization: Bearer secret"\n')
        with HTTPServer(("127.0.0.1", 0), Provider) as server:
            server.calls, server.status, server.timeout = [], status, 60
            text = replaced(CLIENTS.block("toml", host), "/etc/sitegate", str(self.directory))
            text = replaced(text, f"https://{host}", f"http://127.0.0.1:{server.server_port}")
            serving = threading.Thread(target=server.handle_request)
            serving.start()
            command = tomllib.loads(text)["resource"]["db"]["then"][0]["start"]["announce"]
            code = subprocess.run(command, env={}, capture_output=True, check=False).returncode
            serving.join()
            return code, server.calls

    def test_a_hosted_record_is_replaced(self):
        call = ("PUT", "/zones/example.com/records/db", "Bearer secret", {"type": "A", "value": "192.0.2.1", "ttl": 60})
        self.assertEqual(self.announce("dns.example.net", 200), (0, [call]))

    def test_a_floating_address_is_assigned_and_a_refusal_fails(self):
        call = ("POST", "/floating-ips/203.0.113.10/assign", "Bearer secret", {"server": "paris"})
        self.assertEqual(self.announce("cloud.example.net", 200), (0, [call]))
        self.assertNotEqual(self.announce("cloud.example.net", 429)[0], 0)

    def test_only_an_unconfirmed_holder_is_powered_off_and_a_dead_switch_stops_nothing(self):
        (self.directory / "paris").write_text("action=off\n")
        script = replaced(FENCING.block("sh", "fence_ipmilan"), "/etc/sitegate/power", str(self.directory))
        script = replaced(script, "fence_ipmilan", "sh -c 'cat; exit 1'")
        for proof, site, printed in [
            ("expired", "lyon", "action=off\nparis may still be on\n"),
            ("receipt", "lyon", ""),
            ("expired", "paris", ""),
        ]:
            variables = {"PATH": "/usr/bin:/bin", "SITEGATE_PROOF": proof, "SITEGATE_PREVIOUS": "paris", "SITEGATE_SITE": site}
            self.assertEqual(subprocess.check_output(["sh", "-c", script], env=variables, text=True), printed)


class ShownOutput(unittest.TestCase):
    def test_times_may_differ_and_counts_may_not(self):
        page = Page(ROOT / "README.md")
        page.blocks = [("console", "$ x\n3 of 3 tickets running since 21:30:41 (4.7 s ago), token 257, 12 MB\n")]
        page.expect_shown("$ x", "3 of 3 tickets running since 09:00:00 (980 ms ago), token 1026, 3 kB")
        with self.assertRaises(RuntimeError):
            page.expect_shown("$ x", "0 of 3 tickets running since 21:30:41 (4.7 s ago), token 257, 12 MB")
