"""The suite `vm`: Debian's kernel under QEMU, for what namespaces cannot show. One guest runs at a time."""

import json
import subprocess
import sys
import time
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path

from lab.rig.call import OWN_PROCESSES, calling
from lab.suites.vm import formation as vm_formation
from lab.suites.vm import image as vm_image
from lab.suites.vm import snapshots as vm_snapshots
from lab.suites.vm import stories as vm_stories
from lab.suites.vm.guest import Guest, Wrong

STORIES = {**vm_stories.STORIES, **vm_formation.STORIES, **vm_snapshots.STORIES}


def run(options: Namespace, directory: Path, _spawn: object, wait: Callable[..., str | None], say: Callable[[str], None]) -> int:
    names = options.scenarios.split(",") if options.scenarios else list(STORIES)
    if unknown := [name for name in names if name not in STORIES]:
        say(f"error: the suite `vm` has no story {', '.join(unknown)}; choose from {', '.join(STORIES)}")
        return 2
    directory, programs = directory.resolve(), options.programs.resolve()
    if used := [name for name in names if (directory / name).exists()]:
        say(f"error: {directory / used[0]} exists already; choose another --directory")
        return 2
    say(f"stories: {len(names)}, in {directory}")
    vm_image.kernel()
    # A smaller image boots sooner.
    member = ["sitegate", "sitegated"] if vm_formation.STORIES.keys() & names else []
    vm_image.initramfs([programs / name for name in ("sitegate-fenced", *member)], directory / "initramfs")
    # Each story has its own network and processes, so nothing that it starts outlives it.
    isolated = ["unshare", "--net", *OWN_PROCESSES]
    # The emulated watchdog counts real time, so a guest that is starved of CPU is reset.
    isolated += ["nice", "-n", "-10"]
    lines = ([*isolated, *calling(play, programs, directory, name)] for name in names)
    ended = wait((subprocess.Popen(line, stdin=subprocess.PIPE, start_new_session=True) for line in lines), 1)
    (directory / "initramfs").unlink()
    files = {name: directory / name / "verdict.json" for name in names}
    stories = {name: json.loads(file.read_text()) if file.exists() else {"ok": False} for name, file in files.items()}
    wrong = [name for name, story in stories.items() if not story["ok"]]
    verdict = {"ok": not wrong and not ended, "stories": stories}
    (directory / "verdict.json").write_text(json.dumps(verdict, indent=1) + "\n")
    summary = f"{len(names) - len(wrong)} of {len(names)} stories right" + (f"; wrong: {', '.join(wrong)}" if wrong else "")
    print(json.dumps(verdict) if options.json else summary)
    return 0 if verdict["ok"] else 1


def play(programs: Path, directory: Path, name: str) -> None:
    vm_image.output("ip", "link", "set", "lo", "up")
    vm_image.output("ip", "address", "add", f"{vm_formation.OUTSIDE}/32", "dev", "lo")
    guest, began = Guest(vm_image.kernel(), directory / "initramfs", programs, directory / name), time.monotonic()
    try:
        ok, seen = True, STORIES[name](guest)
    except (Wrong, TimeoutError) as wrong:
        ok, seen = False, str(wrong)
    finally:
        guest.cut_power()
    print(f"{name}: {'right' if ok else 'WRONG'}: {seen} ({time.monotonic() - began:.0f} s)", file=sys.stderr)
    (guest.directory / "verdict.json").write_text(json.dumps({"ok": ok, "seen": seen}) + "\n")
