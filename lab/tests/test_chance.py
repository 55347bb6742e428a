"""Which failures of the lab CI repeats."""

import json
import subprocess
import tempfile
import unittest
from pathlib import Path

from lab.judge import chance
from lab.rig.machine import until


def timeout(what):
    try:
        until(what, lambda: False, 0)
    except TimeoutError as error:
        return error


def failed(*why, **more):
    return {"ok": False, "why": list(why), "overlaps": 0, "tenures": 3, "stalled_s": 2.0, **more}


def may_repeat(*verdicts):
    with tempfile.TemporaryDirectory() as directory:
        for number, verdict in enumerate(verdicts):
            part = Path(directory, f"part-{number}")
            part.mkdir()
            (part / "history.jsonl").touch()
            if verdict:
                (part / "verdict.json").write_text(json.dumps(verdict))
        return chance.may_repeat(Path(directory))


class Chance(unittest.TestCase):
    def test_timeouts_on_a_stalled_machine_are_repeated_however_a_suite_reports_them(self):
        for error in (timeout("lyon votes"), subprocess.TimeoutExpired(["sitegate", "status"], 30)):
            for reason in (str(error), repr(error), f"the lab failed: {error!r}"):
                self.assertTrue(may_repeat({"ok": True}, failed(reason)), reason)
        self.assertTrue(may_repeat(failed("db was not written steadily within 9.5 s after 20.1 s")))
        self.assertTrue(may_repeat({"ok": False, "seen": str(timeout("the guest boots")), "stalled_s": 2.0}))

    def test_a_timeout_on_a_machine_that_ran_is_a_finding(self):
        for reason in ("db was not written steadily within 20.0 s after 31.0 s", "paris does not report service-down within 40.0 s"):
            self.assertFalse(may_repeat(failed(reason, stalled_s=0.1)), reason)

    def test_needless_downtime_is_repeated_only_on_a_stalled_machine(self):
        reason = "web was down for 5.95 needless seconds at 84.75 s"
        self.assertEqual([may_repeat(failed(reason, stalled_s=late)) for late in (2.0, 0.1)], [True, False])

    def test_a_scene_that_was_never_set_is_repeated(self):
        self.assertTrue(may_repeat(failed("RuntimeError('corosync failed')", "db was never written", tenures=0)))
        self.assertTrue(may_repeat(failed("the set-up: initdb failed", stalled_s=0)))

    def test_a_finding_is_never_repeated_even_beside_a_timeout(self):
        late = str(timeout("lyon votes"))
        for finding in (
            failed(late, overlaps=1),
            failed(late, writes_after_receipts=1),
            failed(late, "1 tokens did not grow"),
            failed("move: no commit is lost, and there is one primary: 3 lost"),
            failed("a writer of db at paris, token 257, is left after the revoke"),
            failed(repr(timeout("nothing is written any more"))),
            failed(f"move: {timeout('the standby has the rows')}"),
            failed(),
            None,
        ):
            self.assertFalse(may_repeat(failed(late), finding), finding)

    def test_a_failure_without_a_failed_verdict_is_not_repeated(self):
        self.assertFalse(may_repeat())
        self.assertFalse(may_repeat({"ok": True}))
