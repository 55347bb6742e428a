#!/usr/bin/python
from __future__ import annotations

DOCUMENTATION = r"""
module: role_survey
short_description: Internal to the role; reports what is installed and running on a host
description:
  - Works on any host, whether sitegate is missing, stopped, broken or of an older release. Changes nothing.
author: The sitegate contributors
options:
  directory:
    description: The path of the CA's directory on the control node, to detect that this host has that directory too.
    type: str
    required: true
"""

EXAMPLES = ""
RETURN = ""

import os
import platform
import re
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.cli import Failure, Json, Sitegate, holders, run_module
from ..module_utils.host import CONFIG, answer, daemons, text_of

SITE_AGENT = "primitive[@provider='sitegate'][@type='site']"

PACKAGES = ("sitegate", "sitegate-arbitrator", "sitegate-booth")
MANAGERS = {"apt": "apt-get", "dnf": "dnf", "zypper": "zypper"}
STATUS_FIELDS = ("member", "formation", "standing", "config_version", "members")


def packaging(module: AnsibleModule) -> Json:
    manager = next((name for name, program in MANAGERS.items() if module.get_bin_path(program)), None)
    if manager == "apt":
        architecture = answer(module, "dpkg", "--print-architecture")
        query = ["dpkg-query", "--show", "--showformat=${db:Status-Status} ${Version}"]
    else:
        architecture = platform.machine()
        query = ["rpm", "--query", "--queryformat=installed %{VERSION}-%{RELEASE}"]
    states = {name: (answer(module, *query, name) or "").partition(" ") for name in PACKAGES}
    installed = {name: version for name, (state, _, version) in states.items() if state == "installed"}
    return {"manager": manager, "architecture": architecture, "installed": installed}


def has_store() -> bool:
    moved = re.search(r"""^\s*state-dir\s*=\s*["'](.+?)["']""", text_of(CONFIG / "member.toml"), re.MULTILINE)
    return (CONFIG / (moved[1] if moved else "/var/lib/sitegate") / "store.redb").exists()


def view(sitegate: Sitegate) -> Json | None:
    """None if no member answers. An older release has no `config`."""
    found = None
    try:
        status = sitegate.read("status")
        found = {field: status.get(field) for field in STATUS_FIELDS}
        found["held"] = {ticket["ticket"]: holders(ticket) for ticket in status["tickets"] if holders(ticket)}
        found["config"] = sitegate.read("config show")
    except (Failure, OSError, ValueError):
        pass
    return found


def identity(directory: str) -> list[int] | None:
    """Equal on two hosts only if they see the same directory."""
    path = Path(directory)
    return [path.stat().st_ino, path.stat().st_mtime_ns] if path.exists() else None


def work(module: AnsibleModule) -> Json:
    if os.geteuid() != 0:
        raise Failure("The role needs root. Set `become: true` for the play.")
    node = answer(module, "crm_node", "--name") if answer(module, "systemctl", "is-active", "pacemaker") else None
    return {
        "changed": False,
        "packaging": packaging(module),
        "daemons": daemons(module),
        "has_store": has_store(),
        "has_certificates": (CONFIG / "pki/ca.pem").exists(),
        "fenced": text_of(CONFIG / "fenced.toml"),
        "view": view(Sitegate(module)),
        "node": node,
        "has_site_resource": bool(node and answer(module, "cibadmin", "--query", f"--xpath=//{SITE_AGENT}")),
        "directory": identity(module.params["directory"]),
    }


def main() -> None:
    run_module(work, {"directory": {"type": "str", "required": True}})


if __name__ == "__main__":
    main()
