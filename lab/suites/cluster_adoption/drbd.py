"""booth on an imitation of DRBD 9, in clusters of two nodes. The suite `drbd` has the real one."""

import shutil
import time

from lab import GUEST
from lab.rig import cluster
from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.suites.cluster_adoption.booth import set_up_on_disk
from lab.suites.cluster_adoption.clusters import Clusters
from lab.suites.maintenance.sites import SLOW_S

FORCE = "sitegate replica force db --to lyon"


def imitate(lab: Clusters) -> None:
    (lab.shared / "drbd").mkdir()
    for node in lab.all_nodes():
        cluster.put(node, "/etc/drbd-node", node.name)
        for path in ("/usr/sbin/drbdsetup", "/usr/lib/ocf/resource.d/linbit/drbd"):
            cluster.put(node, path, (GUEST / "drbd_imitation.sh").read_text(), 0o755)


def expect_in_sync(lab: Clusters) -> None:
    with lab.explained():
        until("the loss has a bound", lambda: "loss" in (lab.tiebreak.ticket("db")["forecast"] or {}), PATIENCE_S)


def watched(lab: Clusters) -> None:
    state = lab.shared / "drbd"
    command = set_up_on_disk(lab)
    with lab.without_gap(db="paris"):
        lab.do("$", command, says="db is on DRBD", within_s=SLOW_S)
        expect_in_sync(lab)
        lab.do("$", "sitegate config show | grep -v ^max-lag >plain.toml && sitegate config apply plain.toml")
        until("the loss is unknown", lambda: lab.tiebreak.ticket("db")["forecast"].get("loss_unknown"), PATIENCE_S)
        lab.do("$", "sitegate ticket set db --max-lag 10s", says="behind for 10 s")
        expect_in_sync(lab)

    # Only a deputy can ask the primary, and the link breaks unnoticed.
    if (state / lab.active().name).read_text() == "Primary\n":
        lab.active().sh("sitegate site give")
    until("a deputy has the primary", lambda: (state / lab.active().name).read_text() != "Primary\n", PATIENCE_S)
    lab.expect_healthy()
    expect_in_sync(lab)
    shutil.copytree(state, lab.shared / "stalled")
    (lab.shared / "stalled").rename(state / "stalled")
    token = lab.expect_at("paris")
    lab.do("$", "sitegate move db --to lyon --timeout 30s || true")
    until("paris has the ticket again", lambda: lab.expect_at("paris") > token, PATIENCE_S)
    expect(" lyon " not in lab.writes.read_text(), "lyon has never written")
    shutil.rmtree(state / "stalled")
    expect_in_sync(lab)
    for site in ("lyon", "paris", "lyon"):
        lab.expect_healthy()
        lab.move_to(site)
        expect_in_sync(lab)

    within_s = lab.tiebreak.ticket("db")["forecast"]["within_ms"] / 1000
    lab.on_each(lab.nodes("lyon"), Host.end)
    for node in lab.nodes("lyon"):
        (state / node.name).unlink()
    until("paris takes over within the forecast", lambda: lab.tiebreak.ticket("db")["holder"] == "paris", within_s)
    lab.expect_at("paris")
    lab.revive("lyon")
    lab.expect_healthy()
    expect_in_sync(lab)

    (state / "cut").touch()
    lab.expect_problem("no-failover-target", "DRBD resource r0 is not connected")
    lab.expect_refused("move db --to lyon", "out of sync")
    lab.on_each(lab.nodes("paris"), Host.end)
    time.sleep(within_s + 5)
    expect(lab.tiebreak.ticket("db")["holder"] != "lyon", "nothing starts by itself")
    lab.do("$", "sitegate health", 2, FORCE)
    lab.do("$", f"{FORCE} --yes-lose-commits")
    lab.expect_at("lyon")
