"""The packages that labs install."""

import subprocess
import sys
from pathlib import Path

from lab import ROOT

NEEDS = {"dpkg-shlibdeps": "dpkg-dev", "strip": "binutils", "lowdown": "lowdown"}


def build(programs: Path, out: Path, version: str | None = None, formats: str = "deb") -> Path:
    """Builds the packages into `out`, and returns the first: `sitegate` in the first format."""
    command = [sys.executable, "-B", str(ROOT / "packaging/build.py"), f"--programs={programs}", f"--out={out}", f"--formats={formats}"]
    command += ["--quick", *([f"--package-version={version}"] if version else [])]
    return Path(subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()[0])
