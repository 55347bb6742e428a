"""What happens to an application in an ordinary year, and how much of it the clients may notice."""

import contextlib
import itertools
import math
import shutil
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from lab import ROOT
from lab.rig import cost
from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.rig.network import Network, address
from lab.rig.page import Page
from lab.suites.application.judge import Figures
from lab.suites.application.wiki import GIVES_UP_S, PAGED_AFTER_S, UPLOADS, Wiki

ROUTINE, MONITORING = Page(ROOT / "docs/routine.md"), Page(ROOT / "docs/monitoring.md")
# What `create` promises for a lost site.
FAILOVER_S = 17
# For how long a critical follower may be down before its group moves.
FAILOVER_AFTER_S = 30
# For the services to start and the load balancer to notice.
START_S = 15
# A real host's firmware and kernel take at least so long.
BOOT_S = 10
CUT_S = 5
# What `create` writes.
STOP_DELAY_S = 2
LASTING_S = 270
LARGE_UPLOAD = f"{UPLOADS}/video"
MISTAKE = "/etc/apache2/conf-enabled/mistake.conf"
PLANNED = Figures(longest_wait_s=START_S, longest_request_s=GIVES_UP_S, longest_slow_request_s=GIVES_UP_S, messages=2)
# A move pages nobody.
MOVE = PLANNED._replace(messages=0)
# No member can know of a fault before some heartbeats or a status check have failed.
UNPLANNED = Figures(
    math.inf, FAILOVER_S + START_S, health_wrong_s=10, longest_request_s=math.inf, longest_slow_request_s=math.inf, messages=2
)
# Files are copied asynchronously, so the last uploads may be lost: three clients make 45 in the 30 s of `max-lag`.
# The site that has them keeps them for an operator.
CRASH = UNPLANNED._replace(lost_uploads=45, kept_copies=1)
# Until all three hosts are back, and a failover after that.
BLACKOUT_S = 3 * BOOT_S + UNPLANNED.longest_wait_s
ROLES = ("holder", "standby", "arbitrator")


class Event(NamedTuple):
    # Gets the holder and the standby.
    happen: Callable[[Wiki, Host, Host], object]
    limits: Figures
    # Runs before the clients' record begins.
    prepare: Callable[[Wiki], None] | None = None


def move(wiki: Wiki, _: Host, standby: Host) -> None:
    wiki.lab.do("$", f"sitegate move db --to {standby.name}", says="db and its followers were down for")


def move_cleanly(wiki: Wiki, holder: Host, standby: Host) -> None:
    began = time.time()
    move(wiki, holder, standby)
    wiki.restore_standby()
    history = wiki.lab.do("$", f"sitegate history --since {math.ceil(time.time() - began)}s", says="db moved")
    expect("warning:" not in history and "critical:" not in history, f"a healthy move leaves no problem in the history: {history}")


def move_quickly(wiki: Wiki, holder: Host, standby: Host) -> None:
    with wiki.without_slow_requests():
        move(wiki, holder, standby)


def restart_in_place(wiki: Wiki, holder: Host, _: Host) -> None:
    """The floor for `quick-move`: the same drain, and a restart of Apache alone."""

    def check(port: int) -> None:
        wiki.shell(wiki.lab.desk, f"echo set server visits/{holder.name} check-port {port} | socat - /run/haproxy/admin.sock")

    with wiki.without_slow_requests():
        check(1)
        time.sleep(STOP_DELAY_S)
        holder.run("systemctl", "restart", "apache2")
        check(9930)


def move_with_large_upload(wiki: Wiki, holder: Host, standby: Host) -> None:
    """The file arrives just before the move."""
    wiki.shell(holder, f"head -c 300M /dev/urandom >/root/video; mv /root/video {LARGE_UPLOAD}")
    checksum = holder.out("cksum", LARGE_UPLOAD)
    move(wiki, holder, standby)
    expect(standby.out("cksum", LARGE_UPLOAD) == checksum, "the large upload has moved")
    standby.run("rm", LARGE_UPLOAD)


def move_with_dirty_buffers(wiki: Wiki, holder: Host, standby: Host) -> None:
    wiki.shell(holder, wiki.database.dirty)
    move(wiki, holder, standby)


def reboot(wiki: Wiki, host: Host) -> None:
    with wiki.off(host, is_orderly=True):
        time.sleep(BOOT_S)


def reboot_both(wiki: Wiki, holder: Host, standby: Host) -> None:
    """As a script for updates does, which relies on `health` between the hosts."""
    reboot(wiki, holder)
    wiki.lab.follow(ROUTINE, "until sitegate health")
    reboot(wiki, standby)


def cut_power(wiki: Wiki, holder: Host, standby: Host) -> None:
    # If there is no failover, the host returns and the figures show the wait.
    with wiki.off(holder, is_orderly=False), contextlib.suppress(TimeoutError):
        # The workstation may ask either member, and each counts from the last heartbeat that it has received.
        until("the holder is missed", lambda: all(it.status().get("problems") for it in (standby, wiki.lab.tiebreak)), PATIENCE_S)
        expect_one_headline(wiki, holder, "Critical")
        wiki.expect_served(PAGED_AFTER_S)
        expect_one_headline(wiki, holder, "Warning")
    wiki.lab.do("$", "sitegate history --since 2m", says="as a result")


def crash_standby(wiki: Wiki, _: Host, standby: Host) -> None:
    with wiki.off(standby, is_orderly=False):
        time.sleep(FAILOVER_S)


def fail_disk(wiki: Wiki, holder: Host, _: Host) -> None:
    """The holder's disk turns read-only, and works again after a reset."""
    wiki.switched_off.add(holder)
    wiki.disks[holder].fail()
    wiki.expect_served(PAGED_AFTER_S)
    with wiki.off(holder, is_orderly=False):
        time.sleep(BOOT_S)


def expect_one_headline(wiki: Wiki, dead: Host, state: str) -> None:
    said = wiki.lab.do("$", "sitegate status; sitegate health || true")
    expect(f"{state.upper()}: {dead.name} " in said.partition("\n")[0], f"the headline names {dead.name}: {said}")
    MONITORING.with_holder(dead.name).expect_shown(f"{state.upper()}: ", said)
    causes = [it["text"] for it in wiki.lab.tiebreak.status()["problems"] if "caused_by" not in it]
    expect(len(causes) == 1, f"all problems follow from one: {causes}")
    page = wiki.dashboard(state.lower())
    headline = said.partition("\n")[0].partition(f"{state.upper()}: ")[2].strip()
    expect(f"<h2>{state}: {headline}</h2>" in page, f"the dashboard has the headline of `status`, {headline!r}: {page[:3000]}")
    expect(page.count("Runbook for") == 1 and page.count('role="timer"') <= 1, "the dashboard has one problem, and one countdown at most")


def reset_holder(wiki: Wiki, holder: Host, standby: Host) -> None:
    """It boots again within its lease. It has the newest data, and no upload that the standby had may be destroyed."""

    def uploads(host: Host) -> set[str]:
        return set(host.out("find", UPLOADS, "-name", "*-[0-9]*.txt", "-size", "+0", "-printf", r"%f\n", check=False).split())

    until("the standby has uploads", lambda: uploads(standby), PATIENCE_S)
    with wiki.off(holder, is_orderly=False):
        copied = uploads(standby)
    wiki.restore_service()
    expect(wiki.holder_and_standby()[0] is holder, "the holder has taken its tickets back")
    until("the pair is in sync", lambda: "2 of 2 standbys" in wiki.lab.tiebreak.out("sitegate", "health", check=False), wiki.patience_s)
    expect(copied <= uploads(standby), "the standby still has the uploads that it had copied")


def black_out(order: tuple[str, ...], is_orderly: bool, wiki: Wiki, *sites: Host) -> None:
    hosts = dict(zip(ROLES, (*sites, wiki.lab.tiebreak), strict=True))
    wiki.switch_off(*wiki.members, is_orderly=is_orderly)
    for role in order:
        time.sleep(BOOT_S / 2)
        wiki.switch_on(hosts[role])


def fill_disk(role: str, wiki: Wiki, *sites: Host) -> None:
    """The wiki has to work while the disk is still full."""
    with wiki.disks[(*sites, wiki.lab.tiebreak)[ROLES.index(role)]].full():
        time.sleep(FAILOVER_S)
        wiki.expect_served(PAGED_AFTER_S)
        wiki.lab.do("$", "sitegate status", says="disk")


def fill_both_disks(wiki: Wiki, holder: Host, standby: Host) -> None:
    with wiki.disks[standby].full(), wiki.disks[holder].full():
        # MariaDB retries a write once a minute (docs/mariadb.md), so this ends half way between two retries.
        for _ in range(3 * FAILOVER_S):
            expect(wiki.lab.tiebreak.ticket("db")["holder"] != standby.name, "the ticket does not go to a full disk")
            time.sleep(1)


def strain_disk(wiki: Wiki, holder: Host, _: Host) -> None:
    token = wiki.lab.tiebreak.ticket("db")["token"]
    wiki.disks[holder].strain(FAILOVER_S + START_S)
    expect(wiki.lab.tiebreak.ticket("db")["token"] == token, "a slow and nearly full disk moves nothing")


def measure_rest(wiki: Wiki) -> None:
    with wiki.without_clients():
        holder, standby = wiki.holder_and_standby()
        for line in cost.at_rest([holder, standby, wiki.lab.tiebreak]):
            wiki.say(f"  {line.replace(holder.name, 'the holder').replace(standby.name, 'the standby')}")


def rest(*_: object) -> None:
    """For long enough that a difference between the sites would show."""
    time.sleep(LASTING_S)


def cut_briefly(wiki: Wiki, holder: Host, _: Host) -> None:
    wiki.lab.network.drop("cut", Network.cut_in(holder.place) + Network.cut_out(holder.place))
    time.sleep(CUT_S)
    wiki.lab.network.heal("cut")


def cut_link(times: int, cut_s: float, wiki: Wiki, holder: Host, standby: Host) -> None:
    """Both sites still reach the arbitrator."""
    for _ in range(times):
        wiki.lab.network.drop("cut", Network.one_way(holder.place, standby.place) + Network.one_way(standby.place, holder.place))
        time.sleep(cut_s)
        wiki.lab.network.heal("cut")
        time.sleep(START_S + CUT_S)
    expect(not any(it.id.startswith("critical") for it in wiki.record.messages), "a cut link is no outage")


def isolate_holder(wiki: Wiki, holder: Host, standby: Host) -> None:
    """The clients and the receiver of messages still reach it."""
    others = (standby.place, wiki.lab.tiebreak.place)
    wiki.lab.network.drop("cut", [rule for it in others for rule in Network.one_way(holder.place, it) + Network.one_way(it, holder.place)])
    until("the failover", lambda: wiki.lab.tiebreak.ticket("db")["holder"] == standby.name, PAGED_AFTER_S)
    wiki.expect_served(PAGED_AFTER_S)
    wiki.lab.network.heal("cut")


def drill(within_s: int, wiki: Wiki, *_: Host) -> None:
    expected = (0, "PASSED") if within_s > FAILOVER_S else (7, "FAILED")
    said = wiki.lab.do("$", f"sitegate drill db --ssh --yes --stay --within {within_s}s", *expected)
    wiki.record.downtimes.append((float(said.partition(", down for ")[2].split()[0]), False))
    wiki.say(f"  {said}")


@contextlib.contextmanager
def broken_web_servers(wiki: Wiki, holder: Host, *others: Host) -> Iterator[None]:
    for host in (*others, holder):
        wiki.shell(host, f"echo NoSuchDirective >{MISTAKE}")
    wiki.shell(holder, "! systemctl restart apache2")
    yield
    for host in (holder, *others):
        host.run("rm", MISTAKE)
    # As the problem `start-failed` asks.
    wiki.lab.do(f"root@{holder.name}#", "sitegate fence test web")


def break_web_server(wiki: Wiki, holder: Host, _: Host) -> None:
    """A bad configuration reaches one site, and is corrected only after the wiki is back."""
    began = f"--since=@{time.time():.0f}"
    with broken_web_servers(wiki, holder):
        wiki.restore_service()
    said = holder.out("journalctl", "--unit=sitegate-fenced", began)
    expect("has the last write" in said and "caught up" not in said, f"the outage has not waited for a catch-up: {said}")


def break_both_web_servers(wiki: Wiki, holder: Host, standby: Host) -> None:
    with broken_web_servers(wiki, holder, standby):
        within_s = FAILOVER_AFTER_S + START_S
        until("the group has moved", lambda: wiki.lab.tiebreak.ticket("db")["holder"] == standby.name, within_s)
        token = wiki.lab.tiebreak.ticket("db")["token"]
        # As long as the first move was given.
        time.sleep(within_s)
        expect(wiki.lab.tiebreak.ticket("db")["token"] == token, "the group has moved only once")


def update_database(wiki: Wiki, holder: Host, standby: Host) -> None:
    """An update replaces the server's program at both sites, and the operator does what the problem says."""
    for host in (holder, standby):
        wiki.shell(host, f'program=$(echo {wiki.database.program}); cp -p "$program" "$program.new"; mv "$program.new" "$program"')
    until("a restart is due", lambda: "only after a restart" in wiki.lab.tiebreak.out("sitegate", "status", check=False), PATIENCE_S)
    if wiki.database.driver == "postgres":
        wiki.lab.follow(ROUTINE, "postgres restart")
        return

    def await_sync(site: Host) -> None:
        dry_run = ("sitegate", "move", "db", "--to", site.name, "--dry-run")
        until(f"{site.name} is in sync", lambda: not wiki.lab.tiebreak.run(*dry_run, check=False).returncode, PATIENCE_S)

    standby.run("systemctl", "restart", "mariadb")
    await_sync(standby)
    wiki.lab.do("$", "sitegate move db --to other")
    await_sync(holder)
    holder.run("systemctl", "restart", "mariadb")


def reload_database(wiki: Wiki, holder: Host, standby: Host) -> None:
    """MariaDB has no reload."""
    _, of_both = ROUTINE.commands("postgres reload")[0]
    ways = [(f"root@{holder.name}#", "systemctl reload postgresql", [holder]), ("$", of_both, [holder, standby])]
    for megabytes, (prompt, command, reloaded) in enumerate(ways if wiki.database.driver == "postgres" else [], 7):
        for host in (holder, standby):
            host.run("pg_conftool", "set", "work_mem", f"{megabytes}MB")
        wiki.lab.do(prompt, command)
        show = ("runuser", "-u", "postgres", "--", "psql", "-Atc", "SHOW work_mem")
        for host in reloaded:
            until(f"`{command}` reloads {host.name}", lambda at=host, size=megabytes, show=show: f"{size}MB" in at.out(*show), PATIENCE_S)


def change_failover_time(wiki: Wiki, *_: Host) -> None:
    for option, seconds in (("--failover-within", 20), ("--default-timers", FAILOVER_S)):
        said = wiki.lab.follow(ROUTINE, option)
        expect("db and its followers fail over within" in said, f"the command names the new time: {said}")

        def is_forecast(seconds: int = seconds) -> bool:
            within_ms = (wiki.lab.tiebreak.ticket("db").get("forecast") or {}).get("within_ms") or 0
            return seconds - 3 < within_ms / 1000 <= seconds

        until(f"the forecast is {seconds} s", is_forecast, PATIENCE_S)


def runs(host: Host, unit: str) -> bool:
    return not host.run("systemctl", "is-active", unit, check=False).returncode


def deploy(wiki: Wiki, _: Host, standby: Host) -> None:
    wiki.lab.follow(ROUTINE, "reload-or-restart")
    expect(not runs(standby, "apache2"), "the deploy starts nothing at the standby")


def schedule_job(wiki: Wiki, holder: Host, standby: Host) -> None:
    """The timer follows the database."""
    lab = wiki.lab
    for host in (holder, standby):
        lab.write(host.name, "/etc/systemd/system/nightly.service", "[Service]\nType=oneshot\nExecStart=/bin/touch /run/nightly\n")
        lab.write(host.name, "/etc/systemd/system/nightly.timer", ROUTINE.block("ini", "[Timer]") + "OnActiveSec=1\nAccuracySec=1\n")
        host.run("systemctl", "daemon-reload")
    lab.follow(ROUTINE, "ticket add nightly")

    def has_run(host: Host) -> bool:
        return not host.run("test", "-e", "/run/nightly", check=False).returncode

    until("the job has run at the holder", lambda: has_run(holder), PATIENCE_S)
    expect(not has_run(standby), "the job has not run at the standby")
    move(wiki, holder, standby)
    until("the job has run at the new holder", lambda: has_run(standby), PATIENCE_S)
    expect(not runs(holder, "nightly.timer"), "the timer has left the former holder")
    lab.do("$", "sitegate revoke nightly; sitegate ticket remove nightly --ssh")


def replace_standby(wiki: Wiki, _: Host, standby: Host) -> None:
    """The standby is installed afresh, and has only the packages and the wiki's settings."""
    files = f"/etc/sitegate /var/lib/sitegate* /run/sitegate* /root/.ssh/known_hosts {UPLOADS}/* {UPLOADS}/.[!.]*"
    wiki.shell(standby, f"dpkg --purge sitegate; rm -rf {files}; sed -i '/^# BEGIN sitegate/,$d' /root/.ssh/authorized_keys")
    wiki.shell(standby, f"{wiki.database.reinstall}; {wiki.enlarge_buffers(standby)}; systemctl enable --now apache2")
    standby.run("sh", "-c", "dpkg --install /srv/lab/desk/packages/sitegate_*.deb")
    old, new = f"{standby.name}.example.net", address(standby.place)
    if new in wiki.lab.tiebreak.out("sitegate", "config", "show"):
        old, new = new, old
    replace = f"sitegate member replace {standby.name} --ssh --prepare --address"
    expect(" will " not in wiki.lab.do("$", f"{replace} {old}", 1, "already has this address"), "a refused change prepares nothing")
    wiki.lab.follow(ROUTINE, "member replace", {"lyon": standby.name, "new.example.net": new})


def upgrade(wiki: Wiki, holder: Host, standby: Host) -> None:
    """One member at a time, as docs/upgrade.md says."""
    lab = wiki.lab
    shutil.copytree(lab.options.upgrade_to.parent, lab.shared / "new")
    for host in (lab.tiebreak, standby, holder):
        old, package = host.status()["version"], "sitegate-arbitrator" if host is lab.tiebreak else "sitegate"
        said = lab.do(f"root@{host.name}#", f"dpkg --install /srv/lab/new/{package}_*.deb")
        expect("hint: " not in said and host.status().get("version", old) != old, f"{host.name} runs the new version: {said}")
        until("no other problem is left", lambda at=host: all(it["id"] == "version-differs" for it in at.status()["problems"]), PATIENCE_S)
        wiki.restore_service()
    lab.do("$", "dpkg --install /srv/lab/new/sitegate_*.deb")


# All hosts go off. The name has the first two that return.
BLACKOUTS = {
    f"{kind}-{order[0]}-{order[1]}": Event(partial(black_out, order, kind == "shutdown"), limits._replace(longest_wait_s=BLACKOUT_S))
    for kind, limits in (("blackout", CRASH), ("shutdown", UNPLANNED))
    for order in itertools.permutations(ROLES)
}
EVENTS = {
    "move": Event(move_cleanly, MOVE),
    "quick-move": Event(move_quickly, MOVE),
    # Sitegate cannot know that the load balancer has been told to hold requests back.
    "restart-in-place": Event(restart_in_place, PLANNED._replace(health_wrong_s=math.inf)),
    "move-large-upload": Event(move_with_large_upload, MOVE),
    "move-dirty-buffers": Event(move_with_dirty_buffers, MOVE),
    "reboot-holder": Event(lambda wiki, holder, _: reboot(wiki, holder), PLANNED),
    "reboot-standby": Event(lambda wiki, _, standby: reboot(wiki, standby), PLANNED),
    "reboot-arbitrator": Event(lambda wiki, *_: reboot(wiki, wiki.lab.tiebreak), PLANNED),
    "reboot-both": Event(reboot_both, PLANNED._replace(messages=4)),
    "power-cut": Event(cut_power, CRASH),
    "power-cut-standby": Event(crash_standby, UNPLANNED._replace(longest_wait_s=START_S)),
    "read-only-holder": Event(fail_disk, CRASH),
    "reset-holder": Event(reset_holder, CRASH),
    "full-holder": Event(partial(fill_disk, "holder"), CRASH),
    "full-standby": Event(partial(fill_disk, "standby"), UNPLANNED._replace(longest_wait_s=START_S)),
    "full-arbitrator": Event(partial(fill_disk, "arbitrator"), PLANNED),
    "full-sites": Event(fill_both_disks, CRASH._replace(longest_wait_s=math.inf, messages=math.inf)),
    # The wiki is slow rather than down.
    "slow-holder": Event(strain_disk, UNPLANNED._replace(health_wrong_s=math.inf)),
    "short-cut": Event(cut_briefly, UNPLANNED._replace(longest_wait_s=CUT_S + START_S)),
    "cut-link": Event(partial(cut_link, 1, 45), UNPLANNED._replace(longest_wait_s=START_S)),
    "flapping-link": Event(partial(cut_link, 5, 20), UNPLANNED._replace(longest_wait_s=START_S, health_wrong_s=25, messages=4)),
    "isolated-holder": Event(isolate_holder, CRASH),
    "drill": Event(partial(drill, FAILOVER_S + START_S), CRASH),
    "failed-drill": Event(partial(drill, 1), CRASH),
    "backend-killed": Event(lambda wiki, at, _: wiki.shell(at, wiki.database.kill_backend), UNPLANNED._replace(longest_wait_s=START_S)),
    "web-server-broken": Event(break_web_server, UNPLANNED._replace(longest_wait_s=FAILOVER_AFTER_S + START_S)),
    "both-web-servers-broken": Event(break_both_web_servers, UNPLANNED._replace(longest_wait_s=math.inf, messages=math.inf)),
    # A reload empties PHP's cache. The next requests may then take so long that they count as an outage, although the wiki runs.
    "deploy": Event(deploy, PLANNED._replace(health_wrong_s=2)),
    "scheduled-job": Event(schedule_job, PLANNED),
    "database-update": Event(update_database, PLANNED),
    "database-reload": Event(reload_database, PLANNED),
    "failover-time": Event(change_failover_time, PLANNED),
    "replace-standby": Event(replace_standby, PLANNED._replace(messages=math.inf)),
    "rest": Event(rest, PLANNED, measure_rest),
    **BLACKOUTS,
    "upgrade": Event(upgrade, PLANNED._replace(messages=math.inf)),
}
