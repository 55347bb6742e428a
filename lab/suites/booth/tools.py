"""Scenarios of `--suite booth` for the tools around booth: Hawk, pcs, scripts, resource agents, and a second instance.

They test sitegate only. Each starts with the ticket granted to nobody.
"""

import json
import shutil
from collections.abc import Callable

from lab.rig.machine import until
from lab.rig.network import address, run
from lab.rig.ready import is_ready
from lab.rig.text import substituted
from lab.suites.booth.sites import ACTED_S, AGENT, ARBITRATOR, COMMAND_S_MAX, DAEMON, PLACES, SITES, STOP_WITHIN_S, TICKET, BoothSites

PARIS, LYON = (address(PLACES[site]) for site in SITES)
MANUAL, SECOND_TICKET = "hand", "web"
SECOND = "/etc/sitegate/instances/second"
AS_HAWK = ("setpriv", "--reuid=hacluster", "--regid=haclient", "--clear-groups")
# The first three are in the example of booth's manual, and do not fit together by booth's own rule.
CONF_LINES = ["timeout = 10", "retries = 5", "renewal-freq = 60", "attr-prereq = auto replica eq ok", f"ticket = {MANUAL}", "mode = manual"]


def expect(text: str, output: str) -> None:
    if text not in output:
        raise RuntimeError(f"expected {text!r} in: {output.strip()[-400:]}")


def refused(sites: BoothSites, node: str, *line: str, code: int = 1) -> str:
    """Runs a command that must fail, and returns its output."""
    done = sites.nodes[node].run(*line, timeout=COMMAND_S_MAX)
    output: str = done.stdout + done.stderr
    sites.log("refused", at_=node, line=line, exit=done.returncode, said=output)
    if done.returncode != code:
        raise RuntimeError(f"{' '.join(line)}: exit {done.returncode} instead of {code}: {output.strip()[-300:]}")
    for flag in ("--force", "--site", "--member", "--socket"):
        if flag in output:
            raise RuntimeError(f"{' '.join(line)} suggests {flag}, which booth does not have: {output.strip()}")
    return output


def gate_dummy(sites: BoothSites, ticket: str) -> None:
    for site in SITES:
        feed = f"primitive r_{ticket} ocf:pacemaker:Dummy\nrsc_ticket with-{ticket} {ticket}: r_{ticket} loss-policy=stop\n"
        sites.do(site, "crm", "configure", "load", "update", "-", feed=feed)


def hawk(sites: BoothSites) -> None:
    """Hawk's command lines, as its user."""
    listing = (*AS_HAWK, "booth", "client", "list", "2>/dev/null")
    expect("socket-group", refused(sites, "paris", *listing))
    member = substituted(sites.nodes["paris"].run("cat", "/etc/sitegate/member.toml").stdout, "^# socket-group", "socket-group")
    sites.do("paris", "tee", "/etc/sitegate/member.toml", feed=member)
    sites.do("paris", "crm", "-w", "resource", "restart", DAEMON)
    until("paris has restarted", lambda: sites.is_started("paris"), COMMAND_S_MAX)
    for site in SITES:
        granted = sites.do("paris", *AS_HAWK, "booth", "client", "grant", "-t", TICKET, "-s", address(PLACES[site]))
        expect("grant succeeded", granted)
        sites.expect_at(site, ACTED_S)
        expect(f"ticket: {TICKET}, leader: {address(PLACES[site])}, expires: ", sites.do("paris", *listing))
        sites.do("paris", *AS_HAWK, "booth", "client", "revoke", "-t", TICKET)
        sites.expect_nothing_runs()
    refused(sites, "paris", "setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "booth", "grant", TICKET)


def options_and_repeats(sites: BoothSites) -> None:
    """Options that only a grant takes are refused, hints name booth's commands, and a repeated command succeeds."""
    sites.grant("paris")
    for option in ("-F", "-C"):
        expect(f"{option} is only for `booth grant`", refused(sites, "paris", "booth", "revoke", option, TICKET))
    expect(f"`booth revoke {TICKET}`", refused(sites, "lyon", "booth", "grant", TICKET))
    sites.do("paris", "booth", "grant", TICKET)
    sites.hold(2)
    store = ("-t", TICKET, "-s", "other", "replica")
    for line in (("geostore", "set", *store, "ok"), ("geostore", "delete", *store), ("booth", "revoke", TICKET)):
        sites.do("paris", *line)
        sites.do("paris", *line)


def manual_ticket(sites: BoothSites) -> None:
    gate_dummy(sites, MANUAL)
    for node in PLACES:
        expect("ticket is not owned", sites.do(node, "booth", "revoke", MANUAL))
    sites.do("paris", "booth", "grant", MANUAL)
    expect(f"`booth grant -F -s {LYON} {MANUAL}`", refused(sites, "lyon", "booth", "grant", MANUAL))
    expect("revoke succeeded!", sites.do("lyon", "booth", "revoke", "-s", LYON, MANUAL))
    expect("ticket is not owned", sites.do("lyon", "booth", "revoke", "-s", LYON, MANUAL))


def geostore_agent(sites: BoothSites) -> None:
    """As a resource of the cluster. Without quorum it still stops in time."""

    def expect_attribute(value: str) -> None:
        line = ("geostore", "get", "-t", TICKET, "replica")
        until(f"replica is {value!r} at lyon", lambda: sites.nodes["lyon"].run(*line).stdout.strip() == value, COMMAND_S_MAX)

    feed = f"primitive replica ocf:booth:geostore params booth_ticket={TICKET} booth_config=booth op monitor interval=2s\n"
    sites.do("paris", "crm", "configure", "load", "update", "-", feed=feed)
    expect_attribute("ok")
    sites.do("paris", "crm", "-w", "resource", "stop", "replica")
    expect_attribute("")
    sites.stop("lyon", ARBITRATOR)
    for action in ("start", "stop", "start"):
        sites.do("paris", "crm", "-w", "resource", action, "replica")
    expect("value=0", sites.do("paris", "crm_failcount", "--query", "--resource", "replica"))
    sites.start("lyon", ARBITRATOR)
    expect_attribute("ok")
    sites.do("paris", "crm", "-w", "resource", "stop", "replica")
    expect_attribute("")


def sharedrsc_agent(sites: BoothSites) -> None:
    """paris reaches the directory through a shared file system, and lyon over ssh."""
    path = sites.ground / "it's shared"
    places = {"paris": str(path), "lyon": f"root@{address(PLACES[ARBITRATOR])}:{path}"}
    key = sites.ground / "ssh-key"
    run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(key)])
    sites.nodes["lyon"].write("/etc/ssh/ssh_config", f"IdentityFile {key}\nStrictHostKeyChecking no\nUserKnownHostsFile /dev/null\n")

    def act(site: str, action: str, code: int = 0) -> str:
        environment = ("OCF_ROOT=/usr/lib/ocf", "OCF_RESOURCE_INSTANCE=shared", f"OCF_RESKEY_dir={places[site]}")
        return refused(sites, site, "env", *environment, "/usr/lib/ocf/resource.d/booth/sharedrsc", action, code=code)

    # An unreachable host is not proof of a stop.
    act("lyon", "stop", 1)
    sites.do(ARBITRATOR, "mkdir", "-p", "/run/sshd")
    options = ("-oStrictModes=no", f"-oAuthorizedKeysFile={key}.pub", "-oPermitRootLogin=yes", "-oUsePAM=yes")
    sites.do(ARBITRATOR, "/usr/sbin/sshd", "-f", "/dev/null", "-h", key, *options)
    until("sshd answers", lambda: sites.nodes["lyon"].run("ssh", address(PLACES[ARBITRATOR]), "true").returncode == 0, COMMAND_S_MAX)
    for owner, other in (SITES, SITES[::-1]):
        act(owner, "monitor", 7)
        act(owner, "start")
        act(owner, "start")
        expect(f"claimed by {owner}", act(other, "start", 1))
        act(other, "stop")
        act(other, "monitor", 7)
        act(owner, "monitor")
        act(owner, "stop")
    if path.exists():
        raise RuntimeError(f"{path} is still there")
    expect('name="dir"', sites.do("paris", "crm_resource", "--show-metadata", "ocf:booth:sharedrsc"))


def add_second_instance(sites: BoothSites) -> None:
    """The same hosts on another port, with a comment in Latin-1. It is imported on a host that has the first formation's certificates."""
    conf, out = sites.ground / "second.conf", sites.ground / "second"
    peers = "".join(f"{'site' if name in SITES else 'arbitrator'} = {address(place)}\n" for name, place in PLACES.items())
    conf.write_bytes(f"# Z\xfcrich\nport = 9930\n{peers}ticket = {SECOND_TICKET}\nexpire = 30\n".encode("latin-1"))
    names = [f"--name={address(place)}={name}" for name, place in PLACES.items()]
    sites.do("paris", "sitegate", "import", "booth", conf, *names, "--out", out, "--stop-within", f"{STOP_WITHIN_S}s")
    sites.do("paris", "sitegate", "pki", "init", "--formation", out / "paris/formation.toml", "--out", out / "pki")
    for name, node in sites.nodes.items():
        directory = sites.system.members / name / "instances/second"
        shutil.copytree(out / name, directory)
        shutil.copytree(out / "pki" / name, directory / "pki")
        sites.do(name, "cp", conf, "/etc/booth")
        sites.do(name, "sitegate", "init", "--config", SECOND)
        if name in SITES:
            sites.system.change_plan(f"{name}/instances/second")
            node.order("second-fenced", ["/usr/sbin/sitegate-fenced", "--config", f"{SECOND}/fenced.toml"])


def second_instance(sites: BoothSites) -> None:
    """No command or agent for the second instance touches the first."""
    sites.grant("paris")
    first = sites.pid("paris")
    expect("no instance is set up", refused(sites, "paris", "booth", "revoke", "-c", "second", TICKET))
    add_second_instance(sites)
    refused(sites, "paris", "booth", "status", "-c", "second", code=7)
    sites.do("paris", "env", "OCF_ROOT=/usr/lib/ocf", "OCF_RESKEY_config=second", AGENT, "stop")
    gate_dummy(sites, SECOND_TICKET)
    sites.do(ARBITRATOR, "boothd", "daemon", "-c", "second")
    for site in SITES:
        feed = 'primitive second ocf:pacemaker:booth-site params config=/etc/booth/second.conf args="-l /run/second.pid"\n'
        sites.do(site, "crm", "-w", "configure", "load", "update", "-", feed=feed)

    def is_second_ready() -> bool:
        shown = sites.nodes["paris"].run("env", f"SITEGATE_CONFIG={SECOND}", "sitegate", "status", "--json")
        return is_ready(json.loads(shown.stdout or "{}"))

    until("the second instance is ready", is_second_ready, COMMAND_S_MAX)
    sites.do("paris", "booth", "grant", "-c", "second")
    for ticket, name in ((TICKET, "booth"), (SECOND_TICKET, "second")):
        expect(f'booth-cfg-name="{name}"', sites.do("paris", "crm_ticket", "--ticket", ticket, "--query-xml"))
    expect(f"ticket: {SECOND_TICKET}, leader: {PARIS}", sites.do(ARBITRATOR, "booth", "list", "-c", "second"))
    expect(f"`booth revoke -c second {SECOND_TICKET}`", refused(sites, "lyon", "booth", "grant", "-c", "second"))
    expect("does not exist", refused(sites, "paris", "booth", "revoke", "-c", "second", TICKET))
    sites.do("paris", "geostore", "set", "-c", "second", "colour", "blue")
    expect("colour blue", sites.do("paris", "geostore", "list", "-c", "second"))
    refused(sites, "paris", "geostore", "get", "-t", TICKET, "colour")
    sites.do("paris", "booth", "revoke", "-c", "second")
    sites.do("paris", "crm", "-w", "resource", "stop", "second")
    refused(sites, "paris", "booth", "status", "-c", "second", code=7)
    if sites.pid("paris") != first or sites.nodes["paris"].granted(SECOND_TICKET):
        raise RuntimeError("a command for the second instance reached the first")
    sites.hold(2)


TOOLS: dict[str, Callable[[BoothSites], None]] = {
    scenario.__name__.replace("_", "-"): scenario
    for scenario in (hawk, options_and_repeats, manual_ticket, geostore_agent, sharedrsc_agent, second_instance)
}
