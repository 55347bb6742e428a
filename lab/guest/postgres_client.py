"""The client from which PostgreSQL's failovers are judged: postgres_client.py LOG PORT NAME=ADDRESS...

It writes to every server that lets it, all the time, so it also finds a second primary. Each acknowledged commit is a line in LOG:
the row, the site, the timeline, and the monotonic times at which the statement was sent and acknowledged.
"""

import ctypes
import itertools
import os
import sys
import threading
import time

EVERY_S = 0.01
TUPLES_OK, CONNECTION_OK = 2, 0
LIBPQ = ctypes.CDLL("libpq.so.5")
for name, result, arguments in (
    ("PQconnectdb", ctypes.c_void_p, [ctypes.c_char_p]),
    ("PQstatus", ctypes.c_int, [ctypes.c_void_p]),
    ("PQexec", ctypes.c_void_p, [ctypes.c_void_p, ctypes.c_char_p]),
    ("PQresultStatus", ctypes.c_int, [ctypes.c_void_p]),
    ("PQgetvalue", ctypes.c_char_p, [ctypes.c_void_p, ctypes.c_int, ctypes.c_int]),
    ("PQclear", None, [ctypes.c_void_p]),
    ("PQfinish", None, [ctypes.c_void_p]),
):
    getattr(LIBPQ, name).restype, getattr(LIBPQ, name).argtypes = result, arguments
ROWS = itertools.count(1)


def value(connection: int, sql: str) -> str | None:
    """The one value that `sql` returns, or None if it fails."""
    result = LIBPQ.PQexec(connection, sql.encode())
    found: str | None = LIBPQ.PQgetvalue(result, 0, 0).decode() if LIBPQ.PQresultStatus(result) == TUPLES_OK else None
    LIBPQ.PQclear(result)
    return found


def write(site: str, target: str, log: int) -> None:
    timeouts = "connect_timeout=2 tcp_user_timeout=2000 keepalives_idle=1 keepalives_interval=1"
    while True:
        connection = LIBPQ.PQconnectdb(f"{target} user=client dbname=postgres sslmode=disable {timeouts}".encode())
        while LIBPQ.PQstatus(connection) == CONNECTION_OK and value(connection, "SELECT pg_is_in_recovery()") == "t":
            time.sleep(2 * EVERY_S)
        while LIBPQ.PQstatus(connection) == CONNECTION_OK:
            row, sent = next(ROWS), time.monotonic()
            timeline = value(connection, f"INSERT INTO commits VALUES ({row}) RETURNING left(pg_walfile_name(pg_current_wal_lsn()), 8)")
            if timeline is None:
                break
            os.write(log, f"{row} {site} {timeline} {sent:.4f} {time.monotonic():.4f}\n".encode())
            time.sleep(EVERY_S)
        LIBPQ.PQfinish(connection)
        time.sleep(10 * EVERY_S)


def main() -> None:
    log = os.open(sys.argv[1], os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
    for site, address in (server.split("=") for server in sys.argv[3:]):
        threading.Thread(target=write, args=[site, f"host={address} port={sys.argv[2]}", log]).start()


if __name__ == "__main__":
    main()
