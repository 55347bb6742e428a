"""Two clusters of two nodes with stonith, an arbitrator and a workstation. Sitegate is installed, but not set up.

`mydb` writes for the ticket db, and the promoted instance of `ledger` for the ticket books.
"""

import itertools
import time
from argparse import Namespace
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lab.judge.history import read_writes
from lab.rig import cluster
from lab.rig.bare_hosts import DESK, InstallLab
from lab.rig.cib import ledger, on_disk, shop, with_stonith, writer
from lab.rig.hosts import PATIENCE_S, Host, Say, expect
from lab.suites.maintenance.sites import Sites

DEFAULT_TIMEOUT_S = 20
# A writer on a busy machine may stall for this long.
STALL_S = 2.0
GATES = (
    '<rsc_ticket id="mydb-needs-db" ticket="db" rsc="mydb" loss-policy="fence"/>'
    '<rsc_ticket id="ledger-needs-books" ticket="books" rsc="ledger-clone" rsc-role="Promoted" loss-policy="demote"/>'
)


class Bare(InstallLab):
    def __init__(self, options: Namespace, ground: Path, say: Say, nodes: list[str]) -> None:
        super().__init__(options, ground, say, nodes, sites=())


class Clusters(Sites, Bare):
    def __init__(self, options: Namespace, ground: Path, say: Say) -> None:
        options.nodes = 2
        super().__init__(options, ground, say)

    def cib(self, site: str) -> str:
        """Without booth, only `target-role` keeps lyon from running the resources."""
        has_booth = self.options.scenarios.startswith("booth")
        stopped, unpromoted = ("Started", "Started") if site == "paris" or has_booth else ("Stopped", "Unpromoted")
        if self.options.scenarios == "year":
            return with_stonith(shop(site, self.options.slow, stopped), "")
        if self.options.scenarios.startswith("booth-disk"):
            return with_stonith(*on_disk("db", site, self.options.scenarios.endswith("drbd")))
        meta = f'<meta_attributes id="mydb-meta"><nvpair id="mydb-role" name="target-role" value="{stopped}"/></meta_attributes>'
        mydb = writer("mydb", "db", site, timeout_s=DEFAULT_TIMEOUT_S).replace("<operations>", f"{meta}<operations>")
        if self.options.scenarios == "members":
            mydb = f'<group id="shop">{mydb}</group>'
        return with_stonith(mydb + ledger("books", site, DEFAULT_TIMEOUT_S, unpromoted), GATES if has_booth else "")

    def all_nodes(self) -> list[Host]:
        return self.nodes("paris") + self.nodes("lyon")

    def set_up(self) -> None:
        self.lay_out(self.cib)
        for host in self.hosts.values():
            host.put("/etc/writer-token", "1\n")
        self.boot()
        self.on_each([host for host in self.hosts.values() if host is not self.desk], self.install_package)
        if self.options.scenarios.startswith("booth-disk"):
            for node in (self.hosts["paris2"], self.hosts["lyon1"]):
                node.sh(f"echo vm{node.place} >/etc/hostname && hostname vm{node.place}")
        cluster.start(self.nodes("paris"), self.nodes("lyon"))

    @staticmethod
    def install_package(host: Host) -> None:
        host.sh(f"rm -f /var/lib/man-db/auto-update; dpkg --install {DESK}/packages/sitegate_*.deb")

    def expect_online(self) -> None:
        for site in ("paris", "lyon"):
            cluster.expect_online(self.nodes(site))

    def configuration(self) -> list[str]:
        return [self.nodes(site)[0].sh("cibadmin --query --scope configuration") for site in ("paris", "lyon")]

    def files_at_desk(self) -> str:
        return self.desk.sh(f"find {DESK} /root/.config/sitegate -type f -exec sha256sum {{}} + | sort")

    @contextmanager
    def without_gap(self, **holders: str) -> Iterator[None]:
        """The same process writes for each ticket at its holder, from before the block until after it."""
        for ticket, site in holders.items():
            self.expect_at(site, ticket)
        began = time.monotonic()
        yield
        for ticket, site in holders.items():
            self.expect_at(site, ticket)
            writes = [it for it in read_writes(self.writes) if it.ticket == ticket and it.at > began - STALL_S]
            for old, new in itertools.pairwise(writes):
                is_next = (new.site, new.token, new.sequence) == (site, old.token, old.sequence + 1)
                expect(is_next or new.at < began, f"{ticket} was never restarted, but {new} follows {old}")
        self.expect_no_reset()

    def expect_accepted(self) -> None:
        """Pacemaker, pcs, crmsh and sitegate have no complaint. crmsh prints XML for what it cannot parse."""
        for node in self.all_nodes():
            said = node.sh("crm_verify --live-check 2>&1 && pcs constraint --full 2>&1 >/dev/null && sitegate check 2>&1 >/dev/null")
            said += node.sh("crm configure verify 2>&1; crm --display=plain configure show 2>&1 | grep -E '^(xml|WARN|ERROR)' || true")
            expect(not said, f"{node.name} has no warning: {said}")
        self.expect_healthy()

    def move_and_cut(self, *tickets: str, within_s: float = 2 * PATIENCE_S) -> None:
        """Moves the tickets to lyon, and cuts its power. They end at paris."""
        self.do("$", f"sitegate move {' '.join(tickets)} --to lyon")
        for ticket in tickets:
            self.expect_at("lyon", ticket)
        self.expect_healthy()
        self.on_each(self.nodes("lyon"), Host.end)
        cut_at = time.monotonic()
        for ticket in tickets:
            self.expect_at("paris", ticket, within_s)
        self.say(f"  paris wrote {time.monotonic() - cut_at:.0f} s after lyon had lost its power")
        self.revive("lyon")
        self.expect_healthy()
