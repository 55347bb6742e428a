"""A second fault at a random moment of the recovery from the first. The seed chooses both, and that moment."""

import contextlib
import math
import time
from collections.abc import Iterator

from lab.rig.hosts import Host
from lab.rig.network import Network
from lab.suites.application.events import CRASH, FAILOVER_S, Event
from lab.suites.application.wiki import PAGED_AFTER_S, Wiki

# A host that is `reset` boots again at once. The other faults last until the pair has been judged.
FAULTS = ("reset", "reset", "off", "full", "cut")
CRASHES = {"reset", "off"}
# A recovery takes about as long as a failover.
DELAY_MAX_S = FAILOVER_S + 5


@contextlib.contextmanager
def fault(wiki: Wiki, kind: str, host: Host) -> Iterator[None]:
    if kind == "full":
        with wiki.disks[host].full():
            yield
    elif kind == "cut":
        wiki.lab.network.drop(f"cut_{host.name}", Network.cut_in(host.place) + Network.cut_out(host.place))
        yield
        wiki.lab.network.heal(f"cut_{host.name}")
    elif kind == "off":
        with wiki.off(host, is_orderly=False):
            yield
    else:
        wiki.switch_off(host, is_orderly=False)
        wiki.switch_on(host)
        yield


def is_in_sync(wiki: Wiki, host: Host) -> bool:
    servers = (it for pair in wiki.lab.tiebreak.status()["databases"] for it in pair["servers"])
    return all(it["in_sync"] == "yes" for it in servers if it["site"] == host.name)


def strike_twice(wiki: Wiki, holder: Host, standby: Host) -> None:
    dice = wiki.dice
    first, first_host = dice.choice(FAULTS), dice.choice((holder, holder, standby))
    other = standby if first_host is holder else holder
    second, second_host = dice.choice(FAULTS), dice.choice((first_host, first_host, other)) if first == "reset" else other
    # The first seconds of a recovery have most of its steps.
    delay_s = DELAY_MAX_S * dice.random() ** 2
    wiki.say(f"{first} at {first_host.name}, and {delay_s:.1f} s later {second} at {second_host.name}")
    with fault(wiki, first, first_host):
        time.sleep(delay_s)
        # Had the first host stayed off, the other site would have served.
        could_serve = is_in_sync(wiki, other) or {first, second} <= CRASHES
        with fault(wiki, second, second_host):
            if second_host is first_host and could_serve:
                wiki.expect_served(PAGED_AFTER_S + FAILOVER_S)
            else:
                time.sleep(FAILOVER_S)


# No edit is lost, each crash may cost the uploads of `max-lag`, and the wiki returns without an operator.
LIMITS = CRASH._replace(longest_wait_s=math.inf, lost_uploads=2 * CRASH.lost_uploads, kept_copies=3, resets=2, health_wrong_s=math.inf)
# The two outages may overlap, and each fault may page.
LIMITS = LIMITS._replace(downtime_off_s=math.inf, messages=math.inf)
EVENTS = {"two-faults": Event(strike_twice, LIMITS)}
