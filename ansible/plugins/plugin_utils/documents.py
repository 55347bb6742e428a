"""The three configuration files: what `sitegate create` derives from the tickets, with the inventory's settings on top."""

from __future__ import annotations

import copy
import tempfile
from dataclasses import dataclass
from pathlib import Path

from ..module_utils.cli import Failure, Json, few
from ..module_utils.host import CONFIG, text_of
from . import derived, toml
from .inventory import WORKLOADS, Inventory, Member
from .running import Running
from .tool import Tool


@dataclass
class Documents:
    formation: Json
    # member.toml and fenced.toml of each member that has a host in the play.
    hosts: dict[str, dict[str, Json]]
    # The keys that `sitegate create` has derived, for the next run.
    record: Json

    @classmethod
    def derive(cls, inventory: Inventory, running: Running | None, tool: Tool, has_crl: bool) -> Documents:
        with tempfile.TemporaryDirectory() as scratch:
            # With --json, the control node does not remember the scratch directory as its formation.
            tool.read("create", f"--dir={scratch}", *create_arguments(inventory, running))
            formation = toml.parse(text_of(Path(scratch, "formation.toml")))
            hosts = {
                name: {path.name: toml.parse(text_of(path)) for path in sorted(Path(scratch, "hosts", name).iterdir())}
                for name in inventory.members
            }
        record = derived.keep(inventory, running, formation, [files for files in hosts.values() if "fenced.toml" in files])
        hosts = {name: files for name, files in hosts.items() if inventory.members[name].present}
        formation = toml.merged(formation, inventory.options["formation_settings"], 2)
        formation["ticket"] = {
            name: toml.merged(formation["ticket"][name], ticket.get("formation", {})) for name, ticket in inventory.tickets.items()
        }
        for name in (name for name in inventory.tickets if is_manual(formation, name)):
            # A manual ticket never fails over, so the derived keys for that would be errors.
            formation["ticket"][name].pop("acquire-after", None)
            for files in hosts.values():
                files.get("fenced.toml", {}).get("resource", {}).get(name, {}).pop("failover-after", None)
        formation["member"] = listed_members(inventory, running, formation["member"])
        leave_out_future_sites(formation, inventory)
        hosts = {name: host_files(inventory, inventory.members[name], files, has_crl) for name, files in hosts.items()}
        return cls(formation, hosts, record)


def create_arguments(inventory: Inventory, running: Running | None) -> list[str]:
    is_default = inventory.options["failover_within"] or derived.is_quick(inventory, running)
    options = {**inventory.options, "expire": inventory.options["expire"] or ("" if is_default else "60s")}
    flags = ("failover_within", "expire", "fence_within")
    arguments = [f"--{flag.replace('_', '-')}={options[flag]}" for flag in flags if options[flag]]
    arguments += [f"--{member.role}={name}={','.join(member.addresses)}" for name, member in inventory.members.items()]
    for name, ticket in inventory.tickets.items():
        # A ticket with a plan of its own needs only the timers, so any command will do.
        workload = next((f"--{kind}={ticket[kind]}" for kind in WORKLOADS if kind in ticket), f"--command=/bin/true {name}")
        arguments += [f"--ticket={name}", workload]
    return [*arguments, "--", inventory.name]


def listed_members(inventory: Inventory, running: Running | None, created: list[Json]) -> list[Json]:
    """A running formation keeps its members and their ids, and only addresses change. Separate steps add and remove members."""
    wanted = {member["name"]: member for member in created}
    listed = (running.document if running else toml.parse(text_of(inventory.directory / "formation.toml"))).get("member", [])
    if not listed or (not running and {member["name"] for member in listed} != set(wanted)):
        return created
    return [{**wanted.get(member["name"], member), "id": member["id"]} for member in listed]


def leave_out_future_sites(formation: Json, inventory: Inventory) -> None:
    """`order` and `never` may name only members. A name that the inventory lacks too stays, so that `sitegate check` reports it."""
    future = set(inventory.members) - {member["name"] for member in formation["member"]}
    for table in (formation.get("ticket-defaults", {}), *formation["ticket"].values()) if future else ():
        for key in {"order", "never"} & table.keys():
            table[key] = [site for site in toml.as_list(table[key]) if site not in future]


def host_files(inventory: Inventory, member: Member, created: dict[str, Json], has_crl: bool) -> dict[str, Json]:
    settings, tickets = member.present[0].settings, inventory.tickets_of(member)
    for host in member.present:
        if any(host.settings[file] != settings[file] for file in ("member", "fenced")):
            raise Failure(f"{member.present[0].name} and {host.name} are nodes of one site, so they need the same settings")
    local = created["member.toml"]
    checks = {name: toml.merged(local.get("ticket", {}).get(name, {}), ticket.get("member", {})) for name, ticket in tickets.items()}
    local = toml.merged(local, {"ticket": {name: keys for name, keys in checks.items() if keys} or None})
    if has_crl:
        local["tls"]["crl"] = str(CONFIG / "pki/crl.pem")
    files = {"member.toml": with_settings(local, settings["member"])}
    if member.role == "site":
        fenced = created["fenced.toml"]
        fenced["resource"] = {
            name: toml.merged(fenced["resource"][name] if ticket.keys() & WORKLOADS else {}, ticket.get("fenced", {}))
            for name, ticket in tickets.items()
        }
        for name, units in ((name, ticket["kill_is_enough"]) for name, ticket in tickets.items() if ticket.get("kill_is_enough")):
            plan = fenced["resource"][name]
            plan["fence"] = [level | {"kill-is-enough": units} if level.get("driver") == "systemd" else level for level in plan["fence"]]
        if member.is_clustered:
            fenced["pacemaker"] = {"nodes": [host.node for host in member.hosts], "choose-active": True}
        files["fenced.toml"] = with_settings(fenced, settings["fenced"])
    return files


def with_settings(document: Json, settings: Json) -> Json:
    """A setting replaces one key, also in the table of a ticket. A hook is replaced as a whole, because its keys exclude each other."""
    return {key: value for key, value in toml.merged(document, settings, 3).items() if value != {}}


def terms(tool: Tool, text: str) -> dict[str, Json]:
    """What `sitegate check` makes of each ticket in a formation.toml."""
    with tempfile.TemporaryDirectory() as scratch:
        Path(scratch, "formation.toml").write_text(text, encoding="utf-8")
        return {ticket["name"]: ticket for ticket in tool.read("check", scratch)["tickets"]}


def transition(running: Running, wanted: Json, tool: Tool) -> str | None:
    """The formation.toml to commit before the hosts get their new files, if one is needed.

    It fits both the old and the new plans: it lacks the dropped tickets, and has the longer `acquire-after` and the longer `never`.
    It also ends version 0, in which each host's own file is in force and a new file would take effect unchecked.
    """
    if wanted == running.document:
        return None
    old, new = terms(tool, running.text), terms(tool, toml.text(wanted))
    kept = (name for name in running.held if name in old and name in new)
    if flipped := [name for name in kept if is_manual(running.document, name) != is_manual(wanted, name)]:
        raise Failure(
            f"These tickets would change between manual and leased, which stops their resources: {few(flipped)}. Revoke them first. "
            "Tickets are manual by default while the inventory has only two members."
        )
    between = copy.deepcopy(running.document)
    between["ticket"] = {name: table for name, table in between.get("ticket", {}).items() if name in new}
    for name, table in between["ticket"].items():
        if not is_manual(between, name) and new[name]["acquire_after_ms"] > old[name]["acquire_after_ms"]:
            table["acquire-after"] = setting(wanted, name, "acquire-after")
        barred = toml.as_list(setting(running.document, name, "never"))
        if more := [site for site in toml.as_list(setting(wanted, name, "never")) if site not in barred]:
            table["never"] = barred + more
    return toml.text(between, running.text) if between != running.document or running.version == 0 else None


def is_manual(formation: Json, ticket: str) -> bool:
    return setting(formation, ticket, "manual") is True


def setting(formation: Json, ticket: str, key: str) -> object:
    return formation["ticket"][ticket].get(key, formation.get("ticket-defaults", {}).get(key))


def refuse_to_orphan(running: Running, site: str, before: Json, after: Json) -> None:
    """The new plan would not stop the unit that the old one has started, so a failover would leave it running at two sites."""

    def unit(fenced: Json, ticket: str) -> str | None:
        return fenced.get("resource", {}).get(ticket, {}).get("start", {}).get("unit")

    held = [ticket for ticket, holders in running.held.items() if site in holders and ticket in after.get("resource", {})]
    if changed := [ticket for ticket in held if unit(before, ticket) not in (None, unit(after, ticket))]:
        raise Failure(
            f"{site} holds tickets whose unit would change, and the old unit would run unfenced: {few(changed)}. Revoke them first."
        )
