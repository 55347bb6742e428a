"""The story `cluster` of the suite `membership`: the formation changes around a Pacemaker site of two nodes."""

import json
import shutil
from pathlib import Path
from typing import Any

from lab.rig.machine import until
from lab.rig.network import address, run
from lab.rig.pacemaker_node import PacemakerNode
from lab.rig.text import replaced
from lab.suites.membership.lab import with_verify
from lab.suites.pacemaker.lab import COMMAND_S_MAX, TICKET, PacemakerLab, switch_role
from lab.suites.pacemaker.scenarios import kept, time_the_move


def inside(options: Any, ground: Path, say: Any) -> dict[str, Any]:
    lab = PacemakerLab(options, ground, options.directory, say)

    def work() -> str:
        replace_the_others(lab)
        change_active_node(lab)
        replace_paris(lab)
        return "rome"

    verdict: dict[str, Any] = lab.judged(work)
    journals = shutil.copytree(ground, options.directory / "journals", ignore=all_but_journals)
    return with_verify(verdict, lab.program("sitegate"), [str(path) for path in journals.glob("*/state/journal")], must_prove=True)


def all_but_journals(directory: str, names: list[str]) -> list[str]:
    return [] if Path(directory).name == "journal" else [name for name in names if not (Path(directory) / name).is_dir()]


def replace_the_others(lab: PacemakerLab) -> None:
    """All members but paris are replaced, and a text is committed. The files of both nodes of paris stay as they were."""
    token, other = lab.last().token, lab.other("paris")
    add(lab, "paris", "second", "arbitrator", 5)
    lab.wish("paris", "member", "remove", "tiebreak")
    add(lab, "paris", "rome", "site", 6)
    lab.wish("paris", "member", "remove", "lyon")
    text = lab.ground / "new.toml"
    text.write_text(replaced(lab.ask("paris", "config", "show").stdout, "takeover-limit = 1000000", "takeover-limit = 999999"))
    lab.wish("paris", "config", "apply", str(text))
    copy = lab.ground / other.name / "state/committed.json"
    until("the other node has the text", lambda: copy.exists() and "999999" in copy.read_text())
    kept(lab, token)


def change_active_node(lab: PacemakerLab) -> None:
    seat, other = lab.seat("paris"), lab.other("paris")
    # The store on the other node has never heard of the members that are left.
    seat.power_off()
    until("the other node votes", lambda: other.has("sitegated") and lab.is_well("paris"), 2 * COMMAND_S_MAX)
    lab.expect_at("paris")
    expect_changed(lab)

    # And back in order, with the store.
    lab.boot_node("paris", seat)
    until(
        "the first node is ready",
        lambda: seat.has("sitegate-deputy") and seat.answers("attrd_updater", "--query", "--name", "sitegate-ready", "--node", seat.name),
        2 * COMMAND_S_MAX,
    )
    lab.hold(lab.times.expire_s)
    lab.expect_at("paris")
    token = lab.last().token
    switch_role(other, on=False)
    time_the_move(lab, seat)
    kept(lab, token)
    expect_changed(lab)


def replace_paris(lab: PacemakerLab) -> None:
    lab.wish("paris", "move", TICKET, "--to", "rome")
    lab.expect_at("rome")
    token = lab.last().token
    add(lab, "rome", "third", "arbitrator", 7)
    lab.wish("rome", "member", "remove", "paris")
    until("paris knows that it is retired", lambda: '"retired"' in lab.ask("paris", "status", "--json").stdout, COMMAND_S_MAX)
    lab.hold(lab.times.expire_s)
    lab.expect_at("rome")
    if lab.last().token != token:
        raise RuntimeError("replacing paris has cost rome its token")


def add(lab: PacemakerLab, through: str, name: str, role: str, place: int) -> None:
    """A new site is a cluster of one node."""
    command = ("member", "add", name, "--role", role, "--address", address(place))
    run([lab.program("sitegate"), "pki", "issue", "--pki", str(lab.ground / "pki"), "--member", name])
    lab.wish(through, *command, "--no-wait")
    text = lab.ask(through, "config", "show").stdout
    if role == "site":
        node = PacemakerNode(f"{name}1", name, place, lab.network, lab.directory / "nodes")
        node.boot([node])
        node.up()
        lab.clusters[name] = [node]
        lab.configure_cluster(name)
        lab.start_site(name, text)
    else:
        lab.arbitrators[name] = place
        lab.start_arbitrator(name, text)
    lab.wish(through, *command)


def expect_changed(lab: PacemakerLab) -> None:
    status = json.loads(lab.ask("paris", "status", "--json").stdout)
    found = [member["name"] for member in status["members"]], status["config_version"] > 0
    if found != (["paris", "second", "rome"], True):
        raise RuntimeError(f"{lab.seat('paris').name} runs with {found}")
