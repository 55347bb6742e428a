"""What a suite declares, and the options and needs that several suites share."""

import shutil
from argparse import Namespace
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from lab.rig import packages

Verdict = dict[str, Any]
Say = Callable[[str], None]


class Option(NamedTuple):
    flag: str
    arguments: dict[str, Any]


class Ci(NamedTuple):
    """A run in a step of `.ci/run`, which fills in {package}, {scratch}, {faults} and {seed}."""

    step: str
    name: str
    arguments: str = ""


@dataclass(frozen=True)
class Suite:
    # Gets the options, the directory, `spawn`, `wait` and `say`, and returns the exit code.
    run: Callable[..., int]
    # What `spawn` calls in namespaces of its own, with a directory in memory.
    inside: Callable[[Namespace, Path, Say], Verdict] | None = None
    scenarios: Iterable[str] = ()
    options: Sequence[Option] = ()
    # Programs, and the Debian packages that have them.
    needs: Mapping[str, str] = field(default_factory=dict)
    ci: Sequence[Ci] = ()
    # The arguments of each of its runs in `lab.whole`, which fills in the tools that it lists, such as {booth}.
    whole: Sequence[str] = ("",)


def option(flag: str, about: str, **arguments: Any) -> Option:
    return Option(flag, {"help": about, **arguments})


def switch(flag: str, about: str) -> Option:
    return option(flag, about, action="store_true")


def absolute(text: str) -> Path:
    return Path(text).resolve()


def path(flag: str, about: str) -> Option:
    return option(flag, about, type=absolute, metavar="PATH")


def at_once(default: int) -> Option:
    return option("--parallel", "how many formations run at once", type=int, default=default)


def systems(default: str) -> Option:
    return option("--sut", "the systems to compare, with commas", default=default)


def in_parts(scenarios: Iterable[str], count: int, arguments: str = "") -> list[str]:
    """The arguments of `count` runs that share the scenarios, so that none takes more than 30 minutes."""
    return [f"{arguments} --scenarios {','.join(part)}".strip() for part in divided(list(scenarios), count)]


def divided(names: list[str], count: int) -> list[list[str]]:
    """At most `count` lists of about the same length, none of them empty."""
    return [part for index in range(count) if (part := names[len(names) * index // count : len(names) * (index + 1) // count])]


def has_programs(needs: Mapping[str, str], say: Say) -> bool:
    if missing := [program for program in needs if not shutil.which(program)]:
        install = " ".join(dict.fromkeys(needs[program] for program in missing)).strip()
        say(f"error: this needs {', '.join(missing)}" + (f": apt-get install {install}" if install else ""))
    return not missing


RUNS = option("--runs", "how often each scenario runs", type=int, default=4)
FAULTS = option("--faults", "how many random faults", type=int, default=60)
KINDS = option("--kinds", "only these kinds of faults, with commas")
BESIDE = option("--beside", "N more tickets, with nothing to run under them", type=int, default=0, metavar="N")
PRETEND = switch("--pretend", "fence plans that do nothing and report success: the checker must notice")
PACKAGE = path("--package", "the .deb to install, if not one built from --programs")
PREVIOUS = path("--previous", "the older .deb for upgrades, if not the same")
RELEASE = path("--release", "the programs of 3b42b4c: RELEASE=3b42b4c python3 tests/release --build-only")
BOOTH = path("--booth", "where boothd and booth are: see lab/get_booth.sh")
NO_KEY = switch("--no-key", "booth without its authfile")
HOST_ROOT = path("--host-root", "hosts boot from the Debian in there: see lab/get_debian.sh")
STACK = path("--cluster-stack", "clusters run the Pacemaker and pcs in there: see lab/get_pacemaker.sh")

SYSTEMD_NEEDS = {"systemctl": "systemd", "dbus-daemon": "dbus", "pgrep": "procps"}
HOST_NEEDS = SYSTEMD_NEEDS | packages.NEEDS
SSH_NEEDS = {"sshd": "openssh-server", "ssh": "openssh-client"}
CLUSTER_NEEDS = {"corosync": "corosync", "pacemakerd": "pacemaker resource-agents", "crm_mon": "pacemaker-cli-utils"}
SHELL_NEEDS = CLUSTER_NEEDS | SSH_NEEDS | SYSTEMD_NEEDS | {"pcs": "pcs", "crm": "crmsh"}
