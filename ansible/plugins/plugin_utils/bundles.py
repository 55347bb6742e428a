"""Keeps the directory on the control node up to date. It has the layout of `sitegate create`."""

from __future__ import annotations

import json
import tempfile
from pathlib import Path

from ..module_utils.cli import Failure, Json
from ..module_utils.host import file_diff, masked, replace, text_of
from . import derived, toml
from .authority import Authority
from .documents import Documents, refuse_to_orphan, transition
from .inventory import Inventory
from .running import Running
from .tool import Tool


def converge(inventory: Inventory, check_mode: bool) -> Json:
    """Writes nothing unless all files are valid."""
    running, tool, directory = Running.find(inventory), Tool(inventory.options["program"]), inventory.directory
    authority = Authority(inventory, tool, check_mode)
    documents = Documents.derive(inventory, running, tool, authority.has_crl(running))
    formation = toml.text(documents.formation, running.text if running else text_of(directory / "formation.toml"))
    listed = [member["name"] for member in documents.formation["member"] if member["name"] in documents.hosts]
    texts = {"formation.toml": formation}
    for member in listed:
        for name, document in documents.hosts[member].items():
            path = f"hosts/{member}/{name}"
            texts[path] = toml.text(document, text_of(directory / path))
            if running and name == "fenced.toml":
                refuse_to_orphan(running, member, toml.parse(inventory.members[member].present[0].survey["fenced"]), document)
    diff = [file_diff(directory / path, before, text) for path, text in texts.items() if (before := text_of(directory / path)) != text]
    if diff:
        validate(tool, texts, listed)
    first = transition(running, documents.formation, tool) if running and running.text else None
    if not check_mode:
        write(directory, {**texts, derived.FILE: json.dumps(documents.record, indent=1) + "\n"})
    authority.converge(running, listed)
    repacked = not check_mode and tool.read("bundle", f"--dir={directory}", "--", *listed)["changed"]
    return {
        "changed": bool(diff or authority.steps or repacked),
        "diff": diff,
        "certificates": authority.steps,
        "transition": first,
        "formation": formation if running and running.text and formation != running.text else None,
        "replaces": running.version if running else 0,
        "expected": {member: expected(texts, member, authority) for member in listed} if check_mode else {},
    }


def write(directory: Path, texts: dict[str, str]) -> None:
    for name, text in texts.items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        # `join` gives a host's file the same mode.
        mode = 0o644 if masked(text) == text else 0o600
        if text_of(path) != text or path.stat().st_mode & 0o007 & ~mode:
            replace(path, text, mode)


def validate(tool: Tool, texts: dict[str, str], members: list[str]) -> None:
    """Packs the files under a throwaway CA, which checks them as the real bundles will be checked."""
    with tempfile.TemporaryDirectory() as scratch:
        write(Path(scratch), texts)
        try:
            tool.run("pki init", f"--formation={scratch}/formation.toml", f"--out={scratch}/pki")
            tool.run("bundle", f"--dir={scratch}", "--", *members)
        except Failure as error:
            cause = str(error).partition(": ")[2].replace(f"{scratch}/", "")
            raise Failure(f"The inventory gives an invalid configuration:\n{cause}", error.code) from error


def expected(texts: dict[str, str], member: str, authority: Authority) -> dict[str, str]:
    """For check mode, what `role_join` would install."""
    files = {Path(path).name: masked(text) for path, text in texts.items() if path.startswith(f"hosts/{member}/")}
    certificate = "a new certificate\n" if member in authority.issued else text_of(authority.pki / member / f"{member}.pem")
    is_revoking = any(step.startswith("revoke ") for step in authority.steps)
    crl = "a new revocation list\n" if is_revoking else text_of(authority.pki / "ca/crl.pem")
    return {**files, f"pki/{member}.pem": certificate, **({"pki/crl.pem": crl} if crl else {})}
