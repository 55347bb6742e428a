"""Decides whether a failed run of the lab may be repeated: python3 -m lab.judge.chance DIRECTORY

Exits with 0 only if every failed verdict in the directory has `no_scene`, which lab/rig/scene.py sets.
"""

import json
import sys
from pathlib import Path


def may_repeat(directory: Path) -> bool:
    files = list(directory.glob("*/verdict.json")) or list(directory.glob("verdict.json"))
    if any(not history.with_name("verdict.json").exists() for history in directory.glob("*/history.jsonl")):
        return False  # nobody has judged what that formation wrote
    failed = [verdict for file in files if not (verdict := json.loads(file.read_text()))["ok"]]
    return bool(failed) and all(verdict.get("no_scene") for verdict in failed)


if __name__ == "__main__":
    sys.exit(0 if may_repeat(Path(sys.argv[1])) else 1)
