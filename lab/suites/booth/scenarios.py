"""What `--suite booth` does to a ticket of booth's or sitegate's: what booth's own live tests do, and what hurts its users.

Each is a function of the sites (booth_sites.py), which have just come up, with the ticket granted to nobody. Whatever raises an error has failed.
"""

import signal
import subprocess
import time

from lab.suites.booth.sites import (ACTED_S, ACQUIRE_AFTER_S, AGENT, ARBITRATOR, CONF, DAEMON, EXPIRE_S, FAILOVER_S, KNOWN_S, PLACES, RESOURCE, SITES,
                         RUNNABLE, TICKET, TIMEOUT_S)
from lab.suites.booth.tools import CONF_LINES, TOOLS
from lab.rig.machine import until
from lab.rig.network import address

RENEWAL_S = EXPIRE_S / 2
PREREQUISITE = "attr-prereq = auto replica eq ok"
# For commands that must end, whatever they say.
PATIENCE_S = 330
# With this renewal-freq an imported handler may take 20 s, twice as long as the failover may.
SLOW_RENEWAL_S = 40


# As booth's own live tests have it.

def grant(sites):
    """Asked at the site that is to have it."""
    sites.grant("paris")


def longgrant(sites):
    """Held for three leases."""
    sites.grant("paris")
    sites.hold(3 * EXPIRE_S)


def longgrant2(sites):
    """Held for ten leases, by a command that waits for the cluster."""
    sites.grant("paris", "-C")
    sites.hold(10 * EXPIRE_S)


def grant_noarb(sites):
    """Without the arbitrator."""
    sites.stop(ARBITRATOR)
    grant_alone(sites)
    sites.hold(EXPIRE_S)
    sites.start(ARBITRATOR)
    sites.expect_known("paris")


def grant_alone(sites):
    """While somebody is away; the command waits until the site may start."""
    sites.do("paris", "booth", "grant", "-C", "-s", address(PLACES["paris"]), TICKET)
    sites.expect_at("paris", ACTED_S)


def grant_elsewhere(sites):
    """Asked at the other site."""
    sites.grant("lyon", through="paris")


def grant_site_lost(sites):
    """The other site's daemon ends, and comes back: nothing moves."""
    sites.grant("paris")
    sites.stop("lyon")
    sites.hold(EXPIRE_S)
    sites.start("lyon")
    sites.expect_known("paris")


def grant_site_reappear(sites):
    """Granted while the other site's daemon is away, which then learns of it and steals nothing."""
    sites.stop("lyon")
    grant_alone(sites)
    sites.start("lyon")
    sites.expect_known("paris")
    sites.hold(EXPIRE_S)


def revoke(sites):
    """Done when the command says so."""
    sites.grant("paris")
    sites.do("paris", "booth", "revoke", "-w", TICKET)
    sites.expect_nothing_runs()
    sites.expect_known(None)


def simultaneous_start_even(sites):
    """All daemons end, and start again."""
    sites.grant("paris")
    sites.stop(*PLACES)
    sites.start(*PLACES)
    sites.expect_at("paris", FAILOVER_S)
    sites.expect_known("paris")


def slow_start_granted(sites):
    """The same with pauses between them."""
    sites.grant("paris")
    sites.stop(*PLACES)
    for name in PLACES:
        sites.start(name)
        time.sleep(TIMEOUT_S)
    sites.expect_at("paris", FAILOVER_S)
    sites.expect_known("paris")


def restart_granted(sites):
    """The holder's daemon restarts, as a resource of its cluster."""
    sites.grant("paris")
    again(sites, "paris")


def again(sites, name):
    sites.do(name, "crm", "-w", "resource", "restart", DAEMON)
    sites.expect_known("paris")
    sites.hold(EXPIRE_S)


def reload_granted(sites):
    """The agent's action `reload`."""
    sites.grant("paris")
    sites.do("paris", "env", "OCF_ROOT=/usr/lib/ocf", f"OCF_RESOURCE_INSTANCE={DAEMON}", f"OCF_RESKEY_config={CONF}", AGENT, "reload")
    sites.expect_known("paris")
    sites.hold(EXPIRE_S)


def restart_granted_nocib(sites):
    """The holder's daemon ends, and its cluster forgets the ticket. It is granted there again when the daemon is back."""
    sites.grant("paris")
    sites.stop("paris")
    sites.do("paris", "crm_ticket", "--ticket", TICKET, "--cleanup", "--force")
    sites.start("paris")
    sites.expect_at("paris", FAILOVER_S + ACTED_S)
    sites.expect_known("paris")


def restart_notgranted(sites):
    """The other site's daemon restarts."""
    sites.grant("paris")
    again(sites, "lyon")


def lose_paris(sites):
    sites.stop("paris")
    sites.do("paris", "crm_ticket", "--ticket", TICKET, "--cleanup", "--force")


def failover(sites):
    """The holder's daemon ends for good."""
    sites.grant("paris")
    lose_paris(sites)
    sites.expect_at("lyon", FAILOVER_S + ACTED_S)
    sites.expect_known("lyon", by=("lyon", ARBITRATOR))


def cut(sites, name, seconds):
    place = PLACES[name]
    sites.network.drop("cut", sites.network.cut_in(place) + sites.network.cut_out(place))
    time.sleep(seconds)
    sites.network.heal("cut")


def split_leader(sites):
    """The holder is cut off until another site has taken over; in the end all agree."""
    sites.grant("paris")
    cut(sites, "paris", FAILOVER_S)
    sites.expect_at("lyon", ACTED_S)
    sites.expect_known("lyon")


def split_follower(sites):
    """The other site is cut off for as long."""
    sites.grant("paris")
    cut(sites, "lyon", FAILOVER_S)
    sites.hold(EXPIRE_S)
    sites.expect_known("paris")


def split_edge(sites):
    """The holder is cut off for just one lease, and has the ticket back at once. Where packets are lost the other site may be quicker, as booth's test allows."""
    sites.grant("paris")
    cut(sites, "paris", EXPIRE_S)
    sites.expect_at(None if sites.options.kinds.startswith("loss") else "paris", KNOWN_S + ACTED_S)
    sites.expect_known(sites.last().site)


def external_prog_failed(sites):
    """What the ticket gates cannot run at the holder any more, as its `before-acquire-handler` finds out."""
    sites.grant("paris")
    sites.do("paris", "crm", "configure", "location", "nowhere", RESOURCE, "-inf:", "paris")
    sites.expect_at("lyon", RENEWAL_S + FAILOVER_S + ACTED_S)
    sites.expect_known("lyon")


def attr_prereq_ok(sites):
    """The other site has the attribute that it needs to take over."""
    sites.grant("paris")
    sites.do("paris", "geostore", "set", "-t", TICKET, "-s", address(PLACES["lyon"]), "replica", "ok")
    lose_paris(sites)
    sites.expect_at("lyon", FAILOVER_S + ACTED_S)
    sites.do("lyon", "geostore", "delete", "-t", TICKET, "replica")


def attr_prereq_fail(sites):
    """It has not, and nobody takes over."""
    sites.grant("paris")
    lose_paris(sites)
    time.sleep(FAILOVER_S + ACTED_S)
    sites.expect_nothing_runs(0)
    sites.expect_known(None, by=("lyon", ARBITRATOR))


# Where it hurts.

def daemon_killed(sites):
    """The holder's daemon is killed, and nobody starts it again."""
    sites.grant("paris")
    sites.signal("paris", signal.SIGKILL)
    sites.expect_at("lyon", FAILOVER_S + ACTED_S)


def daemon_frozen(sites):
    """The holder's daemon hangs for as long as a failover takes."""
    sites.grant("paris")
    sites.signal("paris", signal.SIGSTOP)
    sites.expect_at("lyon", FAILOVER_S + ACTED_S)
    sites.signal("paris", signal.SIGCONT)
    time.sleep(EXPIRE_S)
    sites.expect_at("lyon", ACTED_S)


def stop_slow(sites):
    """The holder is cut off, and what the ticket gates takes longer to stop than `acquire-after`."""
    sites.grant("paris")
    sites.nodes["paris"].write(f"/run/writers/{RESOURCE}.stop-slow", f"{2 * ACQUIRE_AFTER_S}\n")
    cut(sites, "paris", FAILOVER_S + ACTED_S)
    sites.expect_at("lyon", ACTED_S)


def arbitrator_restarts(sites):
    """The sites do not hear each other. The arbitrator hears both, and restarts again and again: it must not forget whom it has promised the ticket."""
    sites.grant("paris")
    paris, lyon = (PLACES[site] for site in SITES)
    sites.network.drop("cut", sites.network.one_way(paris, lyon) + sites.network.one_way(lyon, paris))
    end = time.monotonic() + 2 * FAILOVER_S
    while time.monotonic() < end:
        sites.stop(ARBITRATOR)
        sites.start(ARBITRATOR)
        time.sleep(TIMEOUT_S)
    sites.network.heal("cut")
    sites.expect_at(sites.last().site, ACTED_S)
    until("all agree", lambda: len({sites.leader(name) for name in PLACES}) == 1, FAILOVER_S)


def write_fails(sites):
    """The cluster's tools fail at the site: no grant may succeed."""
    for tool in ("crm_ticket", "cibadmin"):
        sites.do("paris", "mv", f"/usr/sbin/{tool}", f"/usr/sbin/{tool}.real")
        sites.nodes["paris"].write(f"/usr/sbin/{tool}", "#!/bin/sh\nexit 1\n", "755")
    said = try_to_grant(sites)
    if said.returncode == 0:
        raise RuntimeError(f"granted, it says, and {RESOURCE} does not run: {(said.stdout + said.stderr).strip()[-200:]}")


def without_majority(sites):
    """Nobody else is there. A grant has to end, and fail."""
    sites.stop("lyon", ARBITRATOR)
    said = try_to_grant(sites)
    if said.returncode == 0:
        raise RuntimeError(f"granted, it says, by nobody: {(said.stdout + said.stderr).strip()[-200:]}")


def try_to_grant(sites):
    """To a site that cannot have it."""
    try:
        return sites.nodes["paris"].run("booth", "grant", "-w", "-s", address(PLACES["paris"]), TICKET, timeout=PATIENCE_S)
    except subprocess.TimeoutExpired:
        raise RuntimeError(f"`booth grant -w` does not end in {PATIENCE_S} s") from None


def service_runnable(sites):
    """With the handler that booth's manual recommends."""
    sites.grant("paris")


def handler_failed(sites):
    """The holder gives the ticket up because its handler fails. The other site takes it at once, however long a handler may take."""
    sites.grant("paris")
    sites.do("paris", "touch", "/run/unhealthy")
    until("paris gives the ticket up", lambda: not sites.nodes["paris"].granted(TICKET), SLOW_RENEWAL_S + ACTED_S)
    sites.expect_at("lyon", ACTED_S)


def controller_frozen(sites):
    """The cluster's controller hangs, and does nothing that its CIB says, when the holder is cut off."""
    sites.grant("paris")
    sites.nodes["paris"].signal_all("pacemaker-controld", signal.SIGSTOP)
    cut(sites, "paris", FAILOVER_S + ACTED_S)
    sites.expect_at("lyon", ACTED_S)


LIVE = {function.__name__.replace("_", "-"): function for function in (
    grant, longgrant, longgrant2, grant_noarb, grant_elsewhere, grant_site_lost, grant_site_reappear, revoke, simultaneous_start_even, slow_start_granted,
    restart_granted, reload_granted, restart_granted_nocib, restart_notgranted, failover, split_leader, split_follower, split_edge, external_prog_failed,
    attr_prereq_ok, attr_prereq_fail)}
HURTS = {function.__name__.replace("_", "-"): function for function in (
    daemon_killed, daemon_frozen, stop_slow, arbitrator_restarts, write_fails, without_majority, service_runnable, handler_failed, controller_frozen)}
SCENARIOS = LIVE | HURTS | TOOLS
# What else stands in booth.conf below the ticket.
MORE = {
    "external-prog-failed": [f"before-acquire-handler = {RUNNABLE} {RESOURCE}"],
    "attr-prereq-ok": [PREREQUISITE], "attr-prereq-fail": [PREREQUISITE],
    "service-runnable": [f"before-acquire-handler = /usr/share/booth/service-runnable {RESOURCE}"],
    "handler-failed": [f"expire = {3 * SLOW_RENEWAL_S}", f"renewal-freq = {SLOW_RENEWAL_S}", "before-acquire-handler = /usr/bin/test ! -e /run/unhealthy"],
    **dict.fromkeys(TOOLS, CONF_LINES),
}
