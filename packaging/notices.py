"""The licences of the Rust libraries in the programs. Most of them require their text to accompany a binary."""

import json
import re
from collections import defaultdict
from pathlib import Path

from tools import CARGO, ROOT, run

FILE = "THIRD-PARTY-LICENSES"
LICENSE_FILE = re.compile(r"(licen[cs]e|copying|notice|unlicense).*", re.IGNORECASE)


def text(*more_packages: str) -> str:
    """Lists the libraries, then each distinct licence text with the libraries that have it."""
    host = run("rustc", "--print", "host-tuple", cwd=ROOT).strip()
    metadata = run(CARGO, "metadata", "--locked", "--format-version=1", f"--filter-platform={host}", cwd=ROOT)
    packages = [f"--package={name}" for name in ("sitegate", *more_packages)]
    tree = run(CARGO, "tree", "--locked", *packages, "--edges=normal,no-proc-macro", "--prefix=none", cwd=ROOT)
    linked = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    listing, owners = "", defaultdict(list)
    for package in json.loads(metadata)["packages"]:
        name = f"{package['name']} v{package['version']}"
        if package["source"] and name in linked:
            listing += f"{name}: {package['license']}\n"
            for file in sorted(Path(package["manifest_path"]).parent.iterdir()):
                if file.is_file() and LICENSE_FILE.fullmatch(file.name):
                    owners[file.read_text(encoding="utf-8", errors="replace").strip()].append(name)
    texts = (f"\n==== {', '.join(dict.fromkeys(names))}\n\n{content}\n" for content, names in owners.items())
    return f"Sitegate's programs include these libraries. The licence texts that they ship follow the list.\n\n{listing}{''.join(texts)}"
