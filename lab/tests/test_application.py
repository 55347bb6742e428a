"""The judge of the suite `application`."""

import unittest

from lab.suites.application.judge import CRITICAL, OK, Figures, Health, Record, Request, excesses, is_served, measure
from lab.suites.application.messages import Message, unended


def requests(seconds, failing=(), user="First"):
    return [Request(f"{user}-{at}", at - 0.1, at, "503" * (at in failing)) for at in seconds]


def health(code, *seconds):
    return [Health(at, at + 0.1, code, "") for at in seconds]


class Judge(unittest.TestCase):
    def test_health_is_wrong_if_ok_in_an_outage_or_critical_outside(self):
        polls = health(OK, 5, 9.5, 12, 13, 25) + health(CRITICAL, 15, 20.5, 27) + health(1, 3, 16)
        record = Record(requests(range(30), range(10, 20)), polls, {"First-1", "First-2.txt", "First-4.txt"}, ["lyon"])
        self.assertEqual(measure(record), Figures(10, 11, lost_edits=1, lost_uploads=2, resets=1, health_wrong_s=3, longest_request_s=0.1,
                                                  downtime_off_s=0))

    def test_an_outage_must_page_and_is_not_resolved_while_it_lasts(self):
        def judged(*sent):
            messages = [Message(at, f"{state}:incident:service-down:db:lyon:1", "lyon", "") for at, state in sent]
            return measure(Record(requests(range(60), range(10, 40)), messages=messages))[-3:]

        self.assertEqual(judged((15, "critical"), (50, "resolved")), (2, 0, 0))
        self.assertEqual(judged((15, "warning"), (50, "resolved")), (2, 1, 0))
        self.assertEqual(judged((15, "critical"), (30, "resolved")), (2, 0, 1))
        self.assertEqual(judged((1, "critical"), (5, "resolved")), (2, 1, 0))

    def test_an_end_before_its_page_ends_nothing(self):
        page, end = (Message(0, f"{state}:incident:group:db:1:c", "lyon", "") for state in ("critical", "resolved"))
        self.assertEqual([unended(it) for it in ([page, end], [end, page])], [set(), {"group:db:1:c"}])

    def test_a_downtime_may_be_short_only_if_it_says_so(self):
        told = [(10, False), (5, False), (5, True), (15, True)]
        found = [measure(Record(requests(range(30), range(10, 20)), downtimes=[it])).downtime_off_s for it in told]
        self.assertEqual(found, [0, 5, 0, 4])

    def test_a_lost_failover_target_must_page(self):
        polls = [Health(at, at, 1, "no site could take db over") for at in range(20)]
        self.assertEqual(measure(Record(requests(range(30)), polls)).missed_pages, 1)

    def test_a_stall_without_a_failure_is_an_outage(self):
        record = Record([*requests([0, 1, 9]), Request("Slow-1", 0, 5, "")], health(OK, 5))
        self.assertEqual(measure(record), Figures(longest_wait_s=8, health_wrong_s=1, longest_request_s=0.1, longest_slow_request_s=5,
                                                  downtime_off_s=0))

    def test_the_wiki_is_not_served_while_one_client_waits_or_fails(self):
        for second, expected in ((requests(range(9), [], "Second"), True), (requests(range(9), [7], "Second"), False), ([], False)):
            self.assertEqual(is_served(requests(range(9)) + second, ["First", "Second"], 2), expected)

    def test_only_figures_above_their_limits_fail(self):
        found = excesses(Figures(failed_requests=3, lost_edits=1), Figures(failed_requests=3))
        self.assertEqual(found, ["lost_edits is 1, and its limit 0"])
