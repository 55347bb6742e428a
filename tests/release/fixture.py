"""Keeps the files that a release stores, for tests/stored.rs."""

import functools
import json
import shutil
import signal
import subprocess
import time
from pathlib import Path

from formation import DAEMONS, MEMBERS, Formation, expect
from upgrades import JOURNALS, fill

KEPT = (
    "pki",
    *JOURNALS,
    *(f"{member}/{file}" for member in MEMBERS for file in ("formation.toml", "member.toml")),
    *(f"paris/{file}" for file in ("fenced.toml", "state/store.redb", "state/members", "state/committed.json", "fence-state/journal")),
    *(f"paris/fence-run/{file}" for file in ("leases", "leases.d")),
    "paris/fence-state/in-force",
    "tiebreak.bundle",
    "without-certificate.bundle",
    "seat/fenced.toml",
    "seat/fence-state/roll",
    "reset/fence-state/resets.json",
)


def write(formation: Formation, destination: Path) -> None:
    formation.start(dict.fromkeys(DAEMONS, formation.programs))
    fill(formation)
    status = formation.status()
    formation.end("lyon", "tiebreak")
    # Journals are written behind. Killing paris then leaves its store as a crash does.
    newest = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
    formation.sitegate("reload")
    formation.wait("paris has written its journal", lambda: last_entry_ns(formation) > newest)
    formation.end("paris", how=signal.SIGKILL)
    fence_status = formation.ask_fence_daemon("paris", op="status")
    formation.end()
    write_bundle(formation)
    write_roll(formation)
    write_resets(formation)
    for name in KEPT:
        source, kept = formation.directory / name, destination / name
        kept.parent.mkdir(parents=True, exist_ok=True)
        if source.is_dir():
            shutil.copytree(source, kept)
        elif source.exists():
            shutil.copy(source, kept)
    for name, answer in {"status.json": status, "fence-status.json": fence_status}.items():
        (destination / name).write_text(json.dumps(answer) + "\n")


def write_bundle(formation: Formation) -> None:
    home = formation.directory
    (home / "hosts/tiebreak").mkdir(parents=True)
    (home / "hosts/tiebreak/member.toml").write_text(
        'name = "tiebreak"\n[tls]\nca = "pki/ca.pem"\ncert = "pki/tiebreak.pem"\nkey = "pki/tiebreak.key"\n'
    )
    shutil.copy(home / "tiebreak/formation.toml", home)
    # As on a second administrator's workstation.
    aside = (home / "pki/tiebreak/tiebreak.key").rename(home / "aside")
    formation.sitegate("bundle tiebreak")
    (home / "tiebreak.bundle").rename(home / "without-certificate.bundle")
    aside.rename(home / "pki/tiebreak/tiebreak.key")
    formation.sitegate("bundle tiebreak")


def write_roll(formation: Formation) -> None:
    """The roll of a seat at which one node has enrolled for `web`."""
    (formation.directory / "seat").mkdir()
    file = formation.directory / "seat/fenced.toml"
    file.write_text(
        'state-dir = "fence-state"\nruntime-dir = "fence-run"\ncontainment = "tree"\n'
        '[resource.web]\nfence = [{ driver = "nodes", within = "5s" }]\n'
    )
    formation.spawn(("seat", "sitegate-fenced"))
    ask = functools.partial(formation.ask_fence_daemon, "seat")
    formation.wait("the seat answers", lambda: ask(op="status"))
    # A seat takes no attestation in its first 10 s.
    time.sleep(10.1)
    expect(ask(op="attest-nodes")["reply"] == "attested", "the seat gets no roll")
    ask(op="arm", resource="web", token=257, deadline={clock: ns + 60 * 10**9 for clock, ns in ask(op="status")["now"].items()})
    report = {"node": {"name": "paris1", "identity": 7}, "seen": 0, "leaves": False, "tickets": {"web": {"enrol": 257}}}
    formation.wait("the node is enrolled", lambda: ask(op="report", **report).get("enrolled"))
    formation.end(how=signal.SIGKILL)


def write_resets(formation: Formation) -> None:
    """The record of a failed stop that has reset its host. The host is a PID namespace, so the reset ends only the fence daemon."""
    (formation.directory / "reset").mkdir()
    file = formation.directory / "reset/fenced.toml"
    file.write_text(
        'state-dir = "fence-state"\nruntime-dir = "fence-run"\ncontainment = "tree"\n[resource.web]\n'
        'fence = [{ driver = "command", command = ["/bin/false"], within = "5s" }, { driver = "reboot", method = "syscall" }]\n'
    )
    host = ["unshare", "--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc"]
    daemon = subprocess.Popen([*host, formation.programs / "sitegate-fenced", "--config", file], stderr=subprocess.DEVNULL)
    try:
        ask = functools.partial(formation.ask_fence_daemon, "reset")
        formation.wait("the fence daemon answers", lambda: ask(op="status"))
        ask(op="arm", resource="web", token=257, deadline={clock: ns + 60 * 10**9 for clock, ns in ask(op="status")["now"].items()})
        ask(op="fence", resource="web", token=257, reason="release")
    finally:
        daemon.kill()
        daemon.wait()


def last_entry_ns(formation: Formation) -> int:
    return int(json.loads(formation.http("paris", "/v1/history?limit=1")[1])["entries"][0]["boot_ns"])
