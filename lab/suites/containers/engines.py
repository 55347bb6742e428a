"""Hosts with Docker and Podman, and the file that their containers write to."""

import contextlib
import itertools
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path

from lab import ROOT
from lab.rig import docker
from lab.rig.bare_hosts import INSTALL, InstallLab
from lab.rig.hosts import PATIENCE_S, Host, Say, expect
from lab.rig.machine import until
from lab.rig.network import Network
from lab.rig.page import Page

MANUAL = Page(ROOT / "docs/containers.md")
DIRECTORY = "/opt/shop"
# `app FILE [deaf]` appends its site to FILE, again and again.
APP = """#!/bin/sh
[ "$2" = deaf ] || trap exit TERM
while :; do cat /site >>/shared/$1.writes; sleep 0.1; done
"""
PROJECT = """x-all: &all {image: localhost/app, pull_policy: never, network_mode: none, restart: always, volumes: [/srv/lab:/shared]}
services:
  migrate: {<<: *all, command: [sh, -c, 'echo run >>/kept/runs; cat /kept/runs >/shared/$$(cat /site).runs'], restart: 'no',
            volumes: [/srv/lab:/shared, /kept]}
  web: {<<: *all, command: [/app, shop], environment: [VERSION=1], depends_on: {migrate: {condition: service_completed_successfully}}}
  worker: {<<: *all, command: [/app, shop]}
  deaf: {<<: *all, command: [/app, shop, deaf]}
"""
# The hosts' root is an overlay, and their control groups may have no controllers.
FILES = {
    "/etc/containers/storage.conf": '[storage]\ndriver = "vfs"\nrunroot = "/run/containers/s"\ngraphroot = "/var/lib/containers/s"\n',
    "/etc/containers/containers.conf": "[containers]\npids_limit = 0\ndefault_ulimits = []\n",
    "/root/image/app": APP,
    f"{DIRECTORY}/compose.yaml": PROJECT,
}
BUILD = """systemctl enable --now containerd docker.socket docker; cd /root/image; chmod +x app; hostname >site; mkdir bin
cp /bin/busybox bin; for name in sh cat sleep; do ln -s busybox bin/$name; done; tar cf ../image.tar .
docker import ../image.tar localhost/app"""


class Engines(InstallLab):
    def __init__(self, options: Namespace, ground: Path, say: Say) -> None:
        super().__init__(options, ground, say, [])
        self.sites = [self.hosts["paris"], self.hosts["lyon"]]
        # For each ticket, the sites at which it has been expected, in order.
        self.expected: dict[str, list[str]] = {}

    def set_up(self) -> None:
        for host, (path, text) in itertools.product(self.sites, [docker.CONFIGURATION, *FILES.items()]):
            host.put(path, text)
        self.boot()
        self.on_each(self.sites, lambda host: host.run("sh", "-ec", BUILD))
        self.follow(INSTALL, "dpkg --install")

    def holder_and_standby(self, ticket: str = "shop") -> tuple[Host, Host]:
        paris, lyon = self.sites
        return (paris, lyon) if self.expected[ticket][-1] == paris.name else (lyon, paris)

    def in_project(self, host: Host, line: str, exit_code: int = 0, says: str = "") -> None:
        self.do(f"root@{host.name}#", f"cd {DIRECTORY} && {line}", exit_code, says)

    def writers(self, ticket: str) -> list[str]:
        file = self.shared / f"{ticket}.writes"
        return file.read_text().split() if file.exists() else []

    def expect_only_at(self, host: Host, ticket: str = "shop") -> None:
        """Waits for new writes of `host`. An overlap would show as a further change of site."""
        before = len(self.writers(ticket))
        until(f"{ticket} writes at {host.name}", lambda: self.writers(ticket)[before:].count(host.name) > 20, PATIENCE_S)
        expected = self.expected.setdefault(ticket, [])
        expected += [host.name] * (expected[-1:] != [host.name])
        found = [site for site, _ in itertools.groupby(self.writers(ticket))]
        expect(found == expected, f"{ticket} has written at {expected} in turn, and not at {found[:20]}")

    def expect_problem(self, text: str) -> None:
        docker.expect_problem(self, text)

    @contextlib.contextmanager
    def cut_off(self, host: Host) -> Iterator[None]:
        self.network.drop("cut", Network.cut_in(host.place) + Network.cut_out(host.place))
        yield
        self.network.heal("cut")

    def boot_again(self, host: Host) -> None:
        host.boot()
        host.run("systemctl", "start", "docker")
