"""An operator's session: look around, give commands by keyboard, and watch the holder fail."""

import re
import time
from pathlib import Path

from playwright.sync_api import Locator, Page, expect
from stage import LAPTOP, PHONE, Stage, stage

from lab.rig.text import substituted

MARKUP = '<img/src=x><b id="injected">&amp;</b>'
LONG = MARKUP + " and so on" * 50
# The words of the header that take more than one line.
BROKEN_WORDS = """() => {
    const texts = document.createTreeWalker(document.querySelector('header'), NodeFilter.SHOW_TEXT), broken = [];
    while (texts.nextNode()) for (const word of texts.currentNode.data.matchAll(/\\w+/g)) {
        const range = new Range();
        range.setStart(texts.currentNode, word.index);
        range.setEnd(texts.currentNode, word.index + word[0].length);
        if (new Set([...range.getClientRects()].map((box) => box.top)).size > 1) broken.push(word[0]);
    }
    return broken;
}"""
# With db and web, more than one page.
SPARE = [f"x{number:02}" for number in range(20)]
# Keeps every text that the countdown had, so that the test cannot miss it by looking too late.
RECORD_COUNTDOWN = """() => {
    window.countdown = new Set();
    const record = () => document.querySelectorAll('[role=timer]').forEach((timer) => window.countdown.add(timer.textContent));
    new MutationObserver(record).observe(document.body, { subtree: true, childList: true, characterData: true });
}"""


def run(programs: Path, pictures: Path | None) -> None:
    with stage(programs, ["db", "web", *SPARE], expire_s=12, acquire_after_s=2) as scene:
        scene.grant("db", "paris")
        scene.grant("web", "paris")
        scene.page.goto(scene.start_dashboard())
        steps = [
            healthy,
            replicated_row,
            unknown_loss,
            pages_and_search,
            pause_and_standby,
            warning_comes_first,
            move,
            markup_stays_text,
            service_dies,
            service_in_doubt,
            service_returns,
            start_fails,
            holder_dies,
            failover_ends,
            runbook,
            quorum_lost,
            no_member_answers,
            expired_url,
            dashboard_stops,
        ]
        for step in steps:
            began = time.monotonic()
            step(scene)
            print(f"ok {step.__name__} ({time.monotonic() - began:.1f} s)", flush=True)
            if pictures:
                save_pictures(scene.page, pictures / step.__name__)
            if scene.page.locator("dialog[open]").count():
                scene.page.keyboard.press("Escape")


def save_pictures(page: Page, stem: Path) -> None:
    for device, size in (("phone", PHONE), ("laptop", LAPTOP)):
        page.set_viewport_size(size)
        for theme in ("dark", "light"):
            page.emulate_media(color_scheme=theme)
            page.screenshot(path=f"{stem}-{device}-{theme}.png", full_page=True)


def verdict(page: Page) -> Locator:
    return page.locator("#verdict h2")


def row(page: Page, ticket: str) -> Locator:
    return page.locator(f'#tickets tr[data-key="{ticket}"]')


def search(page: Page, text: str, found: list[str]) -> None:
    """Leaves the focus on the first ticket."""
    page.locator("#tickets-title").focus()
    page.keyboard.press("/")
    page.keyboard.type(text)
    expect(page.locator("#tickets tbody th")).to_have_text(found)
    page.keyboard.press("Enter")
    expect(page.get_by_role("button", name=found[0], exact=True)).to_be_focused()


def confirm(page: Page, title: str, reason: str, result: str = "Done: ") -> None:
    """A second Enter must not hide the result."""
    dialog = page.get_by_role("dialog", name=title)
    expect(dialog.get_by_label("Reason")).to_be_focused()
    page.keyboard.insert_text(reason)
    if title.startswith("Move"):
        expect(dialog.get_by_role("log")).to_contain_text("would stop and fence")
    page.keyboard.press("Enter")
    expect(dialog.get_by_role("log")).to_contain_text(result)
    page.keyboard.press("Enter")
    expect(dialog).to_be_visible()


def open_dialog(page: Page, button: str) -> None:
    page.get_by_role("button", name=button).press("Enter")


def healthy(scene: Stage) -> None:
    page = scene.page
    expect(verdict(page)).to_have_text("Healthy")
    expect(row(page, "db")).to_contain_text(re.compile(r"paris.*lyon would take over within \d+ s"))
    expect(page.locator(".edge-label")).to_have_text([re.compile(r"\d ms")] * 3)
    expect(page.locator("#timeline").get_by_role("button", name="paris held db")).to_be_visible()
    page.set_viewport_size(PHONE)
    assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"], "the page is wider than a phone"
    assert page.evaluate(BROKEN_WORDS) == []
    page.set_viewport_size(LAPTOP)


def replicated_row(scene: Stage) -> None:
    """The attributes are those that the agents of a pair write."""
    for site, role in (("paris", "primary"), ("lyon", "standby")):
        for name, value in (("in-sync", "yes"), ("pg-mode", "sync"), ("pg-role", role)):
            scene.crowd.wish("attr", "set", "db", name, value, "--site", site)
    expect(row(scene.page, "db").locator(".condition")).to_contain_text(re.compile(r"paris primary.*lyon standby \(in sync"))
    for site in ("paris", "lyon"):
        scene.crowd.wish("attr", "delete", "db", "pg-role", "--site", site)
    expect(row(scene.page, "db").locator(".condition")).not_to_contain_text("primary")


def unknown_loss(scene: Stage) -> None:
    """Web has replicated data, and no `max-lag`."""
    file = scene.crowd.directory / "paris/member.toml"
    plain = file.read_text()
    watched = plain + '[ticket.web]\nin-sync = { command = ["/bin/true"] }\n'
    for text, expected in ((watched, "; the data loss is unknown"), (plain, r"\d s")):
        file.write_text(text)
        scene.crowd.run("sitegate", "reload", "--socket", scene.crowd.socket("paris"))
        expect(row(scene.page, "web").get_by_text(re.compile(f"^lyon would take over within .*{expected}$"))).to_be_visible()
        expect(verdict(scene.page)).to_have_text("Healthy")


def pages_and_search(scene: Stage) -> None:
    page = scene.page
    page.get_by_role("button", name="Next").press("Enter")
    expect(page.locator("#tickets tbody th")).to_have_text(SPARE[-2:])
    search(page, "b", ["db", "web"])
    page.keyboard.press("ArrowDown")
    expect(page.get_by_role("button", name="web", exact=True)).to_be_focused()


def pause_and_standby(scene: Stage) -> None:
    page = scene.page
    for button, title in [
        ("Pause db", "Pause db?"),
        ("Resume db", "Resume db?"),
        ("Standby lyon", "Put lyon on standby?"),
        ("Set online lyon", "Set lyon online?"),
    ]:
        open_dialog(page, button)
        confirm(page, title, "maintenance")
        page.keyboard.press("Escape")
    expect(verdict(page)).to_have_text("Healthy")


def warning_comes_first(scene: Stage) -> None:
    scene.crowd.wish("pause", "db")
    expect(scene.page.get_by_role("button", name="Resume db")).to_be_visible()
    open_dialog(scene.page, "Standby paris")
    expect(scene.page.get_by_role("log")).to_contain_text("paused")
    assert "db" in scene.crowd.held_by("paris")
    scene.crowd.wish("resume", "db")


def move(scene: Stage) -> None:
    page = scene.page
    search(page, "web", ["web"])
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    confirm(page, "Move web?", LONG)
    expect(row(page, "web").locator(".holder")).to_have_text("lyon")
    assert "web" in scene.crowd.held_by("lyon")


def markup_stays_text(scene: Stage) -> None:
    page = scene.page
    scene.crowd.wish("attr", "set", "web", "note", MARKUP)
    search(page, "b", ["db", "web"])
    page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    sheet = page.get_by_role("dialog", name="web")
    # The reason of the move, and the attribute.
    expect(sheet.locator("dd", has_text=MARKUP)).to_have_text([LONG, MARKUP])
    expect(sheet.locator(".events")).to_contain_text(LONG)
    expect(page.locator("#injected, main img, dialog img")).to_have_count(0)


def service_dies(scene: Stage) -> None:
    """lyon holds web."""
    page, file, dead = scene.page, scene.crowd.directory / "lyon/fenced.toml", scene.crowd.directory / "dead"
    hooks = f"""start = {{ command = ["/bin/true"], within = "5s" }}
status = {{ command = ["/bin/sh", "-c", "test ! -e {dead} || exit $(cat {dead})"], within = "5s" }}
failover-after = "10m"
"""
    # New hooks come into force only while the ticket is elsewhere.
    scene.crowd.wish("move", "web", "--to", "paris")
    file.write_text(substituted(file.read_text(), r'\[resource\."?web"?\]\n', r"\g<0>" + hooks))
    scene.crowd.run("sitegate", "reload", "--socket", scene.crowd.socket("lyon"))
    scene.crowd.wish("move", "web", "--to", "lyon")
    dead.write_text("3")
    expect(verdict(page)).to_have_text("Critical: lyon holds web, but its service is down")
    expect(page.locator("#verdict")).to_contain_text("1 of 22 tickets running")
    expect(page.get_by_role("timer")).to_contain_text("Handover or restart in about")
    expect(page.locator("#timeline").get_by_role("button", name=re.compile("web was down at lyon .* until now"))).to_be_visible()
    page.get_by_role("button", name="Runbook for service-down").press("Enter")
    expect(page.locator("#sheet-body code", has_text="sitegate move web").first).to_be_visible()
    page.keyboard.press("Escape")


def service_in_doubt(scene: Stage) -> None:
    page, dead = scene.page, scene.crowd.directory / "dead"
    dead.unlink()
    expect(verdict(page)).to_have_text("Healthy")
    dead.write_text("4")
    page.get_by_label("Filter tickets").select_option("state=attention")
    expect(page.locator("#tickets tbody th")).to_have_text(["web"])
    expect(row(page, "web")).to_contain_text("In doubt")
    page.get_by_label("Filter tickets").select_option("")


def start_fails(scene: Stage) -> None:
    page, file, mended = scene.page, scene.crowd.directory / "lyon/fenced.toml", scene.crowd.directory / "mended"
    hook = f'start = {{ command = ["/bin/test", "-e", "{mended}"], within = "5s" }}\n'
    file.write_text(substituted(file.read_text(), r'\[resource\."?x00"?\]\n', r"\g<0>" + hook))
    scene.crowd.run("sitegate", "reload", "--socket", scene.crowd.socket("lyon"))
    scene.grant("x00", "paris")
    page.get_by_label("Search").fill("")
    expect(row(page, "x00")).to_contain_text("lyon would take over")
    open_dialog(page, "Move x00")
    confirm(page, "Move x00?", "a test", "Failed: ")
    mended.touch()
    expect(row(page, "x00")).to_contain_text(re.compile("paris.*Running"))
    scene.crowd.wish("move", "x00", "--to", "lyon", "--force")
    scene.crowd.wish("revoke", "x00")
    expect(verdict(page)).to_have_text("Healthy")


def service_returns(scene: Stage) -> None:
    (scene.crowd.directory / "dead").unlink()
    expect(verdict(scene.page)).to_have_text("Healthy")
    expect(scene.page.locator("#history")).to_contain_text(re.compile(r"its service is down.*\(resolved after "))


def holder_dies(scene: Stage) -> None:
    """paris holds db, and is also the member that the dashboard asks."""
    page = scene.page
    page.evaluate(RECORD_COUNTDOWN)
    scene.crowd.end(["paris"])
    expect(page.locator("#verdict")).to_contain_text("paris does not answer, so this page shows the view of")
    expect(page.locator('.members [data-key="paris"]').first).to_contain_text("Unreachable")
    page.get_by_role("button", name="Runbook for holder-unreachable").press("Enter")
    named = """async () => (await import(new URL('runbook.js', document.querySelector('script').src)))
        .runbook('`sitegate attest-dead paris`', { ticket: '', member: 'lyon' })[0].textContent"""
    assert page.evaluate(named) == "sitegate attest-dead lyon"
    expect(row(page, "db").locator(".holder")).to_have_text("lyon")
    expect(page.locator("#sheet-body")).to_contain_text("paris has been unreachable")
    expect(page.locator("#sheet-body")).not_to_contain_text("has ended")
    expect(page.locator("body")).not_to_contain_text(re.compile(r"\d UTC"))


def failover_ends(scene: Stage) -> None:
    page = scene.page
    expect(row(page, "db").locator(".holder")).to_have_text("lyon")
    texts = page.evaluate("[...window.countdown]")
    left = [int(match[1]) for text in texts if (match := re.fullmatch(r"Failover to lyon in (\d+) s", text))]
    assert len(left) >= 2 and left[0] > left[-1], texts
    expect(page.locator("#history")).to_contain_text("db failed over paris → lyon")
    page.locator("#timeline").get_by_role("button", name=re.compile("db was down for .* paris → lyon")).focus()
    expect(page.locator("#segment-text")).to_have_text(re.compile("^db was down for .*paris silent"))


def runbook(scene: Stage) -> None:
    page = scene.page
    expect(verdict(page)).to_have_text("Warning: paris is unreachable")
    expect(page.get_by_role("button", name="Runbook for")).to_have_count(1)
    page.get_by_role("button", name=re.compile(r"Show all \d problems")).press("Enter")
    page.get_by_role("button", name="Runbook for quorum-at-risk").press("Enter")
    expect(page.get_by_role("dialog", name="Runbook: quorum-at-risk").locator("#sheet-body > div").first).to_be_visible()


def quorum_lost(scene: Stage) -> None:
    scene.crowd.end(["tiebreak"])
    expect(verdict(scene.page)).to_contain_text("Critical: lyon has lost quorum")
    expect(scene.page.locator("#verdict")).to_contain_text("0 of 22 tickets running")


def no_member_answers(scene: Stage) -> None:
    scene.crowd.end()
    expect(verdict(scene.page)).to_have_text("Unknown: no member answers")
    scene.page.get_by_role("button", name="Pause db").press("Enter")
    scene.page.keyboard.type("too late")
    requests = []
    for control in (scene.page.get_by_label("Reason"), scene.page.get_by_role("button", name="Send again")):
        with scene.page.expect_request("**/api/commands") as sent:
            control.press("Enter")
        requests.append(sent.value.post_data_json)
        expect(scene.page.get_by_role("log")).to_contain_text("Outcome unknown")
    assert requests[0] == requests[1] and requests[0]["request"] > 0, "a retry has the same idempotency key"


def expired_url(scene: Stage) -> None:
    tab = scene.page.context.browser.new_page()
    tab.goto(re.sub(r"/[0-9a-f]{32}/", "/expired/", scene.page.url))
    expect(tab.locator("body")).to_contain_text(re.compile("^Sorry, the token .* open the URL"))
    tab.close()


def dashboard_stops(scene: Stage) -> None:
    scene.crowd.end(["dashboard"])
    expect(verdict(scene.page)).to_have_text("Unknown: the dashboard is disconnected")
