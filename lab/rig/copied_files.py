"""Two directories under the recipe `files`, without any daemon of sitegate. The caller runs the verbs, in a network of its own."""

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from lab import ROOT
from lab.rig.call import OWN_PROCESSES
from lab.rig.machine import until

INSIDE = "SITEGATE_OWN_NETWORK"
DATA_SET = "42"


def enter_namespaces() -> None:
    """Runs this program again in namespaces of its own, which needs root."""
    if INSIDE not in os.environ:
        line = ["unshare", "--net", "--mount", *OWN_PROCESSES, *sys.orig_argv]
        sys.exit(subprocess.run(line, env=os.environ | {INSIDE: "1"}, check=False).returncode)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


class Site:
    recipe = ROOT / "conf/recipes/files"

    def __init__(self, home: Path) -> None:
        self.data = home / "data"
        self.own = self.data / ".sitegate"
        folders = {"SITEGATE_DIRECTORY": self.data, "SITEGATE_RUN": home / "run", "SITEGATE_STATE": home / "state"}
        for folder in folders.values():
            folder.mkdir(parents=True)
        (self.data / ".sitegate-id").write_text(f"{DATA_SET}\n")
        self.variables = {name: str(folder) for name, folder in folders.items()}
        self.variables |= {"PATH": os.environ["PATH"], "RECIPE_TEST": "yes", "SITEGATE_PEER": "127.0.0.1"}
        self.variables["SITEGATE_REPLICA"] = os.environ.get("SITEGATE_REPLICA", str(ROOT / "target/debug/sitegate-replica"))
        # The words in front of each verb.
        self.prefix: Sequence[str] = ()

    def attempt(self, *words: str) -> subprocess.CompletedProcess[str]:
        line = [*self.prefix, str(self.recipe), *words]
        return subprocess.run(line, env=self.variables, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)

    def run(self, *words: str) -> str:
        done = self.attempt(*words)
        if done.returncode != 0:
            raise RuntimeError(f"{words[0]}: {done.stderr}")
        return done.stdout.strip()

    def promote(self) -> None:
        for verb in ("drain", "promote", "position"):
            self.run(verb)

    def serve(self) -> subprocess.Popen[bytes]:
        """Starts the daemon that stands in for sshd."""
        config = self.data.with_name("rsyncd.conf")
        config.write_text(f"use chroot = no\nuid = 0\ngid = 0\nlog file = /dev/null\n[data]\npath = {self.data}\n")
        daemon = subprocess.Popen(["rsync", "--daemon", "--no-detach", f"--config={config}"], stdin=subprocess.DEVNULL)
        until("rsync listens", lambda: subprocess.run(["rsync", "127.0.0.1::"], capture_output=True, check=False).returncode == 0, 30)
        return daemon
