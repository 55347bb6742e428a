"""What the documents and the code say of each other's places is true.

- `docs/X.md, "Heading"` in the code names a heading that is there;
- a link from one document to another, or to a heading, leads somewhere;
- a path in `docs/dev/architecture.md` exists;
- a source file that another page or a comment in the code names exists;
- what `docs/dev/protocol.md` quotes of golden traces stands in one;
- global state is where `docs/dev/architecture.md` says, and what is said to read no clock reads none;
- packages depend on each other as `docs/dev/architecture.md` shows;
- the API's codes, kinds and routes are those of the code; a ticket's states are listed.
"""

import re
import subprocess
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
REFERENCE = re.compile(r'docs/([a-z/-]+\.md),\s+(?://[/!]?\s*)?"([^"]+)"')
LINK = re.compile(r"\]\(([^)\s]+)\)")
COMMENT = re.compile(r"(?:^|[^:])//.*")
SOURCE = re.compile(r"`([\w./-]+\.(?:rs|py|sql))`|(?<![\w./-])((?:[\w-]+/)+[\w-]+\.rs)\b")
STATIC = re.compile(r"^\s*(?:pub(?:\([^)]*\))? )?static (?:mut )?[A-Z_]+", re.MULTILINE)
CLOCK = re.compile(r"\b(?:Instant|SystemTime|Utc|Local)::now\b|\bclock_gettime\b")
CLOCKLESS = ("crates/state-machines/",)
PATH = re.compile(r"`([\w.-]+(?:/[\w.-]*)*(?:/|\.rs))`")


def tracked(*patterns: str) -> list[Path]:
    """Files of the tree, those not yet committed included."""
    command = ["git", "-C", str(ROOT), "ls-files", "--cached", "--others", "--exclude-standard", "--", *patterns]
    names = subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()
    return [ROOT / name for name in names if (ROOT / name).is_file()]


def headings(document: Path) -> list[str]:
    return [line.lstrip("#").strip() for line in document.read_text().splitlines() if line.startswith("#")]


def anchor(heading: str) -> str:
    """As GitHub makes it."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def references() -> list[str]:
    wrong = []
    for source in tracked("*.rs"):
        for name, heading in REFERENCE.findall(source.read_text()):
            document = ROOT / "docs" / name
            if not document.is_file() or heading not in headings(document):
                wrong.append(f'{source.relative_to(ROOT)}: docs/{name} has no "{heading}"')
    return wrong


def links() -> list[str]:
    wrong = []
    for document in tracked("*.md"):
        for link in LINK.findall(document.read_text()):
            if "://" in link:
                continue
            path, _, part = link.partition("#")
            target = (document.parent / path).resolve() if path else document
            leads = target.exists()
            if leads and part and target.suffix == ".md":
                leads = part in map(anchor, headings(target))
            if not leads:
                wrong.append(f"{document.relative_to(ROOT)}: {link} leads nowhere")
    return wrong


def paths() -> list[str]:
    """Those below a heading that names a directory may be relative to it, and then need no slash."""
    wrong = []
    base = None
    for line in (ROOT / "docs/dev/architecture.md").read_text().splitlines():
        if line.startswith("#"):
            base = next((ROOT / name for name in re.findall(r"`([^`]+)`", line) if (ROOT / name).is_dir()), None)
        for path in PATH.findall(line):
            found = any((directory / path).exists() for directory in (ROOT, base) if directory)
            if not found and ("/" in path or base):
                wrong.append(f"docs/dev/architecture.md: there is no {path}")
    return wrong


def quotes() -> list[str]:
    """What docs/dev/protocol.md quotes of golden traces, without their times."""
    told = "".join(trace.read_text() for trace in tracked("crates/testing/simulator/tests/*trace/*.txt"))
    quoted = re.findall(r"^(?:paris|lyon|tiebreak) .*", (ROOT / "docs/dev/protocol.md").read_text(), re.MULTILINE)
    return [f"docs/dev/protocol.md: no trace has: {line}" for line in quoted if f" ms  {line}\n" not in told]


def missing(text: str, known: set[str]) -> list[str]:
    """Source files that a text names, by the end of their path or all of it, and that are not there."""
    named = [one or other for one, other in SOURCE.findall(text)]
    return [name for name in named if re.sub(r"^(?:\.{1,2}/)+", "", name) not in known]


def endings(names: list[str]) -> set[str]:
    """a/b/c.rs, b/c.rs and c.rs."""
    parts = [name.split("/") for name in names]
    return {"/".join(part[at:]) for part in parts for at in range(len(part))}


def sources() -> list[str]:
    known = endings([str(path.relative_to(ROOT)) for path in tracked()])
    wrong = []
    for path in tracked("*.rs", "*.md"):
        text = path.read_text()
        if path.suffix == ".rs":
            text = "\n".join(COMMENT.findall(text))
        wrong += [f"{path.relative_to(ROOT)}: there is no {name}" for name in missing(text, known)]
    return wrong


def product(path: Path) -> str:
    """The code of a file without its tests and comments."""
    text = re.split(r"^#\[cfg\(test\)\]\nmod \w+ \{", path.read_text(), maxsplit=1, flags=re.MULTILINE)[0]
    return re.sub(r"//[^\n]*", "", text)


def code(*patterns: str) -> str:
    """The code of all files that match, without tests. A `*` also matches slashes, so that modules can move."""
    return "".join(product(path) for path in tracked(*patterns) if "/tests" not in str(path.relative_to(ROOT)))


def state() -> list[str]:
    """Global state of what ships, against what docs/dev/architecture.md owns up to."""
    allowed = re.findall(r"`([^`]+\.rs)`", section((ROOT / "docs/dev/architecture.md").read_text(), "**Global state**"))
    found = set()
    for path in tracked("crates/*/src/*.rs", "src/*.rs", "arbitrator/*.rs"):
        name = str(path.relative_to(ROOT))
        if not name.startswith("crates/testing/") and "/tests" not in name and STATIC.search(product(path)):
            found.add(name)
    wrong = [f"{name}: global state that docs/dev/architecture.md does not name" for name in sorted(found - set(allowed))]
    return wrong + [f"docs/dev/architecture.md: {name} has no global state" for name in allowed if name not in found]


def section(text: str, start: str) -> str:
    """The list item that begins with these words."""
    item = re.search(rf"^- {re.escape(start)}.*(?:\n  .*)*", text, re.MULTILINE)
    return item[0] if item else ""


def clocks() -> list[str]:
    wrong = [f".ci/check_documents.py: there is no {name}" for name in CLOCKLESS if not (ROOT / name).is_dir()]
    for path in tracked("*.rs"):
        name = str(path.relative_to(ROOT))
        if name.startswith(CLOCKLESS) and "/tests" not in name and CLOCK.search(product(path)):
            wrong.append(f"{name}: reads a clock, and docs/dev/architecture.md says that it does not")
    return wrong


def dependencies(cargo: str) -> tuple[str, set[str]]:
    """A package's name and those of the workspace that it depends on, tests aside, without their prefix."""
    manifest = tomllib.loads(cargo)
    names = [name for name in manifest.get("dependencies", {}) if name.startswith("sitegate-")]
    short = manifest["package"]["name"].removeprefix("sitegate-")
    return short, {name.removeprefix("sitegate-") for name in names}


def layers(text: str) -> tuple[list[str], set[str]]:
    """The layers in a document's picture, from the top, and the packages in its box."""
    boxed = " ".join(re.findall(r"│ ([a-z][a-z, -]*)│$", text, re.MULTILINE))
    return re.findall(r"^[├└]─► ([a-z-]+)/", text, re.MULTILINE), set(re.findall(r"[a-z-]+", boxed))


def packages() -> list[str]:
    order, shared = layers((ROOT / "docs/dev/architecture.md").read_text())
    found = [(path.parent.parent.name, *dependencies(path.read_text())) for path in tracked("crates/*/Cargo.toml")]
    if missing := {layer for layer, _, _ in found} ^ set(order):
        return [f"docs/dev/architecture.md: the picture and crates/ differ in {layer}" for layer in missing]
    depth = {name: order.index(layer) for layer, name, _ in found}
    upward = [(name, to) for _, name, needed in found for to in needed if depth.get(to, -1) < depth[name]]
    wrong = [f"{name} depends on {to}, which is in a higher layer" for name, to in upward if to not in shared]
    wrong += [f"no lower layer depends on {name}" for name in shared - {to for _, to in upward}]
    return [f"docs/dev/architecture.md: {text}" for text in wrong]


def words() -> list[str]:
    """The journal has the kinds that its page lists. A test of the package `api` writes the reference of the API."""
    api = (ROOT / "docs/dev/journal.md").read_text()
    kinds = set(re.findall(r'^    "([a-z-]+)" \w+\(', (ROOT / "crates/os/journal/src/content.rs").read_text(), re.MULTILINE))
    listed = set(re.findall(r"`([a-z-]+)`", re.search(r"Common kinds: ([^.]*)\.", api)[1]))
    return [f"docs/dev/journal.md: the journal has no kind {kind}" for kind in listed - kinds]


def listed() -> list[str]:
    """Each of these of the code has its place in a document."""
    def names(pattern: str, *paths: str) -> list[str]:
        found = re.findall(pattern, code(*paths), re.MULTILINE)
        if not found:
            wrong.append(f".ci/check_documents.py: {pattern} matches nothing in {', '.join(paths)}")
        return found

    api, internals, protocol = ((ROOT / "docs" / name).read_text() for name in ("openapi.json", "dev/internals.md", "dev/protocol.md"))
    wrong = []
    for route in names(r'\.route\(\s*"([^"{]+)', "crates/members/member/src/*.rs", "crates/members/site/src/*.rs"):
        if f'"{route}' not in api and f" {route}" not in internals:
            wrong.append(f"neither docs/openapi.json nor docs/dev/internals.md lists {route}")
    states = "".join(names(r"(?s)enum State \{(.*?)\n\}", "crates/state-machines/protocol/src/*/ticket.rs"))
    for state in re.findall(r"^    ([A-Z]\w+)", states, re.MULTILINE):
        if f"| `{state}` |" not in protocol:
            wrong.append(f"docs/dev/protocol.md: a ticket's state {state} is not listed")
    return wrong


def main() -> int:
    checks = (references, links, paths, quotes, sources, state, clocks, packages, words, listed)
    wrong = [text for check in checks for text in check()]
    for text in sorted(set(wrong)):
        print(text, file=sys.stderr)
    if not wrong:
        print("documents: every reference, link, path and quote is right")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
