"""`--cluster-stack`: the lab's nodes run the Pacemaker, corosync and pcs that get_pacemaker.sh has unpacked, instead of this machine's."""

import os
from pathlib import Path

from lab.rig.network import run


def problem(stack: Path) -> str | None:
    if (stack / "usr/sbin/pacemakerd").exists():
        return None
    return f"{stack} has no Pacemaker: run `lab/get_pacemaker.sh {stack}` first"


def use(stack: Path, ground: Path) -> None:
    """Makes `stack` the top layer of every node's root: the boot scripts read LAB_CLUSTER_STACK. Call it in the lab's mount namespace."""
    # overlayfs refuses a layer that is inside another layer, so the stack needs a file system of its own.
    copy = ground / "cluster-stack"
    copy.mkdir()
    run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", str(copy)])
    run(["cp", "--archive", str(stack / "usr"), str(copy)])
    run(["mount", "--bind", str(copy), str(stack)])
    os.environ["LAB_CLUSTER_STACK"] = str(stack)
