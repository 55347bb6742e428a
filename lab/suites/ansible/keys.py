"""Looks for private keys in everything that Ansible has sent to a host, and on the host's disk."""

import base64
import binascii
import gzip
import io
import re
import zipfile
from collections.abc import Iterator
from pathlib import Path

from lab.rig.hosts import Host
from lab.rig.network import address
from lab.suites.ansible.lab import AnsibleLab

ENCODED = re.compile(rb"[A-Za-z0-9+/]{200,}={0,2}")
# A key is in a bundle, in base64, in the arguments of a module, which may be in base64 too.
NESTING_MAX = 4
# Larger files are programs and logs, which are searched as they are.
UNPACKED_BYTES_MAX = 1 << 20


def layers(data: bytes, seen: set[int], depth: int = 0) -> Iterator[bytes]:
    """The data, and whatever base64, gzip and zip hide in it."""
    if hash(data) in seen:
        return
    seen.add(hash(data))
    yield data
    inner = []
    try:
        if data.startswith(b"\x1f\x8b"):
            inner = [gzip.decompress(data)]
        elif data.startswith(b"PK\x03\x04"):
            archive = zipfile.ZipFile(io.BytesIO(data))
            inner = [archive.read(name) for name in archive.namelist()]
    except (OSError, EOFError, zipfile.BadZipFile):
        pass
    for encoded in ENCODED.findall(data) if depth == 0 or len(data) < UNPACKED_BYTES_MAX else ():
        try:
            inner.append(base64.b64decode(encoded))
        except binascii.Error:
            continue
    for each in inner if depth < NESTING_MAX else ():
        yield from layers(each, seen, depth + 1)


def owners(contents: Iterator[bytes], keys: dict[bytes, str]) -> set[str]:
    return {owner for data in contents for line, owner in keys.items() if line in data}


def files_of(host: Host) -> Iterator[bytes]:
    """Everything that the host has written: its disk, and the directories in memory."""
    roots = [host.disk / "upper", *(Path(f"/proc/{host.init}/root", name) for name in ("tmp", "var/tmp", "run/sitegate", "dev/shm"))]
    for path in (path for root in roots for path in root.rglob("*") if not path.is_symlink() and path.is_file()):
        data = path.read_bytes()
        yield from layers(data, set()) if len(data) < UNPACKED_BYTES_MAX else [data]


def expect_only_own_keys(lab: AnsibleLab) -> None:
    """Finding the host's own key proves that the search can find one."""
    # The second line of a PEM file's body is unique to the key.
    keys = {path.read_bytes().splitlines()[2]: path.parent.name for path in (lab.directory / "pki").glob("*/*.key*")}
    if "ca" not in keys.values():
        raise RuntimeError("the control node has no CA key")
    for host in lab.listed():
        sent = layers((lab.home / "sent" / address(host.place)).read_bytes(), set())
        for where, contents in {"was sent": sent, "stores": files_of(host)}.items():
            if (found := owners(contents, keys)) != {host.site}:
                raise RuntimeError(f"{host.name} {where} the keys of {sorted(found)}")
    printed = (path.read_bytes() for path in lab.options.directory.glob("playbook-*.log"))
    if found := owners((layer for log in printed for layer in layers(log, set())), keys):
        raise RuntimeError(f"Ansible has printed the keys of {sorted(found)}")
