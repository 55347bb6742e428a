#!/usr/bin/env python3
"""The fence daemon on kernels that lack a system call: python3 lab/fence_daemon/old_kernel.py [--programs DIR]

No old kernel is booted. A seccomp filter makes this kernel answer as Linux 5.3 to 5.9 do (pidfd_open takes no flags), and as earlier
ones do (there is no pidfd_open). Needs no root. Prints one line for each thing that holds; the exit code is 0 only if all do.
"""

import argparse
import ctypes
import errno
import os
import struct
import subprocess
import sys
import tempfile
from pathlib import Path

from agents import PATIENCE_S, ROOT, Daemon, Failed, holds, proof

# The same number on all architectures but Alpha and MIPS.
PIDFD_OPEN = 434
# From linux/prctl.h, linux/seccomp.h and linux/filter.h.
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS, SECCOMP_MODE_FILTER = 22, 38, 2
ALLOW, FAIL = 0x7FFF0000, 0x00050000
LOAD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
NUMBER, SECOND_ARGUMENT = 0, 24 if sys.byteorder == "little" else 28


def restrict(without_flags: int, with_flags: int) -> None:
    """From now on pidfd_open ends like this, in this process and all that it starts."""
    steps = [
        (LOAD, 0, 0, NUMBER),
        (JUMP_IF_EQUAL, 1, 0, PIDFD_OPEN),
        (RETURN, 0, 0, ALLOW),
        (LOAD, 0, 0, SECOND_ARGUMENT),
        (JUMP_IF_EQUAL, 0, 1, 0),
        (RETURN, 0, 0, without_flags),
        (RETURN, 0, 0, with_flags),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    prctl, word = ctypes.CDLL(None, use_errno=True).prctl, ctypes.c_ulong
    if prctl(PR_SET_NO_NEW_PRIVS, word(1), word(0), word(0), word(0)) or prctl(PR_SET_SECCOMP, word(SECCOMP_MODE_FILTER), program):
        raise OSError(ctypes.get_errno(), f"cannot install a seccomp filter: {os.strerror(ctypes.get_errno())}")


def judge(daemon: Daemon) -> None:
    directory = daemon.directory
    daemon.config.write_text(
        f'state-dir = "{directory}/state"\nruntime-dir = "{directory}/run"\n[resource.db]\nlast-level-may-fail = true\n'
        f'fence = [{{ driver = "command", command = ["/bin/touch", "{directory}/fenced"], within = "30s" }}]\n'
    )
    restrict(ALLOW, FAIL | errno.EINVAL)
    daemon.start()
    [end] = daemon.fence("db")
    holds("as on Linux 5.3, a level runs and gives a receipt", proof(end) and (directory / "fenced").exists(), end)
    daemon.stop()

    restrict(FAIL | errno.ENOSYS, FAIL | errno.ENOSYS)
    code, said = daemon.check()
    holds("without pidfd_open, --check fails and names the least kernel", code == 1 and "Linux 5.3" in said, said)
    started = subprocess.run([daemon.program, "--config", daemon.config], capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    holds("and the daemon does not start", started.returncode == 1 and "pidfd_open" in started.stderr, started.stderr)
    (directory / "formation.toml").write_text((ROOT / "conf/formation.toml").read_text())
    command = [daemon.program.with_name("sitegate"), "check", directory]
    checked = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    said = checked.stdout + checked.stderr
    holds("and sitegate check says so", checked.returncode != 0 and "pidfd_open" in said, said)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--programs", type=Path, default=ROOT / "target/release", help="where the programs are")
    with tempfile.TemporaryDirectory(prefix="sitegate-kernel.") as directory:
        daemon = Daemon(parser.parse_args().programs.resolve() / "sitegate-fenced", Path(directory))
        try:
            judge(daemon)
        except Failed as failure:
            print(f"error: {failure}", file=sys.stderr)
            return 1
        finally:
            daemon.stop()
    return 0


if __name__ == "__main__":
    sys.exit(main())
