"""The .deb packages, built by dpkg-deb."""

import hashlib
import textwrap
from collections.abc import Iterator
from email.utils import format_datetime
from pathlib import Path

from contents import ABOUT, ZSH_COMPLETIONS, Trees, clone
from release import AUTHORS, Release
from tools import HERE, ROOT, read, run, write

SYSUSERS = "systemd | systemd-standalone-sysusers | systemd-sysusers"
# crmsh looks for a package of this name. The epoch makes it newer than every real booth.
BOOTH = "booth"
BOOTH_ABOUT = (
    "Empty package that stands in for booth, for crmsh",
    "Tools such as crmsh check that a package named booth is installed. The\ncommands and the daemon are in sitegate-booth.",
)
NEEDRESTART = "etc/needrestart/conf.d/sitegate.conf"


def build(release: Release, trees: Trees, work: Path) -> Iterator[Path]:
    for name, other in (("sitegate", "sitegate-arbitrator"), ("sitegate-arbitrator", "sitegate")):
        tree = work / name
        clone(trees[name], tree)
        (tree / ZSH_COMPLETIONS).rename(tree / "usr/share/zsh/vendor-completions")
        # An ordinary user's PATH lacks /usr/sbin. The RPMs have no such link, because Fedora merges the two directories.
        (tree / "usr/bin").mkdir()
        (tree / "usr/bin/sitegate").symlink_to("../sbin/sitegate")
        for script in ("postinst", "prerm", "postrm"):
            write(tree / "DEBIAN" / script, read(HERE / "debian" / script), 0o755)
        # The units reload with /bin/kill.
        fields = {"Depends": f"{libraries(tree, work)}, {SYSUSERS}, procps", "Conflicts": other, "Replaces": other}
        if name == "sitegate":
            write(tree / NEEDRESTART, read(ROOT / "conf/needrestart/sitegate.conf"))
            write(tree / "DEBIAN/conffiles", f"/{NEEDRESTART}\n")
            fields["Recommends"] = "default-dbus-system-bus | dbus-system-bus | dbus"
            fields["Suggests"] = "pacemaker, resource-agents, fence-agents, python3, python3-yaml, prometheus, prometheus-alertmanager"
        yield package(release, tree, release.version, run("dpkg", "--print-architecture").strip(), fields)

    tree = work / "sitegate-booth"
    clone(trees[tree.name], tree)
    for script in ("postinst", "prerm", "postrm"):
        write(tree / "DEBIAN" / script, read(HERE / "debian" / f"booth.{script}"), 0o755)
    fields = {
        "Depends": f"sitegate (= {release.version})",
        "Suggests": "pacemaker, resource-agents",
        "Provides": "booth-pacemaker (= 1.2)",
        "Conflicts": "booth (<< 1:0), booth-pacemaker",
        "Replaces": "booth, booth-pacemaker",
    }
    yield package(release, tree, release.version, "all", fields)
    yield package(release, work / BOOTH, f"1:1.2+sitegate{release.version}", "all", {"Depends": "sitegate-booth"})


def libraries(tree: Path, work: Path) -> str:
    """The dependencies on shared libraries. dpkg-shlibdeps insists on a source package's control file."""
    write(work / "debian/control", "")
    return run("dpkg-shlibdeps", "-O", *sorted(tree.glob("usr/sbin/*")), cwd=work).strip().removeprefix("shlibs:Depends=")


def package(release: Release, tree: Path, version: str, architecture: str, relations: dict[str, str]) -> Path:
    add_documents(release, tree, version)
    files = sorted(file for file in tree.glob("usr/**/*") if file.is_file() and not file.is_symlink())
    sums = (f"{hashlib.md5(file.read_bytes(), usedforsecurity=False).hexdigest()}  {file.relative_to(tree)}\n" for file in files)
    write(tree / "DEBIAN/md5sums", "".join(sums))
    summary, description = ABOUT.get(tree.name, BOOTH_ABOUT)
    fields = {
        "Package": tree.name,
        "Version": version,
        "Architecture": architecture,
        "Maintainer": release.maintainer or AUTHORS,
        "Installed-Size": str(sum(file.stat().st_size // 1024 + 1 for file in files)),
        **relations,
        "Section": "admin",
        "Priority": "optional",
        "Description": f"{summary[0].lower()}{summary[1:]}\n{folded(description)}",
    }
    write(tree / "DEBIAN/control", "".join(f"{name}: {value}\n" for name, value in fields.items()))
    file = tree.with_name(f"{tree.name}_{version.rpartition(':')[2]}_{architecture}.deb")
    run("dpkg-deb", "--root-owner-group", *(["-Zgzip", "-z1"] if release.is_quick else ["-Zxz"]), "--build", tree, file)
    return file


def add_documents(release: Release, tree: Path, version: str) -> None:
    documents = tree / "usr/share/doc" / tree.name
    write(documents / "copyright", read(HERE / "debian/copyright") + folded(read(ROOT / "LICENSE-MIT").split("\n\n", 2)[2]) + "\n")
    write(
        documents / "changelog.gz",
        f"{tree.name} ({version}) unstable; urgency=medium\n\n  * See /usr/share/doc/sitegate/CHANGELOG.md.\n\n"
        f" -- {release.maintainer or AUTHORS + ' <>'}  {format_datetime(release.date)}\n",
    )
    if not release.maintainer:
        write(tree / "usr/share/lintian/overrides" / tree.name, read(HERE / "debian/no-address.lintian-overrides"))


def folded(text: str) -> str:
    """The continuation lines of a field."""
    return textwrap.indent(text.strip().replace("\n\n", "\n.\n"), " ")
