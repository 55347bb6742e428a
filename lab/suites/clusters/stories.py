"""Each story begins with one user of the lock and the other nodes waiting, and returns what it has seen."""

from collections.abc import Callable

from lab.suites.clusters.cluster import ADDRESSES, Cluster, furnish
from lab.suites.vm.guest import expect, wait_for

LINK_CUTS = 5


def other(cluster: Cluster, name: str) -> str:
    return next(it for it in cluster.guests if it != name)


def isolated(cluster: Cluster) -> str:
    cluster.isolate(user := cluster.next_user())
    return cluster.expect_takeover(user)


def hung(cluster: Cluster) -> str:
    """Only the watchdog is left."""
    cluster.guests[user := cluster.next_user()].run("kill -STOP $fenced")
    cluster.isolate(user)
    return cluster.expect_takeover(user)


def corosync_dies(cluster: Cluster) -> str:
    """The victim gets the revoke, while its lockspace or its resource lives on."""
    cluster.guests[user := cluster.next_user()].send(f"killall -KILL corosync {cluster.software.daemon}")
    return cluster.expect_takeover(user)


def link_cut(cluster: Cluster) -> str:
    """Each node fences the other."""
    survivors = []
    for _ in range(LINK_CUTS):
        cluster.settle()
        cluster.cut_between_nodes()
        wait_for("a reset", cluster.down)
        loser = cluster.down()[0]
        cluster.expect_takeover(loser)
        survivors.append(other(cluster, loser))
    return f"the survivors are {', '.join(survivors)}"


def winner_dies(cluster: Cluster) -> str:
    """It has condemned the other node, but has not revoked its ticket."""
    loser = other(cluster, winner := cluster.next_user())
    cluster.gate("attr", "set", "node/a", f"condemned-{'ab'.index(loser) + 1}", str(cluster.ticket(loser)["token"]), "--site", "a")
    cluster.guests[winner].cut_power()
    return cluster.expect_takeover(winner)


def late_off(cluster: Cluster) -> str:
    """An agent is held up while its victim is fenced by another, and rejoins."""
    guest = cluster.guests[other(cluster, victim := cluster.next_user())]
    guest.run(f"/usr/sbin/fence_sitegate -o off -n {victim} --delay 20 --timeout 600 >/tmp/late 2>&1 3>&- & late=$!")
    guest.run("until grep -q 'fencing token' /tmp/late; do sleep 0.2; done; kill -STOP $late")
    isolated(cluster)
    cluster.settle()
    said = guest.run("kill -CONT $late; wait $late && cat /tmp/late")
    expect("has started again" in said and cluster.ticket(victim)["wanted"] == "managed", f"the late agent says: {said}")
    return "it resets nobody"


def clean_shutdown(cluster: Cluster) -> str:
    guest = cluster.guests[user := cluster.next_user()]
    guest.run("sitegate site leave")
    cluster.next_user(but=user)
    expect(not cluster.down() and cluster.ticket(user)["proof"] == "receipt", "the node has left without a reset")
    guest.run("sitegate site return")
    return "it resets nobody"


def third_node(cluster: Cluster) -> str:
    """It is added while the others run. Then the user of the lock is cut off."""
    user = cluster.next_user()
    cluster.gate("member", "add", "c", "--role", "site", "--address", ADDRESSES["c"], "--dir", cluster.desk, "--no-wait")
    (cluster.desk / "formation.toml").write_text(cluster.gate("config", "show"))
    cluster.add("c")
    cluster.boot("c")
    cluster.gate("member", "add", "c", "--role", "site", "--address", ADDRESSES["c"], "--dir", cluster.desk)
    lease = f'acquire-after = "{cluster.ticket("a")["acquire_after_ms"]}ms"'
    (cluster.desk / "formation.toml").write_text(cluster.gate("config", "show") + f'\n[ticket."node/c"]\nonly = "c"\n{lease}\n')
    cluster.gate("config", "apply", "formation.toml")
    for name in "ab":
        furnish(cluster.guests[name], list("abc"))
    cluster.guests["a"].run("corosync-cfgtool -R")
    cluster.gate("grant", "node/c", "--site", "c")
    cluster.settle()
    expect(cluster.next_user() == user and not cluster.down(), "adding a node disturbs nobody")
    return isolated(cluster)


STORIES: dict[str, Callable[[Cluster], str]] = {
    story.__name__.replace("_", "-"): story
    for story in (isolated, hung, corosync_dies, link_cut, winner_dies, late_off, clean_shutdown, third_node)
}
