"""Bare hosts with systemd and sshd, and a workstation from which an operator follows the manual."""

import re
import shutil
import subprocess
import time
from argparse import Namespace
from pathlib import Path

from lab import GUEST, ROOT
from lab.judge.history import read_writes
from lab.rig import packages
from lab.rig.hosts import PATIENCE_S, WRITER, Host, HostsLab, Say
from lab.rig.machine import until
from lab.rig.network import Network, address
from lab.rig.page import Page
from lab.rig.text import expect_count

SITES = ("paris", "lyon")
INSTALL, OPERATIONS = (Page(ROOT / "docs" / name) for name in ("install.md", "operations.md"))
# It can run without a ticket, as an ordinary service can.
MYDB = f"[Service]\nEnvironmentFile=-/run/sitegate/tickets/db.env\nExecStart={WRITER}\n[Install]\nWantedBy=multi-user.target\n"
SSH_CONFIG = "IdentityFile ~/.ssh/id_ed25519\nIdentitiesOnly yes\nStrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel ERROR\n"
# The workstation's working directory, which is also `shared / "desk"`.
DESK = "/srv/lab/desk"


class InstallLab(HostsLab):
    formats = "deb"

    def __init__(self, options: Namespace, ground: Path, say: Say, more: list[str], sites: tuple[str, ...] = SITES) -> None:
        super().__init__(options, ground, say, [*sites, *more, "desk"])
        self.desk = self.hosts["desk"]

    def boot(self) -> None:
        """What the manual takes for granted: names, ssh, the service at the sites, and a workstation with sitegate and its packages."""
        shutil.copy(GUEST / "writer.py", self.shared)
        built = self.shared / "desk/packages"
        if self.options.package:
            shutil.copytree(self.options.package.parent, built)
        else:
            packages.build(self.options.programs, built, formats=self.formats)
        key = self.disks / "id_ed25519"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
        names = "".join(f"{address(host.place)} {name}.example.net {name}\n" for name, host in self.hosts.items())
        for host in self.hosts.values():
            host.put("/etc/hosts", f"127.0.0.1 localhost\n{names}")
            host.put("/etc/nsswitch.conf", "passwd: files\ngroup: files\nshadow: files\nhosts: files\n")
            host.put("/etc/systemd/journald.conf", "[Journal]\nStorage=persistent\nSystemMaxUse=32M\nReadKMsg=no\n")
            host.put("/etc/systemd/system/mydb.service", MYDB)
            # The shell setup of the machine below would run at every login.
            host.put("/root/.bashrc", "")
            host.put("/root/.ssh/authorized_keys", key.with_suffix(".pub").read_text())
        self.desk.put("/root/.ssh/id_ed25519", key.read_text(), 0o600)
        self.desk.put("/root/.ssh/config", SSH_CONFIG)

        def bring_up(host: Host) -> None:
            host.boot()
            if host is self.desk:
                self.do("$", "dpkg --install packages/sitegate_*.deb")
            else:
                host.run("sh", "-c", "systemctl add-wants multi-user.target ssh.service && systemctl start ssh")

        self.on_each(list(self.hosts.values()), bring_up)

    def do(self, prompt: str, command: str, exit_code: int = 0, says: str = "", within_s: float = 2 * PATIENCE_S) -> str:
        """Types `command` at a prompt of the manual: `$` on the workstation, or `root@HOST#` over ssh."""
        line = ["bash", "-ec", f"cd {DESK}; {command}"] if prompt == "$" else ["ssh", "-n", prompt.removesuffix("#"), command]
        done = self.desk.run("env", "HOME=/root", *line, check=False, timeout=within_s)
        said: str = done.stderr + done.stdout
        with open(self.options.directory / "transcript", "a") as transcript:
            transcript.write(f"{prompt} {command}\n{said}")
        if done.returncode != exit_code or says not in said:
            raise RuntimeError(f"{prompt} {command}: expected exit {exit_code} and {says!r}, got exit {done.returncode}: {said[-1500:]}")
        return said

    def adapted(self, command: str) -> str:
        """A command of the manual, for the versions on these hosts."""
        return command

    def follow(self, page: Page, has: str, changes: dict[str, str] | None = None) -> str:
        """Types the commands of a block, with `changes` to their text, and otherwise expects the output that it shows.

        Consecutive `join`s each get a terminal.
        """
        said: list[str] = []
        joins: dict[Host, str] = {}

        def join_all() -> None:
            self.on_each(list(joins), lambda host: said.append(self.do(f"root@{host.name}#", joins[host])))
            joins.clear()

        commands = page.commands(has)
        block = "\n".join(command for _, command in commands)
        for old in changes or {}:
            expect_count(block.count(old), 1, old, block)
        for prompt, written in commands:
            command = self.adapted(written)
            for old, new in (changes or {}).items():
                command = command.replace(old, new)
            if command.startswith("sitegate join"):
                joins[self.hosts[prompt.removeprefix("root@").removesuffix("#")]] = command
            elif not command.startswith("cargo "):
                join_all()
                said.append(self.do(prompt, command))
        join_all()
        if not changes:
            page.expect_shown(has, "".join(said))
        return "".join(said)

    def write(self, host: str, path: str, text: str) -> None:
        self.do(f"root@{host}#", f"cat >{path} <<'END'\n{text}END")

    def expect_healthy(self) -> None:
        until("the formation is healthy", lambda: self.tiebreak.run("sitegate", "health", check=False).returncode == 0, PATIENCE_S)

    def expect_failover(self, promised: str) -> None:
        """Cuts paris off. It must stop its service by itself, and lyon must start within the time that `promised` names."""
        found = re.search(r"within (\d+) s of losing a site|([\d.]+)s if only the last", promised)
        if not found:
            raise RuntimeError(f"no failover time in: {promised}")
        bound_s, paris = float(found[1] or found[2]), self.hosts["paris"]
        token = self.expect_at("paris")
        self.network.drop("paris", Network.cut_in(paris.place) + Network.cut_out(paris.place))
        cut_at = time.monotonic()
        # Starting the service comes on top of the promised time, and is slow on a busy machine.
        if self.expect_at("lyon", within_s=bound_s + PATIENCE_S / 3) <= token:
            raise RuntimeError("lyon's token is not greater than paris's")
        first = next(write for write in read_writes(self.writes) if write.site == "lyon")
        self.say(f"  lyon wrote {first.at - cut_at:.1f} s after paris was cut off; promised: {bound_s:g} s plus the start")
        self.network.heal("paris")
        self.expect_well()
