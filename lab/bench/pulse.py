#!/usr/bin/env python3
"""What loss does to heartbeats over TLS on TCP, and over datagrams under DTLS. Needs root, socat and openssl.

A sender asks an echo server once a period, over many links of each kind at once, between two network namespaces that lose packets at
random. A lease is as old as the newest heartbeat that was answered: each row says how old it got just before the next answer came. A
holder needs the answer of one of its two peers, so links are also taken in pairs. No daemon of sitegate takes part; what those make of
TCP is measured by `python3 -m lab --suite compare --scenarios loss-30`.
"""

import argparse
import os
import selectors
import subprocess
import tempfile
import time
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from lab.rig.machine import until
from lab.rig.network import Network, address, run

SENDER, ECHO = 1, 2
FIRST_PORT = 20000
PERIOD_S = 0.3
EXPIRE_S = 3
# TCP_THIN_LINEAR_TIMEOUTS of tcp(7), as crates/members/member/src/peers/tcp.rs sets it.
THIN = ",setsockopt-int=6:16:1"


class Kind(NamedTuple):
    name: str
    client: str
    server: str
    options: str = ""
    # A heartbeat without an answer is sent again after so long.
    again_s: float = PERIOD_S
    # The same heartbeat takes so many connections.
    lanes: int = 1


KINDS = (
    Kind("TCP", "OPENSSL", "OPENSSL-LISTEN", ",nodelay"),
    Kind("TCP that does not back off", "OPENSSL", "OPENSSL-LISTEN", ",nodelay" + THIN),
    Kind("two such connections", "OPENSSL", "OPENSSL-LISTEN", ",nodelay" + THIN, lanes=2),
    Kind("DTLS", "OPENSSL-DTLS-CLIENT", "OPENSSL-DTLS-SERVER"),
    Kind("DTLS, sent again after 100 ms", "OPENSSL-DTLS-CLIENT", "OPENSSL-DTLS-SERVER", again_s=0.1),
)


class Link:
    """To one peer."""

    def __init__(self, kind, clients):
        self.kind, self.clients = kind, clients
        self.sent_at = 0.0
        # When each answer came, and when its heartbeat had left.
        self.answers = []

    def beat(self, left, now):
        """Sends the heartbeat that is due since `left`, if it is new or has no answer."""
        is_answered = self.answers and self.answers[-1][1] >= left
        is_repeated = self.kind.again_s < PERIOD_S and not is_answered and now >= self.sent_at + self.kind.again_s
        if self.sent_at < left or is_repeated:
            self.sent_at = now
            for client in self.clients:
                client.stdin.write(f"{left!r}\n".encode())


def ages(links, end):
    """How old the lease was whenever one of these links renewed it, and at the end."""
    answers = sorted(chain.from_iterable(link.answers for link in links))
    found, base = [], answers[0][1]
    for came, left in answers:
        if left > base:
            found.append(came - base)
            base = left
    return found + [end - base]


def connect(network, kind, port, key, started):
    """The sender's end of a new connection, on which an echo has come back."""
    def socat(node, *addresses):
        started.append(subprocess.Popen([*network.enter(node), "socat", *addresses], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=subprocess.DEVNULL, bufsize=0))
        return started[-1]

    socat(ECHO, f"{kind.server}:{port},cert={key},verify=0{kind.options}", "PIPE")
    until("an echo server", lambda: run([*network.enter(ECHO), "ss", "-Hltun", f"sport = {port}"]))
    client = socat(SENDER, "STDIO", f"{kind.client}:{address(ECHO)}:{port},verify=0{kind.options}")
    client.stdin.write(b"hello\n")
    if client.stdout.readline() != b"hello\n":
        raise RuntimeError(f"{kind.name}: no echo; does this socat have DTLS?")
    return client


def beat(links, seconds):
    """Gives when it ended."""
    began = time.monotonic()
    with selectors.DefaultSelector() as selector:
        for link in links:
            for client in link.clients:
                selector.register(client.stdout, selectors.EVENT_READ, link)
        while (now := time.monotonic()) < began + seconds:
            left = began + (now - began) // PERIOD_S * PERIOD_S
            for link in links:
                link.beat(left, now)
            for (stream, _, _, link), _ in selector.select(0.005):
                if not (line := stream.readline()):
                    raise RuntimeError(f"{link.kind.name}: a connection has ended")
                link.answers.append((time.monotonic(), float(line)))
    return now


def cells(groups, end):
    found = sorted(chain.from_iterable(ages(group, end) for group in groups))
    return f"{found[len(found) * 99 // 100]:.1f} | {found[-1]:.1f} | {sum(age > EXPIRE_S for age in found)}"


def measure(network, key, options, started):
    ports = iter(range(FIRST_PORT, 1 << 16))
    links = {kind: [Link(kind, [connect(network, kind, next(ports), key, started) for _ in range(kind.lanes)])
                    for _ in range(2 * options.pairs)] for kind in KINDS}
    network.drop("loss", network.loss(options.percent))
    end = beat(list(chain.from_iterable(links.values())), options.seconds)
    print(f"| | one peer: 99 %, s | longest, s | over {EXPIRE_S} s | either of two: 99 %, s | longest, s | over {EXPIRE_S} s |")
    print("|---" * 7 + "|")
    for kind, of_kind in links.items():
        print(f"| {kind.name} | {cells(zip(of_kind), end)} | {cells(zip(of_kind[::2], of_kind[1::2]), end)} |")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--percent", type=int, default=30, help="of packets lost, each way (default: %(default)s)")
    parser.add_argument("--pairs", type=int, default=6, help="of links of each kind (default: %(default)s)")
    parser.add_argument("--seconds", type=float, default=600, help="(default: %(default)s)")
    options = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("network namespaces need root")
    network, started = Network(f"sitegate-pulse-{os.getpid()}", 2), []
    with tempfile.TemporaryDirectory(prefix="sitegate-pulse.") as ground:
        key = Path(ground) / "key.pem"
        key.write_text(run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                            "-subj", "/CN=echo", "-keyout", "-"]))
        try:
            network.make()
            measure(network, key, options, started)
        finally:
            for process in started:
                process.kill()
                process.wait()
            network.unmake()


if __name__ == "__main__":
    main()
