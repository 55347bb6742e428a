"""Decides whether a failed run of the lab may be repeated: python3 -m lab.judge.chance DIRECTORY

Exits with 0 only if every verdict in the directory is good, could not set its scene, or ran out of time while the machine stalled.
Any other reason is a finding, and so is a reason that this script does not know.
"""

import json
import re
import sys
from pathlib import Path
from typing import Any

# Each group is what was waited for.
TIMEOUTS = (
    re.compile(r"(.*?): not (?:done )?within \d+ s"),
    re.compile(r"(Command) .* timed out after [\d.]+ seconds"),
    re.compile(r"(TimeoutExpired)\("),
    re.compile(r"\S+ was not (written) steadily within [\d.]+ s"),
    re.compile(r"\S+ was (down) for [\d.]+ needless seconds"),
    re.compile(r"\S+ does not (report) \S+ within [\d.]+ s"),
)
# Something that does not stop may be a false receipt, and a row that does not arrive a lost commit.
UNSAFE_TO_MISS = re.compile(
    r"\b(nothing|nowhere|no node|gone|ends?|ended|stops?|stopped|fences|fenced|receipt\w*|proven|off|reset|power|kills|free|gives|rows)\b"
)
SET_UP = "the set-up: "
# Numbers in a verdict that count violations of safety.
VIOLATIONS = ("overlaps", "writes_after_receipts")
# A machine has stalled if the lab's own timer was so late.
STALL_S = 0.5


def is_timeout(reason: str) -> bool:
    found = next(filter(None, (timeout.match(reason.removeprefix("the lab failed: ")) for timeout in TIMEOUTS)), None)
    return found is not None and not UNSAFE_TO_MISS.search(found[1])


def is_excused(verdict: dict[str, Any]) -> bool:
    """Whether a verdict that is not good has only harmless reasons."""
    if any(verdict.get(count) for count in VIOLATIONS):
        return False
    if verdict.get("tenures") == 0:
        return True  # the checker saw no write at all, so the scene was never set
    reasons = verdict.get("why") or [str(verdict.get("seen"))]
    has_stalled = verdict.get("stalled_s", 0) >= STALL_S
    return all(reason.startswith(SET_UP) or (has_stalled and is_timeout(reason)) for reason in reasons)


def may_repeat(directory: Path) -> bool:
    files = list(directory.glob("*/verdict.json")) or list(directory.glob("verdict.json"))
    if any(not history.with_name("verdict.json").exists() for history in directory.glob("*/history.jsonl")):
        return False  # nobody has judged what that formation wrote
    failed = [verdict for file in files if not (verdict := json.loads(file.read_text()))["ok"]]
    return bool(failed) and all(map(is_excused, failed))


if __name__ == "__main__":
    sys.exit(0 if may_repeat(Path(sys.argv[1])) else 1)
