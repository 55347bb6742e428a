"""How long the page takes to appear, and to show a change. The aim for each is one second."""

import random
import statistics
import time
from pathlib import Path

from stage import Stage, stage

from lab.rig.crowd import ticket_names

AIM_MS = 1000
RUNS = 10
# Resolves with the wall clock at the first frame in which the element has the text.
SHOWN = """([selector, text]) => new Promise((resolve, reject) => {
    setTimeout(() => reject(new Error(`${selector} never had ${text}`)), 120000);
    const look = () => document.querySelector(selector)?.textContent.includes(text) ? resolve(Date.now()) : requestAnimationFrame(look);
    look();
})"""


def run(programs: Path, count: int) -> bool:
    """Whether the medians meet the aim."""
    with stage(programs, ticket_names(count), expire_s=60, acquire_after_s=30) as scene:
        scene.grant("t0", "paris")
        scene.crowd.wish("grant", "t*", "--site", "paris")
        began = now_ms()
        url = scene.start_dashboard()
        print(f"{count} tickets; the URL was printed after {now_ms() - began:.0f} ms")
        aimed = {"verdict and tickets drawn": [], "a move shown": []}
        others = {"timeline drawn": [], "search answered": []}
        for _ in range(RUNS):
            began = now_ms()
            scene.page.goto(url, wait_until="commit")
            aimed["verdict and tickets drawn"].append(shown(scene, "#tickets tbody", "t0") - began)
            others["timeline drawn"].append(shown(scene, "#timeline .lanes", "t0") - began)
        for site in ["lyon", "paris"] * (RUNS // 2):
            # Anywhere between two polls.
            scene.page.wait_for_timeout(random.uniform(500, 1000))
            scene.crowd.wish("move", "t0", "--to", site)
            began = now_ms()
            aimed["a move shown"].append(shown(scene, '#tickets [data-key="t0"] .holder', site) - began)
        for ticket in scene.crowd.tickets[-RUNS:]:
            began = now_ms()
            scene.page.fill("#search", ticket)
            others["search answered"].append(shown(scene, "#tickets tbody", ticket) - began)
    for what, times in (aimed | others).items():
        print(f"{what:28} median {statistics.median(times):5.0f} ms, slowest {max(times):5.0f} ms")
    return all(statistics.median(times) <= AIM_MS for times in aimed.values())


def now_ms() -> float:
    return 1000 * time.time()


def shown(scene: Stage, selector: str, text: str) -> float:
    return scene.page.evaluate(SHOWN, [selector, text])
