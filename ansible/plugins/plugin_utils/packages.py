"""Chooses the package files that a host lacks."""

from __future__ import annotations

import re
from pathlib import Path

from ..module_utils.cli import Failure, few
from .inventory import Host

FILE_NAMES = {
    "deb": re.compile(r"(?P<name>[a-z-]+)_(?P<version>[^_]+)_(?P<architecture>[^_]+)\.deb"),
    "rpm": re.compile(r"(?P<name>[a-z-]+)-(?P<version>\d[^-]*-[^-]+)\.(?P<architecture>[^.]+)\.rpm"),
}


def missing_packages(directory: Path, host: Host, role: str) -> list[str]:
    """The files in `directory` whose version differs from the installed one."""
    packaging = host.survey["packaging"]
    installed = packaging["installed"]
    if not packaging["manager"]:
        raise Failure(f"{host.name} has none of apt, dnf and zypper. Install the programs there, and leave sitegate_packages empty for it.")
    if not directory.is_dir():
        raise Failure(f"sitegate_packages: {directory} is not a directory on the control node")
    kind = "deb" if packaging["manager"] == "apt" else "rpm"
    files = [found for path in sorted(directory.iterdir()) if (found := FILE_NAMES[kind].fullmatch(path.name))]
    files = [file for file in files if file["architecture"] in (packaging["architecture"], "all", "noarch")]
    # The two main packages conflict, so an arbitrator keeps the one that it has.
    is_small = role == "arbitrator" and "sitegate" not in installed and any(file["name"] == "sitegate-arbitrator" for file in files)
    names = ["sitegate-arbitrator" if is_small else "sitegate", *(["sitegate-booth"] if "sitegate-booth" in installed else [])]
    missing = []
    for name in names:
        offered = [file for file in files if file["name"] == name]
        if len(offered) != 1:
            listed = few([file.string for file in offered]) or "none"
            raise Failure(
                f"{host.name} needs exactly one .{kind} of {name} for {packaging['architecture']} in {directory}; found: {listed}"
            )
        if installed.get(name) != offered[0]["version"]:
            missing.append(str(directory / offered[0].string))
    return missing
