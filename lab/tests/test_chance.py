"""A failed run is repeated only if it could not set its scene."""

import contextlib
import json
import tempfile
import unittest
from pathlib import Path

from lab.judge import chance
from lab.rig import scene

FAILED = {"ok": False, "why": ["db runs at lyon: not within 90 s"], "tenures": 0}


def may_repeat(*verdicts):
    """None stands for a formation that has left no verdict."""
    with tempfile.TemporaryDirectory() as directory:
        for number, verdict in enumerate(verdicts):
            (part := Path(directory, str(number))).mkdir()
            (part / "history.jsonl").touch()
            if verdict:
                (part / "verdict.json").write_text(json.dumps(verdict))
        return chance.may_repeat(Path(directory))


def failed_set_up(error, **counts):
    with contextlib.suppress(error), scene.setting():
        raise error
    verdict = scene.marked(FAILED | counts)
    scene.timeouts.clear()
    return verdict


class Repeats(unittest.TestCase):
    def test_a_timeout_of_the_set_up_is_repeated(self):
        self.assertTrue(may_repeat({"ok": True}, failed_set_up(TimeoutError)))

    def test_a_later_timeout_is_a_finding_even_without_writes(self):
        self.assertFalse(may_repeat(scene.marked(FAILED)))

    def test_a_refusal_or_an_overlap_in_the_set_up_is_a_finding(self):
        self.assertFalse(may_repeat(failed_set_up(RuntimeError)))
        self.assertFalse(may_repeat(failed_set_up(TimeoutError, overlaps=1)))

    def test_another_formation_with_a_finding_or_without_a_verdict_forbids_it(self):
        for other in (FAILED, None):
            self.assertFalse(may_repeat(failed_set_up(TimeoutError), other))

    def test_a_run_that_fails_without_a_failed_verdict_is_not_repeated(self):
        self.assertFalse(may_repeat({"ok": True}))
