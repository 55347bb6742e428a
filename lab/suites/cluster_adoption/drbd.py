"""booth on an imitation of DRBD 9, in clusters of two nodes. The suite `drbd` has the real one."""

import shutil
import time

from lab import GUEST
from lab.judge.history import read_writes
from lab.rig import cluster
from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.suites.cluster_adoption.booth import set_up_on_disk
from lab.suites.cluster_adoption.clusters import Clusters
from lab.suites.drbd.real import PAGE
from lab.suites.maintenance.sites import SLOW_S

FORCE = "sitegate replica force db --to lyon"
MAX_LAG_S = 10


def imitate(lab: Clusters) -> None:
    (lab.shared / "drbd").mkdir()
    for node in lab.all_nodes():
        cluster.put(node, "/etc/drbd-node", node.name)
        for path in ("/usr/sbin/drbdsetup", "/usr/lib/ocf/resource.d/linbit/drbd"):
            cluster.put(node, path, (GUEST / "drbd_imitation.sh").read_text(), 0o755)


def bound_ms(lab: Clusters) -> int:
    """The most that a failover would lose, or 0 without a bound."""
    return int((lab.tiebreak.ticket("db")["forecast"] or {}).get("loss", {}).get("at_most_ms", 0))


def expect_in_sync(lab: Clusters) -> None:
    with lab.explained():
        until("the loss has a bound", lambda: bound_ms(lab), PATIENCE_S)


def cut_link(lab: Clusters) -> float:
    (lab.shared / "drbd/cut").touch()
    return time.monotonic()


def unreplicated_s(lab: Clusters, site: str, cut_at: float) -> float:
    """For how long `site` has acknowledged writes that the other site lacks."""
    return max((it.at - cut_at for it in read_writes(lab.writes) if it.site == site and it.ticket == "db"), default=0.0)


def expect_loss(lab: Clusters, what: str, lost_s: float, forecast_s: float) -> None:
    lab.say(said := f"  {what} {lost_s:.1f} s of writes; the forecast was {forecast_s:.0f} s")
    expect(0 < lost_s <= forecast_s, said)


def watched(lab: Clusters) -> None:
    state = lab.shared / "drbd"
    command = set_up_on_disk(lab)
    with lab.without_gap(db="paris"):
        lab.do("$", command, says="db is on DRBD", within_s=SLOW_S)
        expect_in_sync(lab)
        lab.do("$", "sitegate config show | grep -v ^max-lag >plain.toml && sitegate config apply plain.toml")
        until("the loss is unknown", lambda: lab.tiebreak.ticket("db")["forecast"].get("loss_unknown"), PATIENCE_S)
        lab.do("$", f"sitegate ticket set db --max-lag {MAX_LAG_S}s", says=f"behind for {MAX_LAG_S} s")
        expect_in_sync(lab)

    # Only a deputy can ask the primary, and the link breaks unnoticed.
    if (state / lab.active().name).read_text() == "Primary\n":
        own_ms = bound_ms(lab)
        lab.active().sh("sitegate site give")
        # The new active node takes the mark away until the deputy answers, and then counts the age of that answer.
        until("the deputy has answered", lambda: bound_ms(lab) > own_ms, PATIENCE_S)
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
    lab.expect_healthy()
    lab.follow(PAGE, "sitegate drill")
    lab.expect_at("paris")
    expect_in_sync(lab)
    lab.expect_healthy()
    lab.move_to("lyon")
    expect_in_sync(lab)
    lab.expect_healthy()

    # The power fails while the link is broken, but before `max-lag` has passed.
    forecast = lab.tiebreak.ticket("db")["forecast"]
    within_s, loss_s = forecast["within_ms"] / 1000, forecast["loss"]["at_most_ms"] / 1000
    cut_at = cut_link(lab)
    until("lyon has written for half of `max-lag`", lambda: unreplicated_s(lab, "lyon", cut_at) > MAX_LAG_S / 2, PATIENCE_S)
    lab.on_each(lab.nodes("lyon"), Host.end)
    for node in lab.nodes("lyon"):
        (state / node.name).unlink()
    until("paris takes over within the forecast", lambda: lab.tiebreak.ticket("db")["holder"] == "paris", within_s)
    lab.expect_at("paris")
    expect_loss(lab, "the power cut has lost", unreplicated_s(lab, "lyon", cut_at), loss_s)
    (state / "cut").unlink()
    lab.revive("lyon")
    lab.expect_healthy()
    expect_in_sync(lab)

    cut_at = cut_link(lab)
    until("no failover is promised", lambda: not lab.tiebreak.ticket("db")["forecast"]["successor"], PATIENCE_S)
    expect_loss(lab, "the last possible failover would have lost", unreplicated_s(lab, "paris", cut_at), loss_s)
    lab.expect_problem("no-failover-target", "DRBD resource r0 is not connected")
    lab.expect_refused("move db --to lyon", "out of sync")
    lab.on_each(lab.nodes("paris"), Host.end)
    time.sleep(within_s + 5)
    expect(lab.tiebreak.ticket("db")["holder"] != "lyon", "nothing starts by itself")
    lab.do("$", "sitegate health", 2, FORCE)
    lab.do("$", f"{FORCE} --yes-lose-commits")
    lab.expect_at("lyon")
