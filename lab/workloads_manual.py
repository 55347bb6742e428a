"""The part of `--suite workloads` that follows docs/postgresql.md word for word, and so needs hosts with the default timers."""

from workloads_postgres import NEEDED, PACKAGES, follow_manual, inside

SCENARIOS = {"manual": follow_manual}
__all__ = ["NEEDED", "PACKAGES", "SCENARIOS", "inside"]
