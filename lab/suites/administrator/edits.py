"""Edits of the files, at some hosts only, followed by a reload, a restart or `apply`."""

import re
import signal
import tomllib
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from lab.rig.text import expect_count, replaced, substituted
from lab.suites.administrator.commands import TIMEOUT
from lab.suites.administrator.desk import Desk, Violation
from lab.suites.administrator.formation import READY, STEP, resource_toml
from lab.suites.administrator.judges import NO_HARM, TRUE_COMMANDS, kept

Edit = Callable[[str], str]


def with_key(table: str, key: str, value: str) -> Edit:
    """Without a value, the key is removed."""

    def edit(text: str) -> str:
        expect_count(text.count(f"[{table}]\n"), 1, table, text)
        head, heading, rest = text.partition(f"[{table}]\n")
        body = re.split(r"(?m)^(?=\[)", rest, maxsplit=1)
        return head + heading + f"{key} = {value}\n" * bool(value) + re.sub(rf"(?m)^{key} = .*\n", "", body[0]) + "".join(body[1:])

    return edit


def put_in_force(desk: Desk, host: str, file: str, edit: Edit, what: str, may_forget: bool = False) -> bool:
    """An edit that is refused is undone. With `may_forget`, the administrator may check the edit and forget the reload."""
    path: Path = desk.machines[host].directory / file
    old = path.read_text()
    path.write_text(edit(old))
    desk.tell(f"root@{host}# $EDITOR {file}  # {what}")
    if may_forget and desk.dice.random() < 0.4:
        is_taken = desk.type(host, "check", path.parent).returncode == 0
    elif desk.dice.random() < 0.7:
        is_taken = desk.type(host, "reload").returncode == 0
    elif is_taken := desk.type(host, "check", path.parent).returncode == 0:
        for daemon in reversed(desk.formation.daemons(host)):
            desk.tell(f"root@{host}# systemctl restart {daemon}")
            desk.machines[host].signal(daemon, signal.SIGTERM)
            desk.watch_for(0.5)
        desk.comes_true(lambda: desk.formation.is_well(host), 10)
    if not is_taken:
        path.write_text(old)
        desk.type(host, "reload")
    return is_taken


def edit_formation(desk: Desk) -> None:
    dice, before = desk.dice, desk.settled()
    name, site = dice.choice(sorted(desk.drawn)), desk.formation.member_of(dice.choice(desk.site_names()))
    table, key, value = dice.choice(
        [
            ("ticket-defaults", "expire", dice.choice(('"3s"', '"4s"', '"500ms"'))),
            ("ticket-defaults", "acquire-after", dice.choice(('"3s"', '"1s"'))),
            (f"ticket.{name}", "order", f'["{site}"]'),
            (f"ticket.{name}", "takeover-limit", dice.choice(("2", "5"))),
            (f"ticket.{name}", "takeover", dice.choice(('"timed"', '"confirmed"'))),
            (f"ticket.{name}", "prerequisites", f'["{READY}"]'),
            (f"ticket.{name}", "never", f'["{site}"]'),
            (f"ticket.{name}", "expires", '"3s"'),
            *[(f"ticket.{name}", "with", f'"{other}"') for other in sorted(desk.drawn) if other != name],
            *[(f"ticket.{name}", "with", "")] * 3 * ("with" in desk.drawn[name].terms),
        ]
    )
    edit, what = with_key(table, key, value), f"[{table}] {key} = {value}"
    moves = desk.moves_with(name) if key in ("never", "prerequisites", "with") else set()
    if moves or dice.random() < 0.6:
        apply(desk, edit, what)
    else:
        for host in dice.sample(desk.hosts, dice.randint(1, len(desk.hosts))):
            put_in_force(desk, host, "formation.toml", edit, what)
    after = desk.settled(2.5)
    kept(desk, before, after, moves, f"the edit {what}")
    # The site that a ticket moves to may have fewer steps.
    if lost := sorted(before.keys() & desk.drawn.keys() - after.keys()):
        raise Violation(NO_HARM, f"after the edit {what}, {lost[0]} runs nowhere")


def apply(desk: Desk, edit: Edit, what: str, but: str = "") -> None:
    host = desk.dice.choice([host for host in desk.hosts if host != but])
    file = desk.machines[host].directory / "new.toml"
    if (shown := desk.ask(host, "config", "show")).returncode != 0:
        raise Violation(TRUE_COMMANDS, f"`config show` fails at {host}: {shown.stderr}")
    file.write_text(edit(shown.stdout))
    desk.tell(f"root@{host}# sitegate config show >new.toml && $EDITOR new.toml  # {what}")
    dry, done, again = (desk.type(host, "config", "apply", file, *more, *TIMEOUT) for more in (["--dry-run"], [], []))
    if not dry.returncode == done.returncode == again.returncode:
        codes = f"{dry.returncode}, {done.returncode} and {again.returncode}"
        raise Violation(TRUE_COMMANDS, f"`config apply` exits with {codes} as a dry run, in earnest and repeated")
    read_leaders(desk, host)


def read_leaders(desk: Desk, host: str) -> None:
    """The judges must know which tickets move together."""
    for name, terms in tomllib.loads(desk.ask(host, "config", "show").stdout).get("ticket", {}).items():
        if name in desk.drawn:
            desk.drawn[name].terms.pop("with", None)
            desk.drawn[name].terms |= {"with": terms["with"]} if "with" in terms else {}


def true_tolerance(desk: Desk, down: str) -> None:
    """What an `apply` says that the formation survives, while one member has long been down."""
    host = desk.dice.choice([host for host in desk.up() if host != down])
    file = desk.machines[host].directory / "new.toml"
    file.write_text(desk.ask(host, "config", "show").stdout + "# a comment\n")
    said = desk.type(host, "config", "apply", file, "--dry-run", *TIMEOUT).stdout
    spare = len(desk.hosts) - 1 - (len(desk.hosts) // 2 + 1)
    if (found := re.search(r"survives the loss of (\d+)", said)) and int(found[1]) > spare:
        raise Violation(TRUE_COMMANDS, f"`config apply` says that the formation {found[0]}, but {down} is down already")


def roll_back(desk: Desk) -> None:
    before = desk.settled()
    desk.type(host := desk.dice.choice(desk.hosts), "config", "rollback", *TIMEOUT)
    read_leaders(desk, host)
    if lost := sorted(before.keys() & desk.drawn.keys() - desk.settled(2.5).keys()):
        raise Violation(NO_HARM, f"after a rollback, {lost[0]} runs nowhere")


def reboot_within(limit: str) -> Edit:
    return lambda text: substituted(text, '"syscall"[^}]*', f'"syscall", within = "{limit}" ', text.count('"reboot"'))


PLAN_EDITS: dict[str, Edit] = {
    "a shorter reboot level": reboot_within("250ms"),
    "a plan that outlasts acquire-after": reboot_within("19s"),
    "monitor-every": lambda text: 'monitor-every = "700ms"\n' + substituted(text, "^monitor-every.*\n", "", text.count("monitor-every =")),
    "a typo": lambda text: substituted(text, r"(?s)\A(.*?)^fence =", r"\1fenc ="),
    "another runtime-dir": lambda text: replaced(text, '"fenced-run', '"fenced-run2'),
}


def draw_plan_edit(desk: Desk, host: str, name: str) -> tuple[str, Edit]:
    machine, ticket = desk.machines[host], desk.drawn[name]
    if name != "db" or desk.options.is_created or host in desk.formation.seats or desk.dice.random() >= 0.6:
        return desk.dice.choice(sorted(PLAN_EDITS.items()))
    # Whatever has been started under the old steps must still be fenced.
    resources = [name] if f"={STEP}" in (machine.directory / "fenced.toml").read_text() else [name, STEP]
    table = resource_toml(machine, name, replace(ticket, resources=resources))
    ticket.resources = [name]
    pattern = r"(?s)\n\[resource\.db\]\n.*?(?=\n\[resource|\Z)"
    return f"db has the steps {resources}", lambda text: substituted(text, pattern, table.replace("\\", r"\\"))


def edit_fenced(desk: Desk) -> None:
    dice, before = desk.dice, desk.settled()
    name = dice.choice(sorted(desk.drawn))
    for host in dice.sample(desk.site_names(), dice.randint(1, 2)):
        what, edit = draw_plan_edit(desk, host, name)
        put_in_force(desk, host, "fenced.toml", edit, what)
    kept(desk, before, desk.settled(), (), "an edit of fenced.toml")
