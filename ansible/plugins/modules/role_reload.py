#!/usr/bin/python
from __future__ import annotations

DOCUMENTATION = r"""
module: role_reload
short_description: Internal to the role; puts a host's files in force
description:
  - Makes the host's C(formation.toml) a copy of the text in force, and runs C(sitegate reload).
  - Returns the daemons that need a restart in C(restart). It asks the daemons, so it also finishes an interrupted run.
author: The sitegate contributors
"""

EXAMPLES = ""
RETURN = ""

import json

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.cli import Failure, Json, Sitegate, failure, run_module
from ..module_utils.host import CONFIG, file_diff, replace, text_of

NEEDS_RESTART = "a reload cannot change"


def copy_formation(sitegate: Sitegate) -> list[Json]:
    path = CONFIG / "formation.toml"
    code, output, _ = sitegate.attempt("config show", "--json")
    # While a site has no active node, nobody answers.
    if code != 0:
        return []
    before, in_force = text_of(path), json.loads(output)
    # Before the first commit, the file is in force except for its members.
    if before == in_force["text"] or (in_force["version"] == 0 and not sitegate.read("status")["config_file_outdated"]):
        return []
    if not sitegate.module.check_mode:
        replace(path, in_force["text"], 0o644)
    return [file_diff(path, before, in_force["text"])]


def work(module: AnsibleModule) -> Json:
    sitegate = Sitegate(module)
    diff = copy_formation(sitegate) if sitegate.program else []
    if module.check_mode:
        return {"changed": bool(diff), "restart": [], "diff": diff}
    code, output, errors = sitegate.attempt("reload", "--json")
    if not output.strip():
        raise failure("sitegate reload", code, errors)
    reloaded = json.loads(output)
    restart = [daemon["daemon"] for daemon in reloaded["daemons"] if NEEDS_RESTART in (daemon["reason"] or "")]
    # One daemon's refusal can cause another's. The role reloads again after the restart.
    for daemon in [] if restart else reloaded["daemons"]:
        if daemon["result"] == "pending":
            module.warn(f"A longer fence plan of {daemon['daemon']} is not in force yet; see `sitegate fence status`.")
        elif daemon["result"] in ("refused", "unknown"):
            raise Failure(f"{daemon['daemon']} was not reloaded: {daemon['reason']}", code)
    return {"changed": bool(diff or reloaded["changed"]), "restart": restart, "diff": diff}


def main() -> None:
    run_module(work, {})


if __name__ == "__main__":
    main()
