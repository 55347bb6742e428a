"""Hosts with systemd and sshd, and a control node from which the real `ansible-playbook` reaches them over ssh.

The control node is this machine with a place on the lab's network. Its home is outside the hosts' file systems.
"""

import json
import os
import re
import shutil
import subprocess
from argparse import Namespace
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lab import GUEST, ROOT
from lab.rig import packages
from lab.rig.hosts import Host, HostsLab, Say
from lab.rig.network import address, run
from lab.rig.text import substituted

PLAYBOOK_S_MAX = 900
CONTROL = "control"
SSHD_CONFIG = (
    "HostKey /etc/ssh/lab_key\nAuthorizedKeysFile /etc/ssh/lab_user.pub\nPermitRootLogin prohibit-password\nPasswordAuthentication no\n"
)
# It records everything that Ansible sends to a host. With pipelining and piped transfers, that is the standard input of ssh.
SSH = """#!/bin/bash
for argument; do case $argument in 10.*) host=$argument ;; esac; done
printf '%s\\n' "$@" >>"$HOME/sent/$host"
exec ssh -F "$HOME/ssh_config" "$@" < <(exec tee -a "$HOME/sent/$host" 2>/dev/null)
"""
ANSIBLE_CFG = """[defaults]
inventory = inventory.json
collections_path = collections
remote_user = root
interpreter_python = /usr/bin/python3
display_skipped_hosts = false
[ssh_connection]
pipelining = true
transfer_method = piped
ssh_executable = {home}/ssh
ssh_args = -o ControlMaster=auto -o ControlPersist=600s -o ServerAliveInterval=10
"""


@dataclass
class Run:
    """What `ansible-playbook` has printed."""

    output: str

    @property
    def changes(self) -> int:
        recap = re.findall(r"^\S+ +: ok=\d+ +changed=(\d+)", self.output, re.MULTILINE)
        if not recap:
            raise RuntimeError(f"the playbook has no recap: {self.output[-800:]}")
        return sum(map(int, recap))

    def expect(self, *texts: str) -> None:
        if missing := [text for text in texts if text not in self.output]:
            raise RuntimeError(f"the playbook's output lacks {missing}: {self.output[-1500:]}")


class AnsibleLab(HostsLab):
    def __init__(self, options: Namespace, ground: Path, say: Say, names: list[str]) -> None:
        super().__init__(options, ground, say, [*names, CONTROL])
        self.place = self.hosts.pop(CONTROL).place
        self.home = self.disks / CONTROL
        self.directory = self.home / ".local/share/sitegate/acme"
        self.packages = options.package.parent if options.package else self.home / "packages"
        # The inventory: the variables of each host, and those of the group.
        self.members: dict[str, dict[str, Any]] = {}
        self.variables: dict[str, Any] = {}
        self.playbooks = self.versions = 0

    def lay_out(self, booted: list[str]) -> None:
        """Installs the collection as a user does, and boots hosts that have nothing of sitegate."""
        (self.home / "sent").mkdir()
        for key in ("host", "user"):
            run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(self.home / f"{key}_key")])
        (self.home / "known_hosts").write_text("* " + (self.home / "host_key.pub").read_text())
        (self.home / "ssh_config").write_text(f"IdentityFile {self.home}/user_key\nUserKnownHostsFile {self.home}/known_hosts\n")
        (self.home / "ssh").write_text(SSH)
        (self.home / "ssh").chmod(0o755)
        (self.home / "ansible.cfg").write_text(ANSIBLE_CFG.format(home=self.home))
        shutil.copy(GUEST / "writer.py", self.shared)
        self.control("ansible-galaxy", "collection", "install", "--offline", str(ROOT / "ansible")).check_returncode()
        if not self.options.package:
            packages.build(self.options.programs, self.packages)
        self.variables["sitegate_packages"] = str(self.packages)
        for host in self.hosts.values():
            host.put("/etc/hosts", "127.0.0.1 localhost\n" + "".join(f"{address(h.place)} {h.name}\n" for h in self.hosts.values()))
            host.put("/etc/systemd/journald.conf", "[Journal]\nStorage=persistent\nSystemMaxUse=32M\nReadKMsg=no\n")
            # This machine's policy may forbid packages to restart daemons, which would hide such restarts.
            host.put("/usr/sbin/policy-rc.d", "#!/bin/sh\n", 0o755)
            host.put("/etc/ssh/sshd_config", SSHD_CONFIG)
            host.put("/etc/ssh/lab_key", (self.home / "host_key").read_text(), 0o600)
            host.put("/etc/ssh/lab_user.pub", (self.home / "user_key.pub").read_text())
            (host.disk / "upper/etc/systemd/system/multi-user.target.wants/ssh.service").symlink_to("/lib/systemd/system/ssh.service")
        self.on_each([self.hosts[name] for name in booted], Host.boot)

    def control(self, *command: str) -> subprocess.CompletedProcess[str]:
        """Runs a command on the control node."""
        environment = {"HOME": str(self.home), "PATH": f"{self.options.programs}:{os.environ['PATH']}", "LC_ALL": "C.UTF-8"}
        return subprocess.run(
            [*self.network.enter(self.place), *command],
            cwd=self.home,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=PLAYBOOK_S_MAX,
        )

    def playbook(self, *arguments: str, name: str = "sitegate.geo.formation", fails: bool = False, through: Sequence[str] = ()) -> Run:
        hosts = {
            host: {"ansible_host": address(self.hosts[host].place), "sitegate_address": host, **variables}
            for host, variables in self.members.items()
        }
        (self.home / "inventory.json").write_text(json.dumps({"sitegate": {"hosts": hosts, "vars": self.variables}}))
        done = self.control(*through, "ansible-playbook", "--diff", *arguments, name)
        self.playbooks += 1
        log = self.options.directory / f"playbook-{self.playbooks:02}.log"
        log.write_text(f"ansible-playbook {' '.join(arguments)} {name}\n{done.stdout}")
        if (done.returncode != 0) != fails:
            raise RuntimeError(f"ansible-playbook exits with {done.returncode}; see {log}: {done.stdout[-1500:]}")
        return Run(done.stdout)

    def tasks(self, host: str, *tasks: dict[str, Any], check: bool = False, fails: bool = False) -> Run:
        (self.home / "tasks.yml").write_text(json.dumps([{"hosts": host, "gather_facts": False, "tasks": tasks}]))
        return self.playbook(*(["--check"] if check else []), name="tasks.yml", fails=fails)

    def offer_new_version(self, broken: str | None = None) -> str:
        """Puts packages of a later version into the inventory, in which the program `broken` fails at once. Returns the version."""
        self.versions += 1
        version, tree, out = f"9.{self.versions}", self.home / "tree", self.home / "next-packages"
        shutil.rmtree(out, ignore_errors=True)
        out.mkdir()
        for name in ("sitegate", "sitegate-arbitrator"):
            package = next(self.packages.glob(f"{name}_*.deb"))
            run(["dpkg-deb", "--raw-extract", str(package), str(tree)])
            control = tree / "DEBIAN/control"
            control.write_text(substituted(control.read_text(), "^Version: .*", f"Version: {version}"))
            if broken and (tree / "usr/sbin" / broken).exists():
                shutil.copy("/bin/false", tree / "usr/sbin" / broken)
            run(["dpkg-deb", "-Znone", "--build", str(tree), str(out)])
            shutil.rmtree(tree)
        self.variables["sitegate_packages"] = str(out)
        return version

    def power_cut(self, hosts: list[Host]) -> None:
        for host in hosts:
            host.end()
            # Ansible's shared connection would take a while to notice.
            for socket in (self.home / ".ansible/cp").iterdir():
                self.control("ssh", "-F", "ssh_config", "-S", str(socket), "-O", "exit", address(host.place))

    def listed(self) -> list[Host]:
        return [self.hosts[name] for name in self.members]
