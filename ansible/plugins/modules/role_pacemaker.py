#!/usr/bin/python
from __future__ import annotations

DOCUMENTATION = r"""
module: role_pacemaker
short_description: Internal to the role; adds what sitegate needs to a cluster's CIB
description:
  - Adds the constraints that are missing. It uses C(cibadmin), so it needs neither pcs nor crmsh.
  - It never changes or deletes anything, because a resource without its constraint starts at every site.
author: The sitegate contributors
options:
  gates:
    description: For each ticket, the C(resource) that it gates, whether only its C(promoted) role, and whether it is C(optional).
    type: dict
    required: true
  clustered:
    description: Also keep gated resources off nodes that do not track the deadlines.
    type: bool
    default: false
  timeout:
    description: Seconds to wait until the cluster has stopped the newly gated resources.
    type: int
    default: 300
"""

EXAMPLES = ""
RETURN = ""

import re
from xml.etree.ElementTree import Element, SubElement, fromstring, tostring

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.cli import Failure, Json, run_module
from ..module_utils.host import call

READY = "sitegate-ready"


class Cib:
    """The configuration section of a CIB."""

    def __init__(self, xml: str) -> None:
        self.root = fromstring(xml)
        self.parents = {child: parent for parent in self.root.iter() for child in parent}
        self.resources = {element.get("id"): element for element in self.root.iterfind("resources//*[@id]")}
        self.ids = {element.get("id") for element in self.root.iter()}
        self.gated: dict[str | None, set[str | None]] = {}
        for constraint in self.root.iterfind("constraints/rsc_ticket"):
            self.gated.setdefault(constraint.get("ticket"), set()).update(self.constrained(constraint))
        locations = self.root.iterfind("constraints/rsc_location")
        waiting = (location for location in locations if location.find(f".//expression[@attribute='{READY}']") is not None)
        self.waiting = {name for location in waiting for name in self.constrained(location)}

    def constrained(self, constraint: Element) -> set[str | None]:
        """The ids that a constraint names directly, in sets, or through tags."""
        names = {constraint.get("rsc"), *(reference.get("id") for reference in constraint.iter("resource_ref"))}
        tags = [tag for tag in self.root.iterfind("tags/tag") if tag.get("id") in names]
        return (names | {reference.get("id") for tag in tags for reference in tag}) - {None}

    def lineage(self, resource: str) -> set[str | None]:
        """The resource, and the groups, clones and bundles that contain it."""
        if resource not in self.resources:
            raise Failure(f"The cluster has no resource {resource!r}. Create the resource before you run the role.")
        element, names = self.resources[resource], set()
        while element.tag != "resources":
            names.add(element.get("id"))
            element = self.parents[element]
        return names

    def new_id(self, wanted: str) -> str:
        name = re.sub(r"[^\w.-]", "-", wanted)
        while name in self.ids:
            name += "-2"
        self.ids.add(name)
        return name


def missing_constraints(cib: Cib, gates: Json, clustered: bool) -> list[Element]:
    missing = []
    for ticket, gate in gates.items():
        if gate.get("optional") and gate["resource"] not in cib.resources:
            continue
        resource, lineage = gate["resource"], cib.lineage(gate["resource"])
        if not lineage & cib.gated.get(ticket, set()):
            policy = {"rsc-role": "Promoted", "loss-policy": "demote"} if gate["promoted"] else {"loss-policy": "stop"}
            missing.append(
                Element("rsc_ticket", {"id": cib.new_id(f"{resource}-needs-{ticket}"), "rsc": resource, "ticket": ticket, **policy})
            )
        if clustered and not lineage & cib.waiting:
            location = Element("rsc_location", id=cib.new_id(f"{resource}-ready"), rsc=resource)
            rule = SubElement(location, "rule", id=cib.new_id(f"{resource}-ready-rule"), score="-INFINITY")
            SubElement(rule, "expression", id=cib.new_id(f"{resource}-ready-unset"), attribute=READY, operation="not_defined")
            missing.append(location)
            cib.waiting.add(resource)
    return missing


def work(module: AnsibleModule) -> Json:
    options = module.params
    cib = Cib(call(module, "cibadmin", "--query", "--scope=configuration"))
    constraints = missing_constraints(cib, options["gates"], options["clustered"])
    added = "".join(f"{tostring(each, 'unicode')}\n" for each in constraints)
    if added and not module.check_mode:
        call(module, "cibadmin", "--create", "--scope=constraints", "--xml-pipe", data=f"<constraints>{added}</constraints>")
        # A resource that ran before it was gated must have stopped here before another site is granted its ticket.
        call(module, "crm_resource", "--wait", f"--timeout={options['timeout']}s")
    return {"changed": bool(added), "diff": {"after_header": "additions to the CIB", "before": "", "after": added}}


def main() -> None:
    options = {
        "gates": {"type": "dict", "required": True},
        "clustered": {"type": "bool", "default": False},
        "timeout": {"type": "int", "default": 300},
    }
    run_module(work, options)


if __name__ == "__main__":
    main()
