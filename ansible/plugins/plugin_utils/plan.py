"""Compares the inventory with what runs, and decides the role's steps. Changes nothing."""

from __future__ import annotations

from pathlib import Path

from ..module_utils.cli import Failure, Json, few
from ..module_utils.host import text_of
from . import toml
from .inventory import Host, Inventory, Member
from .packages import missing_packages
from .running import Running


def plan(inventory: Inventory) -> Json:
    running = Running.find(inventory)
    present = [(member, host) for member in inventory.members.values() for host in member.present]
    for member, host in present:
        check_host(inventory, member, host)
    if not running:
        check_bootstrap(inventory)
    hosts = {host.name: host_steps(inventory, running, member, host) for member, host in present}
    holders = {site for sites in (running.held.values() if running else []) for site in sites}

    def risk(each: tuple[Member, Host]) -> tuple[bool, bool, str, bool]:
        """A bad version should show itself where it costs least. A site's active node goes last, because it hands its role over."""
        member, host = each
        return member.role == "site", member.name in holders, member.name, host.survey["daemons"]["sitegated"]["active"]

    order = [host.name for _, host in sorted(present, key=risk)]
    return {
        "bootstrapping": not running,
        "contact": running.contact if running else present[0][1].name,
        "hosts": hosts,
        "order": order,
        "down": [name for name in order if hosts[name]["down"] and (hosts[name]["packages"] or hosts[name]["has_store"])],
        "outdated": [name for name in order if hosts[name]["outdated"] or (hosts[name]["packages"] and not hosts[name]["down"])],
        "grants": grants(inventory, running),
        "new_tickets": new_tickets(inventory, running),
        **member_steps(inventory, running),
    }


def check_host(inventory: Inventory, member: Member, host: Host) -> None:
    directory, survey = inventory.directory, host.survey
    if directory.exists() and survey["directory"] == [directory.stat().st_ino, directory.stat().st_mtime_ns]:
        raise Failure(f"{host.name} has {directory} too, and no member may have the CA's key. Run Ansible on a host that is no member.")
    if survey["has_certificates"] and not (directory / "pki/ca/ca.key").exists():
        raise Failure(
            f"{host.name} has certificates, but {directory}/pki/ca on the control node has no CA. "
            "Restore that directory from your backup, or correct sitegate_directory."
        )
    if member.is_clustered and survey["node"] not in (None, host.node):
        raise Failure(f"Pacemaker calls {host.name} {survey['node']!r}, not {host.node!r}. Set sitegate_node for this host.")
    if member.is_clustered and survey["daemons"]["sitegated"]["enabled"]:
        raise Failure(
            f"{host.name} runs {member.name} as a site with one host, but the inventory has several. Convert the site first: "
            'see "Clusters of several nodes" in docs/pacemaker-by-hand.md.'
        )
    if not member.is_clustered and (survey["has_site_resource"] or survey["daemons"]["sitegate-deputy"]["enabled"]):
        raise Failure(f"{member.name} runs on several nodes, but the inventory has only {host.name}. List all of its nodes.")


def check_bootstrap(inventory: Inventory) -> None:
    """Without a running member, only the last run's member list tells what the stores expect."""
    hosts = [host for member in inventory.members.values() for host in member.hosts]
    if absent := [host.name for host in hosts if not host.survey]:
        raise Failure(f"No host of the play runs the formation, and creating one needs all hosts. Missing from the play: {few(absent)}")
    earlier = [member["name"] for member in toml.parse(text_of(inventory.directory / "formation.toml")).get("member", [])]
    if earlier and set(earlier) != set(inventory.members) and any(host.survey["has_store"] for host in hosts):
        raise Failure(f"The formation does not run, so its members cannot change. Run the role with these members first: {few(earlier)}")


def host_steps(inventory: Inventory, running: Running | None, member: Member, host: Host) -> Json:
    survey = host.survey
    units = ["sitegate-fenced", "sitegate-deputy" if member.is_clustered else "sitegated"]
    units = ["sitegate-arbitrator"] if member.role == "arbitrator" else units
    packages = host.settings["packages"]
    with_store = [node for node in member.present if node.survey["has_store"]]
    in_cluster = [node for node in member.present if node.survey["node"]] or member.present
    return {
        "member": member.name,
        "clustered": member.is_clustered,
        "voter": not running or running.members.get(member.name, {}).get("membership") == "voter",
        "manager": survey["packaging"]["manager"],
        "packages": missing_packages(Path(packages), host, member.role) if packages else [],
        "units": units,
        "down": not all(survey["daemons"][unit]["active"] for unit in units),
        "outdated": any(daemon["outdated"] for daemon in survey["daemons"].values()),
        "has_store": survey["has_store"],
        # The other nodes get the site's identity from this one.
        "founds_site": not with_store and len(member.present) == len(member.hosts) and host is member.hosts[0],
        "starts_site": needs_first_start(member) and host is (with_store or member.hosts)[0],
        "edits_cib": host is in_cluster[0],
        "gates": gates(inventory, member, host) if member.role == "site" and host is in_cluster[0] else {},
    }


def needs_first_start(member: Member) -> bool:
    """Whether a node needs the site's identity from a sitegated that neither a deputy nor Pacemaker would start."""
    surveys = [node.survey for node in member.present]
    is_managed = any(survey["has_site_resource"] or survey["daemons"]["sitegate-deputy"]["active"] for survey in surveys)
    return not is_managed and not all(survey["has_store"] for survey in surveys)


def gates(inventory: Inventory, member: Member, host: Host) -> Json:
    """A site that may never hold a ticket need not have its resource. If the site has the resource, it must be gated there too."""
    own = inventory.tickets_of(member)
    return {
        name: {"resource": ticket["pacemaker"], "promoted": ticket.get("promoted", False), "optional": name not in own}
        for name, ticket in inventory.tickets.items()
        if "pacemaker" in ticket and (name in own or host.survey["node"])
    }


def member_steps(inventory: Inventory, running: Running | None) -> Json:
    if not running:
        return {"joining": [], "new": [], "leaving": [], "readmit": [], "dropped_tickets": []}
    leaving = [member for name, member in running.members.items() if name not in inventory.members]
    dropped = [name for name in running.tickets if name not in inventory.tickets]
    if (leaving or dropped) and not inventory.options["allow_removal"]:
        names = [f"the member {member['name']}" for member in leaving] + [f"the ticket {name}" for name in dropped]
        raise Failure(f"The inventory lacks {few(names)}. A removal cannot be undone; to confirm it, add `-e sitegate_allow_removal=true`.")
    joining, new, readmit = [], [], []
    for name, member in inventory.members.items():
        known = running.members.get(name)
        entry = {"name": name, "role": member.role, "addresses": member.addresses}
        if known and known["role"] != member.role:
            raise Failure(f"{name} has the role {known['role']}, and cannot change it. Add the host under another sitegate_member.")
        if not member.present:
            continue
        if not known:
            new.append(entry)
        elif known["membership"] != "voter":
            joining.append(entry)
        elif is_reinstalled(member):
            readmit.append(name)
    if unconfirmed := [name for name in readmit if name not in inventory.options["readmit"]]:
        raise Failure(
            f"{few(unconfirmed)} has lost its store, and with it its votes. "
            f"If the host was reinstalled, confirm that with `-e sitegate_readmit={','.join(unconfirmed)}`."
        )
    # A dead member goes first, because adding would raise the quorum. A live one stays until the new ones vote.
    now = [member for member in leaving if not (member["reachable"] and (new or joining))]
    steps = [{"name": member["name"], "vacate": member["role"] == "site" and member["reachable"]} for member in now]
    return {"joining": joining, "new": new, "leaving": steps, "readmit": readmit, "dropped_tickets": dropped}


def is_reinstalled(member: Member) -> bool:
    is_quarantined = any((host.survey["view"] or {}).get("standing") == "quarantined" for host in member.present)
    return is_quarantined or (len(member.present) == len(member.hosts) and not any(host.survey["has_store"] for host in member.hosts))


def grants(inventory: Inventory, running: Running | None) -> list[Json]:
    """For each site, the tickets that start there. `known` are those that the formation has already."""
    by_site: dict[str, list[str]] = {}
    for name, ticket in inventory.tickets.items():
        if "site" in ticket and (not running or (name not in running.held and ticket["site"] in running.members)):
            by_site.setdefault(ticket["site"], []).append(name)
    known = running.tickets if running else {}
    return [{"site": site, "tickets": names, "known": [name for name in names if name in known]} for site, names in by_site.items()]


def new_tickets(inventory: Inventory, running: Running | None) -> list[str]:
    """The tickets that nobody can have revoked, because the formation is known to lack them."""
    if running:
        return [name for name in inventory.tickets if running.text and name not in running.tickets]
    has_run = any(host.survey["has_store"] for member in inventory.members.values() for host in member.present)
    return [] if has_run else list(inventory.tickets)
