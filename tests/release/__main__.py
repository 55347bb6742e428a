"""Checks this tree against the last release: python3 tests/release

The file last-release names the commit. docs/dev/testing.md, "The release check", describes the parts.
Exit codes: 0 all promises hold, 1 one is broken, 2 the check cannot run.
"""

import argparse
import functools
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import cast

import builds
import fixture
import sources
import surface
import upgrades
from formation import Failed, Formation

PARTS = ("mixed", "rolling", "stored", "surface", "sources")
ORDERS = {
    "holder-last": ("tiebreak", "lyon-fenced", "lyon", "paris-fenced", "paris"),
    "holder-first": ("paris", "paris-fenced", "lyon", "lyon-fenced", "tiebreak"),
    "fence-daemons-first": ("paris-fenced", "lyon-fenced", "lyon", "paris", "tiebreak"),
}
# The daemons that are new. Each site mixes the versions, and lyon needs the vote of the other version to take over.
MIXTURES = {"new-takes-over": ("lyon", "paris-fenced"), "old-takes-over": ("paris", "tiebreak", "lyon-fenced")}
# Short enough to wait for a failover, and long enough to survive a busy machine.
FAILOVER_LEASE_S = 10
# Cases wait more than they compute.
CASES_AT_ONCE = 6
# How often the story is played again when a fact seems lost.
REPLAYS = 3

# A case works in the directory that it is given.
Case = Callable[[Path], object]


def in_formation(programs: Path, play: Callable[..., object], *arguments: object, lease_s: int = 60) -> Case:
    def case(directory: Path) -> object:
        with Formation(directory, programs, lease_s) as formation:
            try:
                return play(formation, *arguments)
            except (Failed, subprocess.TimeoutExpired):
                # Name the cause in place of its effect.
                formation.expect_same_wire()
                raise

    return case


def comparison(old: set[str], new: set[str], play_old: Case, play_new: Case) -> Case:
    """What a member has witnessed depends on timing. So a fact is lost if the release always shows it, and this tree never."""

    def case(directory: Path) -> None:
        always, ever = set(old), set(new)
        for replay in range(REPLAYS):
            if always <= ever:
                break
            always &= cast(set[str], play_old(directory.with_name(f"{directory.name}-old-{replay}")))
            ever |= cast(set[str], play_new(directory.with_name(f"{directory.name}-new-{replay}")))
        surface.expect_kept(always, ever)

    return case


def plan(parts: list[str], old: Path, new: Path, libraries: dict[str, builds.Build]) -> dict[str, Case]:
    cases: dict[str, Case] = {}
    for name, upgraded in MIXTURES.items():
        cases[f"mixed/{name}"] = in_formation(old, upgrades.mixed, old, new, upgraded, lease_s=FAILOVER_LEASE_S)
    cases["mixed/conditional-writes"] = in_formation(old, upgrades.conditional_writes, old, new)
    cases["mixed/configurations"] = in_formation(old, upgrades.configurations, old, new)
    for name, order in ORDERS.items():
        cases[f"rolling/{name}"] = in_formation(old, upgrades.rolling, old, new, order)
    for name in ("holder-last", "holder-first"):
        cases[f"rolling/alone-{name}"] = in_formation(old, upgrades.rolling_alone, old, new, ORDERS[name], lease_s=2 * FAILOVER_LEASE_S)
    for name, ours, other in (("old", old, new), ("new", new, old)):
        cases[f"stored/by-{name}"] = in_formation(ours, upgrades.stored, ours, other, new)
        cases[f"surface/{name}"] = in_formation(ours, surface.everything, ours)
        cases[f"surface/{name}-cli"] = in_formation(other, surface.command_line, other, ours)
    cases["surface/flags"] = lambda _: surface.expect_kept(surface.flags(old), surface.flags(new))
    cases["sources/wire"] = lambda _: sources.wire_is_recorded()
    for name, build in libraries.items():
        cases[f"sources/{name}-clients"] = functools.partial(sources.compiles, build=build)
    return {name: case for name, case in cases.items() if name.split("/")[0] in parts}


def check(cases: dict[str, Case], scratch: Path) -> list[str]:
    """The names of the cases that failed."""
    failed, facts = [], {}

    def attempt(name: str, case: Case) -> None:
        began = time.monotonic()
        try:
            found = case(scratch / name.replace("/", "-").replace(" ", "-"))
        except Exception as error:
            failed.append(name)
            print(f"FAILED {name}: {error if isinstance(error, Failed) else repr(error)}", flush=True)
            return
        if isinstance(found, set):
            facts[name] = found
        print(f"ok     {name} ({time.monotonic() - began:.0f} s)", flush=True)

    with ThreadPoolExecutor(CASES_AT_ONCE) as pool:
        list(pool.map(attempt, cases, cases.values()))
    if old := facts.pop("surface/old", None):
        of_commands = {fact for fact in old if fact.startswith("`sitegate ")}
        for name, found in sorted(facts.items()):
            expected = old if name == "surface/new" else of_commands
            attempt(f"{name} keeps {len(expected)} facts", comparison(expected, found, cases["surface/old"], cases[name]))
    return failed


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 tests/release", description="Checks this tree against the last release.")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)} (default: all)")
    parser.add_argument("--old", type=Path, metavar="DIR", help="prebuilt programs of the last release (default: build them from git)")
    parser.add_argument("--programs", type=Path, metavar="DIR", help="prebuilt programs of this tree (default: build them)")
    parser.add_argument("--build-only", action="store_true", help="build the last release, and print where its programs are")
    parser.add_argument("--write-fixture", type=Path, metavar="DIR", help="keep the files that the old programs store in a new DIR")
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"there is no part {', '.join(sorted(unknown))}; there are {', '.join(PARTS)}")
    for directory in filter(None, (options.old, options.programs)):
        if not (directory / "sitegated").is_file():
            parser.error(f"{directory} has no sitegated")
    if options.write_fixture and options.write_fixture.exists():
        parser.error(f"{options.write_fixture} exists, and the files of a release never change")
    return options


def main() -> int:
    options = parse()
    parts = options.parts or list(PARTS)
    builds.require_history()
    libraries = {} if options.old else {"old": builds.build_release()}
    old = (options.old or libraries["old"].programs).resolve()
    if options.build_only:
        print(old)
        return 0
    if options.write_fixture:
        with tempfile.TemporaryDirectory(prefix="sitegate-") as home, Formation(Path(home, "acme"), old) as acme:
            fixture.write(acme, options.write_fixture)
        return 0
    if not options.programs or "sources" in parts:
        libraries["new"] = builds.build_tree()
    new = (options.programs or libraries["new"].programs).resolve()
    began, scratch = time.monotonic(), Path(tempfile.mkdtemp(prefix="sitegate-"))
    if failed := check(plan(parts, old, new, libraries), scratch):
        print(f"error: this tree breaks the promises of {builds.LAST_RELEASE[:7]} in {len(failed)} cases; the logs are in {scratch}")
        return 1
    shutil.rmtree(scratch)
    print(f"this tree keeps the promises of {builds.LAST_RELEASE[:7]} ({time.monotonic() - began:.0f} s)")
    return 0


try:
    sys.exit(main())
except builds.Unusable as error:
    print(f"error: {error}", file=sys.stderr)
    sys.exit(2)
