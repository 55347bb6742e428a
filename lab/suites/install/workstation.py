"""Commands with `--ssh`, as an ordinary user with sudo, each interrupted once and repeated."""

from lab import ROOT
from lab.rig.bare_hosts import INSTALL, OPERATIONS, SITES, InstallLab
from lab.rig.hosts import PATIENCE_S, expect
from lab.rig.machine import until
from lab.rig.page import Page
from lab.rig.text import replaced

RUNBOOKS = Page(ROOT / "docs/runbooks.md")
# It ends the command that has run it, right after the first login that changes a host.
INTERRUPTING_SSH = """#!/bin/sh
/usr/bin/ssh "$@"; code=$?
case "$*" in -G* | *--dry-run* | *--version* | *"id -u"* | *on-host*) exit $code ;; esac
kill -KILL $PPID
"""
WEB = "[Service]\nExecStart=/bin/sleep infinity\n"
LOGIN = """useradd --create-home --password '*' ann && cp -r /root/.ssh /home/ann && chown -R ann /home/ann/.ssh
echo 'ann ALL=(ALL) NOPASSWD: /usr/sbin/sitegate' >/etc/sudoers.d/ann"""


def interrupt_and_repeat(lab: InstallLab, page: Page, has: str) -> None:
    command = replaced(page.commands(has)[0][1], "nginx", "web", has.count("ticket add"))
    lab.do("$", f"{command} --dry-run")
    lab.do("$", f"PATH=$PWD/interrupting:$PATH {command} || exit", 137)
    lab.do("$", command)
    lab.do("$", command)


def expect_all_ok(lab: InstallLab, names: list[str], says: str) -> None:
    for host in (lab.hosts[name] for name in names):
        until(f"{host.name} says {says}", lambda host=host: f"OK: {says}" in host.out("sitegate", "health", check=False), PATIENCE_S)


def day_two(lab: InstallLab) -> None:
    """A second ticket and a third site; then certificates, a replacement, and the ticket's removal."""
    names = [*SITES, "tiebreak", "rome"]
    lab.follow(INSTALL, "dpkg --install")
    lab.do("$", "scp packages/sitegate_*.deb root@rome:sitegate.deb && ssh root@rome dpkg --install sitegate.deb")
    lab.hosts["lyon"].run("sh", "-ec", LOGIN)
    lab.do("$", "printf 'Host lyon.example.net\\nUser ann\\n' >>~/.ssh/config && mkdir interrupting")
    (lab.shared / "desk/interrupting/ssh").write_text(INTERRUPTING_SSH)
    (lab.shared / "desk/interrupting/ssh").chmod(0o755)

    create = INSTALL.commands("sitegate create acme")[0][1]
    lab.do("$", replaced(create, "tiebreak.example", "typo.example"), 1, "no host was changed")
    interrupt_and_repeat(lab, INSTALL, "sitegate create acme")
    lab.follow(INSTALL, "grant db")
    token = lab.expect_at("paris")

    for site in ("paris", "rome", "lyon"):
        lab.do("$", "sitegate ticket add web --unit web --ssh", 1, "lyon: this host is not ready")
        lab.write(site, "/etc/systemd/system/web.service", WEB)
    expect("web" not in lab.hosts["paris"].out("cat", "/etc/sitegate/fenced.toml"), "a refused command changes no host")
    interrupt_and_repeat(lab, OPERATIONS, "ticket add web")
    lab.do("$", "cd / && sitegate grant web --site lyon --wait-started")
    interrupt_and_repeat(lab, OPERATIONS, "member add rome")
    expect_all_ok(lab, names, "2 of 2 tickets running, 4 of 4")
    lab.do("$", "sitegate move web --to rome --wait-started && sitegate config show | cmp - formation.toml")

    (_, issue), (_, revoke) = OPERATIONS.commands("pki revoke")
    lab.do("$", f"{issue} && sitegate pki renew pki/operator-alice --days 1")
    lab.do("$", "sitegate status --cert pki/operator-alice/alice.pem")
    lab.do("$", revoke)
    for name in names:
        lab.do("$", f"sitegate status --member {name} --cert pki/operator-alice/alice.pem", 6)
    lab.do("$", "sitegate pki renew pki/paris pki/tiebreak --ssh", says="tiebreak: reloaded")
    lab.follow(OPERATIONS, "ticket remove web")
    expect("web" not in lab.hosts["rome"].out("cat", "/etc/sitegate/fenced.toml"), "the plan of web is gone")

    lab.do("root@rome#", "dpkg --purge sitegate && rm -r /etc/sitegate && dpkg --install sitegate.deb")
    lab.do("$", "sitegate member replace rome --address rome --ssh")
    expect_all_ok(lab, names, "1 of 1 ticket running, 4 of 4")
    lab.do("$", "sitegate member remove rome --ssh", says="stopped and disabled sitegated")
    expect_all_ok(lab, names[:-1], "1 of 1 ticket running, 3 of 3")
    expect(lab.expect_at("paris") == token, "db has kept its token")


def lost_workstation(lab: InstallLab) -> None:
    lab.follow(INSTALL, "dpkg --install")
    lab.follow(INSTALL, "sitegate create acme")
    lab.follow(INSTALL, "grant db")
    token = lab.expect_at("paris")
    lab.do("$", "mv pki stolen && rm -r hosts *.toml .in-force.toml *.bundle ~/.config/sitegate")
    lab.follow(RUNBOOKS, "pki init --formation")
    lab.do("$", "sitegate status --member paris --cert stolen/operator-admin/admin.pem", 6)
    lab.do("$", "sitegate ticket add jobs --command 'sleep infinity' --ssh && sitegate grant jobs --site lyon")
    expect_all_ok(lab, [*SITES, "tiebreak"], "2 of 2 tickets running")
    expect(lab.expect_at("paris") == token, "db has kept its token")
