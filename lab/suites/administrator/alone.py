"""A holder runs alone while the members or the configuration change, and must never stop."""

from lab.suites.administrator import commands, edits, members
from lab.suites.administrator.desk import Desk, Violation
from lab.suites.administrator.judges import NOTICED_WITHIN_S, TRUE_COMMANDS, TRUE_HEALTH, kept, watch

# Longer than any lease that the administrator sets, so that a holder which needs a quorum would stop.
CUT_LEASES = 2


def candidates(desk: Desk) -> list[tuple[str, str]]:
    """Each running ticket that may run alone, with its holder. Sites with nodes ignore the key."""
    picture = desk.settled()
    free = [name for name, ticket in desk.drawn.items() if not ticket.needs and name in picture]
    may = [name for name in free if desk.terms(name).get("without-quorum") == "run-if-alone"]
    return [(name, picture[name][0]) for name in may if picture[name][0] not in desk.formation.seats]


def leave_alone(desk: Desk, name: str, holder: str) -> None:
    others = [site for site in desk.site_names() if site != holder]
    is_paused = desk.dice.random() < 0.5
    for command in [commands.pause(desk, "pause", name)] if is_paused else [commands.accept(desk, site, False) for site in others]:
        commands.expect_true(desk, command, holder, commands.carry_out(desk, command, holder))
    if not desk.comes_true(lambda: (desk.ticket(holder, name).get("forecast") or {}).get("running_alone"), NOTICED_WITHIN_S):
        raise Violation(TRUE_HEALTH, f"no site could take {name} over, but {holder} does not run it alone")


def change_members(desk: Desk) -> None:
    if not desk.has_changed:
        desk.has_changed = True
        desk.dice.choice((members.add, members.remove, members.replace, members.readdress))(desk)


def change_timers(desk: Desk, but: str = "") -> None:
    key, value = desk.dice.choice((("expire", '"4s"'), ("expire", '"3s"'), ("takeover-limit", "5")))
    edits.apply(desk, edits.with_key("ticket-defaults", key, value), f"{key} = {value}", but)


def cut_off(desk: Desk, name: str, holder: str) -> None:
    """Meanwhile, the others are asked to do what would let a second site run the ticket."""
    dice, node = desk.dice, desk.machines[holder].node
    desk.tell(f"# {holder} is cut off")
    desk.log("begin", kind="partition", id="alone", members=[holder])
    desk.network.drop("alone", desk.network.cut_in(node) + desk.network.cut_out(node))
    # The others cannot know whether the tickets of that site still run.
    granted, desk.granted = desk.granted, {}
    watch(desk, CUT_LEASES * desk.options.times.expire_s)
    host = dice.choice([host for host in desk.hosts if host != holder])
    if dice.random() < 0.5:
        change_timers(desk, but=holder)
    if dice.random() < 0.5:
        edits.apply(desk, edits.with_key(f"ticket.{name}", "without-quorum", ""), f"{name} needs a quorum", but=holder)
    if dice.random() < 0.5 and desk.type(host, "member", "remove", holder, "--dry-run", *commands.TIMEOUT).returncode == 0:
        raise Violation(TRUE_COMMANDS, f"{holder} could be removed, although it may still run {name}")
    for site in desk.site_names():
        desk.type(host, "online", desk.formation.member_of(site), "--no-wait")
    desk.type(host, "resume", name, "--no-wait")
    watch(desk, CUT_LEASES * desk.options.times.expire_s + desk.options.times.acquire_after_s)
    desk.network.heal("alone")
    desk.log("heal", kind="partition", id="alone")
    desk.granted = granted
    desk.tell("# the fault ends")


def run_alone(desk: Desk) -> None:
    if not (found := candidates(desk)):
        return
    name, holder = desk.dice.choice(found)
    before = {resource: at for resource, at in desk.picture().items() if resource in desk.drawn[name].resources}
    leave_alone(desk, name, holder)
    for change in desk.dice.sample((change_members, change_timers), desk.dice.randint(0, 2)):
        change(desk)
        leave_alone(desk, name, holder)
    cut_off(desk, name, holder)
    watch(desk, CUT_LEASES * desk.options.times.expire_s)
    kept(desk, before, desk.picture(), (), "a partition of the lone holder")
