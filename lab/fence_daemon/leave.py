#!/usr/bin/env python3
"""`sitegate site leave` while sitegated refuses requests: python3 lab/fence_daemon/leave.py PROGRAMS

The fence daemon is real. A stand-in plays sitegated, because a real one refuses only in the moment in which it stops. Needs no root.
"""

import subprocess
import sys
import tempfile
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import UnixStreamServer

from agents import PATIENCE_S, Daemon, Failed, holds

HOUR_NS = 3600 * 10**9


def leave(daemon, token, refusals):
    """Arms db and leaves. The stand-in refuses so many requests, and then has db fenced."""
    directory = daemon.directory
    now = daemon.ask(op="status")["now"]
    armed = daemon.ask(op="arm", resource="db", token=token, incarnation=1, deadline={clock: at + HOUR_NS for clock, at in now.items()})
    holds("db is armed", armed.get("reply") == "armed", armed)
    statuses = iter([503] * refusals)

    class Member(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["content-length"]))
            status = next(statuses, 200)
            if status == 200:
                daemon.ask(op="fence", resource="db", token=token, reason="test")
            self.send_response_only(status)
            self.send_header("content-length", "2")
            self.end_headers()
            self.wfile.write(b"{}")

        def log_message(self, *_):
            pass

    (directory / "member.sock").unlink(missing_ok=True)
    with UnixStreamServer(str(directory / "member.sock"), Member) as member:
        threading.Thread(target=member.serve_forever, daemon=True).start()
        command = [daemon.program.with_name("sitegate"), "site", "leave", "--config", directory]
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
        member.shutdown()
    return done


def main():
    with tempfile.TemporaryDirectory(prefix="sitegate-leave.") as name:
        directory = Path(name)
        daemon = Daemon(Path(sys.argv[1]).resolve() / "sitegate-fenced", directory)
        daemon.config.write_text(
            f'state-dir = "{name}/state"\nruntime-dir = "{name}/run"\n[resource.db]\nlast-level-may-fail = true\n'
            'fence = [{ driver = "command", command = ["/bin/true"], within = "30s" }]\n'
        )
        (directory / "member.toml").write_text(
            f'name = "paris"\nruntime-dir = "{name}"\nsocket = "{name}/member.sock"\n[tls]\nca = "ca"\ncert = "cert"\nkey = "key"\n'
        )
        try:
            daemon.start()
            done = leave(daemon, 1, refusals=3)
            holds("a short refusal does not end the hand-over", done.returncode == 0, done.stderr)
            done = leave(daemon, 2, refusals=10_000)
            holds("a lasting refusal is reported", done.returncode != 0 and "cannot hand its tickets over" in done.stderr, done.stderr)
        except Failed as failure:
            sys.exit(f"error: {failure}")
        finally:
            daemon.stop()


if __name__ == "__main__":
    main()
