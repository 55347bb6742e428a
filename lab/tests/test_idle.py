"""An overlap of tickets that run nothing is seen, and a move is none."""

import tempfile
import time
import unittest
from pathlib import Path
from types import SimpleNamespace

from lab.rig.idle import Idle


def publish(machine, token, seconds):
    """Armed for t, until so many seconds from now on the machine's clock."""
    deadline = time.clock_gettime_ns(time.CLOCK_BOOTTIME) + int((machine.boot_ahead_s + seconds) * 1e9)
    runtime = machine.directory / "fenced-run"
    (runtime / "leases.d").mkdir(parents=True, exist_ok=True)
    (runtime / "leases").write_text(f"sitegate-leases-2 boot\n7 {deadline} 0\n")
    (runtime / "leases.d/00").write_text(f"t {token} 1 0 0 running 7\n")


class TestIdle(unittest.TestCase):
    def setUp(self):
        ground = tempfile.TemporaryDirectory()
        self.addCleanup(ground.cleanup)
        self.hung = []
        self.machines = {name: SimpleNamespace(directory=Path(ground.name) / name, boot_ahead_s=ahead)
                         for name, ahead in (("paris", 1000), ("lyon", -5))}
        lab = SimpleNamespace(machines=self.machines, sites=list(self.machines), hung=self.hung.append)
        self.idle = Idle(lab, {"t"})

    def test_two_sites_with_time_left_overlap(self):
        publish(self.machines["paris"], 257, 60)
        publish(self.machines["lyon"], 514, 60)
        self.idle.look()
        self.assertEqual(self.hung, ["t may run at paris and at lyon"])

    def test_what_is_over_on_its_own_clock_does_not(self):
        publish(self.machines["paris"], 257, -1)
        publish(self.machines["lyon"], 514, 60)
        self.idle.look()
        self.assertEqual((self.hung, self.idle.tokens()), ([], {"t": 514}))


if __name__ == "__main__":
    unittest.main()
