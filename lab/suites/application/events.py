"""What happens to an application in an ordinary year, and how much of it the clients may notice."""

import contextlib
import math
import shutil
import time
from collections.abc import Callable
from typing import NamedTuple

from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.rig.network import Network
from lab.suites.application.judge import Figures
from lab.suites.application.wiki import PAGED_AFTER_S, Wiki

# What `create` promises for a lost site, and its `failover-after` for a unit.
FAILOVER_S = 30
# For the services to start and the load balancer to notice.
START_S = 15
# A real host's firmware and kernel take at least so long.
BOOT_S = 10
CUT_S = 5
PLANNED = Figures(longest_wait_s=START_S)
# No member can know of a fault before some heartbeats or a status check have failed.
UNPLANNED = Figures(failed_requests=math.inf, longest_wait_s=FAILOVER_S + START_S, health_wrong_s=10)


class Event(NamedTuple):
    # Gets the holder and the standby.
    happen: Callable[[Wiki, Host, Host], object]
    limits: Figures


def reboot(wiki: Wiki, host: Host) -> None:
    with wiki.off(host, is_orderly=True):
        time.sleep(BOOT_S)


def reboot_both(wiki: Wiki, holder: Host, standby: Host) -> None:
    """As a script for updates does, which relies on `health` between the hosts."""
    reboot(wiki, holder)
    until("`health` is OK", lambda: wiki.lab.tiebreak.run("sitegate", "health", check=False).returncode == 0, wiki.patience_s)
    reboot(wiki, standby)


def cut_power(wiki: Wiki, holder: Host, _: Host) -> None:
    # If there is no failover, the host returns and the figures show the wait.
    with wiki.off(holder, is_orderly=False), contextlib.suppress(TimeoutError):
        wiki.expect_served(PAGED_AFTER_S)


def cut_briefly(wiki: Wiki, holder: Host, _: Host) -> None:
    wiki.lab.network.drop("cut", Network.cut_in(holder.place) + Network.cut_out(holder.place))
    time.sleep(CUT_S)
    wiki.lab.network.heal("cut")


def break_web_server(wiki: Wiki, holder: Host, _: Host) -> None:
    """A bad configuration reaches one site, and is corrected only after the wiki is back."""
    file = "/etc/apache2/conf-enabled/mistake.conf"
    wiki.shell(holder, f"echo NoSuchDirective >{file}; ! systemctl restart apache2")
    wiki.restore_service()
    holder.run("rm", file)


def upgrade(wiki: Wiki, holder: Host, standby: Host) -> None:
    """One member at a time, as docs/upgrade.md says."""
    lab = wiki.lab
    shutil.copytree(lab.options.upgrade_to.parent, lab.shared / "new")
    for host in (lab.tiebreak, standby, holder):
        old, package = host.status()["version"], "sitegate-arbitrator" if host is lab.tiebreak else "sitegate"
        said = lab.do(f"root@{host.name}#", f"dpkg --install /srv/lab/new/{package}_*.deb")
        expect("warning" not in said and host.status().get("version", old) != old, f"{host.name} runs the new version: {said}")
        until("no other problem is left", lambda at=host: all(it["id"] == "version-differs" for it in at.status()["problems"]), PATIENCE_S)
        wiki.restore_service()


EVENTS = {
    "move": Event(lambda wiki, _, standby: wiki.lab.do("$", f"sitegate move db --to {standby.name}"), PLANNED),
    "reboot-holder": Event(lambda wiki, holder, _: reboot(wiki, holder), PLANNED),
    "reboot-standby": Event(lambda wiki, _, standby: reboot(wiki, standby), PLANNED),
    "reboot-arbitrator": Event(lambda wiki, *_: reboot(wiki, wiki.lab.tiebreak), PLANNED),
    "reboot-both": Event(reboot_both, PLANNED),
    # Files are copied asynchronously, so the last uploads may be lost: three clients make 45 in the 30 s of `max-lag`.
    # The former primary keeps those for an operator.
    "power-cut": Event(cut_power, UNPLANNED._replace(lost_uploads=45, operator_acts=1)),
    "short-cut": Event(cut_briefly, UNPLANNED._replace(longest_wait_s=CUT_S + START_S)),
    "backend-killed": Event(lambda wiki, at, _: wiki.shell(at, wiki.database.kill_backend), UNPLANNED._replace(longest_wait_s=START_S)),
    "web-server-broken": Event(break_web_server, UNPLANNED),
    "upgrade": Event(upgrade, PLANNED),
}
