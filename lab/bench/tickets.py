#!/usr/bin/env python3
"""What many tickets cost: `cargo xtask bench`, or this with --programs DIRECTORY. Nobody needs to be root.

For each number of tickets a formation of real daemons on loopback: one is granted again and again, also with a member that hangs, and
beside etcd; all are granted by one command and by 16 clients, then nothing happens for a while, all daemons are ended and started
again, the holder is killed, then the arbitrator. A second formation with short times is read by 64 clients in loops, and then its fence daemon by 24.
A third one commits a configuration and gains an arbitrator.
It fails only if a ticket is lost, or not taken over and fenced exactly once. With 10 000 tickets it says which goals are met.

usage: tickets.py [--programs DIRECTORY] [--booth DIRECTORY] [--tickets N …] [--prefix TEXT] [--idle S]
                [--readers-for S] [--json] [--write FILE]
"""

import argparse
import json
import multiprocessing
import os
import platform
import signal
import socket
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lab.bench.changes import changes
from lab.bench.beside_booth import lacking, with_booth
from lab.rig.crowd import ANSWER_S_MAX, Crowd, resident_mib, ticket_names
from lab.rig.loopback import MEMBERS
from lab.bench.goals import MANY, goals
from lab.bench.grants import one_grant
from lab.rig.leases import cohorts, deadlines
from lab.rig.machine import until

CLIENTS, READERS, FENCE_READERS = 16, 64, 24
# Of the formation that is read: as short as users have them.
SHORT = {"heartbeat_ms": 300, "expire_s": 4, "acquire_after_s": 4}
LONG = {"heartbeat_ms": 1000, "expire_s": 20, "acquire_after_s": 8}
DRIFT = 0.001
SETTLED_S = 3
# Each heartbeat has another deadline: looked at more often than they come, none is missed.
LOOK_EVERY_S = 0.01
DAEMONS = {"holder": ("paris", "sitegated"), "fenced": ("paris", "sitegate-fenced"),
           "other": ("lyon", "sitegated"), "arbitrator": ("tiebreak", "sitegate-arbitrator")}
# What docs/dev/benchmarks.md calls them.
ROWS = {
    "grant_ms": "grant one: ms",
    "grant_without_ms": "grant one while the other site hangs: ms",
    "grant_in_memory_ms": "grant one with all files in memory: ms",
    "syncs_ms": "three writes with fdatasync and nothing else, the least that a grant needs: ms",
    "grant_in_turn_ms": "grant one, taking turns with etcd: ms",
    "etcd_ms": "etcd, a lease and a key: ms",
    "booth_grant_ms": "booth, grant one: ms",
    "grant_all_s": "grant all, one command: s",
    "grant_commits": "commits of the holder for that",
    "grant_each_s": f"grant all, {CLIENTS} clients with one at a time: s",
    "booth_grant_each_s": "booth, the same: s",
    "each_holder": "resident after that, sitegated of the holder: MiB",
    "each_fenced": "resident after that, its sitegate-fenced: MiB",
    "each_arbitrator": "resident after that, sitegate-arbitrator: MiB",
    "revoke_all_s": "revoke all, one command: s",
    "revoke_commits": "commits of the holder for that",
    "idle_holder": "idle, sitegated of the holder: % of a core",
    "idle_fenced": "idle, its sitegate-fenced: % of a core",
    "idle_other": "idle, sitegated of the other site: % of a core",
    "idle_arbitrator": "idle, sitegate-arbitrator: % of a core",
    "booth_idle": "booth, idle, the holder with its programs: % of a core",
    "bytes": "idle, sent by all: bytes/s",
    "frames": "idle, sent by all: frames/s",
    "resident_holder": "resident, sitegated of the holder: MiB",
    "resident_fenced": "resident, its sitegate-fenced: MiB",
    "resident_arbitrator": "resident, sitegate-arbitrator: MiB",
    "booth_resident": "booth, resident, the holder: MiB",
    "status_ms": "GET /v1/status?limit=1000: ms",
    "command_ms": "`sitegate status`: ms",
    "restart_s": "SIGTERM of all, start, until all are renewed: s",
    "restarted_holder": "resident after that, sitegated of the holder: MiB",
    "restarted_fenced": "resident after that, its sitegate-fenced: MiB",
    "restarted_arbitrator": "resident after that, sitegate-arbitrator: MiB",
    "failover_s": "failover of all, beyond the lease: s",
    "taken_other": "resident after that, sitegated of the other site: MiB",
    "fenced_s": "loss of all, from the deadline to the last receipt: s",
    "lost_fenced": "resident after that, its sitegate-fenced: MiB",
    "late_ms": f"{READERS} readers: latest heartbeat, ms late",
    "answers": f"{READERS} readers: answers/s",
    "published_ms": f"{FENCE_READERS} readers of sitegate-fenced: latest deadline, ms after its heartbeat left",
    "apply_s": "`config apply` that changes every ticket: s",
    "add_s": "`member add` of an arbitrator, until it votes: s",
}


def measure(programs, tickets, options, say):
    """The figures of one number of tickets."""
    found = {}
    with tempfile.TemporaryDirectory(prefix="sitegate-bench.") as ground:
        crowd = Crowd(programs, ground, ticket_names(tickets, options.prefix), **LONG)
        with_tickets(crowd, options, found, say)
    if options.booth:
        say("the same with booth")
    found.update(with_booth(options.booth, crowd, CLIENTS, options.idle))
    with tempfile.TemporaryDirectory(prefix="sitegate-bench.") as ground:
        crowd = Crowd(programs, ground, ticket_names(tickets, options.prefix), **SHORT)
        read_by_many(crowd, options, found, say)
    with tempfile.TemporaryDirectory(prefix="sitegate-bench.") as ground:
        found.update(changed(Crowd(programs, ground, ticket_names(tickets, options.prefix), **LONG), say))
    return found


def with_tickets(crowd, options, found, say):
    crowd.prepare()
    try:
        crowd.start()
        say("granting one again and again")
        found.update(one_grant(crowd))
        say("granting one at a time")
        found["grant_each_s"] = grant_each(crowd)
        time.sleep(SETTLED_S)
        found.update(resident(crowd, "each"))
        found["revoke_all_s"], found["revoke_commits"] = with_commits(crowd, "revoke", "*")
        say("granting all at once")
        found["grant_all_s"], found["grant_commits"] = with_commits(crowd, "grant", "*", "--site", "paris")
        granted = held(crowd, "paris")
        time.sleep(SETTLED_S)
        say(f"{options.idle:.0f} s without work")
        found.update(idle(crowd, options.idle))
        found["status_ms"] = status_ms(crowd)
        found["command_ms"] = command_ms(crowd)
        say("ending and starting all daemons")
        found["restart_s"] = restart(crowd)
        same(granted, held(crowd, "paris"))
        time.sleep(SETTLED_S)
        found.update(resident(crowd, "restarted"))
        say("killing the holder")
        found["failover_s"] = fail_over(crowd)
        found["taken_other"] = resident_mib(crowd.daemons[DAEMONS["other"]].pid)
        say("killing the arbitrator, too")
        found["fenced_s"] = lose_all(crowd)
        found["lost_fenced"] = resident_mib(crowd.daemons["lyon", "sitegate-fenced"].pid)
    finally:
        crowd.remove()


def changed(crowd, say):
    crowd.prepare()
    try:
        crowd.start()
        crowd.wish("grant", "*", "--site", "paris")
        granted = held(crowd, "paris")
        time.sleep(SETTLED_S)
        say("changing the configuration and the members")
        found = changes(crowd)
        same(granted, held(crowd, "paris"))
        return found
    finally:
        crowd.remove()


def with_commits(crowd, *wish):
    """How many seconds a command takes, and how many commits of paris."""
    def commits():
        return crowd.metric("paris", "sitegate_commit_seconds_count")

    before = commits()
    return crowd.wish(*wish), commits() - before


def held(crowd, site):
    """Its tickets, once it holds all."""
    until_held(crowd, site)
    found = crowd.held_by(site)
    if len(found) != len(crowd.tickets):
        raise RuntimeError(f"{site} holds {len(found)} of {len(crowd.tickets)} tickets")
    return found


def until_held(crowd, site):
    """Asks only for their number: who waits must not keep the daemons from working."""
    until(f"{site} holds all", lambda: crowd.metric(site, "sitegate_tickets_armed ") == len(crowd.tickets), ANSWER_S_MAX)


def same(granted, now):
    if granted != now:
        lost = [ticket for ticket, token in granted.items() if now.get(ticket) != token]
        raise RuntimeError(f"{len(lost)} of {len(granted)} tickets were lost, {lost[0]} first")


def grant_each(crowd):
    began = time.monotonic()
    crowd.commands([{"command": "grant", "ticket": ticket, "site": "paris"} for ticket in crowd.tickets], CLIENTS)
    return time.monotonic() - began


def idle(crowd, seconds):
    def look():
        sent = {family: sum(crowd.metric(name, f"sitegate_{family}_sent_total") for name in MEMBERS)
                for family in ("bytes", "messages")}
        return time.monotonic(), crowd.processor_s(), sent

    first, before, sent_before = look()
    time.sleep(seconds)
    last, after, sent = look()
    return {**{f"idle_{daemon}": 100 * (after[key] - before[key]) / (last - first) for daemon, key in DAEMONS.items()},
            **resident(crowd, "resident"),
            "bytes": (sent["bytes"] - sent_before["bytes"]) / (last - first),
            "frames": (sent["messages"] - sent_before["messages"]) / (last - first)}


def resident(crowd, row):
    mib = crowd.resident_mib()
    return {f"{row}_{daemon}": mib[key] for daemon, key in DAEMONS.items()}


def status_ms(crowd):
    began = time.monotonic()
    crowd.get("paris", "/v1/status?limit=1000")
    return 1000 * (time.monotonic() - began)


def command_ms(crowd):
    began = time.monotonic()
    crowd.run("sitegate", "status", "--socket", crowd.socket("paris"))
    return 1000 * (time.monotonic() - began)


def restart(crowd):
    """From the end of all until the holder has a deadline for each ticket that no heartbeat before can have given."""
    def all_deadlines():
        shared = cohorts(runtime)
        found = [deadline for file in (runtime / "leases.d").glob("??") for deadline in deadlines(file, shared)]
        assert len(found) == len(crowd.tickets)
        return found

    runtime = crowd.fenced_run("paris")
    crowd.end(how=signal.SIGTERM)
    last, began = max(all_deadlines()), time.clock_gettime(time.CLOCK_BOOTTIME)
    crowd.start()
    until_held(crowd, "paris")
    if min(all_deadlines()) <= last:
        raise RuntimeError("a ticket counts as held that was not renewed")
    return last_taken_s(crowd, "paris", began) - began


def fail_over(crowd):
    """From the end of the lease, which the others count from the holder's last heartbeat, until the other site holds all."""
    def deadline_s():
        return deadlines(file, cohorts(runtime))[0] / 1e9

    runtime = crowd.fenced_run("paris")
    file = min((runtime / "leases.d").iterdir())
    before = deadline_s()
    until("a heartbeat", lambda: deadline_s() > before, ANSWER_S_MAX)
    crowd.end(["paris"])
    heartbeat = deadline_s() - crowd.expire_s * (1 - DRIFT)
    lease_s = (crowd.expire_s + crowd.acquire_after_s) * (1 + DRIFT)
    # The journal tells when it was over: asking meanwhile would only take a processor away.
    time.sleep(lease_s + 1)
    return last_taken_s(crowd, "lyon", heartbeat) - heartbeat - lease_s


def lose_all(crowd):
    """From the deadline of a site that is left alone until it has a receipt for each ticket."""
    since_s = time.clock_gettime(time.CLOCK_BOOTTIME)
    crowd.end(["tiebreak"])
    time.sleep(SETTLED_S)
    runtime = crowd.fenced_run("lyon")
    deadline_s = deadlines(min((runtime / "leases.d").iterdir()), cohorts(runtime))[0] / 1e9
    until("lyon has lost all", lambda: crowd.metric("lyon", "sitegate_tickets_armed ") == 0, ANSWER_S_MAX)
    # As long as others would wait.
    time.sleep(crowd.acquire_after_s)
    return last_s(crowd, "lyon", "receipt", since_s) - deadline_s


def last_taken_s(crowd, site, since_s):
    until_held(crowd, site)
    return last_s(crowd, site, "held", since_s)


def last_s(crowd, site, kind, since_s):
    """When that happened to the last ticket, by the site's journal, which has to have it once for each."""
    time.sleep(SETTLED_S)
    found = [entry for entry in crowd.journal(site) if entry.get("kind") == kind and entry["boot_ns"] > 1e9 * since_s]
    if sorted(entry["ticket"] for entry in found) != sorted(crowd.tickets):
        raise RuntimeError(f"the journal of {site} has `{kind}` {len(found)} times, and not once for each of {len(crowd.tickets)} tickets")
    return max(entry["boot_ns"] for entry in found) / 1e9


def read_by_many(crowd, options, found, say):
    crowd.prepare()
    try:
        crowd.start()
        crowd.wish("grant", "*", "--site", "paris")
        granted = held(crowd, "paris")
        time.sleep(SETTLED_S)
        say(f"{READERS} readers for {options.readers_for:.0f} s")
        end = time.monotonic() + options.readers_for
        with multiprocessing.Pool(1) as watcher, ThreadPoolExecutor(READERS) as pool:
            late = watcher.apply_async(latest, (crowd.fenced_run("paris"), crowd.heartbeat_ms, end))
            found["answers"] = sum(pool.map(lambda number: read(crowd, number, end), range(READERS))) / options.readers_for
            found["late_ms"] = late.get()
        say(f"{FENCE_READERS} readers of the fence daemon for {options.readers_for:.0f} s")
        runtime, end = crowd.fenced_run("paris"), time.monotonic() + options.readers_for
        with multiprocessing.Pool(1) as watcher, ThreadPoolExecutor(FENCE_READERS) as pool:
            published = watcher.apply_async(latest_published, (runtime, crowd.expire_s, end))
            for reader in [pool.submit(read_fenced, runtime, number, end) for number in range(FENCE_READERS)]:
                reader.result()
            found["published_ms"] = published.get()
        same(granted, held(crowd, "paris"))
    finally:
        crowd.remove()


def read(crowd, number, end):
    """A reader in a loop; how many answers it got. One who is told to come later does."""
    path, answers = ("/v1/status", "/metrics")[number % 2], 0
    while time.monotonic() < end:
        try:
            crowd.get("paris", path)
            answers += 1
        except OSError:
            time.sleep(0.05)
    return answers


def read_fenced(runtime, number, end):
    """A reader in a loop, with a connection for each question. One who is refused comes later."""
    question = b'{"op":"history"}\n' if number % 2 else b'{"op":"status"}\n'
    while time.monotonic() < end:
        with socket.socket(socket.AF_UNIX) as client:
            try:
                client.connect(str(runtime / "fenced.sock"))
                client.sendall(question)
                while (part := client.recv(1 << 16)) and not part.endswith(b"\n"):
                    pass
            except OSError:
                time.sleep(0.05)


def latest_published(runtime, expire_s, end):
    """The longest time from when a heartbeat left until the deadline that it gave was there, in ms."""
    def late(_, deadline):
        return time.clock_gettime_ns(time.CLOCK_BOOTTIME) - deadline + 1e9 * expire_s * (1 - DRIFT)
    return longest(runtime, late, end)


def latest(runtime, heartbeat_ms, end):
    """How much later than a period after the one before the latest heartbeat left, by the deadlines that they gave, in ms."""
    return longest(runtime, lambda before, deadline: deadline - before - 1e6 * heartbeat_ms, end)


def longest(runtime, late, end):
    """The most that `late` says of a deadline and the one before it, of a ticket that stands for all, in ms of its ns."""
    file = min((runtime / "leases.d").iterdir())
    known, found = deadlines(file, cohorts(runtime))[0], 0.0
    while time.monotonic() < end:
        deadline = deadlines(file, cohorts(runtime))[0]
        if deadline > known:
            found, known = max(found, late(known, deadline) / 1e6), deadline
        time.sleep(LOOK_EVERY_S)
    return found


def table(all_found):
    numbers = list(all_found)
    lines = ["| tickets | " + " | ".join(f"{number:,}".replace(",", " ") for number in numbers) + " |",
             "|---|" + "---|" * len(numbers)]
    for row, text in ROWS.items():
        figures = " | ".join(figure(all_found[number][row]) for number in numbers)
        lines.append(f"| {text} | {figures} |")
    if MANY in all_found:
        lines += ["", "| goal with 10 000 tickets | | measured | |", "|---|---|---|---|"]
        lines += [f"| {goal.what} | at most {goal.bound} | {figure(goal.found)} | {goal.verdict()} |"
                  for goal in goals(all_found, LONG["expire_s"] + LONG["acquire_after_s"])]
    return "\n".join(lines)


def figure(value):
    if value is None:
        return "–"
    return f"{value:.3g}" if value < 1000 else f"{value:.0f}"


def machine():
    """What a figure is worth nothing without."""
    model = next((line.split(":")[1].strip() for line in Path("/proc/cpuinfo").read_text().splitlines()
                  if line.startswith("model name")), platform.machine())
    return f"{os.cpu_count()} processors ({model}), Linux {platform.release()}"


def write(path, text):
    """Puts the table where the file has the last one."""
    first, last = "<!-- tickets.py writes from here -->\n", "<!-- to here -->"
    whole = path.read_text()
    before, rest = whole.split(first)
    new = path.with_suffix(".new")
    new.write_text(f"{before}{first}{text}\n{last}{rest.split(last)[1]}")
    new.replace(path)


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n\n")[0])
    parser.add_argument("--programs", default="target/release", help="the directory with all programs (default: %(default)s)")
    parser.add_argument("--booth", type=Path, metavar="DIRECTORY",
                        help="measure the boothd there, too, with up to 100 tickets; as root. lab/get_booth.sh fetches one")
    parser.add_argument("--tickets", type=int, nargs="+", default=[1, 100, 1000, 10000], help="(default: 1 100 1000 10000)")
    parser.add_argument("--prefix", default="t", metavar="TEXT", help="of the tickets' names, before their numbers (default: %(default)s)")
    parser.add_argument("--idle", type=float, default=60, help="seconds without work (default: %(default)s)")
    parser.add_argument("--readers-for", type=float, default=60, help="seconds with readers (default: %(default)s)")
    parser.add_argument("--json", action="store_true", help="print one object and no table")
    parser.add_argument("--write", type=Path, metavar="FILE", help="put the table into FILE, too: docs/dev/benchmarks.md")
    options = parser.parse_args()
    if options.booth and (why := lacking(options.booth)):
        parser.error(why)
    found = {}
    for tickets in options.tickets:
        def say(what, tickets=tickets):
            print(f"{tickets} tickets: {what}", file=sys.stderr, flush=True)
        found[tickets] = measure(options.programs, tickets, options, say)
    text = f"With {machine()}.\n\n{table(found)}"
    print(json.dumps({"machine": machine(), "tickets": found}) if options.json else text)
    if options.write:
        write(options.write, text)


if __name__ == "__main__":
    main()
