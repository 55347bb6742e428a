#!/usr/bin/python
from __future__ import annotations

DOCUMENTATION = r"""
module: role_restart
short_description: Internal to the role; restarts a host's daemons and keeps its tickets
description:
  - Restarts the daemons whose programs were replaced, after C(sitegate check) has passed with the new programs.
  - At a site of several nodes, the active role moves to another node.
author: The sitegate contributors
options:
  also:
    description: Further daemons to restart.
    type: list
    elements: str
    default: []
  clustered:
    description: Whether the site has several nodes.
    type: bool
    required: true
  timeout:
    description: Seconds to wait for each daemon.
    type: int
    default: 300
"""

EXAMPLES = ""
RETURN = ""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.cli import Failure, Json, Sitegate, run_module
from ..module_utils.host import answer, call, daemons

LOG_LINES = 10


def restart(module: AnsibleModule, unit: str) -> None:
    try:
        call(module, "timeout", str(module.params["timeout"]), "systemctl", "restart", unit)
    except Failure as error:
        log = answer(module, "journalctl", f"--unit={unit}", f"--lines={LOG_LINES}", "--output=cat") or ""
        raise Failure(f"{unit} did not start again. Its log ends with:\n{log}", error.code) from error


def work(module: AnsibleModule) -> Json:
    sitegate, options = Sitegate(module), module.params
    due = [name for name, state in daemons(module).items() if state["active"] and (state["outdated"] or name in options["also"])]
    if due and not module.check_mode:
        sitegate.run("check")
        call(module, "systemctl", "daemon-reload")
        for unit in due:
            if unit == "sitegated" and options["clustered"]:
                sitegate.run("site give", f"--timeout={options['timeout']}s")
            else:
                restart(module, unit)
        # The guard refuses `restart`, but systemd starts it again when it ends. It is idle while the fence daemon runs.
        if "sitegate-fenced" in due and answer(module, "systemctl", "is-active", "sitegate-guard"):
            call(module, "systemctl", "kill", "--kill-who=main", "--signal=KILL", "sitegate-guard")
    return {"changed": bool(due), "restarted": due}


def main() -> None:
    options = {
        "also": {"type": "list", "elements": "str", "default": []},
        "clustered": {"type": "bool", "required": True},
        "timeout": {"type": "int", "default": 300},
    }
    run_module(work, options)


if __name__ == "__main__":
    main()
