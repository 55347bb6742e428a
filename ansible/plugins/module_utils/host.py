"""Sitegate's files and systemd units on a member's host."""

from __future__ import annotations

import hashlib
import os
import re
import tempfile
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

from .cli import Json, failure

CONFIG = Path("/etc/sitegate")
WEBHOOK_PATH = re.compile(r"""(\bwebhook["']?\s*=\s*["']\w+://[^/?"']*[/?])(?!<hidden )([^"']+)""")
# In the order in which they restart safely: the fence daemon must understand the daemons that connect to it.
DAEMONS = ("sitegate-fenced", "sitegate-deputy", "sitegated", "sitegate-arbitrator")
# The clone that runs sitegated at a site with several nodes.


def call(module: AnsibleModule, program: str, *arguments: str, data: str | None = None) -> str:
    code, output, errors = module.run_command([module.get_bin_path(program, required=True), *arguments], data=data)
    if code != 0:
        raise failure(" ".join([program, *arguments]), code, errors or output)
    return output


def answer(module: AnsibleModule, program: str, *arguments: str) -> str | None:
    """The program's output, or None if the program is missing or fails."""
    path = module.get_bin_path(program)
    code, output, _ = module.run_command([path, *arguments]) if path else (1, "", "")
    return output.strip() if code == 0 else None


def daemons(module: AnsibleModule) -> dict[str, Json]:
    """A daemon is `outdated` if its program was replaced after it started."""
    shown = call(module, "systemctl", "show", "--property=ActiveState,UnitFileState,MainPID", *DAEMONS)
    units = [dict(line.split("=", 1) for line in block.splitlines()) for block in shown.strip().split("\n\n")]
    return {
        name: {
            "active": units[index]["ActiveState"] in ("active", "reloading"),
            "enabled": units[index].get("UnitFileState") == "enabled",
            "outdated": is_replaced(units[index]["MainPID"]),
        }
        for index, name in enumerate(DAEMONS)
    }


def is_replaced(pid: str) -> bool:
    try:
        return os.readlink(f"/proc/{pid}/exe").endswith(" (deleted)")
    except FileNotFoundError:
        return False


def text_of(path: Path) -> str:
    """Empty if the file is missing."""
    try:
        return path.read_text(encoding="utf-8-sig", errors="replace")
    except FileNotFoundError:
        return ""


def replace(path: Path, text: str, mode: int) -> None:
    """A crash leaves the old file or the new one."""
    descriptor, temporary = tempfile.mkstemp(dir=path.parent, prefix=f".{path.name}.")
    with open(descriptor, "w", encoding="utf-8") as file:
        file.write(text)
        file.flush()
        os.fchmod(descriptor, mode)
        os.fsync(descriptor)
    os.replace(temporary, path)


def masked(text: str) -> str:
    """A file for Ansible's output and logs. A digest stands for the path of a webhook, which is often a secret."""
    return WEBHOOK_PATH.sub(lambda found: f"{found[1]}<hidden {hashlib.sha256(found[2].encode()).hexdigest()[:8]}>", text)


def file_diff(path: Path, before: str, after: str) -> Json:
    return {"before_header": str(path), "after_header": str(path), "before": masked(before), "after": masked(after)}
