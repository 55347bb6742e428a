"""Running other programs, and writing files."""

import gzip
import os
import subprocess
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
CARGO = os.environ.get("CARGO", "cargo")


class Failure(Exception):
    """The packages cannot be built. The text says why."""


def run(*command: str | Path, feed: str = "", cwd: Path | None = None, name: str | None = None) -> str:
    """Returns the standard output of a command that must succeed. `name` replaces the name that the program sees as its own."""
    done = subprocess.run(
        [name or command[0], *command[1:]],
        executable=command[0],
        input=feed,
        cwd=cwd,
        env=os.environ | {"LC_ALL": "C.UTF-8", "NO_COLOR": "1", "COLUMNS": "100"},
        capture_output=True,
        encoding="utf-8",
    )
    if done.returncode != 0:
        raise Failure(f"`{' '.join(map(str, command))}` exited with {done.returncode}:\n{done.stderr.strip()}")
    return done.stdout


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8")


def write(path: Path, content: str | bytes, mode: int = 0o644) -> None:
    """Creates the parents, and compresses the content if the name ends in .gz."""
    data = content.encode() if isinstance(content, str) else content
    path.parent.mkdir(parents=True, exist_ok=True)
    # The file may be a hard link into another package's tree.
    path.unlink(missing_ok=True)
    path.write_bytes(gzip.compress(data, mtime=0) if path.suffix == ".gz" else data)
    path.chmod(mode)
