"""Runs the whole lab, as root: python3 -m lab.whole DIRECTORY [RUN...]

The runs take turns. Repeat the command to resume: it skips the runs that have a result with the same programs. A run
that has failed keeps its seed until it passes, and its files are never deleted.
"""

import argparse
import hashlib
import itertools
import os
import random
import shutil
import string
import subprocess
import sys
import time
from pathlib import Path

from lab import ROOT
from lab.judge.chance import may_repeat
from lab.runner import NAMES, NEEDS, say, suite_of
from lab.suite import RUNS, absolute

# The shell line that fills the directory $0 with each tool, and the tool's path in there.
TOOLS = {
    "booth": ('lab/get_booth.sh "$0"', ""),
    "debian": ('lab/get_debian.sh "$0"', ""),
    "debian_12": ('lab/get_debian.sh --release 12 "$0"', ""),
    "debian_unstable": ('lab/get_debian.sh --release unstable "$0"', ""),
    "kubernetes": ('lab/get_kubernetes.sh "$0"', ""),
    "last_release": ('ln -s "$(python3 tests/release --build-only | tail -n 1)" "$0"', ""),
    "pacemaker": ('lab/get_pacemaker.sh "$0"', ""),
    "patroni": ('/usr/bin/python3 -m venv "$0" && "$0/bin/pip" install --quiet "patroni[etcd3,psycopg3]~=4.1"', "bin/patroni"),
    "release": ('RELEASE=3b42b4c python3 tests/release --build-only && ln -s "$PWD"/target/releases/3b42b4c*/target/debug "$0"', ""),
}
# The Debian packages that scenarios need, beside those that their suites declare.
MORE_PACKAGES = "apache2 etcd-client etcd-server linux-perf nginx pgbackrest python3-pika python3-venv rabbitmq-server redis-server"


def runs() -> dict[str, tuple[str, str]]:
    """The suite and the arguments of each run, by its name. Each scenario is played once."""
    return {
        f"{suite}-{number}" if number > 1 else suite: (suite, "--runs 1 " * (RUNS in suite_of(suite).options) + arguments)
        for suite in NAMES
        for number, arguments in enumerate(suite_of(suite).whole, 1)
    }


def packages() -> list[str]:
    declared = [*NEEDS.values(), *(package for name in NAMES for package in suite_of(name).needs.values())]
    return sorted(set(" ".join([*declared, MORE_PACKAGES]).split()))


def digest(programs: Path) -> str:
    digests = hashlib.sha256()
    for program in sorted(file for file in programs.glob("sitegate*") if file.is_file() and os.access(file, os.X_OK)):
        digests.update(program.read_bytes())
    return digests.hexdigest()


def tool(name: str, directory: Path) -> Path:
    """Fetches it unless an earlier run has."""
    line, inside = TOOLS[name]
    place, done = directory / name, directory / f"{name}.done"
    if not done.exists():
        directory.mkdir(parents=True, exist_ok=True)
        subprocess.run(["rm", "-rf", place], check=True)
        subprocess.run(["sh", "-c", line, place], cwd=ROOT, check=True)
        done.touch()
    return place / inside


def play(name: str, suite: str, arguments: str, options: argparse.Namespace) -> bool:
    """Its output goes to NAME.log, and what it keeps to NAME/."""
    directory = options.directory / name
    # The file exists from the start of a run until it has passed, so it also covers a run that was interrupted after a finding.
    pending = options.directory / f"{name}.seed"
    if pending.exists():
        keep_evidence(name, options.directory)
    else:
        shutil.rmtree(directory, ignore_errors=True)
        pending.write_text(str(random.randrange(10**6)))
    fields = {field for _, field, _, _ in string.Formatter().parse(arguments) if field in TOOLS}
    try:
        tools = {field: tool(field, options.tools) for field in fields}
    except subprocess.CalledProcessError as error:
        say(f"error: a tool for {name} cannot be fetched: {error}")
        return False
    words = [word.format(seed=pending.read_text(), **tools) for word in arguments.split()]
    line = [sys.executable, "-B", "-m", "lab", "--suite", suite, "--programs", str(options.programs), "--directory", str(directory), *words]
    # The linters' environment has Ansible.
    environment = os.environ | {"PATH": f"{os.environ['PATH']}:{ROOT}/target/lint/bin"}
    with open(options.directory / f"{name}.log", "w") as log:
        print(*line, file=log, flush=True)
        has_passed = subprocess.run(line, cwd=ROOT, env=environment, stdout=log, stderr=log, check=False).returncode == 0
    if has_passed:
        pending.unlink()
    elif not may_repeat(directory):
        (options.directory / f"{name}.failed").write_text(digest(options.programs))
    return has_passed


def keep_evidence(name: str, directory: Path) -> None:
    """Moves the files of the last attempt to earlier/NAME.NUMBER/."""
    kept = next(path for number in itertools.count(1) if not (path := directory / f"earlier/{name}.{number}").exists())
    for file in filter(Path.exists, (directory / name, directory / f"{name}.log")):
        kept.mkdir(parents=True, exist_ok=True)
        file.rename(kept / file.name)


def is_marked(file: Path, programs: str) -> bool:
    return file.exists() and file.read_text() == programs


def main() -> int:
    known = runs()
    parser = argparse.ArgumentParser("python3 -m lab.whole", description=__doc__)
    parser.add_argument("directory", nargs="?", type=absolute, help="where the results are kept")
    parser.add_argument("names", nargs="*", metavar="RUN", help="only these runs")
    parser.add_argument("--programs", default=ROOT / "target/release", type=absolute, help="where the daemons are")
    parser.add_argument("--tools", default="/opt/sitegate-lab", type=absolute, help="where fetched tools are kept; not below /tmp")
    parser.add_argument("--list", action="store_true", help="only list the runs")
    parser.add_argument("--packages", action="store_true", help="only list the Debian packages that they need")
    options = parser.parse_args()
    if options.list or options.packages:
        print("\n".join(known if options.list else packages()))
        return 0
    if not options.directory or not set(options.names) <= known.keys():
        parser.error(f"name a directory, and only these runs: {', '.join(known)}")
    options.directory.mkdir(parents=True, exist_ok=True)
    programs, failed = digest(options.programs), []
    for name in options.names or known:
        passed, began = options.directory / f"{name}.passed", time.monotonic()
        if is_marked(mark := options.directory / f"{name}.failed", programs):
            failed.append(name)
            say(f"{name}: FAILED earlier with these programs; if you have repaired the lab itself, delete {mark}")
        elif is_marked(passed, programs):
            say(f"{name}: passed earlier")
        elif play(name, *known[name], options):
            passed.write_text(programs)
            say(f"{name}: passed in {time.monotonic() - began:.0f} s")
        else:
            failed.append(name)
            say(f"{name}: FAILED; see {options.directory / name}.log")
    say(f"failed: {', '.join(failed)}; fix the causes, and repeat the command" if failed else "all runs have passed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
