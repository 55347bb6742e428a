"""The receipts of seats and nodes, and the check that no pod has written after one."""

import contextlib
import json
import socket
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from lab.judge.history import Write

NODE_SOCKET, SEAT_SOCKET = "/run/sitegate-node/fenced/fenced.sock", "/run/sitegate-seat/fenced/fenced.sock"


def boot_time() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Receipt(NamedTuple):
    site: str
    # None for the seat's, which covers all nodes.
    node: int | None
    ticket: str
    token: int
    at: float


@contextlib.contextmanager
def connect(path: Path, request: dict[str, Any]) -> Iterator[Iterator[dict[str, Any]]]:
    """What a fence daemon says after a request."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(path))
        connection.sendall(json.dumps(request).encode() + b"\n")
        yield map(json.loads, connection.makefile())


def ask(path: Path, **request: object) -> dict[str, Any]:
    with connect(path, request) as replies:
        reply = next(replies)
    if reply["reply"] in ("refused", "error"):
        raise RuntimeError(f"{request}: {reply}")
    return reply


class Receipts:
    def __init__(self) -> None:
        self.all: set[Receipt] = set()
        # When a node was seen armed. That voids its earlier receipts for the same token.
        self.armed: list[Receipt] = []

    def watch(self, host: Any, path: str, node: int | None) -> None:
        """Follows a fence daemon through restarts and reboots. Its status has the last receipt, in case that came in between."""

        def note(said: dict[str, Any]) -> None:
            if said.get("event") == "receipt" or "proof" in said:
                self.all.add(Receipt(host.site, node, said["resource"], said["token"], said["ended"]["boot_ns"] / 1e9))
            elif node and "armed" in (said.get("event"), said.get("state")):
                self.armed.append(Receipt(host.site, node, said.get("resource") or said["name"], said["token"], boot_time()))
            for resource in said.get("resources", []):
                note(resource["receipt"] or {})
                note(resource)

        def follow() -> None:
            while True:
                with contextlib.suppress(OSError, ValueError), connect(host.path(path), {"op": "hello", "watch": True}) as lines:
                    for said in lines:
                        note(said)
                time.sleep(0.05)

        threading.Thread(target=follow, daemon=True).start()

    def has(self, site: str, ticket: str, token: int) -> bool:
        """Whether the site as a whole has one."""
        return any((it.site, it.node, it.ticket) == (site, None, ticket) and it.token >= token for it in list(self.all))

    def broken_by(self, writes: list[Write]) -> list[str]:
        """A write's `sequence` is its node."""
        by_tenure: dict[tuple[str, str, int, int], list[float]] = {}
        for write in writes:
            by_tenure.setdefault((write.site, write.ticket, write.token, write.sequence), []).append(write.at)
        broken = []
        for receipt in sorted(self.all, key=lambda receipt: receipt.at):
            again = min((it.at for it in self.armed if it[:4] == receipt[:4] and it.at > receipt.at), default=float("inf"))
            for (site, ticket, token, node), times in by_tenure.items():
                if (site, ticket) == (receipt.site, receipt.ticket) and receipt.node in (None, node) and token <= receipt.token:
                    late = [at for at in times if at > receipt.at and (at < again or token < receipt.token)]
                    broken += [f"{len(late)} writes of node {node} under token {token} after {receipt}"] if late else []
        return broken
