"""The .rpm packages, built by rpmbuild."""

import shutil
from collections.abc import Iterator
from pathlib import Path
from string import Template

from contents import ABOUT, Trees, clone, install
from release import AUTHORS, LICENSE, Release
from tools import HERE, read, run, write

# A package owns the directories with these in their path. All others belong to the system or to other packages.
OWN_DIRECTORIES = ("sitegate", "booth", "pacemaker.service.d")
SYSTEMD = "Requires: util-linux\nRequires: systemd\nRequires(post): systemd\n"
RELATIONS = {
    "sitegate": SYSTEMD + "Recommends: (dbus or dbus-1)\nSuggests: pacemaker\nConflicts: sitegate-arbitrator",
    "sitegate-arbitrator": SYSTEMD + "Conflicts: sitegate",
    # RHEL splits booth into booth-core, booth-site and booth-arbitrator; the last two require the first.
    "sitegate-booth": "BuildArch: noarch\nRequires: sitegate = %{version}-%{release}\n"
    "Provides: booth = 1.2\nConflicts: booth\nConflicts: booth-core",
}


class Spec(Template):
    """The scriptlets use the dollar sign."""

    delimiter = "@"


def build(release: Release, trees: Trees, work: Path) -> Iterator[Path]:
    for name, (summary, description) in ABOUT.items():
        tree = work / name / "tree"
        clone(trees[name], tree)
        install(tree / "usr/share/licenses" / name, "LICENSE-*")
        spec = Spec(read(HERE / "rpm/package.spec")).substitute(
            name=name,
            version=release.version,
            summary=summary,
            description=description,
            license=LICENSE,
            packager=(release.maintainer or AUTHORS).replace("%", "%%"),
            date=f"{release.date:%a %b %d %Y}",
            relations=RELATIONS[name],
            scriptlets=read(HERE / "rpm" / ("booth.scriptlets" if name == "sitegate-booth" else "scriptlets")),
            files="\n".join(files(tree)),
            payload="w1.gzdio" if release.is_quick else "w6.xzdio",
        )
        write(work / name / "package.spec", spec)
        macros = {"_topdir": work / name, "_dbpath": work / name / "db", "_tmppath": work, "tree": tree}
        run("rpmbuild", "-bb", *(f"--define={macro} {value}" for macro, value in macros.items()), work / name / "package.spec")
        yield from (work / name / "RPMS").glob("*/*.rpm")


def sign(file: Path, key: str) -> None:
    run("rpmsign", "--addsign", f"--define=_gpg_name {key}", f"--define=__gpg {shutil.which('gpg')}", file)


def files(tree: Path) -> Iterator[str]:
    for file in sorted(tree.rglob("*")):
        path = f"/{file.relative_to(tree)}"
        if not file.is_dir():
            yield f"%license {path}" if path.startswith("/usr/share/licenses/") else path
        elif any(name in path for name in OWN_DIRECTORIES):
            yield f"%dir {path}"
