"""Each rule begins with every primary at paris, and every standby in sync."""

import contextlib
import fcntl
import os
from argparse import Namespace
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

from lab.rig import scene
from lab.rig.hosts import PATIENCE_S, Host, Say, expect
from lab.rig.machine import FITHAW, until
from lab.suites.workloads.postgres.main import FAILURES
from lab.suites.workloads.postgres.takeovers import changed
from lab.suites.workloads.replicas.lab import ReplicasLab
from lab.suites.workloads.replicas.products import FILES, Product

# 24 MB need 24 s over this link.
SLOW_LINK_KBIT = 8000


def failed_promotion(lab: ReplicasLab, paris: Host, lyon: Host) -> None:
    """A failed promotion gives the ticket back."""
    for product in lab.products:
        with changed(lyon, *product.break_promotion):
            expect(lab.try_move(product, lyon) != 0, f"the move of {product.ticket} fails")
            lab.expect_primary(product, paris)


def lone_restart(lab: ReplicasLab, paris: Host, lyon: Host) -> None:
    """A lone primary restarts without a quorum."""
    lyon.end()

    def is_alone() -> bool:
        return all((ticket["forecast"] or {}).get("running_alone") for ticket in paris.status()["tickets"])

    until("all tickets run alone", is_alone, PATIENCE_S)
    for product in lab.products:
        lab.expect_server(product, lyon, "in_sync", "no")
    lab.tiebreak.end()
    for product in lab.products:
        paris.run("sh", "-c", product.crash)
    for product in lab.products:
        lab.expect_primary(product, paris)


def asynchronous(lab: ReplicasLab, paris: Host, lyon: Host) -> None:
    """Neither a crash nor a stop whose hook is killed loses the writes that an asynchronous standby lacks."""

    def kill_hook(product: Product) -> None:
        # The standby cannot catch up, so an ordinary move would be refused.
        lab.tiebreak.run("sitegate", "move", product.ticket, "--to", lyon.name, "--no-wait", "--force")
        lab.expect_server(product, lyon, "in_sync", "no")
        kill = ["pkill", "-KILL", "--full", "sitegate-[a-z]* (hook )?stop"]
        until(f"the stop hook of {product.ticket} is killed", lambda: paris.run(*kill, check=False).returncode == 0, PATIENCE_S)

    with lab.asynchronous():
        for fault in (lambda product: paris.run("sh", "-c", product.crash), kill_hook):
            for product in lab.products:
                lab.settle(product, paris)
                lab.cut(paris, [lyon], product.port)
                lab.expect_primary(product, paris)
                fault(product)
                lab.expect_primary(product, paris)
                lab.reconnect()


def backlog(lab: ReplicasLab, paris: Host, lyon: Host) -> None:
    """A standby that is in sync is not ready while it needs long to apply what it has received."""
    products = [product for product in lab.products if product.hold_up]
    for product in products:
        lyon.run("systemd-run", f"--unit=hold-{product.ticket}", "--property=KillMode=mixed", "sh", "-c", product.hold_up)
    try:
        for product in products * 2:
            paris.run("sh", "-c", product.bulk)
        for product in products:
            lab.expect_server(product, lyon, "problem", "to apply what it has received")
            until("the site is not ready", partial(has_obstacle, lab, product), PATIENCE_S)
            found = lab.server(product, lyon)
            expect(found["in_sync"] == "yes" and found["backlog_ms"] > 5000, f"the backlog is shown: {found}")
            expect(lab.try_move(product, lyon) == 1, f"a move of {product.ticket} is refused")
    finally:
        lyon.run("systemctl", "stop", "hold-*")


def has_obstacle(lab: ReplicasLab, product: Product) -> bool:
    return bool(lab.tiebreak.ticket(product.ticket)["forecast"]["obstacle"])


@contextlib.contextmanager
def slow_link(lab: ReplicasLab, host: Host, kbit: int) -> Iterator[None]:
    lab.network.limit(host.place, kbit)
    try:
        yield
    finally:
        lab.network.unlimit(host.place)


def waiting_commits(lab: ReplicasLab, paris: Host, lyon: Host) -> None:
    """Commits do not wait for long behind a bulk load, although the standby advances. Health says why it has lost its mark."""
    for product in (product for product in lab.products if product.asynchronous_keys):
        with slow_link(lab, lyon, SLOW_LINK_KBIT):
            paris.run("sh", "-c", product.bulk)
            lab.expect_server(product, paris, "problem", lyon.name)
            expect(lab.write_at(product, paris) and lab.server(product, lyon)["in_sync"] == "no", f"{product.ticket} goes on alone")


def copy_progress(lab: ReplicasLab, paris: Host, lyon: Host) -> None:
    """A copy shows how far it is."""
    for product in lab.products:
        paris.run("sh", "-c", product.bulk)
        with slow_link(lab, lyon, SLOW_LINK_KBIT):
            if product is FILES:
                # Files that the standby has are not fetched again, so no regular pass may get these first.
                lyon.run("systemctl", "stop", product.agent)
                paris.run("sh", "-c", product.bulk)
            program = product.agent.removeprefix("sitegate-")
            lab.tiebreak.run("systemd-run", "sitegate", program, "reinit", product.ticket, "--site", lyon.name)
            if product is FILES:
                until("lyon has the request", lambda: "reinit" in lyon.out("sitegate", "attr", "list", FILES.ticket), PATIENCE_S)
                lyon.run("systemctl", "start", product.agent)
            lab.expect_server(product, lyon, "copied", "bytes")
            expect("B copied)" in lab.tiebreak.out("sitegate", "status", check=False), "status shows the progress")
        lab.settle(product, paris)
        lyon.run("sh", "-c", f"rm -rf {product.directory}.diverged-* {product.directory}/.sitegate/diverged-*")


def stuck_disk(lab: ReplicasLab, paris: Host, lyon: Host) -> None:
    """Commits that wait for the primary's own disk cost the standby no mark, and the ticket fails over."""
    for product in lab.products:
        lab.settle(product, paris)
        image, directory = f"/tmp/{product.ticket}.img", product.directory
        make = f"mkfs.ext4 -q -d {directory} {image} 2G; mount -o loop {image} {directory}; rmdir {directory}/lost+found"
        keep_owner = f"owner=$(stat -c %u:%g {directory}); {make}; chown $owner {directory}; chmod 700 {directory}"
        lyon.run("sh", "-ec", f"systemctl stop {product.agent}; {product.stop_server}; {keep_owner}; systemctl start {product.agent}")
        lab.expect_server(product, lyon, "problem", "None")
        lab.expect_primary(product, paris)
        lab.settle(product, lyon)
        disk = os.open(f"/proc/{lyon.init}/root{directory}", os.O_RDONLY)
        lyon.run("fsfreeze", "--freeze", directory)
        try:
            lyon.run("systemd-run", "sh", "-c", product.write, "0")
            lab.expect_primary(product, paris)
        finally:
            fcntl.ioctl(disk, FITHAW, 0)
            os.close(disk)
            lyon.end()
            lyon.boot()
        # A server that could not be killed has reset the host.
        until("lyon is up", lyon.is_well, PATIENCE_S)
        lyon.run("sitegate", "fence", "test", product.ticket, check=False)


RULES: list[Callable[[ReplicasLab, Host, Host], None]] = [
    failed_promotion, lone_restart, asynchronous, backlog, waiting_commits, copy_progress, stuck_disk,
]  # fmt: skip
SCENARIOS = {"replica-" + rule.__name__.replace("_", "-"): rule for rule in RULES}


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    lab, why, name = ReplicasLab(options, ground, say), list[str](), "the set-up"
    try:
        with scene.setting():
            lab.set_up()
            lab.settle_all()
        for name in options.scenarios.split(","):
            try:
                SCENARIOS[name](lab, *lab.sites)
                say(f"{name}: ok")
            except FAILURES as error:
                # The other rules still run, if the pairs heal.
                why.append(f"{name}: {error}")
                say(f"FAILED {why[-1]}")
            lab.settle_all()
    except FAILURES as error:
        why.append(f"{name}: {error}")
    lab.end()
    return {"ok": not why, "why": why}
