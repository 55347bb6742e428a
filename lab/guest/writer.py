"""What a ticket gates: one write(2) to the shared file every EVERY_S, for ever.

    writer.py FILE TICKET SITE TOKEN [database]

With `database` each line is inserted into the PostgreSQL of this machine first: nothing is written where that does not run.

A line is `TICKET SITE TOKEN SEQUENCE NANOSECONDS`. All writers and the checker use one clock, CLOCK_MONOTONIC of the lab's own
time namespace: whoever starts this goes there first. The kernel puts O_APPEND writes in an order, so the file is a witness of
its own: what stands after a later token's line was written after it, whatever a clock says.
"""

import os
import subprocess
import sys
import time

EVERY_S = 0.04


def main():
    path, ticket, site, token = sys.argv[1:5]
    commit = inserter() if sys.argv[5:] else lambda line: None
    out = os.open(path, os.O_WRONLY | os.O_APPEND)
    sequence = 0
    while True:
        sequence += 1
        now = time.clock_gettime_ns(time.CLOCK_MONOTONIC)
        line = f"{ticket} {site} {token} {sequence} {now}\n"
        commit(line)
        os.write(out, line.encode())
        time.sleep(EVERY_S)


def inserter():
    """Gives what commits a line, or ends this process."""
    database = subprocess.Popen(["runuser", "-u", "postgres", "--", "psql", "--quiet", "--no-align", "--tuples-only", "--no-psqlrc"],
                                stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)

    def commit(line):
        database.stdin.write(f"CREATE TABLE IF NOT EXISTS writes (line text); INSERT INTO writes VALUES ('{line.strip()}') RETURNING 'done';\n")
        if database.stdout.readline() != "done\n":
            sys.exit("the database has ended")

    return commit


if __name__ == "__main__":
    main()
