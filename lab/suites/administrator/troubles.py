"""The faults that the administrator draws: those of the suite `chaos`, and some that need services, nodes or a small /run."""

import contextlib
import signal
from collections.abc import Callable
from typing import Any

from lab.faults.fault import Fault
from lab.faults.kinds import KINDS
from lab.faults.machine import DiskFrozen, DiskFull
from lab.rig.machine import Machine
from lab.suites.administrator.formation import NODE_DAEMONS, RUN_KIB


class AtRunner(Fault):
    """Strikes the host that runs a site's resources."""

    def choose(self) -> None:
        self.detail = {"member": self.chance.choice(self.lab.site_names())}

    @property
    def machine(self) -> Machine:
        runner: Machine = self.lab.formation.runner(self.detail["member"])
        return runner

    def heal(self) -> None:
        pass


class ServiceDies(AtRunner):
    def choose(self) -> None:
        running = self.lab.picture() or {"db": (self.lab.site_names()[0], 0)}
        resource = self.chance.choice(sorted(running))
        self.detail = {"member": running[resource][0], "resource": resource}

    def begin(self) -> None:
        self.machine.run("sh", "-c", 'kill -9 $(cat "$0".*.pid)', self.machine.writers / self.detail["resource"])


class StartFails(AtRunner):
    file = "broken"

    def begin(self) -> None:
        (self.machine.writers / self.file).touch()

    def heal(self) -> None:
        (self.machine.writers / self.file).unlink(missing_ok=True)


class StopFails(StartFails):
    file = "stuck"


class Signal(Fault):
    """The daemon is started again if the signal ends it."""

    def choose(self) -> None:
        member = self.any_member()
        number = self.chance.choice((signal.SIGTERM, signal.SIGHUP, signal.SIGINT, signal.SIGUSR1, signal.SIGPIPE))
        self.detail = {"member": member, "daemon": self.chance.choice(self.lab.formation.daemons(member)), "signal": number.name}

    def begin(self) -> None:
        self.machine.signal(self.detail["daemon"], signal.Signals[self.detail["signal"]])

    def heal(self) -> None:
        pass


class RunFull(Fault):
    """Both runtime directories of a member are full."""

    def choose(self) -> None:
        self.detail = {"member": self.any_member()}

    def begin(self) -> None:
        for directory in self.machine.volatile[:2]:
            with contextlib.suppress(OSError):
                (directory / "filler").write_bytes(bytes(RUN_KIB << 10))

    def heal(self) -> None:
        for directory in self.machine.volatile[:2]:
            (directory / "filler").unlink(missing_ok=True)


class DiskHangs(DiskFrozen):
    """Unlike in `chaos`, no daemon is restarted afterwards, because the runbook does not ask for that."""

    def heal(self) -> None:
        self.machine.thaw()


class DiskFills(DiskFull):
    """Freeing the space restarts no daemon either."""

    def heal(self) -> None:
        self.machine.empty()


class AtNode(AtRunner):
    def choose(self) -> None:
        self.detail = {"member": next(seat for seat in self.lab.formation.seats if seat in self.lab.hosts)}


class NodeSilent(AtNode):
    def begin(self) -> None:
        network = self.lab.network
        network.drop(self.key, network.cut_in(self.machine.node) + network.cut_out(self.machine.node))

    def heal(self) -> None:
        self.lab.network.heal(self.key)


class NodeOff(AtNode):
    def begin(self) -> None:
        self.machine.power_off()

    def heal(self) -> None:
        self.lab.boot(self.machine)


class NodeReboots(AtNode):
    def begin(self) -> None:
        self.machine.power_off()
        self.lab.boot(self.machine)


class NodeDaemonKilled(AtNode):
    def begin(self) -> None:
        self.machine.signal(self.chance.choice(NODE_DAEMONS), signal.SIGKILL)


SHARED = "partition partition-in partition-out partition-pair kill-sitegated kill-fenced kill-both kill-arbitrator down-sitegated"
SHARED += " down-arbitrator freeze-sitegated freeze-fenced freeze-arbitrator power-cut other-clocks disk-full disk-error disk-read-only"
OF_HOSTS: dict[str, Callable[..., Any]] = {kind: KINDS[kind] for kind in SHARED.split()}
OF_HOSTS |= {"service-dies": ServiceDies, "start-fails": StartFails, "signal": Signal, "run-full": RunFull, "disk-frozen": DiskHangs}
OF_NODES: dict[str, Callable[..., Any]] = {
    "node-silent": NodeSilent,
    "node-off": NodeOff,
    "node-reboots": NodeReboots,
    "kill-at-node": NodeDaemonKilled,
}
# These add to the others or replace them.
FURTHER: dict[str, Callable[..., Any]] = {"stop-fails": StopFails, "disk-full": DiskFills}
WEIGHTS = {"service-dies": 5, "start-fails": 2, "signal": 2, "power-cut": 2} | dict.fromkeys(OF_NODES, 5)
# A member is down for as long as these last.
DOWN = ("down-sitegated", "down-arbitrator", "power-cut")
# These cost no ticket at all.
BRIEF = ("kill-sitegated", "kill-fenced", "kill-both", "kill-at-node", "signal", "start-fails", "stop-fails")
# These end the service and leave the lease, so only `failover-after` moves the ticket.
OF_SERVICES = ("service-dies", "node-silent", "node-off", "node-reboots")
