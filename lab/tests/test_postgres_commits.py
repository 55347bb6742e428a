"""The judge of PostgreSQL's failovers must find two primaries."""

import unittest

from lab.suites.workloads.postgres.commits import Commit, overlaps


def commits(*steps):
    return [Commit(row, site, timeline, row, row + 0.5) for row, (site, timeline) in enumerate(steps)]


class Overlaps(unittest.TestCase):
    def test_primaries_that_take_turns_do_not_overlap(self):
        self.assertEqual(overlaps(commits(("paris", "1"), ("paris", "1"), ("lyon", "2"), ("paris", "3"))), [])

    def test_one_late_write_of_a_former_primary_is_an_overlap(self):
        self.assertEqual(len(overlaps(commits(("paris", "1"), ("lyon", "2"), ("paris", "1")))), 1)
