"""After a move, both directories of the recipe `files` are identical, however they were written: python3 -m tests.files_exact [SEED…]

Needs rsync, but no root. Each seed changes a tree at random, also during passes, and kills either site's verbs.
"""

import contextlib
import mmap
import os
import random
import shutil
import signal
import stat
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from lab import ROOT
from lab.rig.copied_files import Site

SEEDS = range(6)
ROUNDS, MOVES = 6, 3
NAMES = ["a", "b", "c", "d e", "-f", "#g", "h\n\\#012", "i\udcff*"]
# Runs the other site's rsync in its directory, as the key's forced command does.
SSH = """#!/bin/bash
while [ "$1" != rsync ]; do shift; done
cd "$(<"$SITEGATE_RUN/../peer")" && exec bash --norc -c "$(sed 's| /| ./|g' <<<"$*")"
"""


def paths(root):
    found = (Path(folder, name) for folder, folders, files in os.walk(root) for name in folders + files)
    return sorted(it for it in found if not it.relative_to(root).parts[0].startswith(".sitegate"))


def describe(root):
    """All that a client could see of each path. Hard links go by the first of their names."""
    first, described = {}, {".": stat.S_IMODE(root.stat().st_mode)}
    for path in paths(root):
        found, name = path.lstat(), str(path.relative_to(root))
        content = os.readlink(path) if path.is_symlink() else path.read_bytes() if path.is_file() else None
        described[name] = (oct(found.st_mode), found.st_mtime_ns, first.setdefault(found.st_ino, name), content)
    return described


class Application:
    """Changes a directory. Contents have one of two lengths, and dates one of two values, so that many changes keep both."""

    def __init__(self, root, chance):
        self.root, self.chance, self.maps = root, chance, []

    def some(self, is_wanted=lambda path: True):
        return self.chance.choice([it for it in paths(self.root) if is_wanted(it)] or [self.root / "absent"])

    def file(self):
        return self.some(lambda it: it.is_file() and not it.is_symlink() and it.name != "anchor")

    def any(self):
        return self.some(lambda it: it.name != "anchor")

    def place(self):
        folder = self.chance.choice([self.root, self.some(lambda it: it.is_dir() and not it.is_symlink())])
        return folder / self.chance.choice(NAMES)

    def date(self, path):
        os.utime(path, ns=(0, self.chance.choice([10**18, 10**18 + 5])), follow_symlinks=False)

    def create(self, path=None):
        new = self.root / "new"
        new.write_bytes(self.chance.randbytes(self.chance.choice([8, 9])))
        self.date(new)
        new.replace(path or self.place())

    def overwrite(self):
        before = (path := self.file()).stat()
        with open(path, "r+b") as file:
            file.write(self.chance.randbytes(8))
        os.utime(path, ns=(0, before.st_mtime_ns))

    def write_mapped(self):
        """A mapping lasts, so that a page is written again while it is dirty, and after a sync."""
        if len(self.maps) < 3:
            with open(self.file(), "r+b") as file:
                self.maps.append(mmap.mmap(file.fileno(), 0))
        self.chance.choice(self.maps)[:4] = self.chance.randbytes(4)

    def remove(self, path):
        shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink()

    def change_type(self):
        self.remove(path := self.any())
        self.chance.choice([self.create, Path.mkdir, lambda it: it.symlink_to(self.chance.choice(["x", "y"])), os.mkfifo])(path)

    def part_link(self):
        shutil.copy2(path := self.file(), self.root / "new")
        (self.root / "new").replace(path)

    def swap(self):
        one, other = self.any(), self.any()
        if one != other and one not in other.parents and other not in one.parents:
            one.rename(self.root / "aside"), other.rename(one), (self.root / "aside").rename(other)

    def change(self):
        changes = [
            *[self.create, self.overwrite, self.write_mapped] * 3,
            lambda: self.place().mkdir(),
            lambda: self.place().mkdir(),
            lambda: self.any().rename(self.place()),
            lambda: self.place().hardlink_to(self.file()),
            lambda: self.file().chmod(self.chance.choice([0o600, 0o644, 0o755])),
            lambda: self.root.chmod(self.chance.choice([0o750, 0o755])),
            lambda: self.date(self.any()),
            lambda: self.remove(self.any()),
            self.change_type,
            self.part_link,
            self.swap,
        ]
        # Many a random change is impossible, such as a folder moved into itself.
        with contextlib.suppress(OSError):
            self.chance.choice(changes)()

    @contextlib.contextmanager
    def running(self):
        done = threading.Event()

        def run():
            while not done.wait(0.005):
                self.change()

        (thread := threading.Thread(target=run)).start()
        try:
            yield
        finally:
            done.set()
            thread.join()


def kill_during(site, verb, seconds):
    options = {"env": site.variables, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL, "process_group": 0}
    with subprocess.Popen([site.recipe, verb], **options) as running:
        time.sleep(seconds)
        os.killpg(running.pid, signal.SIGKILL)


def serve(primary, standby, chance):
    application = Application(primary.data, random.Random(chance.random()))
    for _ in range(ROUNDS):
        for _ in range(15):
            application.change()
        with application.running() if chance.random() < 0.5 else contextlib.nullcontext():
            for site, verb, most_s in ((primary, "position", 0.02), (standby, "follow", 0.2)):
                if chance.random() < 0.25:
                    kill_during(site, verb, chance.random() * most_s)
                else:
                    site.attempt(verb)
        if chance.random() < 0.25:
            damage(standby, chance)


def damage(standby, chance):
    intruder = Application(standby.data, random.Random(chance.random()))
    for _ in range(3):
        intruder.change()


def play(home, seed):
    chance, (primary, standby) = random.Random(seed), (Site(home / name) for name in ("paris", "lyon"))
    (home / "ssh").write_text(SSH)
    (home / "ssh").chmod(0o755)
    for site, peer in ((primary, standby), (standby, primary)):
        site.data.with_name("peer").write_text(str(peer.data))
        site.variables |= {"RECIPE_TEST": "", "PATH": f"{home}:{os.environ['PATH']}"}
    (primary.data / "anchor").touch()
    primary.promote()
    for move in range(MOVES):
        serve(primary, standby, chance)
        primary.run("demote")
        last = int(primary.run("position"))
        standby.run("follow")
        assert int(primary.run("peer")) >= last, "one pass confirms the last write"
        standby.promote()
        theirs, ours = describe(primary.data), describe(standby.data)
        differing = {name: (theirs.get(name), ours.get(name)) for name in theirs | ours if theirs.get(name) != ours.get(name)}
        assert not differing, f"after move {move} of seed {seed}, these differ: {differing}"
        primary, standby = standby, primary
        standby.run("rejoin")


def main():
    for seed in map(int, sys.argv[1:]) if sys.argv[1:] else SEEDS:
        # On a tmpfs, a write through a mapping does not change the file's times.
        with tempfile.TemporaryDirectory(dir=os.environ.get("TMPDIR", ROOT / "target")) as home:
            play(Path(home), seed)
    print("all moves were exact")


if __name__ == "__main__":
    main()
