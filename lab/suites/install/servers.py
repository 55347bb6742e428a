"""Debian's servers, gated by `sitegate create --unit` alone: a move, a crash and a bad configuration cause no reset and no overlap."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from lab.rig.bare_hosts import SITES, InstallLab
from lab.rig.hosts import PATIENCE_S, Host
from lab.rig.machine import until
from lab.suites.systemd.cases import Server

SAMPLE_EVERY_S = 0.005


@dataclass(frozen=True)
class Gated:
    """A server under the ticket db."""

    lab: InstallLab
    server: Server

    def has_processes(self, host: Host) -> bool:
        """Read from outside, so that it can be asked often."""
        events: Path = host.cgroup / "system.slice" / f"{self.server.package}.service" / "cgroup.events"
        try:
            return "populated 1" in events.read_text()
        except OSError:
            return False

    @contextmanager
    def never_at_both(self) -> Iterator[None]:
        paris, lyon = (self.lab.hosts[site] for site in SITES)
        done, overlap, seen = threading.Event(), threading.Event(), set[str]()

        def sample() -> None:
            while not done.wait(SAMPLE_EVERY_S):
                # The third look tells an overlap from a move between the first two.
                looks = [self.has_processes(host) for host in (paris, lyon, paris)]
                seen.update(site for site, found in zip(SITES, looks, strict=False) if found)
                if all(looks):
                    overlap.set()

        sampler = threading.Thread(target=sample)
        sampler.start()
        try:
            yield
        finally:
            done.set()
            sampler.join()
        if overlap.is_set() or len(seen) != len(SITES):
            raise RuntimeError(f"{self.server.package} ran at both sites at once" if overlap.is_set() else f"it was seen only at {seen}")

    def running_at(self) -> str | None:
        """The holder, if its service runs. Raises if a site has been reset."""
        found = [site for site in SITES if self.lab.hosts[site].run("pgrep", "-x", self.server.process, check=False).returncode == 0]
        ticket = self.lab.hosts["paris"].ticket("db")
        return found[0] if found == [ticket.get("holder")] and ticket.get("service") == "running" else None

    def expect_at(self, site: str) -> None:
        until(f"{self.server.package} runs at {site} alone", lambda: self.running_at() == site, 2 * PATIENCE_S)

    def at(self, site: str, command: str, exit_code: int = 0, says: str = "") -> None:
        self.lab.do(f"root@{site}#", command, exit_code, says)

    def play(self) -> None:
        server = self.server
        with self.never_at_both():
            self.at("paris", "sitegate grant db --site paris --wait-started")
            self.expect_at("paris")
            self.lab.say("  a restart at both sites, as in an upgrade of the package")
            for site in reversed(SITES):
                self.at(site, f"systemctl restart {server.package}.service")
            self.expect_at("paris")
            self.lab.say("  a move")
            self.at("paris", "sitegate move db --to lyon --wait-started")
            self.expect_at("lyon")
            self.lab.say("  a move away from the crashed service")
            self.at("lyon", f"{server.crash} && sitegate move db --to paris --wait-started")
            self.expect_at("paris")
            self.lab.say("  a move to a site with a bad configuration")
            self.at("lyon", server.spoil)
            self.at("paris", "! sitegate move db --to lyon --wait-started", says="failed to start")
            self.expect_at("paris")
            self.lab.say("  a crash with a bad configuration at both sites")
            self.at("paris", f"{server.spoil} && {server.crash}")
            paris = self.lab.hosts["paris"]
            until("the restart fails", lambda: "failed to start at paris" in paris.out("sitegate", "health", check=False), PATIENCE_S)
            for site in SITES:
                self.at(site, server.mend)
            until("it runs again", self.running_at, PATIENCE_S)
