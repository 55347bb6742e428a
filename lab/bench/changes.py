"""How long it takes to commit a configuration and to add an arbitrator while all tickets are held, for `tickets.py`."""

import statistics
import time

from lab.rig.crowd import Crowd
from lab.rig.loopback import free_ports

APPLIES = 5
NEW = "second"


def changes(crowd: Crowd) -> dict[str, float]:
    """In seconds. The formation has a fourth member afterwards, which is stopped."""
    try:
        return {"apply_s": statistics.median(apply_s(crowd, limit) for limit in range(10, 10 + APPLIES)), "add_s": add_s(crowd)}
    finally:
        crowd.end([NEW])


def shown(crowd: Crowd) -> str:
    return str(crowd.run("sitegate", "config", "show", "--socket", crowd.socket("paris")))


def apply_s(crowd: Crowd, limit: int) -> float:
    """Changes a default, so that the terms of every ticket change."""
    lines = [line for line in shown(crowd).splitlines(keepends=True) if not line.startswith("takeover-limit")]
    lines.insert(lines.index("[ticket-defaults]\n") + 1, f"takeover-limit = {limit}\n")
    file = crowd.directory / "changed.toml"
    file.write_text("".join(lines))
    return float(crowd.wish("config", "apply", file))


def add_s(crowd: Crowd) -> float:
    """From `member add` until the new arbitrator votes, including its `init` and start."""
    address, directory = f"127.0.0.1:{free_ports(1)[0]}", crowd.directory / NEW
    crowd.run("sitegate", "pki", "issue", "--pki", crowd.directory / "pki", "--member", NEW)
    command = ("member", "add", NEW, "--role", "arbitrator", "--address", address)
    began = time.monotonic()
    crowd.wish(*command, "--no-wait")
    directory.mkdir()
    (directory / "formation.toml").write_text(shown(crowd))
    (directory / "member.toml").write_text(crowd.member_toml(NEW, "arbitrator", address))
    crowd.run("sitegate-arbitrator", "init", "--config", directory)
    crowd.spawn((NEW, "sitegate-arbitrator"))
    crowd.wish(*command)
    return time.monotonic() - began
