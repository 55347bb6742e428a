"""The CA and its certificates, in `pki` on the control node."""

from __future__ import annotations

import shutil
from dataclasses import dataclass, field
from pathlib import Path

from ..module_utils.cli import Failure, few
from .inventory import Inventory
from .running import Running
from .tool import Tool

USERS = ("operator", "viewer")


@dataclass
class Authority:
    inventory: Inventory
    tool: Tool
    check_mode: bool
    # What was done, or would be.
    steps: list[str] = field(default_factory=list)
    # The certificate directories that are new or renewed.
    issued: set[str] = field(default_factory=set)

    @property
    def pki(self) -> Path:
        return self.inventory.directory / "pki"

    def doomed(self, running: Running | None) -> list[Path]:
        """The certificate directories of removed members and of revoked users."""
        options = self.inventory.options
        if both := [name for name in options["revoked_users"] if name in options["operators"] + options["viewers"]]:
            raise Failure(f"These users are in sitegate_revoked_users, so remove them from the operators and viewers: {few(both)}")
        had_bundles = sorted(path.name for path in self.inventory.directory.glob("hosts/*"))
        names = [name for name in had_bundles if running and name not in running.members and name not in self.inventory.members]
        names += [f"{kind}-{name}" for kind in USERS for name in options["revoked_users"]]
        return [self.pki / name for name in dict.fromkeys(names) if (self.pki / name).is_dir()]

    def has_crl(self, running: Running | None) -> bool:
        """After `converge`."""
        return (self.pki / "ca/crl.pem").exists() or bool(self.doomed(running))

    def converge(self, running: Running | None, members: list[str]) -> None:
        """Needs formation.toml in the directory. `members` get certificates."""
        options = self.inventory.options
        days = [f"--days={options['certificate_days']}"] if options["certificate_days"] else []
        if not (self.pki / "ca/ca.key").exists():
            operators = [f"--operator={name}" for name in options["operators"]]
            self.do("create the CA", "pki init", f"--formation={self.pki.parent}/formation.toml", f"--out={self.pki}", *operators, *days)
        for pack in self.doomed(running):
            # A renewal leaves the previous certificate valid.
            certificates = [path for path in sorted(pack.glob("*.pem*")) if not path.name.startswith(("ca.pem", "crl.pem"))]
            self.do(f"revoke {pack.name}", "pki revoke", f"--pki={self.pki}", *certificates)
            self.forget(pack)
        packs = {name: (f"--member={name}", days) for name in members}
        packs |= {f"{kind}-{name}": (f"--{kind}={name}", []) for kind in USERS for name in options[f"{kind}s"]}
        for name, (whose, lifetime) in packs.items():
            if not (self.pki / name).is_dir():
                self.do(f"issue {name}", "pki issue", f"--pki={self.pki}", whose, *lifetime)
            elif self.tool.read("pki show", self.pki / name)[0]["days_left"] < options["renew_days"]:
                self.do(f"renew {name}", "pki renew", f"--pki={self.pki}", *lifetime, self.pki / name)
            else:
                continue
            self.issued.add(name)

    def do(self, step: str, command: str, *arguments: object) -> None:
        self.steps.append(step)
        if not self.check_mode:
            self.tool.run(command, *arguments)

    def forget(self, pack: Path) -> None:
        """A later member or user of the same name must not get the revoked certificate."""
        if not self.check_mode:
            directory = self.inventory.directory
            (directory / f"{pack.name}.bundle").unlink(missing_ok=True)
            shutil.rmtree(directory / "hosts" / pack.name, ignore_errors=True)
            shutil.rmtree(pack)
