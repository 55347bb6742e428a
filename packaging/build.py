#!/usr/bin/env python3
"""Builds sitegate's .deb and .rpm packages, a tarball, and OCI images of the arbitrator and for Kubernetes. See docs/dev/packages.md."""

import argparse
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import archives
import contents
import debs
import rpms
from release import Release, build_programs
from tools import Failure

Builder = Callable[[Release, contents.Trees, Path], Iterator[Path]]
# Each format's builder, and the tools that it runs, with the Debian package of each.
FORMATS: dict[str, tuple[Builder, dict[str, str]]] = {
    "deb": (debs.build, {"dpkg-deb": "dpkg", "dpkg-shlibdeps": "dpkg-dev"}),
    "rpm": (rpms.build, {"rpmbuild": "rpm"}),
    "tar": (archives.tarball, {}),
    "oci": (archives.image, {"umoci": "umoci", "ldd": "libc-bin"}),
    "kubernetes": (archives.kubernetes_image, {"umoci": "umoci", "ldd": "libc-bin"}),
}
COMMON_TOOLS = {"strip": "binutils", "lowdown": "lowdown"}


def formats(text: str) -> list[str]:
    names = list(dict.fromkeys(text.split(",")))
    if unknown := [name for name in names if name not in FORMATS]:
        raise argparse.ArgumentTypeError(f"unknown format {unknown[0]!r}; choose from {', '.join(FORMATS)}")
    return names


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask package", description=__doc__)
    add = parser.add_argument
    add("--out", metavar="DIR", type=Path, required=True, help="the directory for the packages")
    add("--programs", metavar="DIR", type=Path, help="package these programs [default: build them with the profile dist]")
    add("--formats", metavar="LIST", type=formats, default=list(FORMATS), help=f"any of {','.join(FORMATS)} [default: all]")
    add("--package-version", metavar="VERSION", help="[default: the programs' version, with the time and hash of their commit]")
    add("--maintainer", metavar="'NAME <ADDRESS>'", help="whom users of your packages can contact [default: no address]")
    add("--sign", metavar="KEY", help="sign the .rpm packages with this key of GnuPG")
    add("--quick", action="store_true", help="for tests: compress little, and leave out the libraries' licences")
    return parser.parse_args()


def build(options: argparse.Namespace) -> None:
    tools = COMMON_TOOLS | {tool: package for name in options.formats for tool, package in FORMATS[name][1].items()}
    if options.sign:
        tools |= {"rpmsign": "rpm", "gpg": "gnupg"}
    if missing := {tool: package for tool, package in tools.items() if not shutil.which(tool)}:
        raise Failure(
            f"cannot find {', '.join(missing)}\n"
            f"hint: on Debian, run `apt-get install {' '.join(missing.values())}`; or choose fewer formats with --formats"
        )
    Release.validate(options.package_version, options.maintainer)
    options.out.mkdir(parents=True, exist_ok=True)
    programs = (options.programs or build_programs("kubernetes" in options.formats)).resolve()
    release = Release.of(programs, options.package_version, options.maintainer, options.quick)
    # dpkg-deb and rpmbuild read this.
    os.environ["SOURCE_DATE_EPOCH"] = str(release.time)
    os.umask(0o022)
    with tempfile.TemporaryDirectory(prefix="sitegate-package-") as scratch:
        trees = contents.stage(release, programs, Path(scratch) / "trees")
        for name in options.formats:
            (work := Path(scratch) / name).mkdir()
            for file in FORMATS[name][0](release, trees, work):
                if options.sign and file.suffix == ".rpm":
                    rpms.sign(file, options.sign)
                print(shutil.move(file, options.out / file.name), flush=True)
    if "rpm" in options.formats and not options.sign:
        contents.install(options.out, "packaging/rpm/sitegate.rpmlintrc")


def main() -> int:
    try:
        build(arguments())
    except (Failure, OSError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
