#!/usr/bin/python
from __future__ import annotations

DOCUMENTATION = r"""
module: member
short_description: Add a member to a running formation, or remove one
description:
  - Changes the member list, and nothing on the member's host. Run it on any other member.
  - The role uses this module, and also sets up the new host.
author: The sitegate contributors
extends_documentation_fragment: [sitegate.geo.connection, sitegate.geo.connection.command]
options:
  name:
    description: The member's name.
    type: str
    required: true
  state:
    description:
      - V(joining) adds the member as a learner, so that you can set up its host. V(voter) also waits until the member votes.
      - V(absent) removes the member. That cannot be undone, and is refused while the member holds a ticket.
    type: str
    choices: [joining, voter, absent]
    required: true
  role:
    description: The role of a new member.
    type: str
    choices: [site, arbitrator]
  addresses:
    description: The addresses of a new member. To change those of a voter, use M(sitegate.geo.config).
    type: list
    elements: str
"""

EXAMPLES = r"""
- name: Remove lyon
  sitegate.geo.member:
    name: lyon
    state: absent
  delegate_to: paris
  run_once: true
"""

RETURN = ""

import time

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.cli import COMMAND, POLL_EVERY_S, Failure, Json, Sitegate, run_module


def wait_until_listed(sitegate: Sitegate, name: str, timeout_s: int) -> None:
    """`--no-wait` can return before this member has applied the change, and the next task needs the new member's id."""
    deadline = time.monotonic() + timeout_s
    while not any(member["name"] == name for member in sitegate.read("member list")):
        if time.monotonic() > deadline:
            raise Failure(f"The addition of {name} is recorded, but has not taken effect; see `sitegate status`.")
        time.sleep(POLL_EVERY_S)


def work(module: AnsibleModule) -> Json:
    sitegate, options = Sitegate(module), module.params
    name, state = options["name"], options["state"]
    found = next((member for member in sitegate.status_with_quorum()["members"] if member["name"] == name), None)
    before = found["membership"] if found else "absent"
    if found and state != "absent" and found["role"] != options["role"]:
        raise Failure(f"{name} has the role {found['role']}, and a member cannot change its role")
    if before == ("absent" if state == "absent" else "voter"):
        return {"changed": False}
    if state == "absent":
        sitegate.change_or_rehearse("member remove", "--", name)
    else:
        flags = [f"--address={address}" for address in options["addresses"]] + (["--no-wait"] if state == "joining" else [])
        sitegate.change_or_rehearse("member add", f"--role={options['role']}", *flags, "--", name)
        if not module.check_mode:
            wait_until_listed(sitegate, name, options["timeout"])
    return {"changed": before != state, "diff": {"before": {name: before}, "after": {name: state}}}


def main() -> None:
    options = {
        "name": {"type": "str", "required": True},
        "state": {"type": "str", "choices": ["joining", "voter", "absent"], "required": True},
        "role": {"type": "str", "choices": ["site", "arbitrator"]},
        "addresses": {"type": "list", "elements": "str"},
    }
    run_module(work, {**COMMAND, **options}, required_if=[("state", state, ["role", "addresses"]) for state in ("joining", "voter")])


if __name__ == "__main__":
    main()
