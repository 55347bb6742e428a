"""Tickets that depend on each other, for `--suite workloads`: `app` is held with `db`, and `web` starts after `db`.

db is slow to start and app is slow to stop, so that a wrong order shows in the shared file. Each scenario begins with all three at paris.
"""

import time
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab.judge.history import read_writes
from lab.rig.hosts import PATIENCE_S, WRITER, HostsLab, Say
from lab.rig.machine import until
from lab.suites.lifecycle.main import DAEMONS

ALL = ["db", "app", "web"]
TICKETS = '[ticket.db]\n[ticket.app]\nwith = "db"\n[ticket.web]\nafter = "db"\n'
FENCED = 'kill-within = "200ms"\n' + "".join(
    f'''[resource.{ticket}]
start = {{ unit = "{ticket}.service", within = "60s" }}
stop = {{ unit = "{ticket}.service", within = "30s" }}
fence = [{{ driver = "systemd", unit = "{ticket}.service", within = "4s" }}, {{ driver = "reboot", within = "2s" }}]
'''
    for ticket in ALL
)
# The last step of db's start: it records when it ended.
STARTED = "import time; time.sleep(2); open('/srv/lab/started', 'w').write(str(time.monotonic()))\n"
EXTRAS = {"db": "ExecStartPost=/usr/bin/python3 -SEsB /srv/lab/started.py\n", "app": "ExecStop=/bin/sleep 1\n", "web": ""}


def set_up(lab: HostsLab) -> None:
    (lab.shared / "started.py").write_text(STARTED)
    for site in ("paris", "lyon"):
        lab.hosts[site].put("/etc/sitegate/fenced.toml", FENCED)
        for ticket, extra in EXTRAS.items():
            unit = f"[Service]\nEnvironmentFile=/run/sitegate/tickets/{ticket}.env\nExecStart={WRITER}\n{extra}"
            lab.hosts[site].put(f"/etc/systemd/system/{ticket}.service", unit)
    lab.install(TICKETS)
    for site in ("paris", "lyon"):
        lab.hosts[site].run("sitegate", "init")
        lab.hosts[site].run("systemctl", "enable", "--now", *DAEMONS)
    lab.expect_well()
    since = time.monotonic()
    lab.hosts["paris"].run("sitegate", "grant", "*", "--site", "paris")
    expect_started_in_order(lab, since, db="paris", app="paris", web="paris")


def expect_started_in_order(lab: HostsLab, since: float, **sites: str) -> None:
    """Each ticket runs at its site, db has started after `since`, and the others have written nothing under their tokens before that."""
    tokens = {ticket: lab.expect_at(site, ticket) for ticket, site in sites.items()}
    started = float((lab.shared / "started").read_text())
    if started < since:
        raise RuntimeError("db has not started again")
    for write in read_writes(lab.writes):
        if write.ticket != "db" and tokens.get(write.ticket) == write.token and write.at < started:
            raise RuntimeError(f"{write.ticket} ran at {write.site} {started - write.at:.2f} s before db had started")


def expect_app_stopped_first(lab: HostsLab, site: str) -> None:
    last = {write.ticket: index for index, write in enumerate(read_writes(lab.writes)) if write.site == site}
    if last["app"] > last["db"]:
        raise RuntimeError(f"app outlived db at {site}")


def expect_explained(lab: HostsLab, ticket: str, words: str) -> None:
    until(f"`explain {ticket}` says {words}", lambda: words in lab.tiebreak.out("sitegate", "explain", ticket), PATIENCE_S)


def back(lab: HostsLab) -> None:
    lab.expect_well()
    lab.move("paris", *ALL)
    for ticket in ALL:
        lab.expect_at("paris", ticket)


def cut_off_paris(lab: HostsLab) -> None:
    place = lab.hosts["paris"].place
    lab.network.drop("paris", lab.network.cut_in(place) + lab.network.cut_out(place))


def with_move(lab: HostsLab) -> None:
    """app follows db and cannot be moved alone. web is left alone."""
    web, since = lab.expect_at("paris", "web"), time.monotonic()
    refused = lab.hosts["lyon"].run("sitegate", "move", "app", "--to", "lyon", check=False)
    if refused.returncode != 1 or "held only with db" not in refused.stderr:
        raise RuntimeError(f"app was moved alone: {refused.stderr}")
    lab.move("lyon", "db")
    expect_started_in_order(lab, since, db="lyon", app="lyon")
    expect_app_stopped_first(lab, "paris")
    if lab.expect_at("paris", "web") != web:
        raise RuntimeError("the move of db disturbed web")
    back(lab)


def with_standby(lab: HostsLab) -> None:
    since = time.monotonic()
    lab.hosts["lyon"].run("sitegate", "standby", "paris")
    expect_started_in_order(lab, since, db="lyon", app="lyon", web="lyon")
    expect_app_stopped_first(lab, "paris")
    lab.hosts["lyon"].run("sitegate", "online", "paris")
    back(lab)


def with_partition(lab: HostsLab) -> None:
    since = time.monotonic()
    cut_off_paris(lab)
    expect_started_in_order(lab, since, db="lyon", app="lyon", web="lyon")
    lab.network.heal("paris")
    back(lab)


def with_partition_during_move(lab: HostsLab) -> None:
    """paris is cut off while db waits for app to stop."""
    paris, since = lab.hosts["paris"], time.monotonic()
    lab.hosts["lyon"].run("sitegate", "move", "db", "--to", "lyon", "--timeout", "500ms", check=False)
    until("paris gives db up", lambda: paris.ticket("db").get("preferred") == "lyon", PATIENCE_S)
    cut_off_paris(lab)
    expect_started_in_order(lab, since, db="lyon", app="lyon")
    lab.network.heal("paris")
    back(lab)


def with_power_cut(lab: HostsLab) -> None:
    since = time.monotonic()
    lab.hosts["paris"].end()
    expect_started_in_order(lab, since, db="lyon", app="lyon", web="lyon")
    lab.hosts["paris"].boot()
    back(lab)


def with_daemons_restarted(lab: HostsLab) -> None:
    before = [lab.expect_at("paris", ticket) for ticket in ALL]
    for daemon in DAEMONS:
        lab.hosts["paris"].run("systemctl", "restart", daemon)
        lab.expect_well()
    lab.outlast_lease()
    if [lab.expect_at("paris", ticket) for ticket in ALL] != before:
        raise RuntimeError("a restart of the daemons cost a ticket")


def after_other_site(lab: HostsLab) -> None:
    """web is granted to lyon first, and waits for db at paris."""
    lyon = lab.hosts["lyon"]
    lyon.run("sitegate", "revoke", "web", "db")
    expect_app_stopped_first(lab, "paris")
    lyon.run("sitegate", "grant", "web", "--site", "lyon", "--timeout", "2s", check=False)
    for ticket in ("web", "app"):
        expect_explained(lab, ticket, f"{ticket} waits for db, which is not granted")
    since = time.monotonic()
    lyon.run("sitegate", "grant", "db", "--site", "paris")
    expect_started_in_order(lab, since, db="paris", app="paris", web="lyon")
    back(lab)


def after_partition(lab: HostsLab) -> None:
    """web runs on at lyon while db fails over."""
    lab.move("lyon", "web")
    web, since = lab.expect_at("lyon", "web"), time.monotonic()
    cut_off_paris(lab)
    expect_started_in_order(lab, since, db="lyon", app="lyon")
    if lab.expect_at("lyon", "web") != web:
        raise RuntimeError("the failover of db disturbed web")
    lab.network.heal("paris")
    back(lab)


def after_paused(lab: HostsLab) -> None:
    """db cannot fail over, so the others do not either."""
    lyon = lab.hosts["lyon"]
    lyon.run("sitegate", "pause", "db")
    cut_off_paris(lab)
    expect_explained(lab, "web", "web waits for db, which is held by paris, and paris is unreachable")
    lab.outlast_lease()
    since = time.monotonic()
    lyon.run("sitegate", "resume", "db")
    expect_started_in_order(lab, since, db="lyon", app="lyon", web="lyon")
    lab.network.heal("paris")
    back(lab)


SCENARIOS: dict[str, Callable[[HostsLab], None]] = {
    scenario.__name__.replace("_", "-"): scenario
    for scenario in (
        with_move,
        with_standby,
        with_partition,
        with_partition_during_move,
        with_power_cut,
        with_daemons_restarted,
        after_other_site,
        after_partition,
        after_paused,
    )
}


def apart(lab: HostsLab) -> list[str]:
    """The first write of app at another site than that of db's last write, if there is one."""
    site = None
    for write in read_writes(lab.writes):
        if write.ticket == "db":
            site = write.site
        elif write.ticket == "app" and write.site != site:
            return [f"app ran at {write.site} (token {write.token}) while db was at {site}"]
    return []


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    lab = HostsLab(options, ground, say, ["paris", "lyon"])
    verdict = lab.play(set_up, SCENARIOS, ALL)
    why = verdict["why"] + apart(lab)
    return {**verdict, "ok": verdict["ok"] and not why, "why": why}
