"""The formation that runs, according to the surveys of the hosts."""

from __future__ import annotations

from dataclasses import dataclass

from ..module_utils.cli import Failure, Json
from . import toml
from .inventory import Inventory

# Members with any other standing are bootstrapping or locked out, and their view does not count.
INFORMED = ("voting", "recovering", "settling")


@dataclass
class Running:
    # The host whose view this is, and which runs the commands.
    contact: str
    members: dict[str, Json]
    # The holders of each held ticket.
    held: dict[str, list[str]]
    # The formation.toml in force. The text is empty if the release is too old to tell.
    version: int
    text: str
    document: Json

    @classmethod
    def find(cls, inventory: Inventory) -> Running | None:
        """None until the formation has bootstrapped."""
        informed = []
        for member in inventory.members.values():
            for host in member.present:
                view = host.survey["view"]
                if view and (view["formation"], view["member"]) != (inventory.name, member.name):
                    raise Failure(
                        f"{host.name} runs the member {view['member']} of {view['formation']}, not {member.name} of {inventory.name}"
                    )
                if view and view["standing"] == "retired":
                    raise Failure(
                        f"{host.name} was removed from the formation. To add it again, first uninstall sitegate there, with its state."
                    )
                if view and view["standing"] in INFORMED and is_voter(view):
                    informed.append((host.name, view))
        if not informed:
            return None
        contact, view = max(informed, key=lambda each: (each[1]["standing"] == "voting", each[1]["config_version"] or 0))
        config = view.get("config", {"version": 0, "text": ""})
        members = {member["name"]: {"membership": "voter", **member} for member in view["members"]}
        return cls(contact, members, view["held"], config["version"], config["text"], toml.parse(config["text"]))

    @property
    def tickets(self) -> Json:
        return self.document.get("ticket", {})


def is_voter(view: Json) -> bool:
    return any(member["name"] == view["member"] and member.get("membership", "voter") == "voter" for member in view["members"])
