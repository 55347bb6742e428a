"""`--suite install`: follows docs/install.md on bare hosts, from the packages to a failover. Each scenario gets new hosts.

The service writes to the shared file, from which the failover is judged. The file `transcript` has every command and its output.
"""

import json
import re
from argparse import Namespace
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from lab import ROOT
from lab.rig import cluster
from lab.rig.bare_hosts import INSTALL, OPERATIONS, SITES, InstallLab
from lab.rig.hosts import PATIENCE_S, WRITER, Host, Say, chosen, expect, start_parts
from lab.rig.machine import until
from lab.rig.network import Network
from lab.rig.page import Page
from lab.rig.text import replaced
from lab.suites.install.clusters import NODES, node_tickets
from lab.suites.install.deploys import bad_deploy
from lab.suites.install.outages import Outages, put_state_on_a_disk
from lab.suites.install.servers import Gated
from lab.suites.install.team import team
from lab.suites.install.workstation import day_two, lost_workstation
from lab.suites.systemd.cases import SERVERS, Server
from lab.suites.workloads.postgres.lab import PostgresLab

CREATE, COPY, JOIN, GRANT = "sitegate create acme", "scp $host.bundle", "join lyon.bundle", "grant db --site paris"
UNIT = "--unit mydb.service"
SHORT = {UNIT: f"{UNIT} --expire 8s --fence-within 2s"}
PARIS = "root@paris#"
DAILY = (
    (Page(ROOT / "docs/resets.md"), "fence test"),
    *((OPERATIONS, has) for has in ("--dry-run", "new disks", "revoke db", "standby paris", "tune db")),
)


def prepare(lab: InstallLab, changes: dict[str, str] | None) -> str:
    """Without `--ssh`, up to `join`. Returns the output of `create`."""
    lab.follow(INSTALL, "dpkg --install")
    created = lab.follow(INSTALL, CREATE, {" --ssh": "", **(changes or {})})
    lab.follow(INSTALL, COPY)
    return created


def two_commands(lab: InstallLab, changes: dict[str, str] | None) -> None:
    lab.follow(INSTALL, "dpkg --install")
    created = lab.follow(INSTALL, CREATE, changes)
    lab.follow(INSTALL, GRANT)
    lab.expect_failover(created)


def verbatim(lab: InstallLab) -> None:
    """With the default timers, and then the daily commands whose output the manual shows."""
    two_commands(lab, None)
    lab.expect_healthy()
    lab.do("$", "sitegate move db --to paris")
    for page, has in DAILY:
        lab.expect_healthy()
        lab.follow(page, has)
    OPERATIONS.expect_shown("config apply", lab.follow(OPERATIONS, "config apply", {"$EDITOR": "sed -i /^expire/s/12s/20s/"}))


def quick(lab: InstallLab) -> None:
    """With short timers."""
    two_commands(lab, SHORT)


def obstacles(lab: InstallLab) -> None:
    """Each mistake is named, and the same command succeeds once it is corrected."""
    prepare(lab, SHORT)
    join, paris, lyon = "sitegate join paris.bundle", lab.hosts["paris"], lab.hosts["lyon"]
    lab.do("$", "scp lyon.bundle root@paris:")
    lab.do(PARIS, "sitegate join lyon.bundle", 1, "this bundle is for lyon, but this host is paris")
    lab.do(PARIS, "head -c 900 paris.bundle | sitegate join -", 5, "damaged")
    lab.do(PARIS, "runuser -u nobody -- /usr/sbin/sitegate join - <paris.bundle", 6, "as root")
    unit = "/etc/systemd/system/mydb.service"
    lab.do(PARIS, f"mv {unit} . && systemctl daemon-reload && {join}", 1, "mydb.service is missing")
    lab.do(PARIS, f"cp mydb.service {unit} && systemctl enable mydb && {join}", 1, "mydb.service is enabled at boot")
    # Without a ticket it has no token to write, so something else runs under its name.
    lab.do(PARIS, f"systemctl disable mydb && printf '[Service]\\nExecStart=/bin/sleep 600\\n' >{unit} && systemctl daemon-reload")
    lab.do(PARIS, f"systemctl start mydb && {join}", 1, "mydb.service is running")
    lab.do(PARIS, f"systemctl stop mydb && cp mydb.service {unit} && systemctl daemon-reload")
    if left := paris.out("find", "/etc/sitegate", "/var/lib/sitegate", "-type", "f", check=False):
        raise RuntimeError(f"a refused join has written {left}")

    def expect_named(prompt: str, command: str, words: str) -> None:
        until(f"join says {words!r}", lambda: re.search(words, lab.do(prompt, f"{command} --timeout 2s", 4)), PATIENCE_S)

    lab.do(PARIS, "cp /etc/hosts . && sed -i /tiebreak/d /etc/hosts")
    expect_named(PARIS, join, r"tiebreak: .*DNS lookup failed.*/etc/hosts")
    expect_named(PARIS, join, r"lyon: .*run `sitegate join lyon.bundle` there")
    lab.do(PARIS, "cp hosts /etc/hosts")
    lab.network.drop("firewall", [f"tcp dport 9929 {rule}" for rule in Network.cut_in(lyon.place)])
    lab.do("root@tiebreak#", "sitegate join tiebreak.bundle --no-wait")
    expect_named("root@lyon#", "sitegate join lyon.bundle", r"firewall here")
    expect_named(PARIS, join, r"lyon: .*firewalls admit TCP port 9929")
    lab.network.heal("firewall")
    if lab.follow(INSTALL, JOIN).count("and votes; nothing was changed") != 3:
        raise RuntimeError("a repeated join has changed something")
    wanting = "printf '[Unit]\\nWants=mydb.service\\n[Install]\\nWantedBy=multi-user.target\\n' >/etc/systemd/system/app.target"
    lab.do(PARIS, f"{wanting} && systemctl enable app.target && {join}", says="mydb.service is started by app.target too")
    lab.do(PARIS, "systemctl disable app.target && rm /etc/systemd/system/app.target && systemctl daemon-reload")
    stop = "printf '[Service]\\nExecStop=/bin/sync\\n'"
    lab.do(PARIS, f"mkdir -p {unit}.d && {stop} >{unit}.d/stop.conf && systemctl daemon-reload && {join}", says="`kill-is-enough`")
    private = f"echo PrivateTmp=yes >>{unit}.d/stop.conf && systemctl daemon-reload"
    lab.do(PARIS, f"{private} && {join}", says="cannot reproduce PrivateTmp=")
    lab.do(PARIS, "/usr/lib/sitegate/services restart", says="cannot reproduce PrivateTmp=")
    until("`health` warns of the reset", lambda: "could reset paris" in lyon.out("sitegate", "status", check=False), PATIENCE_S)
    if "resets this host" in lab.do(PARIS, f"{join} --kill-is-enough mydb", says="reloaded"):
        raise RuntimeError("join warns of a reset although the choice was made")
    until("the warning has ended", lambda: "could reset" not in lyon.out("sitegate", "status", check=False), PATIENCE_S)
    lab.follow(INSTALL, GRANT)
    lab.expect_at("paris")


def operations(lab: InstallLab) -> None:
    """The bundles of docs/operations.md, under a ticket that keeps its token; then a reboot, and the health check."""
    prepare(lab, SHORT)
    lab.follow(INSTALL, JOIN)
    lab.follow(INSTALL, GRANT)
    lab.follow(INSTALL, "operator-admin")
    token = lab.expect_at("paris")
    for name in ("paris", "tiebreak"):
        lab.do("$", f"sitegate pki renew pki/{name} --days 900 && ssh root@{name} sitegate join - <{name}.bundle", says="reloaded")
        expect_days_left(lab, name, 899)
    lab.follow(OPERATIONS, "pki renew pki/paris")
    lab.do("$", "sitegate pki renew pki/paris --days 1826 --ssh")
    expect_days_left(lab, "paris", 1825)
    lab.do("$", "scp packages/sitegate_*.deb root@rome:sitegate.deb && ssh root@rome dpkg --install sitegate.deb")
    lab.follow(OPERATIONS, "member add rome")
    lab.do("$", "sed s/db/web/g hosts/paris/fenced.toml >web && cat web >>hosts/paris/fenced.toml && sitegate bundle paris")
    lab.do("$", "ssh root@paris sitegate join - --overwrite <paris.bundle", 1, "myweb.service is missing")
    lab.expect_healthy()
    if lab.expect_at("paris") != token:
        raise RuntimeError("db has lost its token")
    lab.do(PARIS, "sitegate move db --to rome")
    lab.expect_at("rome")
    lab.tiebreak.end()
    lab.tiebreak.boot()
    until("tiebreak votes after its reboot", lambda: lab.tiebreak.status().get("standing") == "voting", PATIENCE_S)
    lab.hosts["rome"].run("systemctl", "kill", "--signal=KILL", "mydb")
    lab.expect_at("paris")


def expect_days_left(lab: InstallLab, name: str, days: int) -> None:
    def is_seen() -> bool:
        members = lab.hosts["lyon"].status().get("members", [])
        return any(member["name"] == name and member["certificate_days_left"] == days for member in members)

    until(f"lyon sees the new certificate of {name}", is_seen, PATIENCE_S)


def command(lab: InstallLab) -> None:
    """`--command` in place of the unit."""
    writer = "python3 -SEsB /srv/lab/writer.py /srv/lab/writes $SITEGATE_TICKET $SITEGATE_SITE $SITEGATE_TOKEN"
    two_commands(lab, {UNIT: f"--command '{writer}' --expire 8s"})
    lab.do(PARIS, "sitegate move db --to paris")
    lab.expect_at("paris")
    priority = "ps -o nice=,oomadj= -p $(pgrep --newest --full '[w]riter.py')"
    expect(lab.do(PARIS, priority).split() == ["0", "0"], "the service inherits neither of the daemon's priorities")


def pacemaker(lab: InstallLab) -> None:
    """`--pacemaker`, with a cluster of one node at each site."""
    created = prepare(lab, {UNIT: "--pacemaker mydb --expire 10s --fence-within 20s"})
    lab.do(PARIS, "sitegate join paris.bundle", 1, "Pacemaker tickets were not checked")
    constraint = re.findall(r"`(pcs constraint [^`]+)`", created)[0]

    def make_cluster(node: Host) -> None:
        prompt = f"root@{node.name}#"
        cluster.furnish(node, node.name, [node])
        cluster.start([node])
        lab.do(prompt, "pcs property set stonith-enabled=false")
        parameters = f"ticket=db site={node.name} writer=/srv/lab/writer.py writes=/srv/lab/writes"
        lab.do(prompt, f"pcs resource create mydb ocf:lab:Writer {parameters} --disabled")
        lab.do(prompt, f"sitegate join {node.name}.bundle", 1, "ticket db gates nothing")
        lab.do(prompt, f"{constraint} && pcs resource enable mydb")

    lab.on_each([lab.hosts[site] for site in SITES], make_cluster)
    lab.follow(INSTALL, JOIN)
    lab.follow(INSTALL, GRANT)
    lab.expect_failover(created)


def by_hand(lab: InstallLab) -> None:
    """The section "Set up by hand"."""
    lab.follow(INSTALL, "dpkg --install")
    (lab.shared / "desk/formation.toml").write_text(INSTALL.block("toml", "[[member]]"))
    lab.follow(INSTALL, "pki init")
    for name in (*SITES, "tiebreak"):
        lab.write(name, "/etc/sitegate/member.toml", replaced(INSTALL.block("toml", "[tls]"), "paris", name, 3))
    for site in SITES:
        lab.write(site, "/etc/sitegate/fenced.toml", INSTALL.block("toml", "[resource.db]"))
    checked = lab.follow(INSTALL, "sitegate init")
    lab.expect_well()
    lab.follow(INSTALL, f"root@paris# sitegate {GRANT}")
    if json.loads(lab.do(PARIS, "sitegate check --json"))["warnings"]:
        raise RuntimeError("the manual's files cause warnings")
    lab.expect_failover(checked)


def packaged(server: Server, lab: InstallLab) -> None:
    """With the plan and the timers that `create` chooses."""
    if not Path(server.configuration).exists():
        raise RuntimeError(f"{server.configuration} is missing: install {server.package}")
    prepare(lab, {UNIT: f"--unit {server.package}.service"})
    for site in SITES:
        lab.do(f"root@{site}#", f"systemctl disable --now {server.package}.service")
    lab.follow(INSTALL, JOIN)
    Gated(lab, server).play()


def outages(lab: InstallLab) -> None:
    put_state_on_a_disk(lab)
    prepare(lab, {UNIT: f"--command '{WRITER}'"})
    lab.follow(INSTALL, JOIN)
    lab.follow(INSTALL, GRANT)
    lab.expect_at("paris")
    Outages(lab).play()


SCENARIOS: dict[str, Callable[[Any], None]] = {
    scenario.__name__.replace("_", "-"): scenario
    for scenario in (
        *(verbatim, quick, obstacles, operations, command, pacemaker, by_hand, outages),
        *(day_two, lost_workstation, node_tickets, bad_deploy, team),
    )
} | {server.package: partial(packaged, server) for server in SERVERS}


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    options.runs = 1
    if options.scenarios == "team":
        options.postgres = None
        return PostgresLab(options, ground, say, ("bastion",)).play(InstallLab.boot, SCENARIOS, ["app"])
    more = ["rome"] if options.scenarios in ("operations", "day-two", "bad-deploy") else []
    lab = InstallLab(options, ground, say, more, NODES if options.scenarios == "node-tickets" else SITES)
    return lab.play(InstallLab.boot, SCENARIOS, [] if any(server.package == options.scenarios for server in SERVERS) else ["db"])


def run(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    names = chosen(options, list(SCENARIOS), say)
    if not names:
        return 2
    say(f"following docs/install.md: {', '.join(names)}, in {directory}")
    return start_parts(options, directory, spawn, wait, {name: [name] for name in names})
