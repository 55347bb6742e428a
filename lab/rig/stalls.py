"""Measures whether the machine has stalled, so that a timeout can be told from a finding."""

import threading
import time

TICK_S = 0.02


class Stalls(threading.Thread):
    """Sleeps again and again, and keeps the longest delay in waking."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.longest_s = 0.0

    def run(self) -> None:
        while True:
            before = time.monotonic()
            time.sleep(TICK_S)
            self.longest_s = max(self.longest_s, time.monotonic() - before - TICK_S)
