"""Faults on the way to a member that must cost no ticket: name servers, proxies, and paths that drop large packets.

After a round of harmless faults, `aftermath` brings the fault back and checks what it takes longer to see.
"""

import contextlib
import json
import signal
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from lab.faults.fault import Fault
from lab.rig import names
from lab.rig.machine import Machine, until
from lab.rig.network import RELAY_S_MAX, mac, run

Status = dict[str, Any]

# Two dead name servers take 20 s to fail, and a path is checked at most every 10 s.
NOTICED_S_MAX = 45
PROXY_PORT = 9930
# Time for the others to connect through the proxy.
STALLS_AFTER_S = 1.0
MTU = 1400


class PathFault(Fault):
    """Members have to reconnect when it begins: open connections would hide it."""

    is_harmless = True

    def choose(self) -> None:
        self.detail = {"member": self.any_member()}
        self.length_s = STALLS_AFTER_S + self.lab.options.times.expire_s * self.chance.uniform(1.2, 2)

    def touches(self) -> set[str]:
        return {"path"}

    def rules(self) -> list[str]:
        return []

    def begin(self) -> None:
        self.lab.network.drop(self.key, self.rules())
        self.reset_connections()

    def heal(self) -> None:
        self.lab.network.heal(self.key)

    def reset_connections(self) -> None:
        port = self.lab.formation.port
        self.on_node("ss", "--kill", "--tcp", "state", "established", f"( sport = :{port} or dport = :{port} )")

    def on_node(self, *argv: str) -> None:
        run([*self.lab.network.enter(self.machine.node), *argv])

    @contextlib.contextmanager
    def again(self) -> Iterator[None]:
        tokens = self.lab.tokens()
        self.begin()
        yield
        self.heal()
        self.lab.expect_kept(tokens)

    def expect(self, member: str, what: str, holds: Callable[[Status], bool]) -> None:
        def look() -> bool:
            self.lab.look()
            with contextlib.suppress(subprocess.TimeoutExpired):
                answer = self.lab.formation.ask(member, "status", "--json", timeout=5)
                return answer.returncode == 0 and holds(json.loads(answer.stdout))
            return False

        try:
            until(f"{member} {what}", look, NOTICED_S_MAX)
        except TimeoutError as error:
            self.lab.hung(str(error))


class NameServersDown(PathFault):
    """Some name servers answer nobody."""

    servers: tuple[str, ...] = ()

    def rules(self) -> list[str]:
        return [f"ip daddr {server} drop" for server in self.servers]

    def restart_arbitrator(self, *, forgets: bool) -> None:
        """If it `forgets`, it has no last known addresses. The others keep their majority."""
        machine: Machine = self.lab.machines["tiebreak"]
        daemon = self.lab.formation.daemon("tiebreak")
        machine.signal(daemon, signal.SIGKILL, wanted=False)
        until("the arbitrator ends", lambda: not machine.look()[daemon]["pid"])
        if forgets:
            Path(machine.disk_seen(), "state/addresses.json").unlink(missing_ok=True)
        machine.start(daemon)

    def expect_arbitrator_back(self) -> None:
        def is_heard(status: Status) -> bool:
            heard = next(member for member in status["members"] if member["name"] == "tiebreak")["heard_ago_ms"]
            return heard is not None and heard < 500

        # Long enough for the others to have missed it.
        self.lab.watch_for(1.0)
        self.expect(self.lab.sites[0], "hears the arbitrator", is_heard)


class DeadNameServer(NameServersDown):
    """The first name server is dead, so each lookup takes 5 s and then succeeds."""

    servers = names.SERVERS[:1]

    def aftermath(self) -> None:
        with self.again():
            self.restart_arbitrator(forgets=True)
            self.expect_arbitrator_back()


class DnsOutage(NameServersDown):
    """No name server answers, and a member is reloaded with a changed file."""

    servers = names.SERVERS

    def begin(self) -> None:
        super().begin()
        file = self.machine.directory / "member.toml"
        text, log = file.read_text(), '\n[log]\nfilter = "info,hyper=warn"\n'
        new = file.with_suffix(".new")
        new.write_text(text.removesuffix(log) if text.endswith(log) else text + log)
        new.replace(file)
        self.machine.signal(self.lab.formation.daemon(self.machine.name), signal.SIGHUP)

    def touches(self) -> set[str]:
        return super().touches() | Fault.touches(self)

    def aftermath(self) -> None:
        with self.again():
            self.restart_arbitrator(forgets=False)
            self.expect_arbitrator_back()
            self.restart_arbitrator(forgets=True)
            self.expect("tiebreak", "names DNS as the problem", lambda status: "DNS" in str(status["members"][0]["problem"]))
        self.expect_arbitrator_back()


class ProxyStalls(PathFault):
    """The others reach a member through a proxy, whose connections stop carrying anything. New ones work."""

    def begin(self) -> None:
        port = self.lab.formation.port
        self.proxy = names.start_helper(self.lab.network, self.machine.node, "stalling_proxy.py",
                                        str(PROXY_PORT), str(port), str(STALLS_AFTER_S))
        self.on_node("nft", "table ip proxy { chain arriving { type nat hook prerouting priority dstnat; "
                     f"tcp dport {port} redirect to :{PROXY_PORT}; }}; }}")
        self.reset_connections()

    def heal(self) -> None:
        self.on_node("nft", "delete table ip proxy")
        self.proxy.kill()
        self.proxy.wait(RELAY_S_MAX)


class MtuBlackHole(PathFault):
    """Large packets to and from a member vanish, without an ICMP error."""

    def rules(self) -> list[str]:
        return [f"ether {end} {mac(self.machine.node)} ip length > {MTU} drop" for end in ("saddr", "daddr")]

    def begin(self) -> None:
        # The bridge must see packets as they would be on a wire, and not several in one.
        self.segments_per_packet(1)
        super().begin()

    def heal(self) -> None:
        super().heal()
        self.segments_per_packet(65535)

    def segments_per_packet(self, most: int) -> None:
        for machine in self.lab.machines.values():
            run(["ip", "-n", self.lab.network.namespace(machine.node), "link", "set", "eth0", "gso_max_segs", str(most)])

    def aftermath(self) -> None:
        with self.again():
            self.expect(self.detail["member"], "warns of the black hole, and gets through with small packets",
                        lambda status: any("drops large packets: members get through" in line for line in status["warnings"]))
