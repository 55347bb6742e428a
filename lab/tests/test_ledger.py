"""The ledger charges what faults explain, and nothing else."""

import unittest

from lab.judge.ledger import START_S, Span, ledger

PLAN = {"roles": {"paris": "site", "lyon": "site", "tiebreak": "arbitrator"}, "failover_s": 10 - START_S}
CUT_OFF_LYON = {"group": ["lyon"], "members": list(PLAN["roles"])}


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

    def test_only_a_fault_at_the_holder_begins_an_outage(self):
        at_paris = (100, 108, "", "paris")
        for detail in ({"member": "tiebreak"}, {"member": "lyon"}, {"members": ["lyon", "tiebreak"]}, CUT_OFF_LYON):
            self.assertEqual(needless_s(at_paris, *fault(100, 102, **detail)), 8, detail)
        self.assertEqual(needless_s((100, 108, "", "lyon"), *fault(100, 102, **CUT_OFF_LYON)), 0)

    def test_a_fault_at_the_successor_prolongs_an_outage(self):
        self.assertEqual(needless_s((100, 120, "", "paris"), *fault(100, 101, member="paris"), *fault(108, 109, member="lyon")), 2)

    def test_a_slow_start_hook_explains_only_its_own_time(self):
        def needless(events):
            return ledger({"db": [Span(100, 116)]}, events, PLAN, {"db": [Span(112, 116, "start")]})["needless_s"]

        self.assertEqual(needless(fault(100, 200, member="paris")), 2)
        self.assertEqual(needless([]), 16)

    def test_a_reset_needs_a_fault_that_hinders_fencing_at_that_host(self):
        resets = [{"at": at, "event": "reset", "member": member} for at, member in ((105, "paris"), (105, "lyon"), (300, "paris"))]

        def needless(**detail):
            return ledger({}, [*fault(100, 200, **detail), *resets], PLAN)["needless_resets"]

        self.assertEqual(needless(kind="freeze-fenced", member="paris"), resets[1:])
        self.assertEqual(needless(kind="service-dies", member="paris"), resets)
        self.assertEqual(needless(**CUT_OFF_LYON), resets)
