"""What happens to the ticket of `--suite pacemaker`. Each is a function of the lab, and begins and ends with the ticket at paris."""

import json
import shutil
import signal
import time
from functools import partial

from lab import GUEST
from lab.rig.machine import until
from lab.rig.network import address, mac
from lab.rig.text import replaced
from lab.suites.pacemaker.lab import COMMAND_S_MAX, RESOURCE, SPARE, TICKET, crash, switch_role

# The CIB's `expires`, and with it what the ticket gates, is brought up to date within this.
RENEWED_S = 15


def moved(lab):
    """There and back, as a site admin does it."""
    lab.wish("paris", "move", TICKET, "--to", "lyon")
    lab.expect_at("lyon")
    back(lab)


def back(lab):
    lab.wish("lyon", "move", TICKET, "--to", "paris")
    lab.expect_at("paris")


def revoked(lab):
    lab.wish("lyon", "revoke", TICKET)
    lab.expect_nothing_runs(1)
    lab.wish("paris", "grant", TICKET, "--site", "paris")
    lab.expect_at("paris")


def daemon_killed(lab):
    """sitegated of the holder is gone for good: the fence daemon revokes at the deadline."""
    lab.end_daemon("paris")
    lab.expect_at("lyon")
    lab.begin_daemon("paris")
    until("paris is well", lambda: lab.is_well("paris"), COMMAND_S_MAX)
    back(lab)


def site_dead(lab):
    """All nodes of the holder lose power, and boot again."""
    power_off(lab, "paris")
    lab.expect_at("lyon")
    lab.boot_again("paris")
    back(lab)


def power_off(lab, site):
    for node in lab.clusters[site]:
        node.power_off()


def sites_dead(lab):
    """All nodes of both sites lose power, and boot again: only the arbitrator has not forgotten anything, and the ticket is acquired anew."""
    token = lab.last().token
    power_off(lab, "paris")
    power_off(lab, "lyon")
    lab.boot_again("paris", "lyon")
    until("the ticket is held anew", lambda: lab.last().token > token, lab.bound_s + COMMAND_S_MAX)
    settle(lab)


def daemon_frozen(lab):
    """`sitegated` hangs, and nothing kills it before its lease has ended."""
    seat = lab.seat("paris")
    seat.signal_all("sitegated", signal.SIGSTOP)
    lab.expect_at("lyon")
    seat.signal_all("sitegated", signal.SIGCONT)
    settle(lab)


def without_quorum(lab):
    """Lyon is one of three nodes, of which the others are not there. Pacemaker's tools grant a ticket in a cluster without quorum, and say so; but nothing starts. So the site must
    not call it taken."""
    lyon, = lab.clusters["lyon"]
    lyon.power_off()
    lab.boot_node("lyon", lyon, absent=2)
    lab.configure_cluster("lyon")
    until("lyon is well", lambda: lab.is_well("lyon"), COMMAND_S_MAX)
    if lab.try_to("paris", "move", TICKET, "--to", "lyon", within_s=10):
        raise RuntimeError("moved to where nothing can start")
    lyon.power_off()
    lab.boot_again("lyon")
    settle(lab)


def seats_dead(lab):
    """With `--both`. The arbitrator is away while the ticket is granted, and then both nodes with `sitegated` die: nobody is left that knows of the grant. So nobody votes, and the nodes
    that are left take the ticket away at their deadline."""
    both_seats_forget(lab, lambda old: old.power_off())


def seats_crashed(lab):
    """The same, but only `sitegated` dies: the nodes that know of the grant go on, and so does what the ticket gates, until the deadline."""
    both_seats_forget(lab, crash)


def both_seats_forget(lab, end):
    lab.wish("paris", "revoke", TICKET)
    place = lab.arbitrators["tiebreak"]
    lab.network.drop("away", [*lab.network.cut_in(place), *lab.network.cut_out(place)])
    lab.wish("paris", "grant", TICKET, "--site", "paris")
    lab.expect_at("paris")
    seats = {site: (lab.seat(site), lab.other(site)) for site in lab.clusters}
    for old, _ in seats.values():
        end(old)
    lab.network.heal("away")
    lab.expect_nothing_runs(lab.bound_s + COMMAND_S_MAX)
    lab.hold(lab.bound_s)
    if any(lab.is_well(site) for site, (_, new) in seats.items() if new.init):
        raise RuntimeError("a site votes that has forgotten")
    for site, (old, new) in seats.items():
        if not new.init:
            # Without stonith its cluster could not prove that nothing ran on the dead one, and it had to end itself.
            lab.boot_all(site)
        elif not old.init:
            lab.boot_node(site, old)
        lab.begin_daemon(site)
    until("both vote", lambda: all(map(lab.is_well, lab.clusters)), 2 * COMMAND_S_MAX)
    settle(lab)


def passive_node_dead(lab):
    """The node without `sitegated`: Pacemaker starts on the other one what ran there, and the ticket stays, also when it is back."""
    node_dead(lab, lab.other("paris"))


def seat_dead(lab):
    """The node with `sitegated` dies: the deputy starts it on the other one, which goes on under the same token."""
    seat, other = lab.seat("paris"), lab.other("paris")
    node_dead(lab, seat, lambda: time_the_move(lab, other))


def time_the_move(lab, new):
    began = time.monotonic()
    until("sitegated is started on the other node", lambda: new.has("sitegated"), COMMAND_S_MAX)
    started = time.monotonic()
    until("it votes", lambda: lab.is_well("paris"), COMMAND_S_MAX)
    lab.log("seat moved", pacemaker_s=round(started - began, 2), voting_s=round(time.monotonic() - started, 2))


def node_replaced(lab):
    """The node without `sitegated` comes back with an empty disk. `sitegate site join` makes it the same member again, and then it goes on where the other one dies."""
    other = lab.other("paris")
    other.power_off()
    for state in ("state", "fenced-state"):
        shutil.rmtree(lab.ground / other.name / state)
    lab.boot_node("paris", other)
    lab.log("joined", said=other.must(lab.program("sitegate"), "site", "join", "--config", lab.ground / other.name))
    until("it is in the cluster again", lambda: is_ready(other), COMMAND_S_MAX)
    seat_dead(lab)


def is_ready(node):
    """Whether its cluster starts there what the ticket gates, as the node itself knows."""
    return 'value="1"' in node.run("attrd_updater", "--query", "--name", "sitegate-ready", "--node", node.name).stdout


def node_dead(lab, node, meanwhile=lambda: None):
    token = lab.last().token
    node.power_off()
    meanwhile()
    lab.hold(2 * lab.times.expire_s)
    lab.expect_at("paris")
    lab.boot_node("paris", node)
    lab.hold(lab.times.expire_s)
    lab.expect_at("paris")
    if lab.last().token != token:
        raise RuntimeError("the ticket was lost with one of two nodes")


def seat_lost(lab):
    """The same, and nobody starts `sitegated` elsewhere, while what the ticket gates runs on the other node: that takes it away at its own deadline."""
    seat, other = lab.seat("paris"), lab.other("paris")
    what = ["--promoted", "--resource", "c_db"] if lab.options.promotable else ["--resource", RESOURCE]
    if not runs_on(other):
        seat.must("crm_resource", "--move", *what, "--node", other.name)
    until("it runs on the other node", lambda: runs_on(other), COMMAND_S_MAX)
    lab.expect_at("paris")
    lab.end_daemon("paris")
    seat.power_off()
    lab.expect_at("lyon")
    if runs_on(other):
        raise RuntimeError("it still runs at paris")
    other.must("crm_resource", "--clear", *what[-2:])
    lab.boot_node("paris", seat)
    lab.begin_daemon("paris")
    until("paris is well", lambda: lab.is_well("paris"), COMMAND_S_MAX)
    back(lab)


def deputy_frozen(lab):
    """The other node hears nothing of the lease for longer than it is good: it takes the ticket away, and a site acquires it anew."""
    token, other = lab.last().token, lab.other("paris")
    other.signal("sitegate-deputy", signal.SIGSTOP)
    until("the ticket is held anew", lambda: lab.last().token > token, lab.bound_s + COMMAND_S_MAX)
    other.signal("sitegate-deputy", signal.SIGCONT)
    # Where it could not be started it is not taken back unless somebody says so.
    lab.wish("lyon", "revoke", TICKET)
    lab.wish("paris", "grant", TICKET, "--site", "paris")
    lab.expect_at("paris")


def line_cut(lab):
    """The seat has an address in another network as well. One node cannot reach it at the first any more, while their cluster goes on."""
    token, seat, cut = lab.last().token, lab.seat("paris"), lab.other("paris")
    first, second = address(seat.place), address(100 + seat.place)
    seat.must("ip", "address", "add", f"{second}/24", "dev", "eth0")
    formation = lab.ground / cut.name / "formation.toml"
    before = formation.read_text()
    formation.write_text(replaced(before, f'"{first}"', f'"{first}", "{second}"'))
    lab.network.drop("line", [f"ether saddr {mac(cut.place)} ip daddr {first} tcp dport 9929 drop"])
    lab.hold(4 * lab.times.expire_s)
    lab.network.heal("line")
    kept(lab, token)
    seat.must("ip", "address", "delete", f"{second}/24", "dev", "eth0")
    formation.write_text(before)
    lab.expect_at("paris")


def kept(lab, token):
    """Where it was lost it is acquired anew, now that nothing fails any more."""
    lab.expect_at("paris")
    if lab.last().token != token:
        raise RuntimeError("the ticket was lost on the way")


def line_lost(lab):
    """The only network between a node and the seat fails for sitegate, and the cluster goes on in another one: it vouches for the leases."""
    token, seat, cut = lab.last().token, lab.seat("paris"), lab.other("paris")
    lab.network.drop("line", [f"ether saddr {mac(cut.place)} ip daddr {address(seat.place)} tcp dport 9929 drop"])
    lab.hold(4 * lab.times.expire_s)
    lab.network.heal("line")
    kept(lab, token)


def deputy_missing(lab):
    """A node boots without `sitegate-deputy`, and there is no other one for what the ticket gates: that must not start there until the node keeps the deadline."""
    seat, other = lab.seat("paris"), lab.other("paris")
    what = ["--promoted", "--resource", "c_db"] if lab.options.promotable else ["--resource", RESOURCE]
    other.power_off()
    lab.expect_at("paris")
    deputy = other.daemons.pop("sitegate-deputy")
    lab.boot_node("paris", other)
    seat.must("crm_resource", "--ban", *what, "--node", seat.name)
    until("it has ended on its node", lambda: not runs_on(seat), COMMAND_S_MAX)
    lab.hold(2 * lab.times.expire_s)
    if runs_on(other):
        raise RuntimeError("it runs on a node that keeps no deadline")
    other.order("sitegate-deputy", deputy)
    lab.expect_at("paris")
    seat.must("crm_resource", "--clear", *what[-2:])
    lab.expect_at("paris")


def runs_on(node):
    return node.run("pgrep", "--full", "--exact", f".*{GUEST / 'writer.py'}.*").returncode == 0


def granted_by_hand(lab):
    """Whatever it gates would run at two sites: revoked within two seconds."""
    node, ticket = lab.seat("lyon"), f"ticket-{SPARE}"
    began = time.monotonic()
    node.must("crm_ticket", "--ticket", ticket, "--grant", "--force")
    until("it is revoked", lambda: not node.granted(ticket), COMMAND_S_MAX)
    lab.log("revoked by the watch", after_s=round(time.monotonic() - began, 2))


def stop_fails(lab):
    """The resource's agent cannot stop it: no proof from Pacemaker, and the next level has its turn."""
    misbehave(lab, "stop-fails")


def stop_hangs(lab):
    misbehave(lab, "stop-hangs")


def misbehave(lab, how):
    for node in lab.clusters["paris"]:
        node.must("touch", f"/run/writers/{RESOURCE}.{how}")
    lab.end_daemon("paris")
    beyond_pacemaker(lab)


def cib_frozen(lab):
    """The CIB manager hangs on both nodes while the ticket is lost."""
    lab.end_daemon("paris")
    for node in lab.clusters["paris"]:
        node.signal_all("pacemaker-based", signal.SIGSTOP)
    beyond_pacemaker(lab)


def grant_late(lab):
    """A grant is on its way to a CIB manager that hangs, and the fence daemon is frozen too. The CIB manager thaws when another site has the ticket."""
    lyon = lab.seat("lyon")
    lyon.must("mv", "/usr/sbin/cibadmin", "/usr/sbin/cibadmin.real")
    lyon.must("cp", GUEST / "frozen_cibadmin.sh", "/usr/sbin/cibadmin")
    lab.try_to("paris", "move", TICKET, "--to", "lyon", within_s=5)
    until("the grant is on its way", lambda: lyon.run("test", "-e", "/run/frozen").returncode == 0, COMMAND_S_MAX)
    lab.expect_at("paris")
    lyon.must("mv", "/usr/sbin/cibadmin.real", "/usr/sbin/cibadmin")
    lyon.signal_all("pacemaker-based", signal.SIGCONT)
    lab.hold(lab.times.expire_s)
    lyon.signal_all("sitegate-fenced", signal.SIGCONT)
    until("lyon is well", lambda: lab.is_well("lyon"), COMMAND_S_MAX)
    lab.expect_at("paris")


def beyond_pacemaker(lab):
    """The ticket is lost, and no proof comes: the last level has to end the nodes."""
    lab.expect_at("lyon")
    until("the nodes have no power", lambda: not any(node.init for node in lab.clusters["paris"]), COMMAND_S_MAX)
    lab.boot_again("paris")
    back(lab)


def started_by_hand(lab):
    """Somebody has started the resource by hand on the node where Pacemaker does not run it, so Pacemaker does not stop it there either. With `probe` its agent is asked as well: no proof."""
    idle = next(node for node in lab.clusters["paris"] if not runs_on(node))
    files = {node: lab.ground / node.name / "fenced.toml" for node in lab.clusters["paris"]}
    before = {node: file.read_text() for node, file in files.items()}
    for node, file in files.items():
        file.write_text(replaced(before[node], 'driver = "pacemaker", ', 'driver = "pacemaker", probe = true, ', before[node].count('"pacemaker"')))
        node.signal_all("sitegate-fenced", signal.SIGHUP)
    idle.must("crm_resource", "--force-start", "--force", "--resource", RESOURCE)
    until("it runs there", lambda: runs_on(idle), COMMAND_S_MAX)
    lab.end_daemon("paris")
    lab.expect_at("lyon")
    for node, file in files.items():
        file.write_text(before[node])
    beyond_pacemaker(lab)


def many_lost(lab):
    """With `--beside N`: N tickets are held for a while, and lost at once. What that costs is in the log."""
    seat = lab.seat("paris")
    lab.wish("paris", "grant", "idle-*", "--site", "paris")
    before, began = cpu_of(lab.clusters["paris"]), time.monotonic()
    lab.hold(lab.options.hold)
    spent = {name: round(100 * (cpu - before[name]) / (time.monotonic() - began), 1)
             for name, cpu in cpu_of(lab.clusters["paris"]).items()}
    lab.log("many held", tickets=len(lab.idle), seconds=lab.options.hold, percent_of_a_core=spent)
    if len(granted_in(seat, "idle-")) != len(lab.idle):
        raise RuntimeError("not all are granted any more")
    lab.end_daemon("paris")
    # What that has written counts for nothing.
    version, began = version_of(seat), time.monotonic()
    until("none is granted any more", lambda: not granted_in(seat, "idle-"), lab.times.expire_s + COMMAND_S_MAX)
    lab.log("many lost", tickets=len(lab.idle), after_s=round(time.monotonic() - began, 2),
            epochs=version_of(seat) - version)
    lab.expect_at("lyon")
    lab.begin_daemon("paris")
    until("paris is well", lambda: lab.is_well("paris"), COMMAND_S_MAX)
    lab.wish("lyon", "revoke", "idle-*")
    back(lab)


def slow_beside(lab):
    """With `--beside N`: N tickets are lost together with one whose resource takes 3 s to stop. How long the others wait for their proof is in the log."""
    seat = lab.seat("paris")
    lab.wish("paris", "grant", "idle-*", "--site", "paris")
    for node in lab.clusters["paris"]:
        node.must("dd", f"of=/run/writers/{RESOURCE}.stop-slow", feed="3\n")
    lab.end_daemon("paris")
    until("they are fenced", lambda: "fencing" in states(lab, seat).values(), lab.times.expire_s + COMMAND_S_MAX)
    began = time.monotonic()
    until("the slow one is proven", lambda: states(lab, seat)[TICKET] == "unarmed", COMMAND_S_MAX)
    slow = time.monotonic() - began
    until("all are", lambda: set(states(lab, seat).values()) == {"unarmed"}, COMMAND_S_MAX)
    lab.log("slow beside", tickets=len(lab.idle), slow_s=round(slow, 2), all_s=round(time.monotonic() - began, 2))
    for node in lab.clusters["paris"]:
        node.must("rm", f"/run/writers/{RESOURCE}.stop-slow")
    lab.expect_at("lyon")
    lab.begin_daemon("paris")
    until("paris is well", lambda: lab.is_well("paris"), COMMAND_S_MAX)
    lab.wish("lyon", "revoke", "idle-*")
    back(lab)


def slow_before(lab):
    """While a resource takes 3 s to stop, sitegate grants another ticket, and `crm_ticket` revokes one that sitegate knows nothing of.
    The log has when each was done: it tells what waits for Pacemaker alone."""
    seat, nodes = lab.seat("paris"), lab.clusters["paris"]
    bare = {"constraints": '<rsc_ticket id="c_bare" rsc="r_bare" ticket="bare" loss-policy="stop"/>',
            "resources": '<primitive id="r_bare" class="ocf" provider="pacemaker" type="Dummy"/>'}
    seat.must("crm_ticket", "--ticket", "bare", "--grant", "--force")
    for scope, xml in reversed(bare.items()):
        seat.must("cibadmin", "--create", "--scope", scope, "--xml-text", xml)
    until("r_bare runs", lambda: ("start", "0") in last_operations(seat, "r_bare"), COMMAND_S_MAX)
    for node in nodes:
        node.must("dd", f"of=/run/writers/{RESOURCE}.stop-slow", feed="3\n")

    def stops():
        return any(status == "-1" for _, status in last_operations(seat, RESOURCE))

    lab.wish("paris", "revoke", TICKET, "--no-wait")
    until("its stop is under way", stops, COMMAND_S_MAX)
    began = time.monotonic()
    seat.must("crm_ticket", "--ticket", "bare", "--revoke", "--force")
    lab.wish("paris", "grant", SPARE, "--site", "paris", "--no-wait")
    lab.log("slow before", **first_times(began, granted_s=lambda: granted_in(seat, f"ticket-{SPARE}"), slow_s=lambda: not stops(),
                                         bare_s=lambda: ("start", "0") not in last_operations(seat, "r_bare")))
    for node in nodes:
        node.must("rm", f"/run/writers/{RESOURCE}.stop-slow")
    for scope, xml in bare.items():
        seat.must("cibadmin", "--delete", "--scope", scope, "--xml-text", xml)
    lab.wish("paris", "revoke", SPARE, TICKET)
    lab.wish("paris", "grant", TICKET, "--site", "paris")
    lab.expect_at("paris")


def last_operations(node, resource):
    """On each node of its cluster, with their status: 0 if done, -1 if under way."""
    return [(last.get("operation"), last.get("op-status")) for last in node.cib().findall(f".//lrm_rsc_op[@id='{resource}_last_0']")]


def first_times(began, **conditions):
    """Seconds until each was first seen to hold."""
    times = {}

    def all_held():
        times.update({name: round(time.monotonic() - began, 2) for name, holds in conditions.items() if name not in times and holds()})
        return len(times) == len(conditions)
    until(", ".join(conditions), all_held, COMMAND_S_MAX)
    return times


def states(lab, node):
    """How the fence daemon there stands with each ticket."""
    said = json.loads(node.must(lab.program("sitegate"), "fence", "status", "--json", "--fenced-socket", "/run/sitegate-fenced/fenced.sock"))
    return {resource["name"]: resource["state"] for resource in said["resources"]}


def granted_in(node, prefix):
    states = node.cib().findall("status/tickets/ticket_state")
    return [state.get("id") for state in states if state.get("id").startswith(prefix) and state.get("granted") == "true"]


def version_of(node):
    """Of the configuration: each write that revokes raises it."""
    return int(node.cib().get("epoch"))


def cpu_of(nodes):
    """Seconds that each program has used on all of them."""
    spent = {}
    for node in nodes:
        for line in node.must("ps", "-e", "-o", "cputimes=,comm=").splitlines():
            seconds, name = line.split(maxsplit=1)
            if name.startswith(("pacemaker", "corosync", "sitegate")):
                spent[name] = spent.get(name, 0) + int(seconds)
    return spent


def split_written(lab):
    """`split`, and much is written in the half with `sitegated` meanwhile: its CIB wins, in which the ticket is granted."""
    split(lab, writes=20)


def split(lab, writes=0):
    """The two nodes of the holder no longer hear each other, without stonith: both halves have quorum and run what the ticket gates. The one without `sitegated` gives up at
    its own deadline; what it has revoked is revoked when they are one cluster again, and the ticket is acquired anew."""
    token, (one, two) = lab.last().token, lab.clusters["paris"]
    lab.network.drop("split", [*lab.network.one_way(one.place, two.place), *lab.network.one_way(two.place, one.place)])
    deputy = lab.other("paris")
    until("the half without the seat gives up", lambda: not deputy.granted(f"ticket-{TICKET}") and not runs_on(deputy), lab.bound_s + COMMAND_S_MAX)
    # At once: in some seconds the half that has given up, and cannot prove it, has the power of both cut.
    write = "crm_attribute --type crm_config --name lab --update"
    lab.seat("paris").must("sh", "-c", f"for number in $(seq {writes}); do {write} $number || exit; done")
    lab.network.heal("split")
    until("the ticket is held anew", lambda: lab.last().token > token, lab.bound_s + COMMAND_S_MAX)
    settle(lab)


def split_fenced(lab):
    """The same with stonith: one of them has the other's power cut, and goes on alone."""
    lab.use_stonith("paris")
    one, two = lab.clusters["paris"]
    lab.network.drop("split", [*lab.network.one_way(one.place, two.place), *lab.network.one_way(two.place, one.place)])
    until("one node has no power", lambda: not (one.init and two.init), COMMAND_S_MAX)
    lab.network.heal("split")
    alone, dead = (one, two) if one.init else (two, one)
    until("the other one is the seat", lambda: alone.has("sitegated"), COMMAND_S_MAX)
    lab.boot_node("paris", dead)
    settle(lab)
    lab.use_stonith("paris", on=False)


def seat_dead_alone(lab):
    """The node with `sitegated` dies while the other site is down: with a second arbitrator enough members are left that know what the new seat's disk has forgotten."""
    power_off(lab, "lyon")
    seat_dead(lab)
    lab.boot_again("lyon")


def seat_moved(lab):
    """The seat moves in order while the other site is down: it takes its store along, and needs nobody to tell it what it has forgotten."""
    token, seat, other = lab.last().token, lab.seat("paris"), lab.other("paris")
    power_off(lab, "lyon")
    switch_role(seat, on=False)
    time_the_move(lab, other)
    lab.hold(2 * lab.times.expire_s)
    kept(lab, token)
    switch_role(seat, on=True)
    # Back again, by the command for it.
    until("it takes the role", lambda: seat.run(lab.program("sitegate"), "site", "take").returncode == 0, COMMAND_S_MAX)
    kept(lab, token)
    lab.boot_again("lyon")


def two_seats(lab):
    """Somebody starts `sitegated` by hand on the other node as well: one of them is told that it is over, and the ticket stays at one site."""
    other = lab.other("paris")
    other.order("sitegated", [lab.program("sitegated"), "--config", "/etc/sitegate"])
    lab.hold(2 * lab.times.expire_s)
    del other.daemons["sitegated"]
    other.signal_all("sitegated", signal.SIGKILL)
    settle(lab)


def start_slow(lab):
    """The ticket is lost while what it gates is being started: that start was decided earlier, and must not come to anything."""
    lab.wish("paris", "revoke", TICKET)
    start_slowly(lab, 3)
    lab.end_daemon("paris")
    lab.expect_at("lyon")
    for node in lab.clusters["paris"]:
        if node.init:
            node.must("rm", f"/run/writers/{RESOURCE}.start-slow")
    settle(lab)


def start_slowly(lab, seconds):
    for node in lab.clusters["paris"]:
        node.must("dd", f"of=/run/writers/{RESOURCE}.start-slow", feed=f"{seconds}\n")
    began = lab.log("starting slowly", seconds=seconds)
    lab.ask("paris", "grant", TICKET, "--site", "paris", "--timeout", "1s")
    until("it is being started", lambda: any(is_starting(node) for node in lab.clusters["paris"]), COMMAND_S_MAX)
    return began


def is_starting(node):
    return node.run("pgrep", "--full", "lab/Writer (start|promote)").returncode == 0


def start_forgotten(lab):
    """The same, but the start takes longer than the lease and its end, and the controller that has ordered it dies: the next one does not know of it."""
    seat, other = lab.seat("paris"), lab.other("paris")
    what = ["--promoted", "--resource", "c_db"] if lab.options.promotable else ["--resource", RESOURCE]
    seat.must("crm_resource", "--ban", *what, "--node", seat.name)
    # What that controller hears of the other node is that it was stopped there.
    until("it runs on the other node", lambda: runs_on(other), COMMAND_S_MAX)
    lab.wish("paris", "revoke", TICKET)
    start_slowly(lab, lab.times.failover_s(2) + 1)
    lab.end_daemon("paris")
    seat.power_off()
    lab.expect_at("lyon")
    lab.hold(lab.times.expire_s)
    if other.init:
        other.power_off()
    lab.boot_again("paris")
    settle(lab)


def constraint_gone(lab):
    """Somebody has removed the constraint long ago: without the ticket everything goes on, and the proof must not forget what was gated."""
    lab.seat("paris").must("cibadmin", "--delete", "--scope", "constraints", "--xml-text", '<rsc_ticket id="c"/>')
    lab.hold(RENEWED_S)
    lab.end_daemon("paris")
    beyond_pacemaker(lab)


def unmanaged(lab):
    """Pacemaker does not stop what it does not manage."""
    lab.seat("paris").must("crm_resource", "--resource", RESOURCE, "--meta", "--set-parameter", "is-managed", "--parameter-value", "false")
    lab.end_daemon("paris")
    beyond_pacemaker(lab)


def maintenance(lab):
    """Nor anything at all in maintenance."""
    lab.seat("paris").must("crm_attribute", "--type", "crm_config", "--name", "maintenance-mode", "--update", "true")
    lab.end_daemon("paris")
    beyond_pacemaker(lab)


def controller_frozen(lab):
    """The controllers of both nodes hang while the ticket is lost: the CIB takes the revoke, and nobody acts on it."""
    lab.end_daemon("paris")
    for node in lab.clusters["paris"]:
        node.signal_all("pacemaker-controld", signal.SIGSTOP)
    beyond_pacemaker(lab)


def corosync_frozen(lab):
    """The same with corosync, on the node without `sitegated`: the cluster has lost a node, and cannot say what that runs."""
    lab.other("paris").signal_all("corosync", signal.SIGSTOP)
    lab.end_daemon("paris")
    beyond_pacemaker(lab)


def frozen_on_one(program, on_dc, lab):
    """One of the cluster's daemons hangs on the node that decides, or on the other one, while the ticket is lost."""
    lab.end_daemon("paris")
    cib = lab.seat("paris").cib()
    dc = cib.find(f"configuration/nodes/node[@id='{cib.get('dc-uuid')}']").get("uname")
    next(node for node in lab.clusters["paris"] if (node.name == dc) == on_dc).signal_all(program, signal.SIGSTOP)
    beyond_pacemaker(lab)


def cib_slow(lab):
    """Every write to the CIB takes 300 ms, and every third one fails."""
    lose_with_cibadmin(lab, 0.3, "N % 3 == 1")
    settle(lab)


def cibadmin_fails(lab):
    """Three times in a row: the fourth write is in time, and no node has to end."""
    lose_with_cibadmin(lab, 0, "N <= 3")
    if not all(node.init for node in lab.clusters["paris"]):
        raise RuntimeError("the next level had its turn")
    settle(lab)


def cibadmin_late(lab):
    """By 3 s: too slow for a proof within the level."""
    lose_with_cibadmin(lab, 3)
    beyond_pacemaker(lab)


def cibadmin_hangs(lab):
    lose_with_cibadmin(lab, 1000)
    beyond_pacemaker(lab)


def lose_with_cibadmin(lab, seconds, fails="0"):
    """As slow_cibadmin.sh takes them; until lyon has the ticket."""
    lab.end_daemon("paris")
    for node in lab.clusters["paris"]:
        node.write("/run/slow-cibadmin", f"{seconds} {fails}\n")
        node.write("/run/writes-to-cib", "")
        node.must("mv", "/usr/sbin/cibadmin", "/usr/sbin/cibadmin.real")
        node.must("cp", GUEST / "slow_cibadmin.sh", "/usr/sbin/cibadmin")
    lab.expect_at("lyon")
    for node in lab.clusters["paris"]:
        if node.init:
            node.must("mv", "/usr/sbin/cibadmin.real", "/usr/sbin/cibadmin")


def settle(lab):
    """Whatever has become of paris and the ticket: paris is well, and has it."""
    if not all(node.init for node in lab.clusters["paris"]):
        until("the nodes have no power", lambda: not any(node.init for node in lab.clusters["paris"]), COMMAND_S_MAX)
        lab.boot_again("paris")
    lab.begin_daemon("paris")
    until("paris is well", lambda: lab.is_well("paris"), COMMAND_S_MAX)
    # Where it could not be started it is not taken back unless somebody says so.
    lab.wish("lyon", "revoke", TICKET)
    lab.wish("paris", "grant", TICKET, "--site", "paris")
    lab.expect_at("paris")


SCENARIOS = {function.__name__.replace("_", "-"): function for function in (
    moved, revoked, daemon_killed, granted_by_hand, start_slow, start_forgotten, stop_fails, stop_hangs, constraint_gone, unmanaged, maintenance, cib_slow, cib_frozen, controller_frozen,
    cibadmin_fails, cibadmin_late, cibadmin_hangs,
    corosync_frozen, grant_late, passive_node_dead, seat_dead, seat_moved, node_replaced, seat_lost, deputy_frozen, line_cut, line_lost, deputy_missing, started_by_hand, split, split_written, split_fenced, two_seats,
    site_dead, sites_dead, daemon_frozen, without_quorum, seats_dead, seats_crashed, seat_dead_alone, many_lost, slow_beside, slow_before)}
SCENARIOS |= {f"{what}-frozen-{where}": partial(frozen_on_one, program, where == "on-dc") for where in ("on-dc", "elsewhere")
              for what, program in {"cib": "pacemaker-based", "controller": "pacemaker-controld", "corosync": "corosync"}.items()}


def fits(name, options):
    """Whether a scenario can be had with these options."""
    return {"many-lost": options.beside > 0, "slow-beside": options.beside > 0, "seat-dead-alone": options.arbitrators == 2, "seats-dead": options.both, "seats-crashed": options.both, "without-quorum": not options.both, "grant-late": not options.both, "started-by-hand": not options.promotable,
            "slow-before": not options.promotable}.get(name, True)
