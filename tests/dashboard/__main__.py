"""Tests `sitegate dashboard` in headless Chromium, with real daemons on loopback: python3 tests/dashboard

Needs `chromium` on PATH, but no root. Playwright is installed into target/dashboard on the first run.
"""

import argparse
import os
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PLAYWRIGHT = "playwright==1.66.1"


def enter_environment() -> None:
    """Runs this program again with a Python that has Playwright."""
    environment = ROOT / "target/dashboard"
    if Path(sys.prefix).resolve() == environment.resolve():
        return
    stamp, wanted = environment / "versions", f"{ROOT} {PLAYWRIGHT}"
    if not stamp.exists() or stamp.read_text() != wanted:
        subprocess.run([sys.executable, "-m", "venv", "--clear", environment], check=True)
        subprocess.run([environment / "bin/pip", "install", "--quiet", "--disable-pip-version-check", PLAYWRIGHT], check=True)
        stamp.write_text(wanted)
    python = environment / "bin/python"
    os.execv(python, [python, "-B", *sys.argv])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--programs", type=Path, default=ROOT / "target/debug", help="the directory with sitegate and its daemons")
    task = parser.add_mutually_exclusive_group()
    task.add_argument("--pictures", type=Path, metavar="DIRECTORY", help="also save each state in both themes, at two widths")
    task.add_argument("--screenshot", action="store_true", help="only write docs/dashboard.png")
    task.add_argument("--measure", type=int, metavar="TICKETS", help="only measure how fast the page is with so many tickets")
    task.add_argument("--render", nargs=2, metavar=("URL", "PICTURE"), help="only print and picture a dashboard that is running")
    task.add_argument("--install", action="store_true", help="only install Playwright")
    arguments = parser.parse_args()
    if not shutil.which("chromium"):
        parser.error("chromium is not on PATH (Debian: apt-get install chromium)")
    enter_environment()

    sys.path.append(str(ROOT))
    import checks
    import measure
    import screenshot

    programs = arguments.programs.resolve()
    if arguments.measure:
        return 0 if measure.run(programs, arguments.measure) else 1
    if arguments.screenshot:
        screenshot.run(programs, ROOT / "docs/dashboard.png")
    elif arguments.render:
        screenshot.render(*arguments.render)
    elif not arguments.install:
        checks.run(programs, arguments.pictures)
    return 0


if __name__ == "__main__":
    sys.exit(main())
