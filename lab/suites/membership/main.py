"""`--suite membership`: members are added, removed and replaced while real writers hold the tickets.

Each story has a formation of its own. Overlaps are judged from the shared file, and then `sitegate verify` has to agree.
"""

import contextlib
import json
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from lab.rig.machine import until
from lab.rig.times import CHAOS, COMPARE, PACEMAKER_SEATS
from lab.suites.membership import cluster
from lab.suites.membership.lab import MembershipLab, with_verify


def replace_everybody(lab: MembershipLab, around: Callable[[], contextlib.AbstractContextManager[None]]) -> None:
    """Every member but the holder, then the holder. The old hosts stay up, and two successors have their names."""
    steps: list[Callable[[], None]] = [
        lambda: lab.replace("tiebreak", "tiebreak2", "paris"),
        lambda: lab.add("rome", "site"),
        lambda: lab.remove("lyon", "paris"),
    ]
    for step in steps:
        with around():
            step()
    lab.move_all("rome")
    with around():
        lab.replace("paris", "paris2", "rome")
    for host in ("tiebreak", "lyon", "paris"):
        lab.expect_retired(host)


def replaced(lab: MembershipLab) -> None:
    """No change costs a ticket its token. In the end the newest site takes over from a holder that is killed."""
    @contextlib.contextmanager
    def tokens_kept() -> Iterator[None]:
        tokens = lab.tokens()
        yield
        lab.expect_kept(tokens)

    replace_everybody(lab, tokens_kept)
    with tokens_kept():
        lab.watch_for(lab.options.times.lease_s)
    lab.machines["rome"].signal("sitegated", signal.SIGKILL, wanted=False)
    until("paris2 takes over", lambda: lab.holders() == ["paris2"], lab.bound_s)
    lab.hosts.remove("rome")
    lab.recover_all()


def disturbed(lab: MembershipLab) -> None:
    """The same changes, each with a kill -9 or a partition at a random moment."""
    replace_everybody(lab, lab.disturbed)


def recovered(lab: MembershipLab) -> None:
    """The holder and the arbitrator are destroyed. Lyon recovers, grants and grows; then paris returns after all."""
    lab.keep_journals()
    for host in ("paris", "tiebreak"):
        lab.machines[host].power_off()
    lab.hosts = ["lyon"]
    lab.expect_lost(["paris", "tiebreak"])
    recover = ("recover", "--dead", "paris,tiebreak", "--reason", "the lab has destroyed them", "--yes-they-are-gone-for-good")
    lab.insist(*recover, has_quorum=False)
    if lab.holders() != ["paris"]:
        raise RuntimeError("a ticket was acquired before anybody had resumed it")
    lab.insist("resume", "*")
    until("all tickets are written at lyon", lambda: lab.holders() == ["lyon"], lab.bound_s)
    lab.recover_all()
    tokens = lab.tokens()
    lab.restart(lab.machines["lyon"], "sitegated")
    lab.add("rome", "site")
    lab.add("second", "arbitrator")
    lab.machines["paris"].mend()
    lab.machines["paris"].boot(lab.offsets())
    lab.expect_retired("paris")
    lab.watch_for(lab.options.times.expire_s)
    lab.expect_kept(tokens)
    lab.move_all("rome")


def upgraded(lab: MembershipLab) -> None:
    """The release 3b42b4c has made the formation. It cannot change until its last member is upgraded, and then it gains one."""
    tokens = lab.tokens()
    lab.formation.programs = lab.options.programs
    for host in ("lyon", "paris"):
        lab.upgrade(host, lab.options.programs)
    refused = lab.attempt("paris", "member", "add", "rome", "--role", "site", "--address", "192.0.2.1")
    if refused.returncode != 1 or "tiebreak" not in refused.stderr:
        raise RuntimeError(f"a change is not refused because of tiebreak: {refused.stderr}")
    lab.upgrade("tiebreak", lab.options.programs)
    lab.add("rome", "site")
    lab.expect_kept(tokens)
    lab.move_all("rome")
    # There is no way back, and the release says why.
    machine = lab.machines["tiebreak"]
    machine.signal("sitegate-arbitrator", signal.SIGTERM, wanted=False)
    said = machine.run(lab.options.release / "sitegate-arbitrator", "--config", machine.directory).stderr
    if "has format 4" not in said:
        raise RuntimeError(f"3b42b4c does not refuse the store for its format: {said}")
    machine.start("sitegate-arbitrator")


STORIES = {story.__name__: story for story in (replaced, disturbed, recovered, upgraded)}
CLUSTER = "cluster"
# `sitegate verify` may say "consistent" of these: nothing proves when a destroyed holder stopped, and a member that returns from a fault
# may vote late, which hides whose vote came in time.
UNPROVABLE = ("disturbed", "recovered")


def inside(options: Any, ground: Path, say: Any) -> dict[str, Any]:
    if options.scenario == CLUSTER:
        options.times = PACEMAKER_SEATS
        return cluster.inside(options, ground, say)
    name, options.scenario = options.scenario, None
    options.members, options.many, options.watched = 3, False, False
    options.times = CHAOS if name == "disturbed" and not options.beside else COMPARE
    lab = MembershipLab(options, ground, options.directory, lambda text: say(f"[{options.directory.name}] {text}"))
    if name == "upgraded":
        lab.formation.programs = options.release

    def work() -> None:
        lab.bring_up(lambda _: "paris")
        STORIES[name](lab)
        lab.finish()
    began = time.monotonic()
    # The verdict has the error.
    with contextlib.suppress(RuntimeError, TimeoutError, subprocess.SubprocessError):
        lab.judged(work)
    verdict = with_verify(lab.verdict, str(options.programs / "sitegate"), lab.keep_journals(), must_prove=name not in UNPROVABLE)
    return {**verdict, "refusals": lab.refusals, "joined_s": lab.took_s, "seconds": round(time.monotonic() - began)}


def run(options: Any, directory: Path, spawn: Any, wait: Any, say: Any) -> int:
    usual = [name for name in STORIES if name != "upgraded" or options.release]
    names = options.scenarios.split(",") if options.scenarios else usual
    if unknown := [name for name in names if name not in (*usual, CLUSTER)]:
        say(f"error: cannot run {', '.join(unknown)}; there are {', '.join([*STORIES, CLUSTER])}, and `upgraded` needs --release")
        return 2
    parts = {f"{name}-{seed}": (name, seed) for name in names
             for seed in range(options.seed, options.seed + (options.runs if name == "disturbed" else 1))}
    say(f"{len(parts)} runs of {', '.join(names)}, in {directory}")
    ended = wait((spawn(options, directory / part, 3, scenario=name, seed=seed, release=options.release)
                  for part, (name, seed) in parts.items()), options.parallel)
    paths = {part: directory / part / "verdict.json" for part in parts}
    verdicts = {part: json.loads(path.read_text()) if path.exists() else {"ok": False, "why": [ended or "no verdict"]}
                for part, path in paths.items()}
    print(json.dumps(verdicts) if options.json else "\n".join(summary(part, verdict) for part, verdict in verdicts.items()), flush=True)
    return 0 if all(verdict["ok"] for verdict in verdicts.values()) else 1


def summary(part: str, verdict: dict[str, Any]) -> str:
    line = f"{part}: {'ok' if verdict['ok'] else 'NOT OK'}: {verdict.get('overlaps')} overlaps in {verdict.get('tenures')} tenures"
    if "verify" in verdict:
        line += f", verify: {verdict['verify']['verdict']}"
    if "joined_s" in verdict:
        line += (f", {verdict['faults']} faults, {verdict['refusals']} commands repeated, {verdict['seconds']} s; "
                 f"from a host's start until it votes, s: {verdict['joined_s']}")
    return "\n  ".join([line, *verdict["why"][:5]])
