"""An application that keeps each upload in four places: a file, PostgreSQL, SQLite and git.

busy_store.py write   stores uploads, and notes each acknowledged one in /shared/acknowledged
busy_store.py check   prints the stored names and any damage, as JSON
"""

import fcntl
import hashlib
import json
import os
import signal
import sqlite3
import subprocess
import sys
import time
from pathlib import Path

UPLOADS, REPOSITORY = Path("/uploads"), Path("/git")
PSQL = ["psql", "-XAtq", "-v", "ON_ERROR_STOP=1"]
GIT = ["git", "-C", str(REPOSITORY), "-c", "user.name=lab", "-c", "user.email=lab@example.net", "-c", "gc.auto=0"]
TABLE = "CREATE TABLE IF NOT EXISTS uploads (name text PRIMARY KEY, digest text);"
UPLOADS_PER_COMMIT = 3
UPLOADS_PER_REPACK = 300


def output(*line: str) -> str:
    return subprocess.run(line, check=True, stdout=subprocess.PIPE, text=True).stdout


def write(lite: sqlite3.Connection, lock: int) -> None:
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    # As after any power cut.
    for stale in REPOSITORY.glob(".git/**/*.lock"):
        stale.unlink()
    output(*GIT, "init", "-q", "-b", "main")
    output(*PSQL, "-c", TABLE)
    lite.executescript(f"PRAGMA journal_mode=WAL; {TABLE}")
    psql = subprocess.Popen(PSQL, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    assert psql.stdout
    site = Path("/site").read_text().strip()
    for count in range(1, 10**6):
        fcntl.flock(lock, fcntl.LOCK_EX)
        name, body = f"{time.time():.3f}", os.urandom(10_000)
        # Like most applications, it does not sync the file.
        (UPLOADS / name).write_bytes(body)
        insert = f"INSERT INTO uploads VALUES ('{name}', '{hashlib.sha256(body).hexdigest()}');"
        print(insert, "SELECT 1;", file=psql.stdin, flush=True)
        if not psql.stdout.readline():
            sys.exit(1)
        lite.execute(insert)
        with open("/shared/acknowledged", "a") as log:
            print(name, site, file=log)
        if count % UPLOADS_PER_COMMIT == 0:
            (REPOSITORY / f"page-{count % 50}").write_text(insert)
            output(*GIT, "add", ".")
            output(*GIT, "commit", "-qm", name)
        if count % UPLOADS_PER_REPACK == 0:
            output(*GIT, "repack", "-adq")
        fcntl.flock(lock, fcntl.LOCK_UN)
        time.sleep(0.15)


def check(lite: sqlite3.Connection, lock: int) -> None:
    fcntl.flock(lock, fcntl.LOCK_EX)
    rows = dict(line.split("|") for line in output(*PSQL, "-c", "TABLE uploads").split())
    names = {name for (name,) in lite.execute("SELECT name FROM uploads")}
    damage = [f"SQLite: {text}" for (text,) in lite.execute("PRAGMA integrity_check") if text != "ok"]
    damage += [f"only SQLite has {name}" for name in names - rows.keys()]
    for name, digest in rows.items():
        if not (UPLOADS / name).exists() or hashlib.sha256((UPLOADS / name).read_bytes()).hexdigest() != digest:
            damage.append(f"the upload {name} is not whole")
    for line in (["pg_amcheck", "--install-missing", "--heapallindexed"], [*GIT, "fsck", "--full"]):
        done = subprocess.run(line, capture_output=True, text=True, check=False)
        damage += [f"{line[0]}: {done.stderr}{done.stdout}"] * bool(done.returncode)
    print(json.dumps({"names": sorted(names), "damage": damage}))


if __name__ == "__main__":
    {"write": write, "check": check}[sys.argv[1]](sqlite3.connect("/lite/app.db", isolation_level=None), os.open("/lite", os.O_RDONLY))
