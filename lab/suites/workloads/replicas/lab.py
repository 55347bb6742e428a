"""One formation with a ticket for each replicated product, set up as their pages say."""

import contextlib
import itertools
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from lab.rig.hosts import PATIENCE_S, Host, Say, expect
from lab.rig.machine import until
from lab.rig.text import replaced
from lab.suites.workloads import files, mariadb
from lab.suites.workloads.postgres.commits import SCHEMA
from lab.suites.workloads.postgres.lab import FENCED, PostgresLab
from lab.suites.workloads.replicas.products import FILES, MARIADB, Product, postgres

MEMBERS = "--site paris=paris.example.net --site lyon=lyon.example.net --arbitrator tiebreak=tiebreak.example.net"


class ReplicasLab(PostgresLab):
    def __init__(self, options: Namespace, ground: Path, say: Say) -> None:
        super().__init__(options, ground, say)
        self.products = [FILES, MARIADB, postgres(self.data, self.bin)]
        self.acknowledged: dict[str, set[int]] = {product.ticket: set() for product in self.products}
        self.numbers = itertools.count(1)

    def set_up(self) -> None:
        self.boot()
        self.on_each(self.sites, mariadb.install_server)
        self.prepare_servers()
        mariadb.prepare_replication(self)
        self.follow(files.MANUAL, "ssh-keygen")
        tickets = f"--ticket pg --postgres {self.data} --ticket maria --mariadb --ticket files --files /srv/app"
        self.do("$", f"sitegate create acme {MEMBERS} {tickets} --ssh && sitegate grant '*' --site paris --wait-started")
        self.sql(self.sites[0], SCHEMA, "CREATE TABLE bulk (pad text)")
        schema = replaced(replaced(mariadb.SCHEMA, "USER client", "USER client@localhost"), "TO client", "TO client@localhost")
        self.sites[0].run("mariadb", "-e", f"{schema}; CREATE TABLE lab.bulk (pad TEXT)")

    def write_at(self, product: Product, host: Host) -> bool:
        number = next(self.numbers)
        if is_stored := host.is_running() and host.run("sh", "-c", product.write, str(number), check=False).returncode == 0:
            self.acknowledged[product.ticket].add(number)
        return bool(is_stored)

    def expect_primary(self, product: Product, host: Host) -> None:
        """The host accepts writes, and has all that were acknowledged."""
        until(f"{product.ticket} accepts writes at {host.name}", lambda: self.write_at(product, host), PATIENCE_S)
        lost = self.acknowledged[product.ticket] - set(map(int, host.out("sh", "-c", product.rows).split()))
        expect(not lost, f"{product.ticket} has lost nothing at {host.name}: {sorted(lost)}")

    def server(self, product: Product, host: Host) -> dict[str, Any]:
        pairs = [pair for pair in self.tiebreak.status().get("databases", []) if pair["ticket"] == product.ticket]
        return next((dict(server) for pair in pairs for server in pair["servers"] if server["site"] == host.name), {})

    def expect_server(self, product: Product, host: Host, field: str, wanted: str) -> None:
        what = f"{field} of {product.ticket} at {host.name} has {wanted!r}"
        until(what, lambda: wanted in str(self.server(product, host).get(field)), PATIENCE_S)

    def try_move(self, product: Product, host: Host) -> int:
        return int(self.tiebreak.run("sitegate", "move", product.ticket, "--to", host.name, check=False).returncode)

    def settle(self, product: Product, primary: Host) -> None:
        """Waits until the pair is in sync, with the primary at that host."""
        standby = self.other(primary)

        def is_whole() -> bool:
            found = [self.server(product, host) for host in (primary, standby)]
            holder = self.tiebreak.ticket(product.ticket)["holder"]
            is_paired = sorted((str(it.get("role")), str(it.get("in_sync"))) for it in found) == [("primary", "yes"), ("standby", "yes")]
            target = self.other(self.hosts[holder]).name if holder else primary.name
            dry_run = ["sitegate", "move", product.ticket, "--to", target, "--dry-run"]
            return is_paired and self.tiebreak.run(*dry_run, check=False).returncode == 0

        until(f"{product.ticket} is in sync", is_whole, 2 * PATIENCE_S)
        if self.tiebreak.ticket(product.ticket)["holder"] != primary.name:
            expect(self.try_move(product, primary) == 0, f"{product.ticket} moves to {primary.name}")
            until(f"{product.ticket} is in sync again", is_whole, 2 * PATIENCE_S)
        self.expect_primary(product, primary)

    def settle_all(self) -> None:
        self.undo_faults()
        for product in self.products:
            self.settle(product, self.sites[0])

    @contextlib.contextmanager
    def asynchronous(self) -> Iterator[None]:
        edits = [(it.level_pattern, f"{it.level_pattern}, {it.asynchronous_keys}") for it in self.products if it.asynchronous_keys]
        self.edit_levels(edits, "async")
        try:
            yield
        finally:
            self.undo_faults()
            self.edit_levels([(new, old) for old, new in edits], "sync")

    def edit_levels(self, edits: list[tuple[str, str]], mode: str) -> None:
        for host in self.sites:
            for old, new in edits:
                host.edit(FENCED, old, new)
            host.run("sitegate", "reload")

        def modes() -> set[str]:
            return {pair["mode"] for pair in self.tiebreak.status()["databases"] if pair["ticket"] != FILES.ticket}

        until(f"the mode is {mode}", lambda: modes() == {mode}, PATIENCE_S)
        self.settle_all()
