"""A ticket that is added, used and removed again with the commands for that."""

import shlex
import time

from lab import GUEST
from lab.judge import checker
from lab.judge.history import read_writes
from lab.rig.machine import PYTHON
from lab.suites.administrator.commands import SHOWS_WITHIN_S, TIMEOUT
from lab.suites.administrator.desk import Desk, Violation
from lab.suites.administrator.judges import NEVER_TWO, TRUE_COMMANDS, kept

NAME = "extra"


def succeeds(desk: Desk, host: str, *words: object) -> None:
    if (code := desk.type(host, *words, *TIMEOUT).returncode) != 0:
        raise Violation(TRUE_COMMANDS, f"`{words[0]} {words[1]}` exits with {code} in a healthy formation")


def add_and_remove(desk: Desk) -> None:
    before, sites = desk.settled(), desk.site_names()
    desk.dice.shuffle(sites)
    for site in sites:
        # For the lock of `--command`.
        desk.machines[site].run("mount", "-t", "tmpfs", "run", "/run")
    for site in [*sites, desk.dice.choice(sites)]:
        writer = ["nsenter", f"--time={desk.formation.clock}", "--", *PYTHON, GUEST / "writer.py", desk.writes, NAME, site]
        add = ["ticket", "add", NAME, "--command", shlex.join(map(str, writer)) + ' "$SITEGATE_TOKEN"']
        desk.ask(site, *add, interrupt_s=desk.dice.uniform(0.01, 0.3))
        succeeds(desk, site, *add)
    for verb, flag, site in (("grant", "--site", sites[0]), ("move", "--to", sites[-1])):
        succeeds(desk, desk.dice.choice(desk.hosts), verb, NAME, flag, desk.formation.member_of(site), "--wait-started")
        if not desk.comes_true(lambda site=site: desk.picture().get(NAME, ("",))[0] == site, SHOWS_WITHIN_S):
            raise Violation(TRUE_COMMANDS, f"{NAME} does not run at {site}")
    succeeds(desk, desk.dice.choice(desk.hosts), "revoke", NAME)
    at = time.monotonic()
    for site in sites:
        succeeds(desk, site, "ticket", "remove", NAME)
    kept(desk, before, desk.settled(), (), "adding and removing a ticket")
    tenures = checker.tenures_of(read_writes(desk.writes))[NAME]
    if checker.overlaps_of(tenures) or any(tenure.last > at for tenure in tenures):
        raise Violation(NEVER_TWO, f"{NAME} ran at two sites, or after its revoke")
