"""The keys that `sitegate create` derives from the inventory.

They are recorded with the variables that they came from, and are derived again only when those change. So a newer `sitegate` on the
control node changes no running formation.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

from ..module_utils.cli import Json
from ..module_utils.host import text_of
from . import toml
from .inventory import WORKLOADS, Inventory
from .running import Running

FILE = ".derived.json"
# The name of the part that belongs to no ticket. No ticket can have it.
SHARED = ""
TIMING = ("failover_within", "expire", "fence_within")
# The role removes these from a manual ticket.
ONLY_FOR_LEASES = ("acquire-after", "failover-after")
# The lease that `sitegate create` writes by default.
QUICK_LEASE = "12s"
# Keys of the inventory that `sitegate create` does not see, and that may not fit its default timers.
NEED_SPARE_TIME = ("fence", "resource", "watchdog", "kill-within", "concurrency", "heartbeat", "rtt-max", "max-clock-drift")
# These follow from the members or the tickets, and are never kept.
STRUCTURE = ("formation", "member", "ticket", "ticket-defaults", "resource", "order")


def keep(inventory: Inventory, running: Running | None, formation: Json, sites: list[Json]) -> Json:
    """Puts the recorded keys into the fresh drafts of `formation` and of all `sites`. Returns the new record."""
    record = {name: {"inputs": inputs(inventory, name), "tables": tables(name, formation, sites[0])} for name in parts(inventory)}
    kill_within = record[SHARED]["tables"]["fenced"].get("kill-within")
    # The short lease and its plans depend on each other, and end together once a cluster needs a longer lease.
    if kill_within and not inventory.options["failover_within"]:
        for part in record.values():
            part["inputs"]["quick"] = True
    if not running or inventory.options["derive_again"]:
        return record
    text = text_of(inventory.directory / FILE)
    earlier = json.loads(text) if text else dict(guessed(inventory, record))
    kept = [name for name, part in record.items() if earlier.get(name, {}).get("inputs") == part["inputs"]]
    for name in kept:
        record[name]["tables"] = earlier[name]["tables"]
    # The timers of a fresh part rely on it.
    if kill_within and len(kept) < len(record):
        record[SHARED]["tables"]["fenced"].setdefault("kill-within", kill_within)
    # It changes how the formation fails over, and members before 0.2.0 cannot read it.
    if "without-quorum" not in running.document.get("ticket-defaults", {}):
        record[SHARED]["tables"]["defaults"].pop("without-quorum", None)
    for name, part in record.items():
        for site in sites:
            for place, table in places(name, formation, site).items():
                for key in derived_keys(name, table):
                    del table[key]
                table.update(part["tables"][place])
    return record


def is_quick(inventory: Inventory, running: Running | None) -> bool:
    """Whether the timers have no time to spare, unless the inventory names some. A running formation keeps the kind that it has."""
    if running and not inventory.options["derive_again"]:
        if text := text_of(inventory.directory / FILE):
            return "quick" in json.loads(text)[SHARED]["inputs"]
        return bool(running.document.get("ticket-defaults", {}).get("expire") == QUICK_LEASE)
    tables = [inventory.options["formation_settings"], *(ticket.get("fenced", {}) for ticket in inventory.tickets.values())]
    tables += [host.settings["fenced"] for member in inventory.members.values() for host in member.present]
    return not any(key in table for table in tables for key in NEED_SPARE_TIME)


def parts(inventory: Inventory) -> list[str]:
    return [SHARED, *inventory.tickets]


def inputs(inventory: Inventory, name: str) -> Json:
    """The variables that a part depends on."""
    common = {option: str(inventory.options[option]) for option in TIMING} | {"manual": len(inventory.members) < 3}
    if name != SHARED:
        return common | {kind: str(inventory.tickets[name][kind]) for kind in WORKLOADS if kind in inventory.tickets[name]}
    # With a target, the lease is what the slowest kind of workload leaves of it.
    kinds = [kind for kind in WORKLOADS if any(kind in ticket for ticket in inventory.tickets.values())]
    return common | {"kinds": kinds if inventory.options["failover_within"] else []}


def places(name: str, formation: Json, site: Json) -> dict[str, Json]:
    """The tables of a part, in formation.toml and in a site's files."""
    if name == SHARED:
        return {"formation": formation, "defaults": formation.setdefault("ticket-defaults", {}), "fenced": site["fenced.toml"]}
    homes = {"formation": (formation, "ticket"), "member": (site["member.toml"], "ticket"), "fenced": (site["fenced.toml"], "resource")}
    return {place: document.setdefault(parent, {}).setdefault(name, {}) for place, (document, parent) in homes.items()}


def derived_keys(name: str, table: Json) -> list[str]:
    return [key for key in table if name != SHARED or key not in STRUCTURE]


def tables(name: str, formation: Json, site: Json) -> dict[str, Json]:
    return {place: {key: table[key] for key in derived_keys(name, table)} for place, table in places(name, formation, site).items()}


def guessed(inventory: Inventory, fresh: Json) -> Iterator[tuple[str, Json]]:
    """The record for a directory from a role that kept none: its files, as far as the inventory seems unchanged."""
    formation = toml.parse(text_of(inventory.directory / "formation.toml"))
    settings = inventory.options["formation_settings"]
    leases = [settings.get("ticket-defaults", {}), fresh[SHARED]["tables"]["defaults"]]
    if formation.get("ticket-defaults", {}).get("expire") != next((it["expire"] for it in leases if "expire" in it), None):
        return
    for member in (member for member in inventory.members.values() if member.role == "site" and member.present):
        directory = Path(inventory.directory, "hosts", member.name)
        site = {file: toml.parse(text_of(directory / file)) for file in ("member.toml", "fenced.toml")}
        own = json.loads(json.dumps({f"{file}.toml": member.present[0].settings[file] for file in ("member", "fenced")}))
        for name in (SHARED, *(name for name in site["fenced.toml"].get("resource", {}) if name in inventory.tickets)):
            ticket, previous = inventory.tickets.get(name, {}), tables(name, formation, site)
            wanted = [ticket[kind] for kind in WORKLOADS if kind in ticket] + [inventory.options["fence_within"]] * bool(ticket)
            if not all(json.dumps(str(word))[1:-1] in json.dumps(previous["fenced"]) for word in wanted):
                continue
            # The inventory's settings are in those files too, and must not pass for derived keys.
            overrides = tables(name, json.loads(json.dumps(settings)), own)
            is_manual = ticket.get("formation", {}).get("manual") or settings.get("ticket-defaults", {}).get("manual")
            kept = {}
            for place, table in fresh[name]["tables"].items():
                set_here = {*overrides[place], *ticket.get(place, {}), *(ONLY_FOR_LEASES if is_manual else ())}
                merged = previous[place] | {key: value for key, value in table.items() if key in set_here}
                kept[place] = {key: value for key, value in merged.items() if key in table}
            yield name, {"inputs": fresh[name]["inputs"], "tables": kept}
