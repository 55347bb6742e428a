"""`--suite ansible`: the collection in ansible/ sets up a formation on bare hosts, and then changes it.

The sites are single hosts with systemd, or Pacemaker clusters in the scenarios named `cluster-…`. Each scenario begins and ends with
`db` at paris. What `db` gates writes to the shared file, from which tokens, failovers and overlaps are judged.
"""

from argparse import Namespace
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from lab import GUEST
from lab.rig import cluster
from lab.rig.hosts import PATIENCE_S, WRITER, Host, Say, start
from lab.rig.machine import until
from lab.rig.text import replaced
from lab.suites.ansible.keys import expect_only_own_keys
from lab.suites.ansible.lab import AnsibleLab

DAEMONS = ("sitegate-fenced", "sitegate-deputy", "sitegated", "sitegate-arbitrator")
ARBITRATOR = {"sitegate_role": "arbitrator"}
# The lease is long enough for a restart on a busy machine.
VARIABLES = {"sitegate_formation": "acme", "sitegate_expire": "20s", "sitegate_stable_seconds": 2, "sitegate_timeout": PATIENCE_S}
CONFIRMED = ("-e", "sitegate_allow_removal=true")


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise RuntimeError(f"{what}: {found!r} instead of {wanted!r}")


def pids(hosts: list[Host]) -> dict[str, list[str]]:
    return {host.name: host.out("systemctl", "show", "--value", "-p", "MainPID", *DAEMONS).split() for host in hosts}


def version(host: Host) -> str:
    return host.out("dpkg-query", "-Wf", "${Version}", "sitegate-arbitrator" if host.name == "tiebreak" else "sitegate", check=False)


def voters(lab: AnsibleLab) -> list[str]:
    return sorted(member["name"] for member in lab.tiebreak.status()["members"] if member["membership"] == "voter")


@contextmanager
def undisturbed(lab: AnsibleLab, restarts: bool = False) -> Iterator[None]:
    """db keeps its token and its process at paris. Without `restarts`, so do all daemons."""
    hosts = lab.listed()
    token, before = lab.expect_at("paris"), pids(hosts)
    writers = [host.out("pgrep", "-f", "writer.py /srv/lab/writes db", check=False) for host in hosts]
    yield
    expect("the token", lab.expect_at("paris"), token)
    expect("the writers", [host.out("pgrep", "-f", "writer.py /srv/lab/writes db", check=False) for host in hosts], writers)
    if not restarts:
        expect("the daemons", pids(hosts), before)


def expect_converged(lab: AnsibleLab) -> None:
    expect("changes of a second run", lab.playbook().changes, 0)
    until("the formation is healthy", lambda: lab.tiebreak.run("sitegate", "health", check=False).returncode == 0, PATIENCE_S)


def ticket(**options: object) -> dict[str, Any]:
    return {"sitegate.geo.ticket": {"name": "db", **options}}


def move(lab: AnsibleLab, site: str) -> None:
    rehearsal = ("sitegate", "move", "db", "--to", site, "--dry-run")
    until(f"db can move to {site}", lambda: lab.tiebreak.run(*rehearsal, check=False).returncode == 0, PATIENCE_S)
    expect("changes of a move", lab.tasks("tiebreak", ticket(state="granted", site=site, move=True)).changes, 1)
    lab.expect_at(site)


def create(lab: AnsibleLab) -> None:
    lab.playbook("--check").expect("+[resource.db]")
    expect("after a check, the packages", [version(host) for host in lab.listed()], [""] * len(lab.members))
    expect("after a check, the CA's directory exists", lab.directory.exists(), False)
    # At this verbosity Ansible prints the modules' arguments, which `keys` searches.
    lab.playbook("-vvv")
    lab.expect_at("paris")


def set_up(lab: AnsibleLab) -> None:
    for host in lab.hosts.values():
        for unit, name in (("mydb", "db"), ("web", "web")):
            environment = f"EnvironmentFile=/run/sitegate/tickets/{name}.env"
            stop = "ExecStop=/bin/date\n" * (unit == "web")
            host.put(f"/etc/systemd/system/{unit}.service", f"[Service]\n{environment}\nExecStart={WRITER}\n{stop}")
    lab.members = {"paris": {}, "lyon": {}, "tiebreak": ARBITRATOR}
    lab.variables = {**VARIABLES, "sitegate_fence_within": "4s", "sitegate_tickets": {"db": {"unit": "mydb.service", "site": "paris"}}}
    lab.lay_out(list(lab.members))
    create(lab)


def set_up_clusters(lab: AnsibleLab) -> None:
    """paris has two nodes, and room for a third. lyon has one. `mydb` is not gated yet."""
    lab.members = {**{node: {"sitegate_member": "paris"} for node in ("paris1", "paris2")}, "lyon": {}, "tiebreak": ARBITRATOR}
    lab.variables = {**VARIABLES, "sitegate_fence_within": "15s", "sitegate_tickets": {"db": {"pacemaker": "mydb", "site": "paris"}}}
    # Until it is gated, mydb runs at both sites, as a database does before it has a geo cluster. It then writes to no shared file.
    agent = (GUEST / "ocf_writer.sh").read_text()
    agent = replaced(agent, '--quiet) || return "$OCF_ERR_GENERIC"', "--quiet) || OCF_RESKEY_writes=/dev/null token=0")
    for node in (*lab.nodes("paris"), lab.hosts["lyon"]):
        cluster.furnish(node, node.site, [each for each in lab.nodes(node.site) if each.name != "paris3"])
        node.put(cluster.WRITER_AGENT, agent, 0o755)
    lab.lay_out(list(lab.members))
    cluster.start(lab.nodes("paris")[:2], [lab.hosts["lyon"]])

    def add_resource(node: Host) -> None:
        node.run("pcs", "property", "set", "stonith-enabled=false", "dc-deadtime=5s")
        node.run("pcs", "resource", "defaults", "update", "resource-stickiness=100")
        parameters = ["ticket=db", f"site={node.site}", "writer=/srv/lab/writer.py", "writes=/srv/lab/writes"]
        node.run("pcs", "resource", "create", "mydb", "ocf:lab:Writer", *parameters, "op", "stop", "timeout=4s")

    lab.on_each([lab.hosts["paris1"], lab.hosts["lyon"]], add_resource)
    create(lab)


def repeated(lab: AnsibleLab) -> None:
    with undisturbed(lab):
        expect_converged(lab)
        expect("changes of a check", lab.playbook("--check").changes, 0)


def failover(lab: AnsibleLab) -> None:
    """The role neither removes the dead site nor moves the ticket back."""
    nodes = [node for node in lab.listed() if node.site == "paris"]
    lab.power_cut(nodes)
    token = lab.expect_at("lyon", within_s=2 * PATIENCE_S)
    expect("changes without paris", lab.playbook("--limit", "!paris*").changes, 0)
    lab.on_each(nodes, Host.boot)
    lab.expect_well()
    expect("changes after the failover", lab.playbook().changes, 0)
    expect("the token", lab.expect_at("lyon"), token)
    move(lab, "paris")


def modules(lab: AnsibleLab) -> None:
    def facts(*conditions: str) -> list[dict[str, Any]]:
        return [{"sitegate.geo.facts": {}}, {"assert": {"that": list(conditions)}, "vars": {"seen": "{{ ansible_facts.sitegate }}"}}]

    standby, online = ({"sitegate.geo.standby": {"site": "paris", "state": state}} for state in ("standby", "online"))
    to_lyon = ticket(state="granted", site="lyon", move=True)
    with undisturbed(lab):
        checked = lab.tasks("lyon", to_lyon, ticket(state="revoked"), ticket(paused=True), standby, check=True)
        checked.expect('+            "lyon"', '+        "state": "revoked"', '+        "paused": true', '+        "state": "standby"')
        expect("changes of a check", checked.changes, 4)
        token = f"seen.tickets.db.token == {lab.expect_at('paris')}"
        as_before = facts(
            "seen.held == ['db']", "seen.quorum", "not seen.tickets.db.paused", "seen.members.paris.standby == 'online'", token
        )
        expect("changes", lab.tasks("paris", *as_before, ticket(state="granted", site="lyon"), online).changes, 0)
        pauses = [ticket(paused=True), ticket(name="d*", paused=True), *facts("seen.tickets.db.paused"), ticket(paused=False)]
        expect("changes of two pauses and a resume", lab.tasks("lyon", *pauses).changes, 2)
        lab.tasks("lyon", ticket(name="bd", paused=True), fails=True).expect("no ticket matches 'bd'")
    # The control node uses the operator's certificate that the role has issued.
    remote = {"member": lab.hosts["lyon"].out("hostname", "-i"), "cert": str(lab.directory / "pki/operator-admin/admin.pem")}
    from_afar = {"sitegate.geo.standby": {"site": "paris", **remote}}
    expect("changes of two standbys", lab.tasks("localhost", from_afar, from_afar).changes, 1)
    lab.expect_at("lyon")
    expect("changes of two revokes", lab.tasks("lyon", online, ticket(state="revoked"), ticket(state="revoked")).changes, 2)
    expect("changes of the role after a revoke", lab.playbook().changes, 0)
    expect("sites that run db", [host.name for host in lab.listed() if host.is_active("mydb")], [])
    lab.tasks("lyon", ticket(state="granted", site="paris"))
    lab.expect_at("paris")


def refused(lab: AnsibleLab) -> None:
    """Mistakes in the inventory stop the run before it changes anything."""
    mistakes: list[tuple[dict[str, Any], str]] = [
        ({"sitegate_tickets": {"db": {"unti": "mydb.service"}}}, "did you mean 'unit'"),
        ({"sitegate_tickets": {"db": {"unit": "web.service"}}}, "the old unit would run unfenced"),
        ({"sitegate_tickets": {"web": {"unit": "web.service"}}}, "The inventory lacks the ticket db"),
        ({"sitegate_formation_settings": {"heartbeet": "1s"}}, "heartbeet"),
        ({"sitegate_directory": str(lab.shared / "elsewhere")}, "Restore that directory from your backup"),
    ]
    good = lab.variables
    (lab.shared / "elsewhere").mkdir(exist_ok=True)
    with undisturbed(lab):
        for mistake, message in mistakes:
            lab.variables = good | mistake
            run = lab.playbook(fails=True)
            run.expect(message)
            expect("changes of a refused run", run.changes, 0)
        # Every host has the shared directory, as it would have a home on NFS.
        lab.variables = good | {"sitegate_directory": "/srv/lab"}
        share = f'mount -t tmpfs tmpfs /srv && mkdir /srv/lab && mount --bind {lab.shared} /srv/lab && exec "$@"'
        lab.playbook(fails=True, through=["unshare", "--mount", "sh", "-c", share, "sh"]).expect("no member may have the CA's key")
    lab.variables = good


def tickets(lab: AnsibleLab) -> None:
    """A new ticket and a longer plan at once, and back: the timers and the plans must change in the right order."""
    before = lab.variables
    acquire_after_ms = lab.tiebreak.ticket("db")["acquire_after_ms"]
    with undisturbed(lab):
        more = {**before["sitegate_tickets"], "web": {"unit": "web.service", "site": "lyon"}}
        more["hand"] = {"command": "/bin/sleep 4242", "site": "lyon", "formation": {"manual": True}}
        lab.variables = before | {"sitegate_tickets": more, "sitegate_fence_within": "20s"}
        lab.playbook("--check").expect("+[ticket.web]", "+[resource.web]")
        lab.playbook(fails=True).expect("a crash could reset a host", "sitegate_accept_reset")
        expect("web after a check and a refusal", "web" in lab.tiebreak.out("sitegate", "config", "show"), False)
        more["web"]["kill_is_enough"] = ["web.service"]
        lab.playbook()
        lab.expect_at("lyon", "web")
        expect("a longer acquire-after", lab.tiebreak.ticket("web")["acquire_after_ms"] > acquire_after_ms, True)
        lab.hosts["lyon"].run("pgrep", "-f", "sleep 4242")
        # The role must not grant a manual ticket again either.
        lab.tiebreak.run("sitegate", "revoke", "hand")
        expect_converged(lab)
        lab.variables = before
        lab.playbook(*CONFIRMED)
        expect("sites that run web", [host.name for host in lab.listed() if host.is_active("web")], [])
        expect_converged(lab)


def settings(lab: AnsibleLab) -> None:
    """A key that a reload cannot change restarts its daemon, and a file that was edited on a host is restored."""
    paris, lyon = lab.hosts["paris"], lab.hosts["lyon"]
    with undisturbed(lab, restarts=True):
        lyon.run("sh", "-c", "echo 'edited = ' >>/etc/sitegate/member.toml")
        before = pids([paris, lyon])
        lab.members["paris"] = {"sitegate_fenced_settings": {"concurrency": 40}}
        lab.playbook().expect("+concurrency = 40", "-edited = ")
        expect("the concurrency", '"concurrency":40' in paris.out("sitegate", "fence", "status", "--json").replace(" ", ""), True)
        expect(
            "the other daemons",
            pids([paris, lyon]),
            {"paris": [str(paris.main_pid(DAEMONS[0])), *before["paris"][1:]], "lyon": before["lyon"]},
        )
        expect_converged(lab)


def certificates(lab: AnsibleLab) -> None:
    def is_accepted(certificate: Path) -> bool:
        return lab.control("sitegate", "status", "--member", lab.tiebreak.out("hostname", "-i"), "--cert", str(certificate)).returncode == 0

    def days_left() -> list[int]:
        return [member["certificate_days_left"] for member in lab.hosts["lyon"].status()["members"]]

    with undisturbed(lab):
        lab.playbook("-e", "sitegate_renew_days=2000 sitegate_certificate_days=3000 sitegate_viewers=carol")
        until("lyon sees the renewed certificates", lambda: min(days_left()) > 2900, PATIENCE_S)
        kept = lab.home / "carol"
        lab.control("cp", "-rT", str(lab.directory / "pki/viewer-carol"), str(kept))
        expect("the viewer is accepted", is_accepted(kept / "carol.pem"), True)
        lab.variables["sitegate_revoked_users"] = ["carol"]
        lab.playbook()
        expect("the revoked viewer is accepted", is_accepted(kept / "carol.pem"), False)
        expect("the operator is accepted", is_accepted(lab.directory / "pki/operator-admin/admin.pem"), True)
        expect_converged(lab)


def added(lab: AnsibleLab) -> None:
    """rome joins and runs db. Then it leaves the inventory while it holds db."""
    lab.hosts["rome"].boot()
    with undisturbed(lab):
        lab.members["rome"] = {}
        lab.playbook("--check").expect('"rome": "joining"')
        expect("the voters after a check", voters(lab), ["lyon", "paris", "tiebreak"])
        lab.playbook()
        expect("the voters", voters(lab), ["lyon", "paris", "rome", "tiebreak"])
        expect_converged(lab)
    move(lab, "rome")
    expect_only_own_keys(lab)
    del lab.members["rome"]
    lab.playbook(fails=True).expect("The inventory lacks the member rome")
    lab.expect_at("rome")
    lab.playbook(*CONFIRMED)
    expect("the voters", voters(lab), ["lyon", "paris", "tiebreak"])
    expect("rome has a certificate", (lab.directory / "pki/rome").exists(), False)
    lab.expect_at("paris")
    expect_converged(lab)
    lab.power_cut([lab.hosts["rome"]])


def reinstalled(lab: AnsibleLab) -> None:
    lyon = lab.hosts["lyon"]
    with undisturbed(lab, restarts=True):
        lyon.run("dpkg", "--purge", "sitegate")
        lyon.run("rm", "-rf", "/etc/sitegate", "/var/lib/sitegate")
        lab.playbook(fails=True).expect("sitegate_readmit=lyon")
        lab.playbook("-e", "sitegate_readmit=lyon")
        expect_converged(lab)


def expect_upgrade(lab: AnsibleLab) -> None:
    new = lab.offer_new_version()
    lab.playbook()
    for host in lab.listed():
        expect(f"the version at {host.name}", version(host), new)
        programs = host.out("sh", "-c", "for pid in $(pgrep ^sitegate); do readlink /proc/$pid/exe; done")
        expect(f"old programs run at {host.name}", "deleted" in programs or not programs, False)
    expect_converged(lab)


def upgraded(lab: AnsibleLab) -> None:
    with undisturbed(lab, restarts=True):
        expect_upgrade(lab)


def broken_upgrade(lab: AnsibleLab) -> None:
    """The new sitegated does not start. The holder is not touched, not even by a second run, and a good version repairs lyon."""
    paris, lyon = lab.hosts["paris"], lab.hosts["lyon"]
    with undisturbed(lab, restarts=True):
        before = version(paris), pids([paris])
        broken = lab.offer_new_version(broken="sitegated")
        lab.playbook(fails=True).expect("sitegated did not start again")
        expect("the versions", [version(lab.tiebreak), version(lyon)], [broken, broken])
        lab.playbook("-e", "sitegate_timeout=5", fails=True).expect("lyon is unreachable")
        expect("paris", (version(paris), pids([paris])), before)
        expect_upgrade(lab)


def node_added(lab: AnsibleLab) -> None:
    """paris3 joins the cluster of paris, and can then be its active node."""
    first, new = lab.hosts["paris1"], lab.hosts["paris3"]
    with undisturbed(lab, restarts=True):
        new.boot()
        for node in lab.nodes("paris"):
            node.write(cluster.CONFIGURATION, cluster.corosync_conf("paris", lab.nodes("paris")))
        first.run("corosync-cfgtool", "-R")
        new.run("systemctl", "enable", "--now", "corosync", "pacemaker")
        cluster.expect_online(lab.nodes("paris"))
        lab.members[new.name] = {"sitegate_member": "paris"}
        lab.playbook()
        expect_converged(lab)
        new.run("sitegate", "site", "take")
        expect("paris3 runs sitegated", new.is_active("sitegated"), True)


Scenario = Callable[[AnsibleLab], None]


def named(prefix: str, *scenarios: Scenario) -> dict[str, Scenario]:
    return {prefix + each.__name__.replace("_", "-"): each for each in scenarios} | {f"{prefix}keys": expect_only_own_keys}


SINGLE = named("", repeated, modules, refused, tickets, settings, certificates, upgraded, broken_upgrade, added, reinstalled, failover)
CLUSTER = named("cluster-", repeated, upgraded, failover, node_added)


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    if options.scenarios.startswith("cluster-"):
        return AnsibleLab(options, ground, say, ["paris1", "paris2", "paris3", "lyon"]).play(set_up_clusters, dict(CLUSTER), ["db"])
    return AnsibleLab(options, ground, say, ["paris", "lyon", "rome"]).play(set_up, dict(SINGLE), ["db"])


def run(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    names = options.scenarios.split(",") if options.scenarios else [*SINGLE, *CLUSTER]
    if unknown := set(names) - {*SINGLE, *CLUSTER}:
        say(f"error: no such scenario: {', '.join(sorted(unknown))}; there are {', '.join([*SINGLE, *CLUSTER])}")
        return 2
    # A scenario's changes to the inventory last, so each runs once.
    options.runs = 1
    for place, scenarios in (("systemd", SINGLE), ("pacemaker", CLUSTER)):
        if chosen := [name for name in names if name in scenarios]:
            say(f"{', '.join(chosen)}, in {directory / place}")
            if code := start(options, directory / place, spawn, wait, chosen):
                return code
    return 0
