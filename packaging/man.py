"""Man pages, generated from the programs' help, the manual, and the resource agents' metadata."""

import re
import textwrap
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

from release import Release
from tools import ROOT, Failure, read, run, write

# By page: its section, its summary, the file of the manual, and the headings that it takes from there. "" is the introduction.
REFERENCE = {
    "formation.toml": (5, "the members and tickets of a sitegate formation", "configuration.md", ["formation.toml"]),
    "member.toml": (5, "the name, certificates and health checks of a sitegate member", "configuration.md", ["member.toml"]),
    "fenced.toml": (5, "how a sitegate site starts, stops and fences resources", "configuration.md", ["fenced.toml"]),
    "booth.toml": (5, "settings of sitegate's boothd", "from-booth.md", ["boothd"]),
    "sitegate-configuration": (7, "value formats, and reloading", "configuration.md", ["", "Reloading"]),
    "sitegate-concepts": (7, "the terms that sitegate uses", "concepts.md", None),
}
# An entry of a list in clap's help: an option, an argument, a command or an exit code, and the text on the same line.
ENTRY = re.compile(r" {2,6}(\S.*?)(?: {2,}(\S.*))?")
HEADING = re.compile(r"([A-Z][\w -]*):\n(?= )")


@dataclass(frozen=True)
class Page:
    name: str
    section: int
    summary: str
    # In roff.
    body: str
    see_also: list[str]


def install(release: Release, tree: Path, pages: Iterable[Page]) -> None:
    for page in pages:
        see_also = ",\n".join(".BR " + escaped(name).replace("(", " (") for name in page.see_also if not name.startswith(f"{page.name}("))
        text = (
            f'.TH {escaped(page.name.upper())} {page.section} {release.date:%Y-%m-%d} sitegate "Sitegate Manual"\n.nh\n.ad l\n'
            f".SH NAME\n{escaped(page.name)} \\- {escaped(page.summary)}\n{page.body}"
            f".SH SEE ALSO\n{see_also}\n.PP\nThe manual is in /usr/share/doc/sitegate.\n"
        )
        write(tree / f"usr/share/man/man{page.section}/{page.name}.{page.section}.gz", text)


def escaped(text: str) -> str:
    for plain, roff in (("\\", "\\e"), ("-", "\\-"), ("'", "\\(aq"), ("`", "\\(ga")):
        text = text.replace(plain, roff)
    return re.sub(r"(?m)^\.", r"\\&.", text)


def prose(text: str) -> str:
    """One paragraph, with code in bold."""
    return re.sub(r"\\\(ga(.*?)\\\(ga", r"\\fB\1\\fR", escaped(" ".join(text.split()))) + "\n"


def verbatim(text: str) -> str:
    return f".RS 2\n.nf\n{escaped(textwrap.dedent(text))}\n.fi\n.RE\n"


def item(term: str, paragraphs: list[str]) -> str:
    return f".TP\n\\fB{escaped(term)}\\fR\n" + ".IP\n".join(prose(text) for text in paragraphs if text.strip())


def of_program(program: Path, name: str, *command: str) -> Iterator[Page]:
    """The page of a program or subcommand, and those of its subcommands. `name` is what the program is called as."""
    title = "-".join([name, *command])
    about, found, rest = run(program, *command, "--help", name=name).partition("\nUsage: ")
    if not found:
        raise Failure(f"the help of {title} has no line of usage")
    usage, _, rest = rest.partition("\n\n")
    summary, _, details = about.strip().partition("\n\n")
    body = ".SH SYNOPSIS\n" + ".br\n".join(map(prose, usage.splitlines()))
    description, lists = paragraphs(details or summary), ""
    subcommands: list[str] = []
    # A list goes on as long as its lines are indented.
    for block in re.split(r"\n\n(?=\S)", rest.strip()):
        heading = HEADING.match(block)
        if not heading:
            description += paragraphs(block)
            continue
        text = block[heading.end() :]
        lists += f".SH {escaped(heading[1].upper())}\n"
        if heading[1].startswith("Example"):
            lists += verbatim(text)
            continue
        listed = entries(text)
        lists += "".join(item(term, re.split(r"\n\s*\n|\n\s*- ", said)) for term, said in listed)
        if "<COMMAND>" in usage and "--" not in usage.split() and not heading[1].startswith("Exit"):
            subcommands += [term for term, _ in listed if re.fullmatch(r"[a-z][a-z-]*", term) and term != "help"]
    related = [f"{'-'.join([name, *command[:-1]])}(8)", "sitegate(8)", *(f"{title}-{word}(8)" for word in subcommands)]
    related += [] if command else ["formation.toml(5)", "member.toml(5)", "sitegate-concepts(7)"]
    yield Page(title, 8, " ".join(summary.split()), f"{body}.SH DESCRIPTION\n{description}{lists}", list(dict.fromkeys(related)))
    for word in subcommands:
        yield from of_program(program, name, *command, word)


def paragraphs(text: str) -> str:
    return "".join(".PP\n" + (verbatim(part) if re.search(r"(?m)^ ", part) else prose(part)) for part in text.split("\n\n") if part.strip())


def entries(text: str) -> list[tuple[str, str]]:
    found: list[tuple[str, str]] = []
    for line in text.splitlines():
        entry = ENTRY.fullmatch(line)
        if entry and (entry[2] or entry[1][0] in "-<[" or not found):
            found.append((entry[1], entry[2] or ""))
        elif found:
            found[-1] = (found[-1][0], f"{found[-1][1]}\n{line}")
    return found


def of_reference(*names: str) -> Iterator[Page]:
    for name in names:
        section, summary, file, headings = REFERENCE[name]
        introduction, *rest = re.split(r"(?m)^## (.*)\n", read(ROOT / "docs" / file).partition("\n")[2])
        parts = {"": introduction, **dict(zip(rest[::2], rest[1::2], strict=True))}
        markdown = ""
        for heading in headings or parts:
            if heading not in parts:
                raise Failure(f"docs/{file} has no heading {heading!r}, which the man page {name} is made from")
            markdown += f"# {heading.upper() if markdown else 'DESCRIPTION'}\n{parts[heading]}\n"
        roff = run("lowdown", "-tman", "--out-no-smarty", "--parse-no-super", "--parse-no-autolink", feed=for_terminals(markdown))
        yield Page(name, section, summary, roff, ["sitegate(8)", "sitegate-check(8)", "sitegate-configuration(7)"])


def for_terminals(markdown: str) -> str:
    """Replaces links by their text, and tables, which are too wide, by definition lists."""

    def link(found: re.Match[str]) -> str:
        return found[1] + (f" (see {found[2]})" if found[2].endswith(".md") else "")

    def cells(row: str) -> list[str]:
        return [cell.strip().replace("\\|", "|") for cell in re.split(r"(?<!\\)\|", row)[1:-1]]

    def definitions(table: re.Match[str]) -> str:
        header, _, *rows = map(cells, table[0].splitlines())
        text = ""
        for term, *middle, last in rows:
            notes = "; ".join(f"{title.lower()}: {cell}" for title, cell in zip(header[1:], middle, strict=False))
            text += f"{term}{f' ({notes})' if notes else ''}\n: {last}\n\n"
        return text

    markdown = re.sub(r"!?\[((?:`[^`]*`|[^\]\[`])+)\]\(([^)#]*)[^)]*\)", link, markdown)
    return re.sub(r"(?m)(?:^\|.*\n)+", definitions, re.sub(r"(?m)^### ", "## ", markdown))


def of_agent(provider: str, file: Path) -> Page:
    """Reads the metadata from the agent's text, because running the agent would need Pacemaker's shell functions."""
    found = re.search(r"(?s)<resource-agent .*</resource-agent>", read(file))
    if not found:
        raise Failure(f"{file} has no metadata")
    agent = ElementTree.fromstring(found[0])
    body = f".SH DESCRIPTION\n{prose(agent.findtext('longdesc', ''))}.SH PARAMETERS\n"
    for parameter in agent.iter("parameter"):
        defaults = [f"Default: {default}" for content in parameter.iter("content") if (default := content.get("default"))]
        body += item(parameter.attrib["name"], [parameter.findtext("longdesc", ""), *defaults])
    return Page(f"ocf_{provider}_{file.name}", 7, agent.findtext("shortdesc", ""), body, ["sitegate(8)"])
