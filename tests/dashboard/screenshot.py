"""The README's picture: a failover, half way through."""

import re
from pathlib import Path

from playwright.sync_api import expect
from stage import stage


def run(programs: Path, file: Path) -> None:
    with stage(programs, ["db", "queue", "web"], expire_s=20, acquire_after_s=5) as scene:
        page = scene.page
        page.set_viewport_size({"width": 1200, "height": 860})
        for ticket, site in (("db", "paris"), ("queue", "lyon"), ("web", "paris")):
            scene.grant(ticket, site)
        page.goto(scene.start_dashboard())
        # Lets the timeline grow, so that the move can be seen on it.
        page.wait_for_timeout(8000)
        scene.crowd.wish("move", "web", "--to", "lyon", "--reason", "kernel update")
        page.wait_for_timeout(8000)
        scene.crowd.end(["paris"])
        expect(page.get_by_role("timer")).to_have_text(re.compile(r"Failover to lyon in 1[0-4] s"))
        page.screenshot(path=file)
    print(f"{file}: {file.stat().st_size // 1024} KiB")
