"""Builds the manual as a book in target/book/html, and checks its links: python3 .ci/book.py

The parts and chapters are those of the README's table "Documentation", in that order.
"""

import re
import shutil
import subprocess
import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote

ROOT = Path(__file__).resolve().parent.parent
BOOK = (ROOT / "target/book").resolve()
# The pages, and what they link to.
SOURCES = ("README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "docs", "conf", "charts/sitegate/values.yaml")
SETTINGS = """[book]
title = "Sitegate"
language = "en"

[build]
build-dir = "html"
create-missing = false
# They would rename README.md, and break the links to it.
use-default-preprocessors = false

[output.html]
smart-punctuation = false
no-section-label = true
"""


class Page(HTMLParser):
    def __init__(self, file: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: list[str] = []
        self.feed(file.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if name == "id" and value:
                self.anchors.add(value)
            elif (tag, name) in (("a", "href"), ("img", "src")) and value and "://" not in value:
                self.links.append(value)


def summary() -> str:
    listed = (ROOT / "README.md").read_text().partition("\n## Documentation\n")[2]
    entries = re.findall(r"\n\| (\w+) \| (?=\[)|(\[[^]]+\]\([\w/-]+\.md\))", listed)
    return "[Overview](README.md)\n" + "".join(f"\n# {part}\n\n" if part else f"- {chapter}\n" for part, chapter in entries)


def build() -> None:
    shutil.rmtree(BOOK, ignore_errors=True)
    for name in SOURCES:
        (BOOK / "src" / name).parent.mkdir(parents=True, exist_ok=True)
        subprocess.run(["cp", "-r", ROOT / name, BOOK / "src" / name], check=True)
    (BOOK / "src/SUMMARY.md").write_text(summary())
    (BOOK / "book.toml").write_text(SETTINGS)
    subprocess.run([ROOT / ".ci/tool", "mdbook", "0.5.2", "build", BOOK], check=True)


def faults() -> list[str]:
    html = BOOK / "html"
    wanted = [file.relative_to(BOOK / "src") for file in (BOOK / "src").rglob("*.md") if file.name != "SUMMARY.md"]
    pages = {file: Page(file) for name in wanted if (file := html / name.with_suffix(".html")).exists()}
    found = [f"{name} is not in the README's table" for name in wanted if html / name.with_suffix(".html") not in pages]
    for file, page in pages.items():
        for link in page.links:
            path, _, anchor = unquote(link).partition("#")
            target = (file.parent / path).resolve() if path else file
            if not target.is_file() or (anchor and target in pages and anchor not in pages[target].anchors):
                found.append(f"{file.relative_to(html)}: {link} leads nowhere")
    return found


if __name__ == "__main__":
    build()
    wrong = faults()
    print("\n".join(wrong) or f"the book is at {BOOK}/html/index.html, and its links are right")
    sys.exit(bool(wrong))
