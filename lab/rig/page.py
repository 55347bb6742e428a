"""The blocks of commands and files in a page of the manual."""

import copy
import re
from pathlib import Path

# What differs between two runs: a time of day or a date, a duration, a size, and a token, which has at least three digits.
# PostgreSQL's version in a path is that of the hosts.
VARIES = r"\d+(?:[:-]\d+)+|\d[\d.]* ?(?:ms|s|min|h|days?|[kMG]?B)\b|\d{3,}(?![.\d])|(?<=/postgresql/)\d+"


class Page:
    def __init__(self, path: Path) -> None:
        self.name = path.name
        self.blocks: list[tuple[str, str]] = re.findall(r"^```(\w+)\n(.*?)^```$", path.read_text(), re.DOTALL | re.MULTILINE)

    def block(self, kind: str, has: str) -> str:
        """The first one with this in it."""
        found = next((text for language, text in self.blocks if language == kind and has in text), None)
        if found is None:
            raise RuntimeError(f"{self.name} has no block of {kind} with `{has}`: the lab must follow what the page says")
        return found

    def expect_shown(self, has: str, said: str) -> None:
        """Each line of output in that block is in `said`, apart from what `VARIES`, the width of columns, and what `...` leaves out."""
        lines = self.block("console", has).replace("\\\n", "").splitlines()
        for line in (it for it in lines if it.strip() and not re.match(r"[$>]|(root@\w+)?# ", it)):
            parts = (f"(?:{VARIES})".join(map(re.escape, re.split(VARIES, " ".join(part.split())))) for part in line.split("..."))
            if not re.search(".*".join(parts), re.sub(r"[ \t]+", " ", said)):
                raise RuntimeError(f"{self.name} shows `{line}`, but the commands have printed: {said[-2000:]}")

    def with_holder(self, site: str) -> "Page":
        """The page for a formation in which this site has the role of paris."""
        page, swapped = copy.copy(self), {"paris": site, site: "paris"}
        page.blocks = [(kind, re.sub(f"paris|{site}", lambda found: swapped[found[0]], text)) for kind, text in self.blocks]
        return page

    def commands(self, has: str) -> list[list[str]]:
        """Each with its prompt."""
        commands: list[list[str]] = []
        for line in self.block("console", has).splitlines():
            if found := re.match(r"(\$|(?:root@\w+)?#) (.*)", line):
                commands.append(list(found.groups()))
            elif line.startswith(">") or commands[-1][1].endswith("\\"):
                commands[-1][1] += "\n" + line.removeprefix(">")
        return commands
