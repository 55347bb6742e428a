"""The packages that labs install."""

import subprocess
import sys
from pathlib import Path

from lab import ROOT

NEEDS = {"dpkg-shlibdeps": "dpkg-dev", "strip": "binutils", "lowdown": "lowdown"}


def build(programs: Path, out: Path, version: str | None = None, formats: str = "deb", source: Path = ROOT) -> Path:
    """Builds the packages into `out`, and returns the first: `sitegate` in the first format."""
    command = [sys.executable, "-B", str(source / "packaging/build.py"), f"--programs={programs}", f"--out={out}", f"--formats={formats}"]
    command += ["--quick", *([f"--package-version={version}"] if version else [])]
    return Path(subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()[0])


def of_last_release(out: Path) -> Path:
    """Builds the last release from the history, and packages it with its own units and scripts."""
    built = subprocess.run([sys.executable, "-B", ROOT / "tests/release", "--build-only"], check=True, stdout=subprocess.PIPE, text=True)
    programs = Path(built.stdout.splitlines()[-1])
    return build(programs, out, source=programs.parents[1] / "source")
