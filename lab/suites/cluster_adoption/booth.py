"""Debian's booth, set up by `pcs booth`, with a ticket at each site."""

import shutil
from functools import partial

from lab import ROOT
from lab.rig.bare_hosts import DESK
from lab.rig.hosts import PATIENCE_S, expect
from lab.rig.machine import until
from lab.rig.network import address
from lab.rig.page import Page
from lab.suites.cluster_adoption.clusters import Clusters
from lab.suites.cluster_adoption.scenarios import Moment, cut, interrupt, kill
from lab.suites.maintenance.sites import SLOW_S

FROM_BOOTH = Page(ROOT / "docs/from-booth.md")
FLOATING = {"paris": address(101), "lyon": address(102)}
HOLDERS = {"db": "paris", "books": "lyon"}
EXPIRE_S = 30
INSTALL = """for name in booth boothd geostore; do
    printf '#!/bin/sh\\nexec /srv/lab/booth/%s "$@"\\n' $name >/usr/sbin/$name; chmod 755 /usr/sbin/$name
done
cd /srv/lab/booth/root && cp --parents usr/lib/systemd/system*/booth* usr/lib/ocf/resource.d/pacemaker/booth-site /
mkdir -p /etc/booth"""


def set_up(lab: Clusters, books: str = "before-acquire-handler=/bin/true") -> str:
    """Returns the manual's command. `books` is an option of that ticket."""
    first, members = lab.hosts["paris1"], [*lab.all_nodes(), lab.tiebreak]
    shutil.copytree(lab.options.booth, lab.shared / "booth", symlinks=True)
    lab.on_each(members, lambda host: host.sh(INSTALL))
    first.sh(f"pcs booth setup sites {' '.join(FLOATING.values())} arbitrators {address(lab.tiebreak.place)} --force")
    first.sh(f"pcs booth ticket add db expire={EXPIRE_S} timeout=1 'attr-prereq=auto replica eq ok'")
    first.sh(f"pcs booth ticket add books expire={EXPIRE_S} timeout=1 {books}")
    first.sh(f"tar -cf /srv/lab/booth.tar /etc/booth && cp /etc/booth/booth.conf {DESK}")
    lab.on_each(members, lambda host: host.sh("tar -C / -xf /srv/lab/booth.tar"))
    # Debian's unit runs an instance for each configuration.
    lab.tiebreak.sh("systemctl daemon-reload && systemctl enable --now booth")
    for site, floating in FLOATING.items():
        lab.nodes(site)[0].sh(f"pcs booth create ip {floating} && crm_resource --wait")
    for ticket, site in HOLDERS.items():
        grant = f"booth grant -s {FLOATING[site]} {ticket}"
        until(f"booth grants {ticket}", lambda grant=grant: first.run("sh", "-c", grant, check=False).returncode == 0, PATIENCE_S)
    for floating in FLOATING.values():
        first.sh(f"geostore set -s {floating} -t db replica ok")
    names = {"10.0.0.21": FLOATING["paris"], "10.0.0.22": FLOATING["lyon"], "10.0.0.3": address(lab.tiebreak.place)}
    command: str = FROM_BOOTH.commands("--adopt")[-1][1]
    for example, real in names.items():
        command = command.replace(f"{example}=", f"{real}=")
    return command


def expect_booth(lab: Clusters) -> None:
    """booth renews both leases."""
    lab.hold(EXPIRE_S + 5)
    listed = lab.tiebreak.sh("booth list")
    expect(all(f"{ticket}, leader: {FLOATING[site]}" in listed for ticket, site in HOLDERS.items()), f"booth has the tickets: {listed}")


def replaced(lab: Clusters) -> None:
    command = set_up(lab)
    with lab.without_gap(**HOLDERS):
        lab.do("$", f"{command} --dry-run", says="would stop and disable booth-booth-service")
        lab.do("$", "sed -i.good 's|/bin/true|/bin/false|' booth.conf")
        lab.do("$", f"{command} || test $? -gt 0", says="all changes are undone", within_s=SLOW_S)
        expect_booth(lab)
        lab.do("$", f"mv booth.conf.good booth.conf; {command}", says="SITEGATE OK", within_s=SLOW_S)
        lab.do("$", command, says="Nothing was changed")
        lab.do("$", "sitegate attr get db replica --site lyon", says="ok")
    lab.expect_healthy()
    lab.do("$", "sitegate drill db --ssh </dev/null", 2, "loss-policy=fence, so Pacemaker shoots")
    lab.move_and_cut(*HOLDERS)


def set_up_on_disk(lab: Clusters) -> str:
    """The server runs on a promoted disk, and is ordered after booth's group. At each site, one host has another name than its node."""
    command = set_up(lab)
    for site in FLOATING:
        lab.nodes(site)[0].sh("pcs constraint order booth-booth-group then served id=after-booth && crm_resource --wait")
    return command


def on_disk(lab: Clusters) -> None:
    command = set_up_on_disk(lab)
    with lab.without_gap(db="paris"):
        said = lab.do("$", command, says="disk may take 300 s to stop", within_s=SLOW_S)
    expect("Fencing has 60 s" in said and "avoids any reset" in said, f"the summary explains the limit of fencing: {said}")
    until("the loss is unknown", lambda: "the data loss is unknown" in lab.tiebreak.sh("sitegate status"), PATIENCE_S)
    lab.do("$", "sitegate move db --to lyon --dry-run", says="Data loss: unknown")
    lab.move_to("lyon")
    node = lab.active()
    listed = node.sh("ln -s /usr/bin/sitegate /run/booth && /run/booth list")
    expect(f"db, leader: {FLOATING['lyon']}" in listed, f"booth's commands show the floating address: {listed}")
    exported = node.sh("sitegate export booth 2>&1")
    expect(all(f'site = "{it}"' in exported for it in FLOATING.values()), f"the export has the floating addresses: {exported}")


def on_disk_with_faults(lab: Clusters) -> None:
    """The first import fails, and restores the order. Then the clusters change, and lose a node and a site."""
    command = set_up_on_disk(lab)
    with lab.without_gap(db="paris"):
        lab.do("$", f"{command} --dry-run", says="would remove booth from the constraint after-booth")
        lab.do("$", "sed -i.good 's|/bin/true|/bin/false|' booth.conf")
        lab.do("$", f"{command} || test $? -gt 0", says="all changes are undone", within_s=SLOW_S)
        expect(all(' id="after-booth"' in it for it in lab.configuration()), "the order is back")
        lab.do("$", f"mv booth.conf.good booth.conf; {command}", says="SITEGATE OK", within_s=SLOW_S)
        lab.pcs("resource update disk op demote timeout=200s", "lyon")
        lab.do("$", "sitegate ticket set db --fence-within 40s --ssh", says="then 50 s for fencing")
        lab.expect_problem("plan-outdated", "650 s until disk has stopped")
        # A level of 60 s is enough for any timeouts.
        lab.do("$", "sitegate ticket set db --fence-within 60s --ssh", says="then 70 s for fencing")
        lab.expect_healthy()
    (lab.host_of("mydb") or lab.active()).end()
    until("Pacemaker has fenced the node", lambda: lab.shot, PATIENCE_S)
    lab.expect_at("paris")
    lab.revive()
    for site in ("lyon", "paris"):
        lab.expect_healthy()
        lab.move_to(site)
    lab.expect_healthy()
    lab.move_and_cut("db", within_s=SLOW_S + PATIENCE_S)


def moments(command: str) -> list[Moment]:
    """The files are there; booth is being stopped; sitegate has the ticket."""
    signs = [
        "test -e /etc/sitegate/fenced.toml",
        "crm_resource --resource booth-booth-service --meta --get-parameter target-role | grep -q Stopped",
        "crm_ticket --ticket db --get-attr sitegate-token",
    ]
    return [(command, sign) for sign in signs]


def killed(lab: Clusters) -> None:
    """books is a manual ticket here."""
    command = set_up(lab, "mode=manual --force")
    with lab.without_gap(**HOLDERS):
        interrupt(lab, kill, moments(command))
    lab.expect_healthy()
    lab.do("$", "sitegate move books --to paris")
    lab.expect_at("paris", "books")
    lab.do("$", "sitegate status books", says="manual")


def power_cut(lab: Clusters) -> None:
    interrupt(lab, partial(cut, holders=HOLDERS), moments(set_up(lab)))
    lab.expect_healthy()
    lab.move_and_cut(*HOLDERS)
