"""`lab.whole` never repeats a finding away. The suite is a stand-in."""

import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from lab import whole


class Whole(unittest.TestCase):
    def test_a_failure_stands_until_other_programs_pass_under_its_seed(self):
        home, seeds = Path(self.enterContext(tempfile.TemporaryDirectory())), []

        def fails_once(line, stdout, **_):
            seeds.append(line[line.index("--seed") + 1])
            print(f"attempt {len(seeds)}", file=stdout)
            return mock.Mock(returncode=int(len(seeds) == 1))

        self.enterContext(mock.patch("subprocess.run", fails_once))
        self.enterContext(mock.patch.object(whole, "say"))
        self.enterContext(mock.patch.object(sys, "argv", ["whole", str(home), "chaos", "--programs", str(home)]))
        self.assertEqual([whole.main(), whole.main()], [1, 1])
        (home / "sitegated").write_text("repaired")
        (home / "sitegated").chmod(0o755)
        self.assertEqual([whole.main(), whole.main()], [0, 0])
        self.assertEqual(seeds, [seeds[0]] * 2)
        self.assertIn("attempt 1", (home / "earlier/chaos.1/chaos.log").read_text())
