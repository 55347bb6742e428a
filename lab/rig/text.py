"""Edits of generated text and of the manual's. Each asserts how often it applies, so a changed text cannot silently defeat it."""

import re


def replaced(text: str, old: str, new: str, count: int = 1) -> str:
    expect_count(text.count(old), count, old, text)
    return text.replace(old, new)


def substituted(text: str, pattern: str, new: str, count: int = 1) -> str:
    """`^` and `$` match at each line."""
    result, found = re.subn(pattern, new, text, flags=re.MULTILINE)
    expect_count(found, count, pattern, text)
    return result


def expect_count(found: int, count: int, what: str, text: str) -> None:
    if found != count:
        raise RuntimeError(f"the lab expects {count} of {what!r}, but finds {found} in:\n{text[:2000]}")
