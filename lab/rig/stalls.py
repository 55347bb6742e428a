"""Measures whether the machine has stalled, so that a timeout can be told from a finding."""

import itertools
import subprocess
import sys
import threading
import time

TICK_S = 0.02
# The kernel wakes a sleeper promptly even while programs starve, so some ticks also start one.
TICKS_PER_PROGRAM = 100


class Stalls(threading.Thread):
    """Sleeps again and again, and keeps the longest delay."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.longest_s = 0.0

    def run(self) -> None:
        for tick in itertools.count():
            before = time.monotonic()
            time.sleep(TICK_S)
            if tick % TICKS_PER_PROGRAM == 0:
                subprocess.run([sys.executable, "-SEsBc", "import json, subprocess"], check=False)
            self.longest_s = max(self.longest_s, time.monotonic() - before - TICK_S)
