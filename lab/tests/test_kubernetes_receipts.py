"""The check for writes after a receipt finds what it should."""

import unittest

from lab.judge.history import Write
from lab.suites.kubernetes.receipts import Receipt, Receipts


def broken(receipt, write, armed=()):
    receipts = Receipts()
    receipts.all, receipts.armed = {receipt}, list(armed)
    return bool(receipts.broken_by([write]))


class WritesAfterReceipts(unittest.TestCase):
    def test_a_seats_receipt_covers_all_nodes_and_older_tokens(self):
        receipt = Receipt("paris", None, "shop", 7, 10.0)
        self.assertTrue(broken(receipt, Write("shop", "paris", 7, 2, 10.01)))
        self.assertTrue(broken(receipt, Write("shop", "paris", 6, 1, 99.0)))
        self.assertFalse(broken(receipt, Write("shop", "paris", 7, 2, 9.99)))
        self.assertFalse(broken(receipt, Write("shop", "paris", 8, 2, 11.0)))

    def test_a_nodes_receipt_holds_until_it_is_armed_again_under_that_token(self):
        receipt, again = Receipt("paris", 2, "shop", 7, 10.0), [Receipt("paris", 2, "shop", 7, 20.0)]
        self.assertTrue(broken(receipt, Write("shop", "paris", 7, 2, 19.0), again))
        self.assertTrue(broken(receipt, Write("shop", "paris", 6, 2, 21.0), again))
        self.assertFalse(broken(receipt, Write("shop", "paris", 7, 2, 21.0), again))
        self.assertFalse(broken(receipt, Write("shop", "paris", 7, 1, 19.0), again))
