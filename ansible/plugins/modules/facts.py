#!/usr/bin/python
from __future__ import annotations

DOCUMENTATION = r"""
module: facts
short_description: Gather facts about a formation
description:
  - Sets the fact C(sitegate) to one member's view of the formation. Changes nothing.
author: The sitegate contributors
extends_documentation_fragment: [sitegate.geo.connection]
options:
  tickets:
    description: The tickets to list, or patterns with C(*) and C(?). An empty list saves time in a formation with thousands of tickets.
    type: list
    elements: str
    default: ["*"]
"""

EXAMPLES = r"""
- name: Gather facts about the formation
  sitegate.geo.facts:

- name: Back up the database where it runs
  ansible.builtin.command: /usr/local/bin/back-up
  when: "'db' in ansible_facts.sitegate.held"
"""

RETURN = r"""
ansible_facts:
  description: The facts.
  returned: success
  type: complex
  contains:
    sitegate:
      description: All fields of C(sitegate status --json), with these additions and differences.
      type: complex
      contains:
        members:
          description: The members, by name.
          type: dict
        tickets:
          description: The selected tickets, by name.
          type: dict
        held:
          description: The names of all tickets that this member holds.
          type: list
          elements: str
        quorum:
          description: Whether this member votes and reaches a majority. Otherwise its view may be stale.
          type: bool
"""

from fnmatch import fnmatchcase

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.cli import CONNECTION, Json, Sitegate, has_quorum, holders, run_module


def work(module: AnsibleModule) -> Json:
    status, patterns = Sitegate(module).read("status"), module.params["tickets"]
    tickets = {ticket["ticket"]: ticket for ticket in status["tickets"]}
    facts = {
        **status,
        "members": {member["name"]: member for member in status["members"]},
        "tickets": {name: ticket for name, ticket in tickets.items() if any(fnmatchcase(name, pattern) for pattern in patterns)},
        "held": [name for name, ticket in tickets.items() if status["member"] in holders(ticket)],
        "quorum": has_quorum(status),
    }
    return {"changed": False, "ansible_facts": {"sitegate": facts}}


def main() -> None:
    run_module(work, {**CONNECTION, "tickets": {"type": "list", "elements": "str", "default": ["*"]}})


if __name__ == "__main__":
    main()
