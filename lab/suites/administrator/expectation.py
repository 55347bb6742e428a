"""Which tickets must fail over. It is worked out from the configuration and the desired state, and never from sitegate's forecast."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

TAKEOVER_LIMIT = 3


@dataclass(frozen=True)
class Facts:
    """What operators have set. Sites have their members' names."""

    # Each ticket's keys in formation.toml, with the defaults.
    terms: Mapping[str, Mapping[str, Any]]
    # Where each ticket runs.
    holders: Mapping[str, str]
    # The sites that are not on standby.
    online: frozenset[str]
    paused: frozenset[str]
    # Each ticket with a site at which its attribute `ready` is `no`.
    unready: frozenset[tuple[str, str]]
    takeovers: Mapping[str, int]

    @classmethod
    def of(cls, formation: Mapping[str, Any], status: Mapping[str, Any], holders: Mapping[str, str]) -> "Facts":
        tickets = status["tickets"]
        return cls(
            terms={name: formation.get("ticket-defaults", {}) | own for name, own in formation.get("ticket", {}).items()},
            holders=holders,
            online=frozenset(member["name"] for member in status["members"] if member["standby"] == "online"),
            paused=frozenset(ticket["ticket"] for ticket in tickets if ticket["paused"]),
            unready=frozenset((ticket["ticket"], it["site"]) for ticket in tickets for it in ticket["attributes"] if it["value"] == "no"),
            takeovers={ticket["ticket"]: ticket["takeovers"] for ticket in tickets},
        )

    def successors(self, name: str) -> frozenset[str]:
        """The sites of which one must run the ticket if its holder is lost. Empty if that is not certain."""
        terms, holder = self.terms[name], self.holders.get(name)
        is_timed = not terms.get("manual") and terms.get("takeover", "timed") == "timed"
        if not holder or not is_timed or name in self.paused or self.takeovers[name] >= terms.get("takeover-limit", TAKEOVER_LIMIT):
            return frozenset()
        if not all(self.outlasts(earlier, holder) for earlier in as_list(terms.get("after"))):
            return frozenset()
        needs_ready = any(not rule.startswith("manual ") for rule in terms.get("prerequisites", []))
        barred = {holder, *as_list(terms.get("never")), *(site for ticket, site in self.unready if ticket == name and needs_ready)}
        own = self.online - barred
        if "with" not in terms:
            return own
        # The leader chooses its site without regard to its followers.
        leaders = self.successors(terms["with"])
        return leaders if leaders <= own else frozenset()

    def outlasts(self, name: str, lost: str) -> bool:
        """Whether the ticket runs after the loss of that site."""
        return bool(self.successors(name)) if self.holders.get(name) == lost else name in self.holders


def as_list(value: str | list[str] | None) -> list[str]:
    return [value] if isinstance(value, str) else value or []
