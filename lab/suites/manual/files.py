"""The configuration files that docs/install.md and docs/pacemaker-by-hand.md make an operator write."""

import json
from collections.abc import Mapping, Sequence

from lab import ROOT
from lab.rig.bare_hosts import INSTALL
from lab.rig.page import Page
from lab.rig.text import replaced, substituted

PACEMAKER = Page(ROOT / "docs/pacemaker-by-hand.md")


def files_of(member: str, sites: Mapping[str, Sequence[str]]) -> dict[str, str]:
    """`sites` has the nodes of each site."""
    formation = substituted(INSTALL.block("toml", "[[member]]"), r"(?s)^\[ticket\.db\].*", PACEMAKER.block("toml", "acquire-after"))
    for site, nodes in sites.items():
        formation = replaced(formation, f'["{site}.example.net"]', json.dumps(nodes))
    files = {"formation.toml": formation, "member.toml": replaced(INSTALL.block("toml", "[tls]"), "paris", member, 3)}
    if member in sites:
        files["member.toml"] += PACEMAKER.block("toml", "before-acquire")
        files["fenced.toml"] = PACEMAKER.block("toml", "[resource.db]")
        if len(sites[member]) > 1:
            files["fenced.toml"] += substituted(PACEMAKER.block("toml", "[pacemaker]"), r'\[".*', json.dumps(sites[member]))
    return files
