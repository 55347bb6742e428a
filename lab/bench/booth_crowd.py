#!/usr/bin/env python3
"""Booth's commands by many clients at once, with the tickets of one booth.conf. Nobody needs to be root.

`sitegate import booth` makes the formation, of real daemons on loopback. Clients run `booth list` in loops, others `geostore set` on all
tickets. Fails if a command does, if an attribute is not what was set last, or if a ticket is lost; how late heartbeats were is printed.

usage: booth_crowd.py [--programs DIRECTORY] [--tickets N] [--clients N] [--for S]
"""

import argparse
import multiprocessing
import os
import statistics
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lab.bench.tickets import held, latest, machine, same
from lab.rig.crowd import Crowd, ticket_names
from lab.rig.loopback import MEMBERS, free_ports

# As `sitegate import booth` has it.
HEARTBEAT_MS = 1000
EXPIRE_S = 60


class BoothCrowd(Crowd):
    """Each member has an address of its own, as booth has one port for all."""

    def addresses(self):
        port = free_ports(1)[0]
        return {name: f"127.0.0.{number}:{port}" for number, name in enumerate(MEMBERS, 1)}

    def formation(self, addresses):
        hosts = {name: address.split(":")[0] for name, address in addresses.items()}
        text = f"port = {addresses['paris'].split(':')[1]}\nauthfile = /etc/booth/booth.key\n"
        text += "".join(f"{role} = {hosts[name]}\n" for name, role in MEMBERS.items())
        text += f'ticket = "__defaults__"\n  expire = {EXPIRE_S}\n  timeout = 5\n  retries = 3\n'
        text += "".join(f'ticket = "{ticket}"\n' for ticket in self.tickets)
        conf = self.directory / "booth.conf"
        conf.write_text(text)
        for program in ("booth", "geostore"):
            (self.directory / program).symlink_to((self.programs / "sitegate").resolve())
        names = [word for name, host in hosts.items() for word in ("--name", f"{host}={name}")]
        return self.run("sitegate", "import", "booth", conf, *names)

    def booth(self, site, program, *arguments):
        """A command as booth's people give it; what it prints, and how long it took."""
        began = time.monotonic()
        done = subprocess.run([self.directory / program, *arguments], capture_output=True, text=True,
                              env=os.environ | {"SITEGATE_CONFIG": str(self.directory / site)})
        if done.returncode != 0:
            raise RuntimeError(f"{program} {' '.join(arguments)}: exit code {done.returncode}: {done.stderr[-1000:]}")
        return done.stdout, time.monotonic() - began


def list_all(crowd, number, end):
    """A client in a loop; how long each answer took."""
    took, site = [], ("paris", "lyon")[number % 2]
    while time.monotonic() < end:
        said, seconds = crowd.booth(site, "booth", "list")
        if said.count("leader: 127.0.0.1") != len(crowd.tickets):
            raise RuntimeError(f"booth list at {site}: {said[-500:]}")
        took.append(seconds)
    return took


def set_all(crowd, number, end):
    """Sets an attribute of its own of one ticket after another: what it was set to last, and how long each took."""
    took, last, site = [], {}, ("paris", "lyon")[number % 2]
    while time.monotonic() < end:
        ticket, value = crowd.tickets[(number + len(took)) % len(crowd.tickets)], str(len(took))
        took.append(crowd.booth(site, "geostore", "set", "-t", ticket, "-s", "127.0.0.2", f"client{number}", value)[1])
        last[ticket, f"client{number}"] = value
    return took, last


def load(crowd, clients, seconds):
    granted = held(crowd, "paris")
    end = time.monotonic() + seconds
    with multiprocessing.Pool(1) as watcher, ThreadPoolExecutor(2 * clients) as pool:
        late = watcher.apply_async(latest, (crowd.fenced_run("paris"), crowd.heartbeat_ms, end))
        listing = [pool.submit(list_all, crowd, number, end) for number in range(clients)]
        setting = [pool.submit(set_all, crowd, number, end) for number in range(clients)]
        listed = [seconds for one in listing for seconds in one.result()]
        sets = [one.result() for one in setting]
        print(f"latest heartbeat: {late.get():.0f} ms late")
    report("booth list", listed, seconds)
    report("geostore set", [seconds for took, _ in sets for seconds in took], seconds)
    same(granted, held(crowd, "paris"))
    compare(crowd, {key: value for _, last in sets for key, value in last.items()})


def report(what, took, seconds):
    slowest = statistics.quantiles(took, n=100)[98]
    print(f"{what}: {len(took) / seconds:.0f} a second, median {1000 * statistics.median(took):.0f} ms, 99th percentile {1000 * slowest:.0f} ms")


def compare(crowd, last):
    for (ticket, name), value in last.items():
        found = crowd.booth("paris", "geostore", "get", "-t", ticket, "-s", "127.0.0.2", name)[0].strip()
        if found != value:
            raise RuntimeError(f"{name} of {ticket} was set to {value}, and is {found}")
    print(f"{len(last)} attributes of {len(crowd.tickets)} tickets are what was set last")


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n\n")[0])
    parser.add_argument("--programs", type=Path, default="target/release", help="the directory with all programs (default: %(default)s)")
    parser.add_argument("--tickets", type=int, default=200, help="(default: %(default)s)")
    parser.add_argument("--clients", type=int, default=20, help="that list, and as many that set (default: %(default)s)")
    parser.add_argument("--for", type=float, default=120, dest="seconds", help="how many seconds (default: %(default)s)")
    options = parser.parse_args()
    print(f"On {machine()}.")
    with tempfile.TemporaryDirectory(prefix="sitegate-booth.") as ground:
        crowd = BoothCrowd(options.programs, ground, ticket_names(options.tickets), HEARTBEAT_MS, EXPIRE_S, 0)
        crowd.prepare()
        try:
            print(f"{options.tickets} tickets; all members vote after {crowd.start():.1f} s")
            crowd.wish("grant", "*", "--site", "paris")
            load(crowd, options.clients, options.seconds)
        finally:
            crowd.remove()


if __name__ == "__main__":
    main()
