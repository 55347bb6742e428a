"""A formation begins with some hosts at the last release, and is upgraded while it is in use."""

from collections.abc import Callable

from lab.suites.administrator import commands, faults, judges
from lab.suites.administrator.desk import Desk
from lab.suites.administrator.formation import NODE_DAEMONS


def upgrade(desk: Desk, host: str) -> None:
    before = desk.settled()
    desk.tell(f"# {host} is upgraded")
    desk.upgrade(host, desk.options.programs)
    for node in desk.formation.site(host)[1:]:
        (node.directory / "bin").unlink()
        (node.directory / "bin").symlink_to(desk.options.programs)
        for daemon in NODE_DAEMONS:
            desk.restart(node, daemon)
    judges.kept(desk, before, desk.settled(), (), f"the upgrade of {host}")


def upgrade_all(desk: Desk, restore: Callable[[Desk], None]) -> None:
    """Between two hosts come only moves and failovers: anything else would find the faults that the last release is known to have."""
    while outdated := desk.outdated():
        if desk.dice.random() < 0.5:
            faults.strike(desk, restore, desk.dice.choice(("partition", "power-cut")), has_command=False)
        before, host = desk.settled(), desk.dice.choice(desk.hosts)
        move = commands.give(desk, "move", desk.dice.choice(sorted(desk.drawn)), desk.dice.choice(desk.site_names()))
        commands.expect_true(desk, move, host, commands.carry_out(desk, move, host))
        judges.kept(desk, before, desk.settled(), move.stops, "a move between versions")
        upgrade(desk, desk.dice.choice(outdated))
        judges.never_two(desk)
