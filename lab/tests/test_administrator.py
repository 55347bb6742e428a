"""Each judge of the administrator fails on a made-up record of the fault that it is there for."""

import json
import tempfile
import time
import unittest
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

from lab.suites.administrator import commands, judges, remedies
from lab.suites.administrator.desk import Violation
from lab.suites.administrator.expectation import Facts
from lab.suites.administrator.formation import Ticket

FACTS = Facts(
    {"db": {}},
    {"db": "paris", "app": "paris"},
    frozenset({"paris", "lyon", "rome"}),
    frozenset(),
    frozenset(),
    {"db": 0, "app": 0},
)


def desk(**more):
    usual = {
        "drawn": {"db": Ticket(resources=["db"])},
        "granted": {},
        "hosts": ["paris"],
        "up": lambda: ["paris"],
        "last_write": lambda _: None,
        "comes_true": lambda condition, _: condition(),
        "collect_receipts": lambda: None,
        "receipts": set(),
    }
    return SimpleNamespace(**usual | more)


class Judges(unittest.TestCase):
    def with_writes(self, *writes, **more):
        """Each write is a site, a token and a second."""
        file = Path(self.enterContext(tempfile.TemporaryDirectory()), "writes")
        file.write_text("".join(f"db {site} {token} {number} {at * 10**9}\n" for number, (site, token, at) in enumerate(writes, 1)))
        return desk(writes=file, **more)

    def test_two_writers_and_a_write_after_a_receipt_are_found(self):
        judges.never_two(self.with_writes(("paris", 1, 1), ("lyon", 2, 2), receipts={("db", "paris", 1, 1.5)}))
        with self.assertRaisesRegex(Violation, "ran at"):
            judges.never_two(self.with_writes(("paris", 1, 1), ("lyon", 2, 2), ("paris", 1, 3)))
        with self.assertRaisesRegex(Violation, "after its receipt"):
            judges.never_two(self.with_writes(("paris", 1, 1), ("paris", 1, 3), receipts={("db", "paris", 1, 2)}))

    def test_an_outage_must_be_critical_at_every_voter(self):
        def judge(code, standing, is_young=False):
            answer = SimpleNamespace(returncode=code, stdout=json.dumps({"standing": standing}))
            judges.true_health(desk(granted={"db": time.monotonic() - 600}, ask=lambda *_: answer, has_started_within=lambda *_: is_young))

        judge(2, "voting")
        judge(1, "recovering")
        judge(1, "voting", is_young=True)
        self.assertRaises(Violation, judge, 0, "voting", is_young=True)
        for mild in ((0, "voting"), (0, "recovering"), (1, "voting")):
            with self.assertRaises(Violation, msg=mild):
                judge(*mild)

    def test_a_bystander_that_has_stopped_or_restarted_is_found(self):
        before = {"db": ("paris", 1)}
        judges.kept(desk(), before, {}, ["db"], "a move")
        for after in ({}, {"db": ("paris", 2)}):
            with self.assertRaises(Violation):
                judges.kept(desk(), before, after, [], "a reload")

    def test_a_false_success_and_a_crash_are_found(self):
        for code, holds in ((0, False), (101, True)):
            command = commands.Command(["move", "db"], lambda *_, holds=holds: holds)
            with self.assertRaises(Violation):
                commands.expect_true(desk(), command, "paris", SimpleNamespace(returncode=code))

    def test_a_problem_without_a_way_out_is_found(self):
        status = {"standing": "voting", "problems": [{"id": "plan-broken", "text": "for ever"}]}
        with mock.patch.object(remedies, "WAY_OUT_S_MAX", -1), self.assertRaisesRegex(Violation, "plan-broken"):
            remedies.restore(desk(status=lambda _: status, picture=dict))


class Expectation(unittest.TestCase):
    def test_every_other_site_takes_over_unless_something_bars_it(self):
        unready = frozenset({("db", "lyon")})
        for changes, expected in (
            ({}, {"lyon", "rome"}),
            ({"online": frozenset({"paris", "lyon"})}, {"lyon"}),
            ({"terms": {"db": {"never": "rome"}}}, {"lyon"}),
            ({"terms": {"db": {"prerequisites": ["auto ready ne no"]}}, "unready": unready}, {"rome"}),
            ({"terms": {"db": {"prerequisites": ["manual ready ne no"]}}, "unready": unready}, {"lyon", "rome"}),
            ({"terms": {"db": {"takeover": "confirmed"}}}, set()),
            ({"terms": {"db": {"manual": True}}}, set()),
            ({"paused": frozenset({"db"})}, set()),
            ({"takeovers": {"db": 3}}, set()),
        ):
            self.assertEqual(replace(FACTS, **changes).successors("db"), expected, changes)

    def test_a_dependent_ticket_needs_the_other_one(self):
        for db, app, expected in (
            ({"never": "rome"}, {"with": "db"}, {"lyon"}),
            ({}, {"with": "db", "never": "rome"}, set()),
            ({"never": "rome"}, {"after": ["db"]}, {"lyon", "rome"}),
            ({"takeover": "confirmed"}, {"after": ["db"]}, set()),
        ):
            self.assertEqual(replace(FACTS, terms={"db": db, "app": app}).successors("app"), expected, (db, app))
