"""The tarball, and the arbitrator's OCI image, which umoci builds without a container engine."""

import gzip
import platform
import re
import tarfile
from collections.abc import Iterator
from pathlib import Path

import notices
from contents import ABOUT, Trees, clone, install
from release import LICENSE, Release
from tools import run, write

# The user in the image: a number that distributions do not hand out.
IMAGE_USER = 9929
IMAGE_WRITABLE = ("var/lib/sitegate", "run/sitegate")
IMAGE_PROGRAMS = ("usr/sbin/sitegate-arbitrator", "usr/sbin/sitegate")
# OCI uses Go's names for architectures.
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


def tarball(release: Release, trees: Trees, work: Path) -> Iterator[Path]:
    """What the package `sitegate` has in /usr, below one directory."""
    name = f"sitegate-{release.version}-linux-{platform.machine()}"
    clone(trees["sitegate"] / "usr", work / "tree" / name)
    install(work / "tree" / name / "share/doc/sitegate", "LICENSE-*")
    file = work / f"{name}.tar.gz"
    with gzip.GzipFile(file, "wb", compresslevel=1 if release.is_quick else 9, mtime=0) as compressed:
        with tarfile.open(fileobj=compressed, mode="w") as archive:
            add(release, archive, work / "tree")
    yield file


def image(release: Release, trees: Trees, work: Path) -> Iterator[Path]:
    lay_out(trees["sitegate-arbitrator"], work / "root")
    with tarfile.open(work / "layer.tar", "w") as archive:
        add(release, archive, work / "root")
    architecture = ARCHITECTURES.get(platform.machine(), platform.machine())
    # A tag cannot hold `+` or `~`.
    reference = f"--image=layout:{re.sub(r'[+~]', '-', release.version)}"
    created = f"{release.date:%Y-%m-%dT%H:%M:%SZ}"
    labels = {
        "title": "sitegate-arbitrator",
        "description": ABOUT["sitegate-arbitrator"][0],
        "version": release.version,
        "revision": release.commit,
        "licenses": LICENSE,
    }
    settings = [
        f"--created={created}",
        f"--architecture={architecture}",
        "--os=linux",
        f"--config.user={IMAGE_USER}:{IMAGE_USER}",
        f"--config.entrypoint=/{IMAGE_PROGRAMS[0]}",
        "--config.env=PATH=/usr/sbin",
        "--config.exposedports=9929/tcp",
        "--config.volume=/var/lib/sitegate",
        *(f"--config.label=org.opencontainers.image.{name}={value}" for name, value in labels.items()),
    ]
    for command in (
        ["init", "--layout=layout"],
        ["new", reference],
        ["raw", "add-layer", reference, f"--history.created={created}", "layer.tar"],
        ["config", reference, "--no-history", *settings],
        ["gc", "--layout=layout"],
    ):
        run("umoci", *command, cwd=work)
    file = work / f"sitegate-arbitrator-{release.version}-{architecture}.oci.tar"
    with tarfile.open(file, "w") as archive:
        add(release, archive, work / "layout")
    yield file


def lay_out(package: Path, root: Path) -> None:
    """The programs, this host's copies of the libraries that they load, and the files that the C library reads."""
    for program in IMAGE_PROGRAMS:
        write(root / program, (package / program).read_bytes(), 0o755)
        for library in re.findall(r"(/\S+) \(0x", run("ldd", package / program)):
            write(root / library.lstrip("/"), Path(library).read_bytes(), 0o755)
    write(root / "etc/passwd", f"root:x:0:0::/:/nonexistent\nsitegate:x:{IMAGE_USER}:{IMAGE_USER}::/var/lib/sitegate:/nonexistent\n")
    write(root / "etc/group", f"root:x:0:\nsitegate:x:{IMAGE_USER}:\n")
    write(root / "etc/nsswitch.conf", "hosts: files dns\n")
    install(root / "usr/share/doc/sitegate", "LICENSE-*")
    for file in package.glob(f"usr/share/doc/sitegate/{notices.FILE}"):
        write(root / file.relative_to(package), file.read_bytes())
    for directory in ("etc/sitegate", *IMAGE_WRITABLE):
        (root / directory).mkdir(parents=True)
    (root / "var/lib/sitegate").chmod(0o700)


def add(release: Release, archive: tarfile.TarFile, tree: Path) -> None:
    """Adds the tree's content without the builder's user and clock."""

    def anonymous(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid = entry.gid = IMAGE_USER if entry.name in IMAGE_WRITABLE else 0
        entry.uname, entry.gname, entry.mtime = "", "", release.time
        return entry

    for top in sorted(tree.iterdir()):
        archive.add(top, top.name, filter=anonymous)
