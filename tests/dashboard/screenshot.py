"""Pictures of the dashboard."""

import re
import shutil
from pathlib import Path

from playwright.sync_api import expect, sync_playwright
from stage import CHROMIUM_FLAGS, Group, stage


def render(url: str, file: str) -> None:
    """Prints the page once it has its verdict."""
    with sync_playwright() as playwright:
        page = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=CHROMIUM_FLAGS).new_page()
        page.goto(url)
        page.locator("#verdict h2", has_text=re.compile("Healthy|Warning|Critical")).wait_for()
        print(page.content())
        page.screenshot(path=file, full_page=True)


def run(programs: Path, file: Path) -> None:
    """The README's picture: a failover, half way through."""
    with stage(programs, ["db", "files", "web"], expire_s=20, acquire_after_s=5, kind=Group) as scene:
        page = scene.page
        page.set_viewport_size({"width": 1400, "height": 1000})
        for ticket in scene.crowd.tickets:
            scene.grant(ticket, "lyon")
        page.goto(scene.start_dashboard())
        # Lets the timeline grow, so that the move can be seen on it.
        page.wait_for_timeout(8000)
        scene.crowd.wish("move", "db", "--to", "paris", "--reason", "kernel update")
        page.wait_for_timeout(8000)
        scene.crowd.end(["paris"])
        expect(page.get_by_role("timer")).to_have_text(re.compile(r"Failover to lyon in 1[0-4] s"))
        members = page.locator("#members-card").bounding_box()
        page.screenshot(path=file, clip={"x": 0, "y": 0, "width": 1400, "height": members["y"] + members["height"] + 12})
    print(f"{file}: {file.stat().st_size // 1024} KiB")
