"""Reads, merges and writes the TOML of sitegate's files. Python's library can only read TOML."""

from __future__ import annotations

import json
import re
import tomllib

from ..module_utils.cli import Json

# Tables that hold one table for each ticket.
BY_TICKET = ("ticket", "resource")
HEADER = "# Managed by Ansible. Change the inventory, because the next run overwrites this file.\n"


def parse(text: str) -> Json:
    """Empty if the text is not TOML, so that a damaged file counts as different and is replaced."""
    try:
        return tomllib.loads(text.removeprefix("\ufeff"))
    except tomllib.TOMLDecodeError:
        return {}


def merged(base: Json, changes: Json, depth: int = 1) -> Json:
    """`changes` replace the keys of `base`, and null deletes a key. Tables are merged down to `depth` levels."""
    result = dict(base)
    for key, value in changes.items():
        if value is None:
            result.pop(key, None)
        elif depth > 1 and isinstance(value, dict) and isinstance(result.get(key, {}), dict):
            result[key] = merged(result.get(key, {}), value, depth - 1)
        else:
            result[key] = value
    return result


def text(document: Json, present: str = "") -> str:
    """Returns `present` if it has the same content, which keeps its comments."""
    if parse(present) == document:
        return present
    plain, sections = {}, []
    for name, value in document.items():
        if name in BY_TICKET and isinstance(value, dict):
            sections += [(f"[{name}.{key(ticket)}]", table) for ticket, table in value.items()]
        elif name == "member":
            sections += [("[[member]]", table) for table in value]
        elif isinstance(value, dict):
            sections.append((f"[{key(name)}]", value))
        else:
            plain[name] = value
    return HEADER + lines(plain) + "".join(f"\n{header}\n{lines(table)}" for header, table in sections)


def lines(table: Json) -> str:
    return "".join(f"{key(name)} = {inline(value)}\n" for name, value in table.items())


def key(name: str) -> str:
    return name if re.fullmatch(r"[A-Za-z0-9_-]+", name) else inline(name)


def inline(value: object) -> str:
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{key(name)} = {inline(item)}" for name, item in value.items() if item is not None) + " }"
    if isinstance(value, list):
        return "[" + ", ".join(map(inline, value)) + "]"
    # JSON's strings, numbers and booleans are TOML's too, except that TOML escapes DEL.
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")


def as_list(value: object) -> list[str]:
    """In sitegate's files, a list of one item needs no brackets."""
    return value if isinstance(value, list) else [] if value is None else [str(value)]
