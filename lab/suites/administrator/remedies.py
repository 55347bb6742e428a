"""What docs/runbooks.md says to do about each problem, and the judge that it leads to OK."""

import re
import time
from collections.abc import Callable
from typing import Any

from lab.suites.administrator import commands
from lab.suites.administrator.desk import Desk, Violation
from lab.suites.administrator.judges import WAY_OUT, true_health

Problem = dict[str, Any]
Remedy = Callable[[Desk, str, Problem], None]
WAY_OUT_S_MAX = 75
# The administrator gives a problem so long to end by itself, and a remedy so long to work.
PATIENCE_S = 3


def do(desk: Desk, host: str, *words: object) -> bool:
    return desk.type(host, *words, *commands.TIMEOUT).returncode == 0


def tickets_of(desk: Desk, problem: Problem) -> list[str]:
    return [problem["ticket"]] if problem.get("ticket") else sorted(desk.drawn)


def resume(desk: Desk, host: str, problem: Problem) -> None:
    for name in tickets_of(desk, problem):
        if not desk.drawn[name].is_manual:
            do(desk, host, "resume", name)


def let_sites_take(desk: Desk, host: str, problem: Problem) -> None:
    """Whatever `explain` shows to be in the way: a standby, an attribute, a pause."""
    status = desk.status(host)
    for member in status.get("members", []):
        if member["standby"] not in (None, "online"):
            do(desk, host, "online", member["name"])
    for ticket in status.get("tickets", []):
        for said in (said for said in ticket["attributes"] if said["value"] == "no"):
            do(desk, host, "attr", "set", ticket["ticket"], "ready", "yes", "--site", said["site"])
    resume(desk, host, {})


def grant_somewhere(desk: Desk, host: str, name: str, verb: str = "grant", among: list[str] | None = None) -> bool:
    sites = desk.site_names() if among is None else among
    return any(commands.carry_out(desk, commands.give(desk, verb, name, site), host).returncode == 0 for site in sites)


def start_again(desk: Desk, host: str, problem: Problem) -> None:
    if problem["id"] == "ticket-not-running" and "`never`" in problem["text"]:
        file = desk.machines[host].directory / "new.toml"
        file.write_text(re.sub(r"(?m)^never = .*\n", "", desk.ask(host, "config", "show").stdout))
        do(desk, host, "config", "apply", file)
    let_sites_take(desk, host, problem)
    for name in tickets_of(desk, problem):
        # No site takes a manual ticket by itself.
        if desk.drawn[name].is_manual and name in desk.granted and name not in desk.picture():
            grant_somewhere(desk, host, name)
        for needed in desk.drawn[name].needs:
            if needed not in desk.picture():
                grant_somewhere(desk, host, needed)


def move_away(desk: Desk, host: str, problem: Problem) -> None:
    """Where no other site takes it, it is stopped and started again."""
    let_sites_take(desk, host, problem)
    for name in tickets_of(desk, problem):
        if not grant_somewhere(desk, host, name, "move", [site for site in desk.site_names() if site != problem.get("member")]):
            commands.carry_out(desk, commands.revoke(desk, name), host)
            grant_somewhere(desk, host, name)


def agree(desk: Desk, host: str, _: Problem) -> None:
    file = desk.machines[host].directory / "new.toml"
    file.write_text(desk.ask(host, "config", "show").stdout)
    do(desk, host, "config", "apply", file)


def refresh_files(desk: Desk, *_: object) -> None:
    for host in desk.hosts:
        if (shown := desk.ask(host, "config", "show")).returncode == 0:
            (desk.machines[host].directory / "formation.toml").write_text(shown.stdout)
            desk.tell(f"root@{host}# sitegate config show >formation.toml")
            desk.type(host, "reload")


def readmit(desk: Desk, host: str, _: Problem) -> None:
    for member in (member["name"] for member in desk.status(host).get("members", []) if member["quarantined"]):
        if "attest-dead" in desk.type(host, "member", "readmit", member, *commands.TIMEOUT).stderr:
            do(desk, host, "attest-dead", member, "--reason", "reinstalled", "--yes-i-have-seen-it-dead")


def test_plans(desk: Desk, *_: object) -> None:
    for site in desk.site_names():
        desk.type(site, "fence", "test")
        # After a reset, only a test of the ticket itself counts.
        for name in desk.drawn if site in desk.resets else ():
            desk.type(site, "fence", "test", name)


def attest(desk: Desk, host: str, problem: Problem) -> None:
    """All hosts are up again by now, so only one that was reinstalled is dead."""
    for member in (member["name"] for member in desk.status(host).get("members", []) if member["quarantined"]):
        do(desk, host, "attest-dead", member, "--reason", "reinstalled", "--yes-i-have-seen-it-dead")


def attest_nodes(desk: Desk, *_: object) -> None:
    """All nodes are in contact by now."""
    for seat in (seat for seat in desk.formation.seats if seat in desk.hosts):
        desk.type(seat, "fence", "attest-nodes", "--all")


# Any other problem has a cause that the suite never draws, or ends with its fault.
REMEDIES: dict[str, Remedy] = {
    "ticket-not-running": start_again,
    "service-down": move_away,
    "takeover-unconfirmed": attest,
    "roll-incomplete": attest_nodes,
    "fencing-fails": attest_nodes,
    "auto-paused": resume,
    "near-auto-pause": resume,
    "no-failover-target": start_again,
    "member-not-voting": readmit,
    "cannot-acquire": test_plans,
    "fence-test-failed": test_plans,
    "start-failed": test_plans,
    "config-differs": agree,
    "config-file-outdated": refresh_files,
}
# Its runbook has nothing to repair, and it ends after some minutes.
FADING = {"member-restarted"}


def is_open(desk: Desk, problem: Problem) -> bool:
    """A formation that `never` or a recovery has left with one site for a ticket is as well as it can be."""
    is_final = "never" in problem["text"] or "no other site" in problem["text"] or len(desk.hosts) < 3
    is_expected = problem["id"] in FADING or (problem["id"] == "version-differs" and desk.outdated())
    return not is_expected and not (is_final and problem["id"] in ("no-failover-target", "quorum-at-risk"))


def restore(desk: Desk) -> None:
    """Until no member has a problem, and every granted ticket runs."""
    limit, due = time.monotonic() + WAY_OUT_S_MAX, time.monotonic() + PATIENCE_S
    while True:
        true_health(desk)
        statuses = {host: desk.status(host) for host in desk.hosts}
        found = {
            (problem["id"], problem.get("ticket"), problem.get("member")): (host, problem)
            for host, status in statuses.items()
            for problem in status.get("problems") or []
            if is_open(desk, problem)
        }
        running = desk.picture()
        lacking = [f"{name} does not run" for name in desk.granted if not all(it in running for it in desk.drawn[name].resources)]
        left = [*(f"{host} does not vote" for host, status in statuses.items() if status.get("standing") != "voting"), *lacking]
        left += [f"{problem['id']} at {host}: {problem['text']}" for host, problem in found.values()]
        if not left:
            return
        if time.monotonic() > limit:
            raise Violation(WAY_OUT, "; ".join(left))
        if time.monotonic() > due:
            voters = [host for host, status in statuses.items() if status.get("standing") == "voting"] or desk.hosts
            for remedy, problem in {REMEDIES[it["id"]]: it for _, it in found.values() if it["id"] in REMEDIES}.items():
                desk.tell(f"# {problem['id']}: {problem['text']}")
                remedy(desk, desk.dice.choice(voters), problem)
            due = time.monotonic() + PATIENCE_S
        desk.watch_for(0.5)
