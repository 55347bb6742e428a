#!/usr/bin/python
from __future__ import annotations

DOCUMENTATION = r"""
module: standby
short_description: Put a site on standby, or bring it back online
description:
  - Moves all leased tickets off a site and waits for them, or lets the site take tickets again. Run it on any one member.
author: The sitegate contributors
extends_documentation_fragment: [sitegate.geo.connection, sitegate.geo.connection.command]
options:
  site:
    description: The site. By default, the member that the module connects to.
    type: str
  state:
    description:
      - V(standby) moves the site's tickets away. With V(keep), the site keeps its tickets and declines new ones.
      - V(online) lets the site take tickets again. Tickets move back only if they have C(failback).
    type: str
    choices: [standby, keep, online]
    default: standby
"""

EXAMPLES = r"""
- name: Move all tickets off this site
  sitegate.geo.standby:
    reason: kernel update

- name: Let paris take tickets again
  sitegate.geo.standby:
    site: paris
    state: online
  run_once: true
"""

RETURN = r"""
site:
  description: The site's name.
  returned: success
  type: str
previous:
  description: The site's state before the task, so that a later task can restore it.
  returned: success
  type: str
  sample: online
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.cli import COMMAND, Failure, Json, Sitegate, few, run_module

COMMANDS = {"standby": ["standby"], "keep": ["standby", "--keep"], "online": ["online"]}


def work(module: AnsibleModule) -> Json:
    sitegate, state = Sitegate(module), module.params["state"]
    status = sitegate.status_with_quorum()
    site = module.params["site"] or status["member"]
    sites = {member["name"]: member["standby"] for member in status["members"] if member["role"] == "site"}
    if site not in sites:
        raise Failure(f"{site!r} is not a site; the formation has: {few(list(sites))}")
    held = [ticket["ticket"] for ticket in status["tickets"] if ticket["holder"] == site and ticket["wanted"] != "manual"]
    before = {"state": "standby" if sites[site] == "vacate" else sites[site], "leased_tickets": held}
    # A site on standby that still holds tickets has not finished an earlier command.
    after = {"state": state, "leased_tickets": [] if state == "standby" else held}
    if after != before:
        sitegate.change(*COMMANDS[state], "--", site)
    return {
        "changed": after != before,
        "site": site,
        "previous": before["state"],
        "diff": {"before": {site: before}, "after": {site: after}},
    }


def main() -> None:
    run_module(work, {**COMMAND, "site": {"type": "str"}, "state": {"type": "str", "choices": list(COMMANDS), "default": "standby"}})


if __name__ == "__main__":
    main()
