"""The formation that the inventory asks for."""

from __future__ import annotations

import difflib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ansible.module_utils.common.validation import check_type_bool, check_type_int, check_type_list

from ..module_utils.cli import Failure, Json, few
from .toml import as_list

ROLES = ("site", "arbitrator")
# What a ticket can gate: the flags of `sitegate create`.
WORKLOADS = ("unit", "pacemaker", "command")
# A ticket's own keys for each of the three files.
FILES = ("formation", "member", "fenced")
TICKET_KEYS = (*WORKLOADS, *FILES, "promoted", "site", "kill_is_enough")
# `-e NAME=VALUE` and INI inventories give strings, and Ansible validates a role's variables without converting them.
CONVERSIONS: dict[str, Callable[[Any], Any]] = {
    "formation": str,
    **dict.fromkeys(("allow_removal", "derive_again"), check_type_bool),
    **dict.fromkeys(("certificate_days", "renew_days"), check_type_int),
    **dict.fromkeys(("operators", "viewers", "revoked_users", "readmit"), lambda value: [str(name) for name in check_type_list(value)]),
}


@dataclass
class Host:
    name: str
    # Its name in the Pacemaker cluster.
    node: str
    addresses: list[str]
    # The result of `role_survey` and the host's settings. Both are empty for a host that is not in the play.
    survey: Json
    settings: Json


@dataclass
class Member:
    name: str
    role: str
    hosts: list[Host] = field(default_factory=list)

    @property
    def addresses(self) -> list[str]:
        return list(dict.fromkeys(address for host in self.hosts for address in host.addresses))

    @property
    def present(self) -> list[Host]:
        """Its hosts that are in the play."""
        return [host for host in self.hosts if host.survey]

    @property
    def is_clustered(self) -> bool:
        return len(self.hosts) > 1


@dataclass
class Inventory:
    """The members are those of a group, not of the play, so that `--limit` never removes one."""

    # The role's variables, without their prefix.
    options: Json
    members: dict[str, Member]
    tickets: dict[str, Json]

    @property
    def name(self) -> str:
        return self.options["formation"]

    @property
    def directory(self) -> Path:
        return Path(self.options["directory"])

    def tickets_of(self, member: Member) -> dict[str, Json]:
        """The tickets that the member may hold."""
        default = (self.options["formation_settings"].get("ticket-defaults") or {}).get("never")
        return {
            name: ticket
            for name, ticket in self.tickets.items()
            if member.role == "site" and member.name not in as_list(ticket.get("formation", {}).get("never", default))
        }

    @classmethod
    def read(cls, options: Json, variables: Mapping[str, Any]) -> Inventory:
        """`variables` are those of the task."""
        options = {key: CONVERSIONS.get(key, plain)(value) for key, value in options.items()}
        group, play = options["group"], list(variables["ansible_play_hosts_all"])
        hosts = list(variables["groups"].get(group, []))
        if strangers := [host for host in play if host not in hosts]:
            raise Failure(f"These hosts are in the play, but not in the group {group!r} (sitegate_group): {few(strangers)}")
        if missing := [host for host in play if host not in variables["ansible_play_batch"]]:
            raise Failure(
                f"These hosts have failed, are unreachable, or are held back by `serial`: {few(missing)}. "
                "Leave dead hosts out with --limit. Do not set `serial`: the role restarts one host at a time by itself."
            )
        members: dict[str, Member] = {}
        for host in hosts:
            add_host(members, host, variables["hostvars"][host], host in play)
        sites_first = dict(sorted(members.items(), key=lambda item: ROLES.index(item[1].role)))
        sites = [name for name, member in members.items() if member.role == "site"]
        if not options["tickets"]:
            raise Failure("sitegate_tickets is empty, and a formation needs a ticket")
        return cls(options, sites_first, {name: checked_ticket(name, ticket, sites) for name, ticket in options["tickets"].items()})


def plain(value: Any) -> Any:
    """A copy without Ansible's lazy containers and tagged values."""
    if isinstance(value, Mapping):
        return {str(key): plain(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [plain(item) for item in value]
    return str(value) if isinstance(value, str) else value


def add_host(members: dict[str, Member], host: str, variables: Mapping[str, Any], is_in_play: bool) -> None:
    short = variables["inventory_hostname_short"]
    name, role = str(variables.get("sitegate_member", short)), str(variables.get("sitegate_role", "site"))
    if role not in ROLES:
        raise Failure(f"{host}: sitegate_role is {role!r}, but must be site or arbitrator")
    member = members.setdefault(name, Member(name, role))
    if member.hosts and "arbitrator" in (role, member.role):
        raise Failure(f"{member.hosts[0].name} and {host} are both the member {name}, but only a site can have several hosts")
    address = plain(variables.get("sitegate_address", variables.get("ansible_host", host)))
    addresses = [str(each) for each in check_type_list(address)]
    survey, settings = (plain(variables[key] if is_in_play else {}) for key in ("sitegate_survey", "sitegate_host_settings"))
    member.hosts.append(Host(host, str(variables.get("sitegate_node", short)), addresses, survey, settings))


def checked_ticket(name: str, ticket: object, sites: list[str]) -> Json:
    place = f"sitegate_tickets.{name}"
    if not isinstance(ticket, dict):
        raise Failure(f"{place} must be a dictionary, such as {{unit: mydb.service}}")
    for key in ticket:
        expect_one_of(key, TICKET_KEYS, f"{place} has the unknown key")
    for key in FILES:
        if not isinstance(ticket.get(key, {}), dict):
            raise Failure(f"{place}.{key} must be a dictionary with keys of {key}.toml")
    workloads = [key for key in WORKLOADS if key in ticket]
    if len(workloads) > 1 or not (workloads or "fence" in ticket.get("fenced", {})):
        raise Failure(f"{place} needs exactly one of unit, pacemaker and command, or a plan of its own in fenced.fence")
    if workloads and not isinstance(ticket[workloads[0]], str):
        raise Failure(f"{place}.{workloads[0]} must be a string")
    if "promoted" in ticket and not (isinstance(ticket["promoted"], bool) and "pacemaker" in ticket):
        raise Failure(f"{place}.promoted must be true or false, and needs the key pacemaker")
    units = ticket.get("kill_is_enough", [])
    if not isinstance(units, list) or (units and "unit" not in ticket):
        raise Failure(f"{place}.kill_is_enough must be a list of units, and needs the key unit")
    if "site" in ticket:
        expect_one_of(str(ticket["site"]), sites, f"{place} names the unknown site")
    return ticket


def expect_one_of(word: str, known: Iterable[str], complaint: str) -> None:
    known = list(known)
    if word not in known:
        close = difflib.get_close_matches(word, known, n=1)
        raise Failure(f"{complaint} {word!r}; " + (f"did you mean {close[0]!r}?" if close else f"use one of: {few(known)}"))
