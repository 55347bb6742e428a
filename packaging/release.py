"""The programs to package, and what every format says about them."""

import json
import os
import re
import subprocess
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from tools import CARGO, ROOT, Failure, run

PROGRAMS = (
    "sitegate",
    "sitegated",
    "sitegate-arbitrator",
    "sitegate-deputy",
    "sitegate-fenced",
    "sitegate-postgres",
    "sitegate-replica",
    "sitegate-runnable",
)
# Only the image for Kubernetes has these.
KUBERNETES_PROGRAMS = ("sitegate-node", "sitegate-controller")
LICENSE = "MIT OR Apache-2.0"
# The project has no mail address, and none is made up.
AUTHORS = "The sitegate developers"


@dataclass(frozen=True)
class Release:
    version: str
    # Empty if the programs do not know it.
    commit: str
    # Seconds since 1970. Every file gets this time, so that the same programs give the same packages.
    time: int
    maintainer: str | None
    is_quick: bool
    programs: Path

    @staticmethod
    def validate(version: str | None, maintainer: str | None) -> None:
        if version is not None and not re.fullmatch(r"[0-9][A-Za-z0-9]*([.+~][A-Za-z0-9]+)*", version):
            raise Failure(f"invalid version {version!r}: start with a digit, and use only letters, digits, `.`, `+` and `~`")
        if maintainer is not None and not re.fullmatch(r"[^<>\x00-\x1f]+ <[^<>@\s]+@[^<>@\s]+>", maintainer):
            raise Failure(f"invalid maintainer {maintainer!r}: write it as 'NAME <ADDRESS>'")

    @classmethod
    def of(cls, programs: Path, version: str | None, maintainer: str | None, is_quick: bool) -> "Release":
        if missing := [name for name in PROGRAMS if not (programs / name).is_file()]:
            raise Failure(f"{programs} lacks {', '.join(missing)}\nhint: leave out --programs to build them")
        reported = {name: run(programs / name, "--version").strip().partition(" ")[2] for name in PROGRAMS if name != "sitegate-runnable"}
        if len(set(reported.values())) > 1:
            raise Failure("the programs are of different builds: " + ", ".join(map(" ".join, reported.items())))
        number = reported["sitegate"].partition(" ")[0]
        commit = "".join(re.findall(r"\(([0-9a-f]+)\)", reported["sitegate"]))
        time = time_of(commit)
        # The time comes first, so that package managers see a later commit as an upgrade.
        snapshot = f"{number}+git{datetime.fromtimestamp(time, UTC):%Y%m%d%H%M%S}.{commit[:8]}".rstrip(".")
        return cls(version or snapshot, commit, time, maintainer, is_quick, programs)

    @property
    def date(self) -> datetime:
        return datetime.fromtimestamp(self.time, UTC)


def time_of(commit: str) -> int:
    if given := os.environ.get("SOURCE_DATE_EPOCH"):
        if not re.fullmatch(r"[0-9]{1,10}", given):
            raise Failure(f"SOURCE_DATE_EPOCH is {given!r}, not a number of seconds")
        return int(given)
    try:
        return int(run("git", "--git-dir", ROOT / ".git", "show", "--no-patch", "--no-show-signature", "--format=%ct", commit or "HEAD"))
    except (Failure, OSError):
        # `git archive` gives every file the time of the commit.
        return int((ROOT / "Cargo.toml").stat().st_mtime)


def build_programs(for_kubernetes: bool) -> Path:
    """Builds the programs with the profile dist, and returns their directory."""
    # One package at a time, or the daemons would get the features that Kubernetes' libraries ask for.
    for package in ("sitegate", *(["sitegate-kubernetes"] if for_kubernetes else [])):
        cargo = [CARGO, "build", "--locked", "--profile", "dist", "--package", package, "--bins"]
        built = subprocess.run([*cargo, "--message-format", "json-render-diagnostics"], cwd=ROOT, stdout=subprocess.PIPE)
        if built.returncode != 0:
            raise Failure("the build failed")
    return next(Path(file).parent for line in built.stdout.splitlines() if (file := json.loads(line).get("executable")))
