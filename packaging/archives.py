"""The tarball, and the OCI images of the arbitrator and for Kubernetes, which umoci builds without a container engine."""

import gzip
import platform
import re
import tarfile
from collections.abc import Iterator
from pathlib import Path

import notices
from contents import ABOUT, Trees, clone, install
from release import KUBERNETES_PROGRAMS, LICENSE, Release
from tools import Failure, run, write

# The user in the image: a number that distributions do not hand out.
IMAGE_USER = 9929
IMAGE_WRITABLE = ("var/lib/sitegate", "run/sitegate")
IMAGE_PROGRAMS = ("usr/sbin/sitegate-arbitrator", "usr/sbin/sitegate")
SITE_PROGRAMS = ("sitegate", "sitegated", "sitegate-deputy", "sitegate-fenced")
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
    package = trees["sitegate-arbitrator"]
    lay_out(package, [package / program for program in IMAGE_PROGRAMS], work / "root")
    for directory in IMAGE_WRITABLE:
        (work / "root" / directory).mkdir(parents=True)
    (work / "root/var/lib/sitegate").chmod(0o700)
    settings = [
        f"--config.user={IMAGE_USER}:{IMAGE_USER}",
        f"--config.entrypoint=/{IMAGE_PROGRAMS[0]}",
        "--config.exposedports=9929/tcp",
        "--config.volume=/var/lib/sitegate",
    ]
    # A tag cannot hold `+` or `~`.
    yield pack(release, "sitegate-arbitrator", ABOUT["sitegate-arbitrator"][0], re.sub(r"[+~]", "-", release.version), settings, work)


def kubernetes_image(release: Release, trees: Trees, work: Path) -> Iterator[Path]:
    """Its name in the archive is the chart's default, which `ctr images import` keeps."""
    package, own = trees["sitegate"], [work / name for name in KUBERNETES_PROGRAMS]
    for program in own:
        if not (release.programs / program.name).is_file():
            raise Failure(f"{release.programs} lacks {program.name}\nhint: leave out --programs to build it")
        run("strip", "-o", program, release.programs / program.name)
    lay_out(package, [*(package / "usr/sbin" / name for name in SITE_PROGRAMS), *own], work / "root")
    if not release.is_quick:
        write(work / "root/usr/share/doc/sitegate" / notices.FILE, notices.text("sitegate-kubernetes"))
    name = f"localhost/sitegate:{re.split(r'[+~]', release.version)[0]}"
    yield pack(release, "sitegate-kubernetes", "The seat, the node pod and the controller of a Kubernetes site", name, [], work)


def pack(release: Release, title: str, description: str, name: str, settings: list[str], work: Path) -> Path:
    """Makes an image of `work / "root"`."""
    with tarfile.open(work / "layer.tar", "w") as archive:
        add(release, archive, work / "root")
    architecture = ARCHITECTURES.get(platform.machine(), platform.machine())
    reference, created = f"--image=layout:{name}", f"{release.date:%Y-%m-%dT%H:%M:%SZ}"
    labels = {"title": title, "description": description, "version": release.version, "revision": release.commit, "licenses": LICENSE}
    settings = [
        f"--created={created}",
        f"--architecture={architecture}",
        "--os=linux",
        "--config.env=PATH=/usr/sbin",
        *settings,
        *(f"--config.label=org.opencontainers.image.{key}={value}" for key, value in labels.items()),
    ]
    for command in (
        ["init", "--layout=layout"],
        ["new", reference],
        ["raw", "add-layer", reference, f"--history.created={created}", "layer.tar"],
        ["config", reference, "--no-history", *settings],
        ["gc", "--layout=layout"],
    ):
        run("umoci", *command, cwd=work)
    file = work / f"{title}-{re.sub(r'[+~]', '-', release.version)}-{architecture}.oci.tar"
    with tarfile.open(file, "w") as archive:
        add(release, archive, work / "layout")
    return file


def lay_out(package: Path, programs: list[Path], root: Path) -> None:
    """The programs, this host's copies of the libraries that they load, and the files that the C library reads."""
    for program in programs:
        write(root / "usr/sbin" / program.name, program.read_bytes(), 0o755)
        for library in re.findall(r"(/\S+) \(0x", run("ldd", program)):
            write(root / library.lstrip("/"), Path(library).read_bytes(), 0o755)
    write(root / "etc/passwd", f"root:x:0:0::/:/nonexistent\nsitegate:x:{IMAGE_USER}:{IMAGE_USER}::/var/lib/sitegate:/nonexistent\n")
    write(root / "etc/group", f"root:x:0:\nsitegate:x:{IMAGE_USER}:\n")
    write(root / "etc/nsswitch.conf", "hosts: files dns\n")
    install(root / "usr/share/doc/sitegate", "LICENSE-*")
    for file in package.glob(f"usr/share/doc/sitegate/{notices.FILE}"):
        write(root / file.relative_to(package), file.read_bytes())
    (root / "etc/sitegate").mkdir()


def add(release: Release, archive: tarfile.TarFile, tree: Path) -> None:
    """Adds the tree's content without the builder's user and clock."""

    def anonymous(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid = entry.gid = IMAGE_USER if entry.name in IMAGE_WRITABLE else 0
        entry.uname, entry.gname, entry.mtime = "", "", release.time
        return entry

    for top in sorted(tree.iterdir()):
        archive.add(top, top.name, filter=anonymous)
