"""Counts upwards in a file, and acknowledges each number once it is synced: counter.py FILE ACKNOWLEDGEMENTS."""

import itertools
import os
import sys
import time


def count(path: str, acknowledgements: str) -> None:
    file = os.open(path, os.O_RDWR | os.O_CREAT)
    found = int(os.pread(file, 12, 0) or 0)
    with open(acknowledgements, "a", buffering=1) as log:
        log.write(f"found {found} {time.time()}\n")
        for number in itertools.count(found + 1):
            os.pwrite(file, b"%012d" % number, 0)
            os.fsync(file)
            log.write(f"wrote {number} {time.time()}\n")
            time.sleep(0.2)


count(*sys.argv[1:])
