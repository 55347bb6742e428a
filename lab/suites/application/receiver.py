"""The receiver of the members' notifications, on the workstation."""

import contextlib
import json
import shutil
import subprocess
import time
from collections.abc import Collection, Sequence
from typing import Any

from lab import GUEST
from lab.rig.bare_hosts import SITES, InstallLab
from lab.rig.hosts import PATIENCE_S, Host
from lab.rig.machine import until
from lab.rig.network import address
from lab.suites.application.messages import Message, is_same_cause, unended, unique

PORT = 9000
FILE = "messages.jsonl"


class Receiver:
    def __init__(self, lab: InstallLab, switched_off: Collection[Host]) -> None:
        self.lab = lab
        self.switched_off = switched_off
        self.seen: set[str] = set()

    def start(self) -> None:
        lab = self.lab
        shutil.copy(GUEST / "webhook.py", lab.shared)
        (lab.shared / FILE).touch()
        lab.desk.run("systemd-run", "python3", "/srv/lab/webhook.py", str(PORT), f"/srv/lab/{FILE}", address(lab.desk.place))
        table = f'\n[notify]\nevents = "incidents"\nwebhook = "http://{address(lab.desk.place)}:{PORT}/"\nallow-http = true\n'
        for host in (*(lab.hosts[site] for site in SITES), lab.tiebreak):
            host.run("sh", "-ec", 'printf %s "$0" >>/etc/sitegate/member.toml; sitegate reload', table)

    def news(self) -> list[Message]:
        """The messages since the last call, apart from duplicates."""
        events = map(json.loads, (self.lab.shared / FILE).read_text().split("\n")[:-1])
        found = unique(self.read(it) for it in events if it["id"] not in self.seen)
        self.seen.update(it.id for it in found)
        return found

    def read(self, event: dict[str, Any]) -> Message:
        cause_lasts = event["kind"] == "incident-ended" and self.lasts(event["problem"])
        return Message(time.monotonic(), event["id"], event["sender"], event["text"], cause_lasts)

    def lasts(self, cause: dict[str, Any]) -> bool:
        """Judged by the arbitrator's problems, unless the arbitrator is off."""
        if self.lab.tiebreak not in self.switched_off:
            # The host may go off during the call.
            with contextlib.suppress(RuntimeError, subprocess.TimeoutExpired):
                return any(is_same_cause(it, cause) for it in self.lab.tiebreak.status().get("problems", []))
        return False

    def await_ends(self, messages: Sequence[Message]) -> None:
        """Another thread adds to `messages`."""

        def have_ended() -> bool:
            time.sleep(0.2)
            return not unended(list(messages))

        until("every incident has ended", have_ended, PATIENCE_S)
