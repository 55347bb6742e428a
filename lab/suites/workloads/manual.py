"""The part of `--suite workloads` that follows docs/postgresql.md word for word, and so needs hosts with the default timers."""

from lab.suites.workloads.postgres.main import follow_manual, inside

SCENARIOS = {"manual": follow_manual}
__all__ = ["SCENARIOS", "inside"]
