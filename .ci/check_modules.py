#!/usr/bin/env python3
"""Import cycles in the product's code: python3 .ci/check_modules.py

A cycle is a set of files of one package that import each other, directly or indirectly. A file imports another if it names
something in it by `crate::`, `super::`, `self::` or the name of a child module. `mod x;` alone imports nothing, nor do tests.
"""

import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PATH = re.compile(r"\b((?:crate|self|super|[a-z_][a-z0-9_]*)(?:::[A-Za-z_][A-Za-z0-9_]*)+)")
USE = re.compile(r"^\s*(?:pub(?:\([^)]*\))?\s+)?use\s+([^;]+);", re.M)


def product(text):
    """The code without its tests, comments and visibilities: `pub(in crate::x)` names a module and imports nothing."""
    text = re.split(r"^#\[cfg\(test\)\]\nmod \w+ \{", text, maxsplit=1, flags=re.M)[0]
    return re.sub(r"//[^\n]*|\bpub\(in [^)]*\)", "", text)


def expand(tree):
    """The paths in `a::{b, c::{d, e}}`."""
    tree = tree.strip()
    brace = tree.find("{")
    if brace < 0:
        return [re.sub(r"\s+as\s+\w+$", "", tree)]
    head, depth, start, parts = tree[:brace], 0, brace + 1, []
    for at in range(brace, len(tree)):
        depth += {"{": 1, "}": -1}.get(tree[at], 0)
        if (tree[at] == "," and depth == 1) or (tree[at] == "}" and depth == 0):
            parts.append(tree[start:at])
            start = at + 1
    return [head + path for part in parts if part.strip() for path in expand(part)]


def module_of(src, file):
    """The path of a file's module in its package."""
    parts = list(file.relative_to(src).with_suffix("").parts)
    if parts[-1] in ("lib", "main", "mod"):
        parts.pop()
    return tuple(parts)


def resolve(modules, here, path):
    """The module that a path leads into, if it is one of these."""
    words = path.split("::")
    if words[0] == "crate":
        at, words = (), words[1:]
    elif words[0] in ("self", "super"):
        at, words = here, words[1:] if words[0] == "self" else words
        while words[:1] == ["super"]:
            at, words = at[:-1], words[1:]
    elif here + (words[0],) in modules:
        at = here
    else:
        return None
    for word in words:
        if at + (word,) not in modules:
            break
        at += (word,)
    return at


def imports(src):
    """For each file of a package the files that it imports from."""
    files = [f for f in sorted(src.rglob("*.rs")) if f.parent.name != "bin"]
    modules = {module_of(src, file): file for file in files}
    graph = {}
    for module, file in modules.items():
        # Test code stays in the graph, so that a path into it does not count as one into its parent.
        is_test = "tests" in module or module[-1:] == ("fixture",)
        text = "" if is_test else product(file.read_text())
        paths = [path for tree in USE.findall(text) for path in expand(tree)]
        paths += PATH.findall(USE.sub("", text))
        found = {resolve(modules, module, path) for path in paths}
        graph[file] = {modules[m] for m in found if m in modules and m != module}
    return graph


def cycles(graph):
    """The strongly connected sets of more than one file (Tarjan 1972, without recursion)."""
    index, low, stack, found = {}, {}, [], []
    for root in graph:
        work = [(root, iter(graph[root]))] if root not in index else []
        if work:
            index[root] = low[root] = len(index)
            stack.append(root)
        while work:
            node, rest = work[-1]
            step = next((n for n in rest), None)
            if step is None:
                work.pop()
                if work:
                    low[work[-1][0]] = min(low[work[-1][0]], low[node])
                if low[node] == index[node]:
                    ring = set()
                    while node not in ring:
                        ring.add(stack.pop())
                    if len(ring) > 1:
                        found.append(ring)
            elif step not in index:
                index[step] = low[step] = len(index)
                stack.append(step)
                work.append((step, iter(graph.get(step, ()))))
            elif step in stack:
                low[node] = min(low[node], index[step])
    return found


def main():
    sources = [ROOT / "src", ROOT / "arbitrator/src", ROOT / "fuzz/src", ROOT / "xtask/src", *sorted(ROOT.glob("crates/*/*/src"))]
    wrong = []
    for src in sources:
        graph = imports(src)
        for ring in cycles(graph):
            wrong.append("a cycle of imports: " + ", ".join(sorted(str(file.relative_to(ROOT)) for file in ring)))
    for line in wrong:
        print(f"error: {line}")
    if wrong:
        sys.exit(1)
    print("modules: no import cycles")


if __name__ == "__main__":
    main()
