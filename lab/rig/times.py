"""The times of a formation under test, and what follows from them."""

from collections import namedtuple

DRIFT, RTT_MAX_S, COMMIT_S = 0.001, 0.1, 0.05


class Times(namedtuple("Times", "heartbeat_s expire_s acquire_after_s watchdog_s")):
    """P, E, A, and WatchdogSec of sitegate-fenced.

    The unit's 3 s fit an E + A of 15 s and more. The restart must be over and the plan done within A of the deadline of a
    lease that was renewed just before the freeze.
    """

    @property
    def lease_s(self):
        return (self.expire_s + self.acquire_after_s) * (1 + DRIFT) / (1 - DRIFT)

    def failover_s(self, sites):
        """docs/configuration.md, the two inequalities."""
        step = 2 * RTT_MAX_S + 2 * COMMIT_S
        return self.lease_s + (sites - 1) * step + 1.5 * RTT_MAX_S + 2 * COMMIT_S


CHAOS = Times(0.3, 3.0, 2.0, 1.0)
# So many renewals in E/4 that a fence daemon that stalls for less has some of them wait, and become one.
STALLS = Times(0.1, 3.0, 2.0, 1.0)
# Room in A for three levels of which two are in vain.
FENCING = Times(0.3, 3.0, 4.0, 1.0)
# Room in A for one level, and for the watchdog below it.
WATCHED = Times(0.3, 3.0, 5.0, 1.0)
# Room in A for a plan of each of a thousand tickets, so many at once as `formation.MANY_AT_ONCE` says.
MANY = Times(1.0, 10.0, 35.0, 3.0)
# Room in A for a level of Pacemaker's and another one (pacemaker.py).
PACEMAKER = Times(0.5, 6.0, 10.0, 3.0)
# The lease that the manual asks for, so that another node of the site can take the active role in time.
PACEMAKER_SEATS = Times(0.5, 20.0, 10.0, 3.0)
# As the README has it: how often leases are told to Pacemaker follows from it.
PACEMAKER_MANY = Times(1.0, 60.0, 30.0, 3.0)
# What `sitegate create` writes.
CREATED = Times(0.5, 12.0, 3.8, 3.0)
COMPARE = Times(1.0, 8.0, 4.0, 3.0)
# The defaults of sitegate and its units. A has none.
DEFAULTS = Times(1.0, 60.0, 30.0, 3.0)


def ms(seconds):
    return f"{round(seconds * 1000)}ms"
