#!/usr/bin/python
from __future__ import annotations

DOCUMENTATION = r"""
module: ticket
short_description: Grant, move, revoke or pause tickets
description:
  - Sets the desired state of tickets, and waits until it has taken effect. Run it on any one member.
  - A granted ticket stays where it is unless you set O(move), so repeating a play does not undo a failover.
author: The sitegate contributors
extends_documentation_fragment: [sitegate.geo.connection, sitegate.geo.connection.command]
options:
  name:
    description: Tickets, or patterns with C(*) and C(?). Each must match a ticket of the formation.
    type: list
    elements: str
    required: true
  state:
    description: V(revoked) stops the resources. Leave this option out to change only O(paused).
    type: str
    choices: [granted, revoked]
  site:
    description: The site to grant the tickets to. Required with O(state=granted).
    type: str
  move:
    description: Also move tickets that another site holds to O(site). The service is down during a move.
    type: bool
    default: false
  once:
    description:
      - Grant only tickets that have never been granted or revoked, so that an operator's revoke lasts.
      - A manual ticket without a holder counts as revoked.
    type: bool
    default: false
  paused:
    description: Whether acquisition is disabled. The holder keeps a paused ticket.
    type: bool
  wait:
    description: After a grant or move, wait until the site holds the tickets, or until their resources have started too.
    type: str
    choices: [held, started]
    default: started
"""

EXAMPLES = r"""
- name: Run the database at lyon
  sitegate.geo.ticket:
    name: db
    state: granted
    site: lyon
    move: true
  run_once: true

- name: Disable failover of all web tickets
  sitegate.geo.ticket:
    name: web/*
    paused: true
  run_once: true
"""

RETURN = r"""
tickets:
  description: The state of each selected ticket afterwards. In check mode, the expected state.
  returned: success
  type: dict
  sample: {db: {state: granted, holders: [lyon], paused: false}}
"""

from fnmatch import fnmatchcase

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.cli import COMMAND, Failure, Json, Sitegate, few, holders, run_module

# A request's body is limited to 64 KiB, and a name to 63 bytes.
NAMES_PER_COMMAND = 500


def select(status: Json, patterns: list[str]) -> dict[str, Json]:
    known = {ticket["ticket"]: ticket for ticket in status["tickets"] if ticket["listed"]}
    selected = {}
    for pattern in patterns:
        names = [pattern] if pattern in known else [name for name in known if fnmatchcase(name, pattern)]
        if not names:
            raise Failure(f"no ticket matches {pattern!r}; the formation has: {few(list(known))}")
        selected.update({name: known[name] for name in names})
    return selected


def state_of(ticket: Json) -> Json:
    if ticket["wanted"] == "manual":
        # The status does not tell a manual ticket that was revoked from one that was never granted.
        state = "granted" if holders(ticket) else "revoked"
    else:
        state = "granted" if ticket["wanted"] == "managed" else ticket["wanted"]
    return {"state": state, "holders": holders(ticket), "paused": ticket["paused"]}


def steps(now: Json, options: Json) -> tuple[list[str], Json]:
    """The commands that one ticket needs, and its state after them."""
    commands, after = [], dict(now)
    if options["paused"] is not None and options["paused"] != now["paused"]:
        commands.append("pause" if options["paused"] else "resume")
        after["paused"] = options["paused"]
    if options["state"] == "revoked" and (now["state"] == "granted" or now["holders"]):
        commands.append("revoke")
        after.update(state="revoked", holders=[])
    elif options["state"] == "granted" and (now["state"] == "unset" or not options["once"]):
        if now["state"] != "granted" or (options["move"] and now["holders"] != [options["site"]]):
            commands.append("move" if now["state"] == "granted" and now["holders"] else "grant")
            after.update(state="granted", holders=[options["site"]])
    return commands, after


def work(module: AnsibleModule) -> Json:
    sitegate, options = Sitegate(module), module.params
    status = sitegate.status_with_quorum(lambda status: any(t["wanted"] != "manual" for t in select(status, options["name"]).values()))
    sites = [member["name"] for member in status["members"] if member["role"] == "site"]
    if options["site"] is not None and options["site"] not in sites:
        raise Failure(f"{options['site']!r} is not a site; the formation has: {few(sites)}")
    before = {name: state_of(ticket) for name, ticket in select(status, options["name"]).items()}
    planned = {name: steps(now, options) for name, now in before.items()}
    wait = ["--wait-started"] if options["wait"] == "started" and not module.check_mode else []
    targets = {"grant": f"--site={options['site']}", "move": f"--to={options['site']}"}
    # A paused ticket cannot be acquired, so `resume` comes first and `pause` last.
    for command in ("resume", "revoke", "grant", "move", "pause"):
        names = [name for name, (commands, _) in planned.items() if command in commands]
        for start in range(0, len(names), NAMES_PER_COMMAND):
            batch = ["--", *names[start : start + NAMES_PER_COMMAND]]
            if command in targets:
                sitegate.change_or_rehearse(command, targets[command], *wait, *batch)
            else:
                sitegate.change(command, *batch)
    after = {name: state for name, (_, state) in planned.items()}
    changed = [name for name, (commands, _) in planned.items() if commands]
    diff = {"before": {name: before[name] for name in changed}, "after": {name: after[name] for name in changed}}
    return {"changed": bool(changed), "tickets": after, "diff": diff}


def main() -> None:
    options = {
        "name": {"type": "list", "elements": "str", "required": True},
        "state": {"type": "str", "choices": ["granted", "revoked"]},
        "site": {"type": "str"},
        "move": {"type": "bool", "default": False},
        "once": {"type": "bool", "default": False},
        "paused": {"type": "bool"},
        "wait": {"type": "str", "choices": ["held", "started"], "default": "started"},
    }
    run_module(
        work,
        {**COMMAND, **options},
        required_one_of=[("state", "paused")],
        required_if=[("state", "granted", ["site"]), ("move", True, ["state", "site"])],
    )


if __name__ == "__main__":
    main()
