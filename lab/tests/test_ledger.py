"""The ledger charges what faults explain, and nothing else."""

import unittest

from lab.judge.ledger import START_S, Span, ledger

PLAN = {"roles": {"paris": "site", "lyon": "site", "tiebreak": "arbitrator"}, "failover_s": 10 - START_S}


def fault(begin, end, **detail):
    return [{"at": begin, "event": "begin", "kind": "cut", "id": begin, **detail}, {"at": end, "event": "heal", "id": begin}]


def needless_s(outage, *events):
    return ledger({"db": [Span(*outage)]}, list(events), PLAN)["needless_s"]


class Ledger(unittest.TestCase):
    def test_a_fault_explains_no_more_than_the_failover_time(self):
        dead = fault(100, 200, member="paris")
        self.assertEqual(ledger({"db": [Span(100, 108)]}, dead, PLAN)["charged_ms"], {"cut": 8000})
        self.assertEqual(needless_s((100, 110), *dead), 0)
        self.assertEqual(needless_s((97, 114), *dead), 7)

    def test_time_without_a_majority_or_a_site_is_charged(self):
        for other in ("lyon", "tiebreak"):
            self.assertEqual(needless_s((100, 162), *fault(100, 200, member="paris"), *fault(105, 150, member=other)), 2)
        self.assertEqual(needless_s((100, 210), *fault(100, 200, percent=50)), 0)

    def test_one_cut_link_leaves_a_majority(self):
        self.assertEqual(needless_s((100, 130), *fault(100, 200, members=["paris", "lyon"])), 20)

    def test_a_harmless_fault_or_another_tickets_move_explains_nothing(self):
        self.assertEqual(needless_s((100, 103), *fault(100, 200, member="paris", harmless=True)), 3)
        for ticket, expected in (("db", 0), ("web", 3)):
            self.assertEqual(needless_s((100, 103), {"at": 100, "event": "move", "ticket": ticket}), expected)

    def test_only_a_confirmed_ticket_may_wait_for_the_fault_to_end(self):
        outages = {ticket: [Span(100, 215)] for ticket in ("db", "web")}
        found = ledger(outages, fault(100, 200, member="paris"), {**PLAN, "confirmed": ["db"]})
        self.assertEqual({part["ticket"]: part["seconds"] for part in found["needless"]}, {"db": 5, "web": 105})

    def test_a_reset_needs_a_fault_at_that_host(self):
        resets = [{"at": at, "event": "reset", "member": member} for at, member in ((105, "paris"), (105, "lyon"), (300, "paris"))]
        self.assertEqual(ledger({}, [*fault(100, 200, member="paris"), *resets], PLAN)["needless_resets"], resets[1:])
