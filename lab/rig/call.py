"""Calls a function in a new process, which can be put into namespaces."""

import pickle
import sys
from collections.abc import Callable

from lab import ROOT

# The shell reaps what loses its parent, as an init must: a machine whose processes are not all reaped never goes off.
OWN_PROCESSES = ["--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", '"$@"; exit $?', "sh"]


def calling(function: Callable[..., int | None], *arguments: object) -> list[str]:
    """The command line. The function's result is the exit code, and paths must be absolute."""
    return ["env", f"--chdir={ROOT}", sys.executable, "-B", "-m", __name__, pickle.dumps((function, arguments)).hex()]


if __name__ == "__main__":
    called, given = pickle.loads(bytes.fromhex(sys.argv[1]))
    sys.exit(called(*given))
