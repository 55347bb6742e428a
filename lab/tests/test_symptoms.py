"""The table of symptoms covers the lab's faults, and names problems that exist."""

import re
import unittest

from lab import ROOT
from lab.faults.kinds import KINDS
from lab.suites.problems.symptoms import SYMPTOMS


class Symptoms(unittest.TestCase):
    def test_every_kind_of_fault_has_one(self):
        self.assertEqual({name for name in SYMPTOMS if "@" not in name}, set(KINDS))

    def test_every_problem_exists(self):
        known = set(re.findall(r'= "([a-z-]+)",', (ROOT / "crates/tools/api/src/problem.rs").read_text()))
        named = {problem for symptom in SYMPTOMS.values() for problem in (symptom.problem, *symptom.instead.values()) if problem}
        self.assertEqual(named - known, set())
