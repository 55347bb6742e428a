"""Formations in which versions meet: on disk, on the wire and on the fence socket."""

import json
import signal
import time
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Any

from formation import DAEMONS, LEASED, MANUAL, MEMBERS, SITES, Formation, expect
from lab.rig.text import replaced

# What a member reports of a ticket from its store.
STORED = ("ticket", "holder", "token", "wanted", "preferred", "paused", "intent_version", "intent_by", "intent_reason")
JOURNALS = [f"{member}/state/journal" for member in MEMBERS]


def rolling(formation: Formation, old: Path, new: Path, order: Sequence[str]) -> None:
    """Restarts one daemon at a time with the new version, and then with the old one again, as docs/upgrade.md says."""
    formation.start(dict.fromkeys(DAEMONS, old))
    formation.grant_db("paris")
    before = formation.ticket("db")["token"], formation.workload("paris")
    for step, programs in (("upgrade", new), ("rollback", old)):
        for daemon in order:
            formation.end(daemon)
            formation.start({daemon: programs})
            await_renewal(formation, f"after the {step} of {daemon}")
            formation.expect_same_wire()
            after = formation.ticket("db")["token"], formation.workload("paris")
            expect(after == before, f"the {step} of {daemon} changed the token and process of db from {before} to {after}")
    formation.move_db("lyon")
    expect_proven(formation, new)


def rolling_alone(formation: Formation, old: Path, new: Path, order: Sequence[str]) -> None:
    """The same for a holder that runs alone. After the upgrade it still needs no quorum."""
    for member in MEMBERS:
        file = formation.directory / member / "formation.toml"
        file.write_text(replaced(file.read_text(), '[ticket."db"]\n', '[ticket."db"]\nwithout-quorum = "run-if-alone"\n'))
    formation.start(dict.fromkeys(DAEMONS, old))
    formation.grant_db("paris")
    formation.sitegate("pause db")
    formation.wait("paris runs db alone", lambda: formation.ticket("db")["takeover"] == "confirmed")
    before = formation.ticket("db")["token"], formation.workload("paris")
    for daemon in order:
        formation.end(daemon)
        formation.start({daemon: new})
        await_renewal(formation, f"after the upgrade of {daemon}")
        formation.expect_same_wire()
    formation.wait("all know that db has no deadline", lambda: all(formation.ticket("db", member).get("no_deadline") for member in MEMBERS))
    formation.end("lyon", "tiebreak")
    alone_until = time.monotonic() + formation.lease_s * 1.2
    while time.monotonic() < alone_until:
        await_renewal(formation, "without a quorum")
    after = formation.ticket("db")["token"], formation.workload("paris")
    expect(after == before, f"the upgrade changed the token and process of db from {before} to {after}")


def await_renewal(formation: Formation, when: str) -> None:
    def deadline() -> int:
        resources = formation.ask_fence_daemon("paris", op="status")["resources"]
        db = next(resource for resource in resources if resource["name"] == "db")
        expect(db["state"] == "armed", f"db is {db['state']} {when}")
        return int(db["deadline"]["boot_ns"])

    first = deadline()
    formation.wait(f"paris renews db {when}", lambda: deadline() > first and formation.runs_at("paris"))


def mixed(formation: Formation, old: Path, new: Path, upgraded: Collection[str]) -> None:
    """Gives commands at every member, so that each version sends and receives them. Then the holder dies."""
    formation.start({daemon: new if daemon in upgraded else old for daemon in DAEMONS})
    formation.grant_db("paris")
    formation.move_db("lyon", at="tiebreak")
    formation.move_db("paris", at="lyon")
    for member in MEMBERS:
        for command in (
            f"attr set db said-by {member} --site lyon",
            "status db --consistent",
            f"grant {MANUAL} --site paris",
            f"move {MANUAL} --to lyon",
            f"revoke {MANUAL} --site lyon",
        ):
            formation.sitegate(command, member)
    formation.expect_same_wire()
    token = formation.ticket("db")["token"]
    formation.end("paris", how=signal.SIGKILL)
    formation.wait("db fails over to lyon", formation.runs_at, "lyon", longer_s=formation.lease_s)
    formation.expect_no_accident()
    formation.expect_same_wire()
    expect(formation.ticket("db", "lyon")["token"] > token, "the token did not grow in the failover")


def conditional_writes(formation: Formation, old: Path, new: Path) -> None:
    """Each version makes them, and sees those of the other."""
    formation.start({daemon: new if daemon.startswith("lyon") else old for daemon in DAEMONS})
    formation.grant_db("paris")
    formation.sitegate("attr set db in-sync no --site lyon")
    write = f"attr set db in-sync yes --site lyon --token {formation.ticket('db')['token']} --if-version"
    for version, (writer, reader) in enumerate((("paris", "lyon"), ("lyon", "tiebreak")), 1):
        formation.sitegate(f"{write} {version}", writer)
        expect(formation.sitegate(f"{write} {version}", reader, check=False).returncode == 1, f"{reader} accepts an outdated version")
        read = formation.sitegate("attr get db in-sync --site lyon --with-version", reader).stdout.strip()
        expect(read == f"{version + 1} yes", f"{reader} reads `{read}` after the write at {writer}")
    formation.expect_same_wire()
    expect_proven(formation, new)


def configurations(formation: Formation, old: Path, new: Path) -> None:
    """Each version checks and commits a configuration, and follows that of the other."""
    formation.start({daemon: new if daemon.startswith("lyon") else old for daemon in DAEMONS})
    formation.grant_db("paris")
    before = formation.ticket("db")["token"], formation.workload("paris")
    for writer, reader in (("paris", "lyon"), ("lyon", "tiebreak")):
        text = apply_comment(formation, writer)
        expect(formation.sitegate("config show", reader).stdout == text, f"{reader} does not have the text that {writer} has applied")
    formation.expect_same_wire()
    after = formation.ticket("db")["token"], formation.workload("paris")
    expect(after == before, f"the applies changed the token and process of db from {before} to {after}")
    formation.move_db("lyon")
    expect_proven(formation, new)


def apply_comment(formation: Formation, at: str) -> str:
    text = f"{formation.sitegate('config show', at).stdout}# applied at {at}\n"
    (formation.directory / "new.toml").write_text(text)
    formation.sitegate("config apply new.toml", at)
    return text


def fill(formation: Formation) -> None:
    """Has a running formation store something of every kind."""
    for ticket in LEASED:
        formation.sitegate(f"grant {ticket} --site lyon --reason première")
    formation.move_db("paris")
    commands = ["move revoked --to paris", "revoke revoked", f"move {LEASED[-1]} --to paris", "move paused --to paris", "pause paused"]
    commands += [f"grant {MANUAL} --site paris", "attr set db replica current", "attr set db replica current --if-version 1"]
    apply_comment(formation, "paris")
    commands += ["standby lyon --keep", "pki issue --viewer former --pki pki", "pki revoke pki/viewer-former --pki pki"]
    for command in commands:
        formation.sitegate(command)
    with open(formation.directory / "paris/member.toml", "r+") as file:
        text = replaced(file.read(), "[tls]\n", '[tls]\ncrl = "../pki/ca/crl.pem"\n')
        file.seek(0)
        file.write(text)
    formation.wait("all members know the same", lambda: all(known(formation, member) == known(formation, "paris") for member in MEMBERS))


def known(formation: Formation, member: str) -> Any:
    status = formation.status(member)
    tickets = [
        [ticket[field] for field in STORED] + [(said["site"], said["name"], said["value"]) for said in ticket.get("attributes", [])]
        for ticket in status["tickets"]
    ]
    return tickets, [peer["standby"] for peer in status["members"]], status["config_digest"]


def stored(formation: Formation, writer: Path, reader: Path, new: Path) -> None:
    """Stops all daemons of one version and starts the other. One site is killed, so that its store is not closed."""

    def history() -> list[str]:
        return [entry["hash"] for entry in json.loads(formation.http("paris", "/v1/history?limit=5000")[1])["entries"]]

    def fence_states() -> list[Any]:
        resources = (resource for site in SITES for resource in formation.ask_fence_daemon(site, op="status")["resources"])
        return [(resource["name"], resource["state"], resource.get("token"), resource["receipt"]) for resource in resources]

    formation.start(dict.fromkeys(DAEMONS, writer))
    fill(formation)
    before, entries, fenced, workload = known(formation, "paris"), history(), fence_states(), formation.workload("paris")
    token = formation.ticket("revoked")["token"]
    formation.end("lyon", "lyon-fenced", how=signal.SIGKILL)
    formation.end()
    formation.programs = reader
    formation.start(dict.fromkeys(DAEMONS, reader))
    await_renewal(formation, "after the restart")
    for member in MEMBERS:
        formation.sitegate(f"check {member}")
        expect(known(formation, member) == before, f"{member} knew {before}, and now knows {known(formation, member)}")
    expect(history()[: len(entries)] == entries, "the history has changed")
    expect(fence_states() == fenced, f"the fence daemons knew {fenced}, and now know {fence_states()}")
    expect(formation.workload("paris") == workload, "the process of db was restarted")
    remotely = f"status --member {formation.addresses['paris']} --cert pki"
    formation.sitegate(f"{remotely}/operator-admin/admin.pem")
    expect(formation.sitegate(f"{remotely}/viewer-former/former.pem", check=False).returncode != 0, "a revoked certificate is accepted")
    for command in ("pki renew pki/lyon --pki pki", "online lyon", "grant revoked --site paris"):
        formation.sitegate(command)
    formation.wait("the tokens go on", lambda: formation.ticket("revoked")["token"] > token)
    formation.move_db("lyon")
    expect_proven(formation, new)


def expect_proven(formation: Formation, programs: Path) -> None:
    formation.end()
    report = json.loads(formation.sitegate(f"verify --json {' '.join(JOURNALS)}", programs=programs).stdout)
    chains = {journal["chain"] for journal in report["journals"]}
    expect(report["verdict"] == "proven" and chains == {"whole"}, f"the journals are {chains}, and the verdict is {report['verdict']}")
