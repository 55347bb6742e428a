"""The events that type docs/backups.md, and the long procedures of docs/routine.md. Each ends with a move that loses nothing."""

import math
import shlex
import subprocess
import time
from functools import partial

from lab import ROOT
from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.rig.network import Network, address
from lab.rig.page import Page
from lab.suites.application.events import FAILOVER_S, PLANNED, ROUTINE, UNPLANNED, Event, move, reboot
from lab.suites.application.wiki import UPLOADS, Wiki
from lab.suites.workloads.adoption import UNDONE, obstruction
from lab.suites.workloads.postgres.lab import VERSION, PostgresLab

BACKUPS = Page(ROOT / "docs/backups.md")
# The administrator stops the wiki, and sitegate does not watch it meanwhile.
# A group that is handed back is not watched, so the operator's own stop of it pages nobody.
BY_HAND = UNPLANNED._replace(longest_wait_s=math.inf, health_wrong_s=math.inf, kept_copies=2, missed_pages=math.inf)
# Sitegate does not see all of such an outage, and each step may page.
BY_HAND = BY_HAND._replace(downtime_off_s=math.inf, messages=math.inf)
EXTRACT = "tar -C / --skip-old-files --keep-directory-symlink -xf /srv/lab/old.tar; ldconfig"


def follow(wiki: Wiki, has: str, holder: Host, page: Page = BACKUPS) -> None:
    """Types a block, and expects the output that it shows."""
    lab, said = wiki.lab, ""
    for written in page.with_holder(holder.name).block("console", has).splitlines():
        line = written.replace(VERSION, lab.version) if isinstance(lab, PostgresLab) else written
        prompt, _, command = line.partition(" ")
        if prompt.endswith(("$", "#")):
            # A file may vanish while rsync runs.
            said = lab.do(prompt, command + " || [ $? = 24 ]" * ("rsync" in command), within_s=2 * wiki.patience_s)
        else:
            expect(line in said, f"the command prints `{line}`: {said}")


def finish(wiki: Wiki) -> None:
    wiki.expect_served(PATIENCE_S)
    wiki.restore_standby()
    move(wiki, *wiki.holder_and_standby())


def restore(is_told: bool, wiki: Wiki, holder: Host, standby: Host) -> None:
    lab = wiki.lab
    is_postgres = isinstance(lab, PostgresLab)
    wiki.shell(holder, f"rm -rf /srv/backup /srv/damaged-*; mkdir -m 777 /srv/backup; touch {UPLOADS}/precious")
    for has in ("pg_basebackup" if is_postgres else "--backup", "rsync"):
        follow(wiki, has, holder)
    holder.run("rm", f"{UPLOADS}/precious")
    wiki.expect_served(PATIENCE_S)
    if is_told:
        follow(wiki, "hand-back", holder)
    else:
        lab.do("$", "sitegate pause db web --unmanaged")
        wiki.shell(holder, "pkill -INT -ox postgres && pidwait -x postgres || true")
    for has in ("damaged-images", "stop postgresql" if is_postgres else "--copy-back"):
        follow(wiki, has, holder)
    if is_told:
        wiki.expect_served(PATIENCE_S)
    else:
        expect("adopt files" in lab.do("$", "sitegate resume db web", says="ticket adopt db"), "both restores are noticed")
        time.sleep(FAILOVER_S)
        lab.do("$", "sitegate status", says="as by a restore")
        expect(lab.tiebreak.ticket("db")["holder"] != standby.name, "the old data has not taken over")
    follow(wiki, "$ sitegate ticket adopt", holder)
    wiki.expect_served(PATIENCE_S)
    undone = wiki.newly_lost()
    expect(undone, "the restore has undone the last edits")
    finish(wiki)
    wiki.expect_served(PATIENCE_S)
    standby.run("rm", f"{UPLOADS}/precious")
    wiki.lost -= undone
    expect(wiki.newly_lost() == undone, "the other site serves the restored data, and all that was written since")


def begin_with_old_postgres(lab: PostgresLab) -> None:
    """Debian 13 lacks that version, so the sites get this machine's, as an upgrade of the distribution leaves it."""
    programs = f"/usr/lib/postgresql/{VERSION}"
    libraries = f"$(ldd {programs}/bin/postgres | grep -o '/lib/[^ ]*' | sed s,^,/usr,)"
    pack = f'tar --exclude="llvmjit*" -chf "$0" {programs} /usr/share/postgresql/{VERSION} {libraries}'
    subprocess.run(["sh", "-c", pack, lab.shared / "old.tar"], check=True, capture_output=True)
    lab.on_each(lab.sites, lambda host: host.run("sh", "-ec", EXTRACT))
    lab.version = VERSION


def upgrade_postgres(wiki: Wiki, holder: Host, standby: Host) -> None:
    """The first upgrade is given up. The second finds the empty cluster that a package leaves."""
    follow(wiki, "hand-back", holder)
    wiki.lab.do("$", f"echo no | script -qec 'sitegate ticket adopt db --data-from {standby.name}' /dev/null", 1, "not confirmed")
    holder.run("systemctl", "is-active", "apache2")
    wiki.shell(holder, f"systemctl stop apache2; pg_upgradecluster -m link {VERSION} main")
    follow(wiki, "--data-from", holder)
    wiki.expect_served(PATIENCE_S)
    wiki.newly_lost()
    wiki.shell(holder, "pg_dropcluster 17 main; pg_createcluster 17 main --locale=C.UTF-8 --start")
    wiki.restore_standby()
    for has in ("pg_upgradecluster", "pg_dropcluster"):
        follow(wiki, has, standby, ROUTINE)
    finish(wiki)
    expect(holder.out("runuser", "-u", "postgres", "--", "psql", "-Atc", "SHOW server_version").startswith("17"), "17 serves")


def outlast_faults(wiki: Wiki, holder: Host, standby: Host) -> None:
    """The standby is dead at the hand-back. The holder reboots, is cut off from the members, and fails its first adoption."""
    lab = wiki.lab
    with wiki.off(standby, is_orderly=False):
        follow(wiki, "hand-back", holder)
    reboot(wiki, holder)
    wiki.expect_served(PATIENCE_S)
    lab.do("$", "sitegate health", 1, "sitegate ticket adopt db")
    holder.run("runuser", "-u", "www-data", "--", "/usr/sbin/sitegate", "holds", "web")
    lab.network.drop(
        "members", [f"{rule.removesuffix('drop')} ip saddr != {address(lab.desk.place)} drop" for rule in Network.cut_in(holder.place)]
    )
    cut_at = time.monotonic()
    reboot(wiki, holder)
    while time.monotonic() < cut_at + 1.5 * FAILOVER_S:
        wiki.expect_served(PATIENCE_S)
        lab.do(f"root@{standby.name}#", f"sitegate grant db --site {standby.name}", 1, "handed back")
        expect(standby.run("pgrep", "apache2|^postgres", check=False).returncode, "the other site starts nothing")
    wiki.expect_served(PATIENCE_S)
    lab.network.heal("members")
    until("the holder votes", lambda: holder.status().get("standing") == "voting", PATIENCE_S)
    obstruct, repair = obstruction(lab, "start apache2.service")
    wiki.shell(holder, obstruct)
    lab.do("$", "sitegate ticket adopt db", 7, UNDONE)
    wiki.expect_served(PATIENCE_S)
    expect(lab.tiebreak.ticket("db").get("handed_back"), "the undo ends in the hand-back")
    wiki.shell(holder, repair)
    follow(wiki, "$ sitegate ticket adopt", holder)
    finish(wiki)


def lose_holder(wiki: Wiki, holder: Host, standby: Host) -> None:
    """The handed-back host dies, and returns after the other site has taken over."""
    lab = wiki.lab
    follow(wiki, "hand-back", holder)
    with wiki.off(holder, is_orderly=False):
        lab.do("$", f"sitegate ticket adopt db --data-from {standby.name}", 1, "attest-dead")
        lab.do("$", f"sitegate attest-dead {holder.name} --reason off --yes-i-have-seen-it-dead", says="AWAY FROM CLIENTS")
        follow(wiki, "--data-from", holder)
        wiki.expect_served(PATIENCE_S)
    closed = ["db.closed", "files.closed", "web.closed"]
    until("the host has stopped its services", lambda: holder.out("ls", "/etc/sitegate/handed-back").split() == closed, PATIENCE_S)
    expect(holder.run("pgrep", "apache2|^postgres|mariadbd", check=False).returncode, "nothing runs there")
    starts = holder.out(
        "systemctl", "show", "--value", "--property=InactiveExitTimestampMonotonic", "--all", "apache2", "postgresql@*", "mariadb"
    )
    expect(set(starts.split()) == {"0"}, f"the host has started none of its services at boot: {starts}")
    wiki.newly_lost()
    lab.do("$", "sitegate ticket adopt db")
    finish(wiki)


def change_address(wiki: Wiki, holder: Host, standby: Host) -> None:
    """The standby sends from a new address, and its old one remains only for the workstation and the clients."""
    lab, old, new = wiki.lab, address(standby.place), address(100 + standby.place)
    routes = "".join(f"; ip route replace {address(host.place)} dev eth0 src {new}" for host in (holder, lab.tiebreak))
    wiki.shell(standby, f"ip address replace {new}/24 dev eth0{routes}")
    lab.do("$", "sed -i " + shlex.quote(rf's/"\({standby.name}.example.net\|{old}\)\b/"{new}/') + " formation.toml")
    token = lab.tiebreak.ticket("db")["token"]
    follow(wiki, "config apply", holder, ROUTINE)
    lab.network.drop(old, [f"ip daddr {old} ip saddr != {address(lab.desk.place)} drop"])
    expect(lab.tiebreak.ticket("db")["token"] == token, "the repair restarts nothing")
    lab.do("$", "sitegate ticket adopt db", says="nothing was changed")
    # No connection from the old address is left.
    reboot(wiki, standby)
    finish(wiki)


PROCEDURES = {
    "restore": Event(partial(restore, True), BY_HAND),
    "untold-restore": Event(partial(restore, False), BY_HAND),
    "handed-back-faults": Event(outlast_faults, BY_HAND),
    "handed-back-lost": Event(lose_holder, BY_HAND),
    "change-address": Event(change_address, PLANNED._replace(health_wrong_s=10, messages=math.inf)),
    "major-upgrade": Event(upgrade_postgres, BY_HAND),
}
