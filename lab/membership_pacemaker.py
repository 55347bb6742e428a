"""The story `cluster` of the suite `membership`: the formation changes around a Pacemaker site of two nodes."""

import json
import subprocess
from pathlib import Path
from typing import Any

import checker
from history import read_events, read_writes
from machine import until
from network import address, run
from pacemaker_lab import COMMAND_S_MAX, TICKET, PacemakerLab
from pacemaker_scenarios import kept, time_the_move


def inside(options: Any, ground: Path, say: Any) -> dict[str, Any]:
    lab, why = PacemakerLab(options, ground, options.directory, say), []
    try:
        lab.bring_up()
        story(lab)
        lab.log("revoking")
        lab.wish("paris", "revoke", TICKET)
        lab.expect_nothing_runs()
    except (RuntimeError, TimeoutError, subprocess.SubprocessError) as error:
        why = [repr(error)]
    verdict = checker.judge(read_writes(lab.writes), read_events(options.directory / "history.jsonl"), [f"ticket-{TICKET}"], lab.bound_s)
    return {**verdict, "ok": verdict["ok"] and not why, "why": why + verdict["why"]}


def story(lab: PacemakerLab) -> None:
    """All members but paris are replaced, and a text is committed. Both nodes of paris, whose files stay as they were, go on with that."""
    token, seat, other = lab.last().token, lab.seat("paris"), lab.other("paris")
    for place, (new, old) in enumerate([("second", "tiebreak"), ("third", "lyon")], 5):
        add_arbitrator(lab, new, place)
        lab.wish("paris", "member", "remove", old)
    text = lab.ground / "new.toml"
    text.write_text(lab.ask("paris", "config", "show").stdout.replace("takeover-limit = 1000000", "takeover-limit = 999999"))
    lab.wish("paris", "config", "apply", str(text))
    copy = lab.ground / other.name / "state/committed.json"
    until("the other node has the text", lambda: copy.exists() and "999999" in copy.read_text())
    kept(lab, token)

    # The store on the other node has never heard of the members that are left.
    seat.power_off()
    until("the other node votes", lambda: other.has("sitegated") and lab.is_well("paris"), 2 * COMMAND_S_MAX)
    lab.expect_at("paris")
    expect_changed(lab)

    # And back in order, with the store.
    lab.boot_node("paris", seat)
    until("the first node is ready", lambda: seat.has("sitegate-deputy") and seat.answers(
        "attrd_updater", "--query", "--name", "sitegate-ready", "--node", seat.name), 2 * COMMAND_S_MAX)
    lab.hold(lab.times.expire_s)
    lab.expect_at("paris")
    token = lab.last().token
    other.must("crm_resource", "--ban", "--promoted", "--resource", "c_seat", "--node", other.name)
    time_the_move(lab, seat)
    kept(lab, token)
    expect_changed(lab)


def add_arbitrator(lab: PacemakerLab, name: str, place: int) -> None:
    command = ("member", "add", name, "--role", "arbitrator", "--address", address(place))
    run([lab.program("sitegate"), "pki", "issue", "--pki", str(lab.ground / "pki"), "--member", name])
    lab.wish("paris", *command, "--no-wait")
    text = lab.ask("paris", "config", "show").stdout
    lab.arbitrators[name] = place
    lab.start_arbitrator(name, text)
    lab.wish("paris", *command)


def expect_changed(lab: PacemakerLab) -> None:
    status = json.loads(lab.ask("paris", "status", "--json").stdout)
    found = [member["name"] for member in status["members"]], status["config_version"] > 0
    if found != (["paris", "second", "third"], True):
        raise RuntimeError(f"{lab.seat('paris').name} runs with {found}")
