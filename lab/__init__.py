"""Real daemons in namespaces of this kernel, faults, and a checker that believes only what was written (docs/dev/testing.md, "The lab")."""

from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
GUEST = ROOT / "lab/guest"
