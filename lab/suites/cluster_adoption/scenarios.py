"""Clusters that have had no arbiter."""

from collections.abc import Callable
from functools import partial

from lab import ROOT
from lab.rig.bare_hosts import DESK
from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.rig.page import Page
from lab.suites.cluster_adoption.clusters import Clusters
from lab.suites.maintenance import year
from lab.suites.maintenance.sites import SLOW_S

PACEMAKER = Page(ROOT / "docs/pacemaker.md")
CREATE = PACEMAKER.commands("sitegate create")[0][1]
ADD = "sitegate ticket add books --pacemaker ledger-clone --adopt"
UNDONE = "all changes are undone"
AT_PARIS = {"db": "paris", "books": "paris"}

Strike = Callable[[Clusters], None]
# A command, and a test that passes on a node of paris once the command has got so far.
Moment = tuple[str, str]
# The members run; the resource is shielded; it has the ticket.
MOMENTS = [
    (CREATE, "systemctl is-active sitegate-deputy"),
    (CREATE, 'cibadmin --query | grep -q \'name="sitegate-shielded" value="db"\''),
    (ADD, "crm_ticket --ticket books --get-attr sitegate-token"),
]


def create(lab: Clusters) -> None:
    before, files = lab.configuration(), lab.files_at_desk()
    with lab.without_gap(**AT_PARIS):
        lab.do("$", CREATE.replace("mydb", "mydbb"), 1, "the cluster has no resource mydbb")
        lab.do("$", f"{CREATE} --data-from lyon", 1, "run at paris")
        expect(lab.files_at_desk() == files, "a refused command changes no file of the workstation")
        lab.do("$", f"{CREATE} --dry-run", says="lyon: would enable mydb")
        expect(lab.configuration() == before, "the CIBs are as they were")
        lab.follow(PACEMAKER, "sitegate create")
        lab.do("$", CREATE, says="Nothing was changed")
        lab.do("$", ADD, says="loss-policy=demote")
    lab.expect_accepted()
    lab.move_and_cut("db", "books")
    with lab.without_gap(**AT_PARIS):
        for ticket in AT_PARIS:
            lab.do("$", f"sitegate ticket remove {ticket} --hand-back --ssh", says="runs at paris without sitegate")
        lab.hold(lab.times.lease_s / 2)
    expect(lab.configuration() == before, f"the CIBs are as they were: {lab.configuration()}")


def members(lab: Clusters) -> None:
    """At lyon, a member of the gated group is disabled, and not the group."""
    before, lyon = lab.configuration(), lab.nodes("lyon")[0]
    hand_back = "sitegate ticket remove db --hand-back --ssh"
    shared = '<meta_attributes id="shared"><nvpair id="shared-role" name="target-role" value="Started"/></meta_attributes>'
    dummy = '<primitive id="{}" class="ocf" provider="pacemaker" type="Dummy">{}</primitive>'.format
    with lab.without_gap(db="paris"):
        lab.do("$", CREATE.replace("mydb", "shop"), says="lyon: will enable mydb")
        member = dummy("web", '<meta_attributes id-ref="shared"/>')
        lyon.run("cibadmin", "--create", "--scope", "resources", "--xml-text", dummy("other", shared))
        lyon.run("cibadmin", "--modify", "--scope", "resources", "--xml-text", f'<group id="shop">{member}</group>')
        lyon.sh("echo '# edited here' >>/etc/sitegate/member.toml")
        adopted = lab.configuration(), lab.files_at_desk()
        lab.do("$", hand_back, 1, "web would start here")
        expect((lab.configuration(), lab.files_at_desk()) == adopted, "a refused hand-back changes nothing")
        lyon.sh("""for id in web other; do cibadmin --delete --xpath "//primitive[@id='$id']"; done""")
        lab.do("$", hand_back, says="runs at paris without sitegate")
        lab.hold(lab.times.lease_s / 2)
    expect(lab.configuration() == before, f"the CIBs are as they were: {lab.configuration()}")


def undone(lab: Clusters) -> None:
    """paris cannot take the ticket, which gates one resource already and is granted by hand."""
    for site, grant in (("paris", "crm_ticket --ticket db --grant --force &&"), ("lyon", "")):
        lab.nodes(site)[0].sh(f"{grant} pcs constraint ticket add db mydb loss-policy=stop && pcs resource enable mydb")
    before = lab.configuration()
    lab.on_each(lab.nodes("paris"), lambda node: node.sh("mount --bind /bin/false /usr/bin/timeout"))
    with lab.without_gap(**AT_PARIS):
        lab.do("$", f"{CREATE} --ticket books --pacemaker ledger || test $? -gt 0", says=UNDONE)
        lab.hold(lab.times.lease_s / 2)
        expect(lab.configuration() == before, f"the CIBs are as they were: {lab.configuration()}")
        lab.on_each(lab.nodes("paris"), lambda node: node.sh("umount /usr/bin/timeout"))
        lab.do("$", f"{CREATE} --ticket books --pacemaker ledger", says="SITEGATE OK")
    lab.expect_accepted()


def begin(lab: Clusters, command: str, sign: str) -> None:
    """Starts the command, and returns once the test `sign` passes."""
    lab.desk.run("systemd-run", "--unit=command", "--collect", "--setenv=HOME=/root", "sh", "-c", f"cd {DESK}; {command}")
    lab.hosts["paris2"].sh(f"for n in $(seq 3000); do {sign} >/dev/null 2>&1 && exit; sleep 0.02; done; exit 1", timeout=2 * PATIENCE_S)


def interrupt(lab: Clusters, strike: Strike, moments: list[Moment]) -> None:
    """Injects the fault at each moment. A command is repeated to its end before the next one begins."""
    for (command, sign), following in zip(moments, [*moments[1:], ("", "")], strict=True):
        begin(lab, command, sign)
        strike(lab)
        until("the command has ended", lambda: not lab.desk.is_active("command"), 3 * PATIENCE_S)
        if following[0] != command:
            lab.do("$", command, says="SITEGATE ", within_s=SLOW_S)


def kill(lab: Clusters) -> None:
    lab.desk.run("systemctl", "kill", "--signal=KILL", "command")
    lab.hold(lab.times.expire_s + 5)


def cut(lab: Clusters, holders: dict[str, str]) -> None:
    node = lab.hosts["paris1"]
    node.end()
    until("Pacemaker has fenced the node", lambda: node.name in lab.shot, PATIENCE_S)
    for ticket, site in holders.items():
        lab.expect_at(site, ticket)
    until("the command has ended", lambda: not lab.desk.is_active("command"), 3 * PATIENCE_S)
    node.boot()
    lab.shot.clear()
    lab.expect_online()


def expect_finished(lab: Clusters) -> None:
    lab.expect_healthy()
    lab.do("$", "sitegate move db books --to lyon")
    for ticket in AT_PARIS:
        lab.expect_at("lyon", ticket)
    lab.expect_accepted()


def killed(lab: Clusters) -> None:
    with lab.without_gap(**AT_PARIS):
        interrupt(lab, kill, MOMENTS)
    expect_finished(lab)


def power_cut(lab: Clusters) -> None:
    interrupt(lab, partial(cut, holders=AT_PARIS), MOMENTS)
    expect_finished(lab)


def without_node(lab: Clusters, moment: Moment, command: str, says: str) -> None:
    """The first node of paris dies at that moment. `command` runs while it is away, and again when it is back."""
    node, (interrupted, sign) = lab.hosts["paris1"], moment
    begin(lab, interrupted, sign)
    node.end()
    until("Pacemaker has fenced the node", lambda: node.name in lab.shot, PATIENCE_S)
    until("the command has ended", lambda: not lab.desk.is_active("command"), 3 * PATIENCE_S)
    with lab.without_gap(**AT_PARIS):
        said = lab.do("$", command, says=says, within_s=SLOW_S)
        expect("paris1 did not get this change" in said, f"the command names the node: {said}")
        node.boot()
        lab.shot.clear()
        lab.expect_online()
        lab.hold(lab.times.lease_s / 2)
        if command == CREATE:
            until("the lacking plan is reported", lambda: "paris1 of paris has no fence plan" in str(lab.tiebreak.status()), PATIENCE_S)
        lab.do("$", command, says=says, within_s=SLOW_S)


def node_away(lab: Clusters) -> None:
    without_node(lab, MOMENTS[0], CREATE, "SITEGATE ")
    lab.expect_healthy()
    before = lab.configuration()
    without_node(lab, MOMENTS[2], "sitegate ticket remove books --hand-back=paris --ssh", "runs at paris without sitegate")
    expect(lab.configuration() == before, f"the CIBs are as they were: {lab.configuration()}")
    lab.expect_accepted()


def set_members(lab: Clusters, has_spare: bool) -> None:
    """What `pcs cluster node add` and `remove` do."""
    lab.has_spare = has_spare
    lab.on_each(lab.nodes("paris"), lambda node: node.write("/etc/corosync/corosync.conf", lab.corosync("paris")))
    lab.hosts["paris1"].run("corosync-cfgtool", "-R")


def nodes(lab: Clusters) -> None:
    spare, name = lab.spare, f"{lab.spare.name}.example.net"
    lab.do("$", f"{CREATE} --ticket books --pacemaker ledger")

    def expect_usable(node: Host) -> None:
        until("the new node tracks the deadlines", node.is_well, PATIENCE_S)
        node.run("sitegate", "site", "take")
        lab.expect_healthy()

    with lab.without_gap(**AT_PARIS):
        lab.do("$", f"sitegate member add paris --node {name}", 1)
        set_members(lab, has_spare=True)
        spare.sh("systemctl enable --now corosync pacemaker")
        lab.expect_online()
        for _ in range(2):
            lab.follow(PACEMAKER, "member add")
        expect_usable(spare)
        lab.do("$", f"sitegate member remove paris --node {name}", 1, "remove it from the cluster first")
        spare.run("pcs", "cluster", "stop", timeout=SLOW_S)
        spare.sh(f"apt-get purge -y sitegate; rm -rf /etc/sitegate /var/lib/sitegate*; dpkg --install {DESK}/packages/sitegate_*.deb")
        spare.sh("systemctl start corosync pacemaker")
        lab.expect_online()
        lab.do("$", f"sitegate member replace paris --node {name}")
        expect_usable(spare)
        spare.run("pcs", "cluster", "stop", timeout=SLOW_S)
        set_members(lab, has_spare=False)
        lab.active().run("crm_node", "--force", "--remove", spare.name)
        lab.do("$", f"sitegate member remove paris --node {name}", says="paris has the nodes paris1, paris2")
        expect(not spare.is_active("sitegate-deputy"), "the old node's daemons are stopped")
    lab.expect_accepted()


def administrators_year(lab: Clusters) -> None:
    with lab.without_gap(db="paris"):
        lab.do("$", CREATE.replace("mydb", "shop"), says="mydb may take 360 s to stop")
    for node in lab.all_nodes():
        node.sh(f"cp {DESK}/packages/sitegate_*.deb /opt/sitegate.deb")
    # The writer gets a token only when it starts.
    lab.move_to("lyon")
    lab.move_to("paris")
    for name, work in year.SCENARIOS.items():
        if work is not year.node_added_and_removed:
            work(lab)
            lab.say(f"  {name}")


SCENARIOS: dict[str, Callable[[Clusters], None]] = {
    "create": create,
    "members": members,
    "undone": undone,
    "killed": killed,
    "power-cut": power_cut,
    "node-away": node_away,
    "nodes": nodes,
    "year": administrators_year,
}
