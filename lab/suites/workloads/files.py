"""The part of `--suite workloads` that follows docs/files.md word for word, with rsync over real ssh."""

from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lab import ROOT
from lab.rig.bare_hosts import INSTALL, MYDB, SITES, InstallLab
from lab.rig.hosts import PATIENCE_S, Say, expect
from lab.rig.machine import until
from lab.rig.page import Page
from lab.rig.text import replaced

MANUAL = Page(ROOT / "docs/files.md")


def set_up(lab: InstallLab) -> None:
    lab.boot()
    for site in SITES:
        lab.write(site, "/etc/systemd/system/app.service", replaced(MYDB, "db.env", "app.env"))
    lab.follow(INSTALL, "dpkg --install")
    lab.follow(MANUAL, "ssh-keygen")
    lab.follow(MANUAL, "sitegate create")
    lab.expect_at("paris", "app")


def manual(lab: InstallLab) -> None:
    """After the page, the primary's files are deleted by mistake, and then its host is lost."""
    paris, lyon = (lab.hosts[site] for site in SITES)
    expect("written at paris" in lab.follow(MANUAL, "/srv/app/note"), "lyon has the file from paris")
    lab.expect_at("lyon", "app")
    until("the forecast states the loss", lambda: "and loses at most" in lyon.out("sitegate", "explain", "files"), PATIENCE_S)
    lyon.run("rm", "/srv/app/note")
    until("the empty source is a problem", lambda: "directory is empty" in paris.out("sitegate", "status", check=False), PATIENCE_S)
    lyon.end()
    lab.expect_at("paris", "app")
    expect("written at paris" in paris.out("cat", "/srv/app/note"), "the empty source has not emptied the copy")


SCENARIOS: dict[str, Callable[[Any], None]] = {"files-manual": manual}


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    options.runs = 1
    return InstallLab(options, ground, say, []).play(set_up, SCENARIOS, ["app"])
