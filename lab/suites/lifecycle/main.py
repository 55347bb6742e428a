"""`--suite lifecycle`: the holder's daemons are stopped, its package is upgraded or removed, and it shuts down.

`db` gates a service, `job` a process that a hook starts, `volume` a mount, and `hand` is a manual ticket. Each scenario begins and ends
with the leased tickets at paris.
"""

from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab.rig.hosts import PATIENCE_S, WRITER, Host, HostsLab, Say, chosen, start
from lab.rig.machine import until

WRITTEN, LEASED = ["db", "job"], ["db", "job", "volume"]
TICKETS = "[ticket.db]\n[ticket.job]\n[ticket.volume]\n[ticket.hand]\nmanual = true\n"
FENCED = f'''kill-within = "200ms"
[resource.job]
start = {{ command = ["/bin/sh", "-c", "{WRITER} >/dev/null 2>&1 &"], within = "5s" }}
fence = [{{ driver = "command", command = ["/bin/true"], within = "2s" }}]
last-level-may-fail = true
''' + "".join(
    f'''[resource.{ticket}]
start = {{ unit = "{unit}", within = "10s" }}
stop = {{ unit = "{unit}", within = "10s" }}
fence = [{{ driver = "systemd", unit = "{unit}", within = "4s" }}, {{ driver = "reboot", within = "2s" }}]
'''
    for ticket, unit in {"db": "mydb.service", "volume": "volume.mount", "hand": "hand.service"}.items()
)
UNITS = {
    # It takes as long to stop as /run/stop-takes says, and writes until then.
    "mydb.service": f"[Service]\nEnvironmentFile=/run/sitegate/tickets/db.env\nExecStart={WRITER}\n"
    "ExecStop=/bin/sh -c 'sleep $(cat /run/stop-takes || echo 0)'\n",
    "volume.mount": "[Mount]\nWhat=tmpfs\nWhere=/volume\nType=tmpfs\n",
    "hand.service": "[Service]\nExecStart=/bin/sleep infinity\n",
}
DAEMONS = ("sitegate-fenced", "sitegated")


def set_up(lab: HostsLab) -> None:
    for site in ("paris", "lyon"):
        lab.hosts[site].put("/etc/sitegate/fenced.toml", FENCED)
        for name, text in UNITS.items():
            lab.hosts[site].put(f"/etc/systemd/system/{name}", text)
    lab.install(TICKETS)
    for site in ("paris", "lyon"):
        lab.hosts[site].run("sitegate", "init")
        lab.hosts[site].run("systemctl", "enable", "--now", *DAEMONS)
    lab.expect_well()
    paris(lab).run("sitegate", "grant", *LEASED, "--site", "paris")
    expect_all_at(lab, "paris")


def paris(lab: HostsLab) -> Host:
    return lab.hosts["paris"]


def expect_all_at(lab: HostsLab, site: str) -> list[int]:
    until(f"the volume is mounted at {site}", lambda: lab.hosts[site].is_active("volume.mount"), PATIENCE_S)
    return [lab.expect_at(site, ticket) for ticket in WRITTEN]


def back(lab: HostsLab) -> None:
    """Starts the daemons at paris unless they run, and moves the tickets there."""
    paris(lab).run("systemctl", "enable", "--now", *DAEMONS)
    lab.expect_well()
    lab.move("paris", *LEASED)
    expect_all_at(lab, "paris")


def expect_fenced(lab: HostsLab) -> None:
    until("lyon starts db", lambda: lab.hosts["lyon"].is_active("mydb"), PATIENCE_S)
    if paris(lab).is_active("mydb"):
        raise RuntimeError("mydb runs at both sites")
    expect_all_at(lab, "lyon")


def expect_undisturbed(lab: HostsLab, *commands: list[str]) -> None:
    def what_runs() -> tuple[int, list[int]]:
        return paris(lab).main_pid("mydb"), [lab.expect_at("paris", ticket, 5) for ticket in WRITTEN]

    before = what_runs()
    for command in commands:
        paris(lab).run(*command)
    lab.outlast_lease()
    if what_runs() != before:
        raise RuntimeError(f"{commands} disturbed what runs")


def disabled(lab: HostsLab) -> None:
    paris(lab).run("systemctl", "disable", "--now", *DAEMONS)
    expect_fenced(lab)
    until("the stand-in ends", lambda: paris(lab).run("pgrep", "-f", "^sitegate-fenced --config", check=False).returncode == 1, PATIENCE_S)
    back(lab)


def masked(lab: HostsLab) -> None:
    paris(lab).run("systemctl", "mask", "--now", *DAEMONS)
    expect_fenced(lab)
    paris(lab).run("systemctl", "unmask", *DAEMONS)
    back(lab)


def all_stopped(lab: HostsLab) -> None:
    """By a pattern, with a fence daemon that hangs and a configuration that is gone."""
    paris(lab).run("mv", "/etc/sitegate/fenced.toml", "/root")
    paris(lab).run("systemctl", "kill", "--kill-who=main", "-s", "STOP", "sitegate-fenced")
    paris(lab).run("systemctl", "stop", "sitegate*", check=False)
    expect_fenced(lab)
    paris(lab).run("mv", "/root/fenced.toml", "/etc/sitegate")
    back(lab)


def isolated(lab: HostsLab) -> None:
    """To a target that keeps the database and nothing of sitegate."""
    target = "[Unit]\nAllowIsolate=yes\nWants=basic.target dbus.service mydb.service\n"
    paris(lab).run("sh", "-c", f"printf '{target}' >/run/systemd/system/bare.target && systemctl daemon-reload")
    paris(lab).run("systemctl", "isolate", "bare.target")
    expect_fenced(lab)
    paris(lab).run("systemctl", "isolate", "multi-user.target")
    back(lab)


def restarted(lab: HostsLab) -> None:
    """The fence daemon is stopped for longer than a lease, and started again beside its stand-in."""
    expect_undisturbed(lab, ["systemctl", "restart", *DAEMONS], ["systemctl", "stop", "sitegate-fenced"])
    expect_undisturbed(lab, ["systemctl", "start", "sitegate-fenced"], ["sh", "-c", "systemctl restart 'sitegate*' || true"])


def upgraded(lab: HostsLab) -> None:
    """From the package that --previous names. The upgrade starts the guard, which that package may lack."""
    host = paris(lab)
    host.run("dpkg", "-i", "/opt/previous.deb")
    host.shut_down()
    until("paris is off", lambda: not host.is_running(), PATIENCE_S)
    host.end()
    host.boot()
    expect_all_at_some_site(lab)
    back(lab)
    expect_undisturbed(lab, ["apt-get", "install", "-y", "--reinstall", "--allow-downgrades", "/opt/sitegate.deb"])
    if not host.is_active("sitegate-guard"):
        raise RuntimeError("the upgrade did not start the guard")
    expect_undisturbed(lab, ["systemctl", "restart", *DAEMONS])


def rolled_back(lab: HostsLab) -> None:
    """To the package that --previous names, as docs/upgrade.md says, and forward again. The restart is a slow one."""
    host = paris(lab)
    expect_undisturbed(lab, ["dpkg", "--install", "/opt/previous.deb"])
    for unit in ("sitegate-guard", "sitegate-handover"):
        if host.out("systemctl", "show", "--value", "--property=LoadState", unit).strip() == "not-found":
            host.run("systemctl", "stop", unit)
    expect_undisturbed(lab, ["systemctl", "stop", "sitegate-fenced"], ["sleep", "1"], ["systemctl", "restart", *DAEMONS])
    if not all(map(host.is_active, DAEMONS)):
        raise RuntimeError(f"after the rollback: {host.out('journalctl', '--lines=5', '--unit=sitegate-fenced')}")
    lab.move("lyon", *LEASED)
    expect_all_at(lab, "lyon")
    back(lab)
    expect_undisturbed(lab, ["dpkg", "--install", "/opt/sitegate.deb"], ["systemctl", "restart", *DAEMONS])


def expect_all_at_some_site(lab: HostsLab) -> None:
    def are_held() -> bool:
        return all(any(holds(lab.hosts[site], ticket) for site in ("paris", "lyon")) for ticket in LEASED)

    until("all tickets are held", are_held, PATIENCE_S)


def holds(host: Host, ticket: str) -> bool:
    return bool(host.ticket(ticket).get("local", {}).get("state") == "held")


def removed(lab: HostsLab) -> None:
    """Refused while a manual ticket is held."""
    host = paris(lab)
    host.run("sitegate", "grant", "hand", "--site", "paris")
    refused = host.run("apt-get", "remove", "-y", "sitegate", check=False)
    if refused.returncode == 0 or "manual tickets" not in refused.stdout + refused.stderr:
        expect_fenced(lab)
        raise RuntimeError(f"the removal was not refused: {refused.stdout}{refused.stderr}")
    host.run("sitegate", "revoke", "hand")
    lab.expect_at("paris")
    host.run("apt-get", "remove", "-y", "sitegate")
    lab.expect_handed_over("lyon")
    reinstall(lab)


def purged(lab: HostsLab) -> None:
    """With sitegated stopped nothing can be handed over, so the resources are fenced first."""
    paris(lab).run("systemctl", "stop", *DAEMONS)
    paris(lab).run("apt-get", "purge", "-y", "sitegate")
    reinstall(lab, has_lost_store=True)


def reinstall(lab: HostsLab, has_lost_store: bool = False) -> None:
    left = paris(lab).out("pgrep", "-af", "sitegate|writer.py", check=False)
    if left:
        raise RuntimeError(f"the package is gone, and this still runs: {left}")
    expect_all_at(lab, "lyon")
    paris(lab).run("dpkg", "-i", "/opt/sitegate.deb")
    if has_lost_store:
        paris(lab).run("sitegate", "init")
        paris(lab).run("systemctl", "start", *DAEMONS)
        lyon = lab.hosts["lyon"]
        until("lyon sees the new identity", lambda: any(member["quarantined"] for member in lyon.status()["members"]), PATIENCE_S)
        lyon.run("sitegate", "member", "readmit", "paris")
    back(lab)


def shutdown(lab: HostsLab) -> None:
    """The database takes longer than a lease to stop, and is given that time. Then a late request queues another stop."""
    paris(lab).run("sh", "-c", f"echo {lab.times.expire_s + 1:.0f} >/run/stop-takes")
    # The order that `sitegate fence drop-ins` writes, for this boot.
    order, directory = "[Unit]\nBefore=sitegate-handover.service\n", "/run/systemd/system/mydb.service.d"
    paris(lab).run("sh", "-ec", f'mkdir -p {directory}; printf %s "$0" >{directory}/order.conf; systemctl daemon-reload', order)
    late_stop = "while [ -L /run/systemd/units/invocation:mydb.service ]; do sleep 0.01; done; systemctl --no-block stop mydb"
    paris(lab).run("systemd-run", "--property=DefaultDependencies=no", "--slice=-.slice", "sh", "-c", late_stop)
    paris(lab).shut_down()
    lab.expect_handed_over("lyon")
    paris(lab).expect_off()
    paris(lab).boot()
    back(lab)


def standby_stays(lab: HostsLab) -> None:
    """One that was set before the shutdown, and one that is set while the site is off."""
    lyon = lab.hosts["lyon"]
    for before in (True, False):
        if before:
            lyon.run("sitegate", "standby", "paris", "--keep")
        paris(lab).shut_down()
        lab.expect_handed_over("lyon")
        paris(lab).expect_off()
        if not before:
            lyon.run("sitegate", "standby", "paris")
        paris(lab).boot()
        lab.expect_well()
        refused = lyon.run("sitegate", "move", "db", "--to", "paris", check=False)
        if "standby" not in refused.stderr:
            raise RuntimeError(f"the administrator's standby is gone: {refused.stdout}{refused.stderr}")
        lyon.run("sitegate", "online", "paris")
        back(lab)


def nobody_willing(lab: HostsLab) -> None:
    """After the boot paris takes its tickets again by itself, the manual one too; a paused one waits for `resume`."""
    host, lyon = paris(lab), lab.hosts["lyon"]
    for command in (["standby", "lyon"], ["grant", "hand", "--site", "paris"], ["pause", "job"]):
        host.run("sitegate", *command)
    host.shut_down()
    host.expect_off(lab.times.lease_s)
    host.boot()
    lab.expect_at("paris")
    until("the manual ticket runs again", lambda: host.is_active("hand"), PATIENCE_S)
    if host.ticket("db")["takeovers"] or host.ticket("job")["holder"]:
        raise RuntimeError(f"after the boot: {host.out('sitegate', 'status')}")
    for command in (["online", "lyon"], ["revoke", "hand"], ["resume", "job"]):
        lyon.run("sitegate", *command)
    expect_all_at_some_site(lab)
    back(lab)


def no_quorum(lab: HostsLab) -> None:
    others = {lab.tiebreak: "sitegate-arbitrator", lab.hosts["lyon"]: "sitegated"}
    lab.on_each(list(others), lambda host: host.run("systemctl", "stop", others[host]))
    paris(lab).shut_down()
    paris(lab).expect_off(lab.times.lease_s)
    lab.on_each(list(others), lambda host: host.run("systemctl", "start", others[host]))
    expect_all_at(lab, "lyon")
    paris(lab).boot()
    back(lab)


def power_loss(lab: HostsLab) -> None:
    """In the middle of the hand-over. After the boot paris is a candidate."""
    host = paris(lab)
    host.run("sh", "-c", "echo 9 >/run/stop-takes")
    host.shut_down()
    until("paris is handing db over", lambda: host.ticket("db").get("local", {}).get("state") == "stopping", 8)
    host.end()
    expect_all_at(lab, "lyon")
    host.boot()
    back(lab)


SCENARIOS: dict[str, Callable[[HostsLab], None]] = {
    scenario.__name__.replace("_", "-"): scenario
    for scenario in (
        disabled,
        masked,
        all_stopped,
        isolated,
        restarted,
        upgraded,
        rolled_back,
        removed,
        purged,
        shutdown,
        standby_stays,
        nobody_willing,
        no_quorum,
        power_loss,
    )
}


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    return HostsLab(options, ground, say, ["paris", "lyon"]).play(set_up, SCENARIOS, WRITTEN)


def run(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    if not (names := chosen(options, list(SCENARIOS), say)):
        return 2
    say(f"{options.runs} runs of {', '.join(names)}, in {directory}")
    return start(options, directory / "lifecycle", spawn, wait, names)
