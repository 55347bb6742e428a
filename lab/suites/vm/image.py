"""Builds what the lab's virtual machine boots: Debian's kernel, and an initramfs with BusyBox and the programs under test."""

import lzma
import re
import shutil
import struct
import subprocess
import tempfile
from collections.abc import Iterable
from pathlib import Path

from lab import GUEST, ROOT

KERNEL_CACHE = ROOT / "target/vm-kernel"
TOOLS = ("socat", "unshare", "setpriv")
MODULES_AT_BOOT = ("virtio_pci", "virtio_blk", "virtio_net", "crc32c_generic", "ext4", "watchdog")
MODULES_ON_DEMAND = ("i6300esb", "softdog", "ipmi_si", "ipmi_watchdog")
# WDIOF_* of linux/watchdog.h.
MAGIC_CLOSE, ALARM_ONLY = 0x0100, 0x0400


def output(*command: str | Path, cwd: Path | None = None) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, cwd=cwd).stdout


def kernel() -> Path:
    """Unpacks the distribution's kernel package once, without installing it, and returns the kernel's image."""
    if not KERNEL_CACHE.exists():
        KERNEL_CACHE.parent.mkdir(exist_ok=True)
        package = re.findall(r"Depends: (linux-image-\S+)", output("apt-cache", "depends", "linux-image-amd64"))[0]
        with tempfile.TemporaryDirectory(dir=KERNEL_CACHE.parent) as name:
            scratch = Path(name)
            output("apt-get", "download", "-qq", "-o", "APT::Sandbox::User=root", package, cwd=scratch)
            output("dpkg-deb", "--extract", next(scratch.glob("*.deb")), scratch / "tree")
            (scratch / "tree").rename(KERNEL_CACHE)
    return next(KERNEL_CACHE.glob("boot/vmlinuz-*"))


def initramfs(
    programs: list[Path], target: Path, modules: tuple[str, ...] = (), trees: Iterable[Path] = (), init: str = "vm_init.sh"
) -> None:
    """`modules` are loaded at boot, beside the usual ones. `trees` keep their paths."""
    with tempfile.TemporaryDirectory() as name:
        root = Path(name)
        root.chmod(0o755)
        for directory in ("bin", "usr/bin", "dev", "proc", "sys", "run", "tmp", "etc/sitegate", "var/lib", "modules"):
            (root / directory).mkdir(parents=True)
        shutil.copy(shutil.which("busybox") or "busybox", root / "bin")
        shutil.copy(GUEST / init, root / "init")
        (root / "init").chmod(0o755)
        for program in programs + [Path(shutil.which(name) or name) for name in TOOLS]:
            output("strip", "-o", root / "usr/bin" / program.name, program)
            for library in re.findall(r"(/\S+) \(0x", output("ldd", program)):
                (root / library[1:]).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(library, root / library[1:])
        for tree in trees:
            shutil.copytree(tree, root / tree.relative_to("/"))
        add_modules(root / "modules", (*MODULES_AT_BOOT, *modules))
        names = "\n".join(str(path.relative_to(root)) for path in sorted(root.rglob("*")))
        with target.open("wb") as archive:
            subprocess.run(["cpio", "--create", "--format=newc", "--quiet"], input=names.encode(), stdout=archive, cwd=root, check=True)


def add_modules(directory: Path, at_boot: tuple[str, ...]) -> None:
    files = {path.name.split(".")[0].replace("-", "_"): path for path in KERNEL_CACHE.rglob("*.ko*")}
    added: list[str] = []

    def add(name: str) -> None:
        # A module without a file is built into the kernel.
        if name in added or name not in files:
            return
        code = files[name].read_bytes()
        code = lzma.decompress(code) if files[name].suffix == ".xz" else code
        for needed in re.findall(rb"depends=([\w,-]*)\0", code)[0].decode().split(","):
            add(needed.replace("-", "_"))
        (directory / f"{name}.ko").write_bytes(code)
        added.append(name)

    for name in at_boot:
        add(name)
    (directory / "at-boot").write_text("".join(f"{name}\n" for name in added))
    for name in MODULES_ON_DEMAND:
        add(name)
    softdog = (directory / "softdog.ko").read_bytes()
    (directory / "no_magic_close.ko").write_bytes(with_flag_toggled(softdog, MAGIC_CLOSE))
    (directory / "alarm_only.ko").write_bytes(with_flag_toggled(softdog, ALARM_ONLY))


def with_flag_toggled(softdog: bytes, flag: int) -> bytes:
    """softdog with another flag in its `watchdog_info`, and without its signature. QEMU emulates no such hardware."""
    trailer = len(b"~Module signature appended~\n")
    code = bytearray(softdog[:-trailer])
    at = code.index(b"\0\0\0\0Software Watchdog\0") - 4
    struct.pack_into("<I", code, at, struct.unpack_from("<I", code, at)[0] ^ flag)
    return bytes(code)
