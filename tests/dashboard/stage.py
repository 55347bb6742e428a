"""A formation of real daemons, a dashboard that asks paris with an operator's certificate, and a browser."""

import itertools
import json
import shutil
import subprocess
import tempfile
import tomllib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from playwright.sync_api import Page, expect, sync_playwright

from lab.rig.crowd import Crowd
from lab.rig.loopback import MEMBERS
from lab.rig.machine import until
from lab.rig.ready import is_ready
from lab.rig.text import replaced

# Generous, for a loaded machine. Nothing waits this long unless it fails.
PATIENCE_S = 90
LAPTOP = {"width": 1280, "height": 800}
PHONE = {"width": 390, "height": 844}
CHROMIUM_FLAGS = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"]


class Group(Crowd):
    """Each ticket follows the one before it."""

    def formation(self, addresses):
        text = super().formation(addresses).replace('"crowd"', '"acme"')
        for leader, ticket in itertools.pairwise(self.tickets):
            text = replaced(text, f'[ticket.{ticket}]\norder = ["paris", "lyon"]', f'[ticket.{ticket}]\nwith = "{leader}"\ncritical = true')
        return text


@dataclass
class Stage:
    crowd: Crowd
    page: Page

    def start_dashboard(self) -> str:
        """Returns its URL."""
        ground = self.crowd.directory
        address = tomllib.loads((ground / "formation.toml").read_text())["member"][0]["address"][0]
        command = [self.crowd.programs / "sitegate", "dashboard", "--operate", "--member", address,
                   "--cert", ground / "pki/operator-alice/alice.pem"]
        with open(ground / "dashboard.log", "w") as log:
            process = self.crowd.daemons["dashboard", "sitegate"] = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
        url = process.stdout.readline().strip()
        assert url.startswith("http://127.0.0.1:"), "the dashboard printed no URL"
        return url

    def grant(self, ticket: str, site: str) -> None:
        until(f"{site} is ready", lambda: is_ready(json.loads(self.crowd.get(site, "/v1/status?limit=1"))), PATIENCE_S)
        self.crowd.run("sitegate", "grant", ticket, "--site", site, "--socket", self.crowd.socket(site))


@contextmanager
def stage(programs: Path, tickets: list[str], expire_s: int, acquire_after_s: int, kind: type[Crowd] = Crowd) -> Iterator[Stage]:
    """No ticket is granted yet. A script error or a violation of the Content-Security-Policy fails the run."""
    with ExitStack() as cleanup:
        ground = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="sitegate-dashboard.")))
        browser = cleanup.enter_context(sync_playwright()).chromium.launch(executable_path=shutil.which("chromium"), args=CHROMIUM_FLAGS)
        cleanup.callback(browser.close)
        page = browser.new_page(viewport=LAPTOP, timezone_id="UTC")
        page.set_default_timeout(1000 * PATIENCE_S)
        expect.set_options(timeout=1000 * PATIENCE_S)
        errors: list[str] = []
        page.on("pageerror", lambda error: errors.append(str(error.stack)))
        page.on("console", lambda line: errors.append(line.text) if line.type == "error" and "Failed to load" not in line.text else None)

        crowd = kind(programs, ground, tickets, 500, expire_s, acquire_after_s)
        cleanup.callback(crowd.remove)
        cleanup.callback(crowd.end, ["dashboard", *MEMBERS])
        crowd.prepare()
        crowd.run("sitegate", "pki", "issue", "--operator", "alice", "--pki", ground / "pki")
        crowd.start()
        try:
            yield Stage(crowd, page)
        except Exception:
            for log in sorted(ground.glob("*.log")):
                print(f"--- {log.name}", *log.read_text().splitlines()[-15:], sep="\n")
            print("--- script errors", *errors[:5], "--- page", page.locator("body").inner_text(), sep="\n")
            raise
        assert not errors, errors
