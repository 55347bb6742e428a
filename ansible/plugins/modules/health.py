#!/usr/bin/python
from __future__ import annotations

DOCUMENTATION = r"""
module: health
short_description: Wait until a formation is healthy
description:
  - Waits until every member is reachable and votes, and the formation has no problems. Fails with the causes otherwise.
  - Use it between the hosts of any rolling change. Changes nothing.
author: The sitegate contributors
extends_documentation_fragment: [sitegate.geo.connection]
options:
  scope:
    description: With V(member), wait only until the member that the module connects to votes and all of its nodes track the deadlines.
    type: str
    choices: [formation, member]
    default: formation
  tolerate:
    description: Problems that do not count, by the names of their runbooks.
    type: list
    elements: str
    default: []
  tokens:
    description: The RV(tokens) of an earlier task. The module fails if one of these tickets is no longer held with that token.
    type: dict
    default: {}
  stable:
    description: Seconds for which the formation must stay healthy, without a restart of this member.
    type: int
    default: 0
  timeout:
    description: Seconds to wait at most.
    type: int
    default: 120
"""

EXAMPLES = r"""
- name: Wait until the formation is healthy again
  sitegate.geo.health:
    tolerate: [certificate-expiring]
    stable: 10
"""

RETURN = r"""
tokens:
  description: The token of each ticket that is held.
  returned: success
  type: dict
  sample: {db: 257}
"""

import time

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.cli import CONNECTION, POLL_EVERY_S, Failure, Json, Sitegate, few, holders, run_module

# The exit codes of a command whose member is down or restarting.
UNANSWERED = (3, 4)


def faults_of_member(name: str, state: Json) -> list[str]:
    """`state` is a status, or another member's report in it."""
    faults = [f"{name} does not vote ({state['standing']})"] if state.get("standing") not in (None, "voting") else []
    faults += [f"the fence daemon of {name} is down"] if state.get("fence") == "down" else []
    return faults + ([f"{name} has suspended renewals ({state['bar']})"] if state.get("bar") else [])


def faults(status: Json, options: Json) -> list[str]:
    """A fault takes seconds to become a problem, so the fields that show it at once count too."""
    found = faults_of_member(status["member"], status)
    found += [f"the node {node['name']} does not track the deadlines" for node in status["nodes"] if not node["in_step"]]
    if options["scope"] == "member":
        return found
    for member in status["members"]:
        if not member["reachable"]:
            found.append(f"{member['name']} is unreachable")
        elif member["name"] != status["member"]:
            found += faults_of_member(member["name"], member.get("report") or {})
    if status.get("problems") is None:
        # An older release has only warnings.
        return found + ([] if "warnings" in options["tolerate"] else status["warnings"])
    return found + [f"{problem['text']} ({problem['id']})" for problem in status["problems"] if problem["id"] not in options["tolerate"]]


def work(module: AnsibleModule) -> Json:
    sitegate, options = Sitegate(module), module.params
    deadline = time.monotonic() + options["timeout"] + options["stable"]
    healthy_since, incarnation, causes = None, None, [f"{options['stable']} s have not passed without a restart"]
    while True:
        try:
            status = sitegate.read("status")
            found = faults(status, options)
        except Failure as error:
            if error.code not in UNANSWERED:
                raise
            found = [str(error)]
        now = time.monotonic()
        if found:
            healthy_since, causes = None, found
        else:
            tokens = {ticket["ticket"]: ticket["token"] for ticket in status["tickets"] if holders(ticket)}
            if lost := [name for name, token in options["tokens"].items() if str(tokens.get(name, "")) != str(token)]:
                raise Failure(f"These tickets were lost or have moved: {few(lost)}. See `sitegate history`.")
            if healthy_since is None or status["incarnation"] != incarnation:
                healthy_since, incarnation = now, status["incarnation"]
            if now - healthy_since >= options["stable"]:
                return {"changed": False, "tokens": tokens}
        if now > deadline:
            raise Failure(f"The {options['scope']} is not healthy after {options['timeout']} s: {few(causes)}")
        time.sleep(POLL_EVERY_S)


def main() -> None:
    options = {
        "scope": {"type": "str", "choices": ["formation", "member"], "default": "formation"},
        "tolerate": {"type": "list", "elements": "str", "default": []},
        "tokens": {"type": "dict", "default": {}, "no_log": False},
        "stable": {"type": "int", "default": 0},
        "timeout": {"type": "int", "default": 120},
    }
    run_module(work, {**CONNECTION, **options})


if __name__ == "__main__":
    main()
