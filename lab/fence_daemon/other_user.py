#!/usr/bin/env python3
"""Checks that an unprivileged user cannot keep the fence daemon from starting, reload it, or shut others out. Needs root."""

import argparse
import contextlib
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

NOBODY = 65534
NEIGHBOUR = 65533
PATIENCE_S = 20
CONFIG = f"""state-dir = "state"
runtime-dir = "run"
containment = "tree"
[resource.db]
fence = []
unfenced = true
join = {{ uid = [{NOBODY}, {NEIGHBOUR}] }}
"""
ASK = """import contextlib, socket, sys
s = socket.socket(socket.AF_UNIX)
s.connect(sys.argv[1])
with contextlib.suppress(BrokenPipeError):
    s.sendall(sys.argv[2].encode() + b"\\n")
print(s.makefile().readline())
"""
# It keeps connecting, because a probe may occupy the last place for a moment.
HOLD = """import socket, sys, time
held = []
for number in range(500):
    held.append(socket.socket(socket.AF_UNIX))
    held[-1].connect(sys.argv[1])
    time.sleep(0.1 if number >= 100 else 0)
"""


@contextlib.contextmanager
def running(uid: int, *command: str | Path) -> Iterator[None]:
    process = subprocess.Popen(command, user=uid, group=uid, extra_groups=[], umask=0o077, stderr=subprocess.DEVNULL)
    try:
        yield
    finally:
        process.kill()
        process.wait()


def run(uid: int, *command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        command, user=uid, group=uid, extra_groups=[], cwd="/", capture_output=True, text=True, timeout=PATIENCE_S, check=False
    )


def expect(what: str, holds: Callable[[], bool]) -> None:
    until = time.monotonic() + PATIENCE_S
    while not holds():
        if time.monotonic() > until:
            sys.exit(f"FAILED: {what}")
        time.sleep(0.05)
    print(f"ok: {what}")


def check(programs: Path, ground: Path) -> None:
    lock = ground / "run/lock"

    def ask(uid: int, request: str) -> str:
        return run(uid, "/usr/bin/python3", "-c", ASK, ground / "run/fenced.sock", request).stdout

    (ground / "fenced.toml").write_text(CONFIG)
    lock.parent.mkdir()
    lock.write_text("")
    for path, mode in ((ground, 0o755), (lock.parent, 0o755), (lock, 0o644)):
        path.chmod(mode)
    with running(NOBODY, "flock", "--no-fork", lock, "sleep", "120"):
        expect("another user holds the readable lock of an earlier release", lambda: run(0, "flock", "-n", lock, "true").returncode != 0)
        with running(0, programs / "sitegate-fenced", "--config", ground / "fenced.toml"):
            expect("the fence daemon starts", lambda: '"reply":"status"' in ask(NOBODY, '{"op":"status"}'))
            expect("the user cannot open the new lock", lambda: run(NOBODY, "cat", lock).returncode != 0)
            for request in ('{"op":"reload"}', '{"op":"allow","leases":[]}'):
                answers = ask(NOBODY, request), ask(0, request)
                if '"forbidden"' not in answers[0] or '"reloaded"' not in answers[1]:
                    sys.exit(f"FAILED: only root may send {request}: {answers}")
                print(f"ok: only root may send {request}")
            with running(NOBODY, "/usr/bin/python3", "-c", HOLD, ground / "run/fenced.sock"):
                expect("one user reaches the limit of connections", lambda: "close some" in ask(NOBODY, '{"op":"status"}'))
                expect("another user still connects", lambda: '"reply":"status"' in ask(NEIGHBOUR, '{"op":"status"}'))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=Path, required=True, help="where the daemons are")
    programs = parser.parse_args().programs.resolve()
    if os.geteuid() != 0:
        sys.exit("error: this check needs root")
    with tempfile.TemporaryDirectory(prefix="sitegate-other-user-") as ground:
        check(programs, Path(ground))


if __name__ == "__main__":
    main()
