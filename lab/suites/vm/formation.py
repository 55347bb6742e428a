"""Stories of a whole formation: paris runs in the virtual machine, and lyon and the arbitrator run beside it."""

import json
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from lab.suites.vm.guest import ADDRESS, PORT, Guest, expect, wait_for
from lab.suites.vm.image import output

# An address of the lab's own network namespace. QEMU forwards one of its ports to paris.
OUTSIDE = "192.0.2.2"
MEMBERS = {"paris": ("site", f"{OUTSIDE}:{PORT}"), "lyon": ("site", f"{OUTSIDE}:9930"), "tiebreak": ("arbitrator", f"{OUTSIDE}:9931")}
EXPIRE_S, ACQUIRE_AFTER_S = 10, 8
# An emulated machine that is busy with commands needs seconds to search its processes.
KILL_WITHIN_S = 4
POWER_CUTS = 3
# How long a member reads the other clocks before it can notice every pause.
CLOCK_BASELINE_S = 8


def formation_toml() -> str:
    text = 'formation = "vm"\nheartbeat = "500ms"\n'
    for number, (name, (role, address)) in enumerate(MEMBERS.items(), 1):
        text += f'[[member]]\nid = {number}\nname = "{name}"\nrole = "{role}"\naddress = ["{address}"]\n'
    return text + f'[ticket.db]\nexpire = "{EXPIRE_S}s"\nacquire-after = "{ACQUIRE_AFTER_S}s"\norder = ["paris", "lyon"]\n'


def tls_toml(name: str, pki: str) -> str:
    return f'[tls]\nca = "{pki}/ca.pem"\ncert = "{pki}/{name}.pem"\nkey = "{pki}/{name}.key"\n'


def resource_toml(writes: str) -> str:
    """db writes its token ten times a second."""
    start = json.dumps(["/bin/sh", "-c", f'while sleep 0.1; do echo "write $SITEGATE_TOKEN"; done >>{writes} 2>&1 &'])
    return f'[resource.db]\nstart = {{ command = {start}, within = "10s" }}\nfence = []\nunfenced = true\n'


@contextmanager
def formation(guest: Guest) -> Iterator[None]:
    """Runs all three members, with db granted to paris."""
    ground, programs = guest.directory, guest.programs
    for name in ("lyon", "tiebreak"):
        (ground / name).mkdir()
        (ground / name / "formation.toml").write_text(formation_toml())
        fence = 'fence-socket = "fenced-run/fenced.sock"\n' if name == "lyon" else ""
        places = f'name = "{name}"\nstate-dir = "state"\nruntime-dir = "run"\nsocket = "run/member.sock"\n{fence}'
        (ground / name / "member.toml").write_text(places + tls_toml(name, f"../pki/{name}"))
    lyon, tiebreak = ground / "lyon", ground / "tiebreak"
    (lyon / "writes").touch()
    places = 'state-dir = "fenced-state"\nruntime-dir = "fenced-run"\ncontainment = "tree"\n'
    (lyon / "fenced.toml").write_text(places + resource_toml(str(lyon / "writes")))
    output(programs / "sitegate", "pki", "init", "--formation", lyon / "formation.toml", "--out", ground / "pki")
    output(programs / "sitegate", "init", "--config", lyon)
    output(programs / "sitegate-arbitrator", "init", "--config", tiebreak)
    with ExitStack() as stack:
        for program, config in (("sitegate-fenced", lyon / "fenced.toml"), ("sitegated", lyon), ("sitegate-arbitrator", tiebreak)):
            log = stack.enter_context((ground / f"{program}.log").open("w"))
            daemon = stack.enter_context(subprocess.Popen([programs / program, "--config", config], stdout=log, stderr=log))
            stack.callback(daemon.kill)
        boot_paris(guest)
        guest.run("sitegate init")
        guest.start_fenced()
        start_member(guest)
        guest.run("sitegate grant db --site paris")
        wait_for("paris to write", lambda: guest.activity("write"))
        yield


def boot_paris(guest: Guest) -> None:
    guest.boot()
    guest.run(f"ip link set lo up; ip link set eth0 up; ip address add {ADDRESS}/24 dev eth0; ip route add default via 10.0.2.2")
    guest.run("umask 077")
    for file in (guest.directory / "pki/paris").iterdir():
        guest.write(f"/etc/sitegate/{file.name}", file.read_text())
    guest.run("umask 022")
    guest.write("/etc/sitegate/formation.toml", formation_toml())
    guest.write("/etc/sitegate/member.toml", 'name = "paris"\n' + tls_toml("paris", "/etc/sitegate"))
    guest.write("/etc/sitegate/fenced.toml", f'kill-within = "{KILL_WITHIN_S}s"\n' + resource_toml("/dev/ttyS2"))


def start_member(guest: Guest) -> None:
    # Restarts it a few times, as its unit would.
    guest.run("for _ in 1 2 3; do sitegated; done >/dev/console 2>&1 3>&- & true")
    wait_for("paris to vote", lambda: re.search(r'"standing": ?"voting"', guest.attempt("sleep 1; sitegate status --json")[1]))


def paused(guest: Guest) -> str:
    """A paused machine sees no deadline pass. Only storage that checks tokens keeps its late writes out."""
    with formation(guest):
        expect(guest.outlives(guest.uptime() + CLOCK_BASELINE_S), "the machine was reset")
        guest.control("stop")
        writes = guest.directory / "lyon/writes"
        wait_for("lyon to take over", lambda: writes.read_text().endswith("\n"))
        before, paused_at = len(guest.activity("write")), guest.uptime()
        guest.control("cont")
        limit = paused_at + EXPIRE_S + ACQUIRE_AFTER_S
        expect(guest.outlives(limit), "the machine was reset")
        late = guest.activity("write")[before:]
        expect(guest.outlives(limit + 3) and guest.activity("write")[before:] == late, "paris still writes a lease after the pause")
        token = int(writes.read_text().split()[1])
        expect(all(stale < token for stale in late), "paris wrote with a token that storage would accept")
        expect("clock-leap" in guest.run("sitegate history --json"), "paris did not notice the pause")
        return f"lyon took over with token {token}; after the pause paris wrote {len(late)} times with an older token, then fenced"


def power_cut(guest: Guest) -> str:
    """Grants and revokes keep the member's store and the fence journal busy. No cut may lose a token that was in use."""
    with formation(guest):
        for cut in range(POWER_CUTS):
            guest.run("for _ in $(seq 1000); do sitegate revoke db; sitegate grant db --site paris; done >/tmp/grants 2>&1 3>&- & true")
            wait_for("three grants", lambda: int(guest.attempt("grep -c 'with token' /tmp/grants")[1] or 0) >= 3)
            granted = max(map(int, re.findall(r"with token (\d+)", guest.run("cat /tmp/grants"))))
            # Each cut hits another phase of the cycle.
            time.sleep(0.17 * cut)
            guest.cut_power()
            used = max([granted, *guest.activity("write")])
            boot_paris(guest)
            guest.start_fenced()
            wait_for("the fence after the boot", lambda: '"unarmed"' in json.dumps(guest.status()["resources"][0]["state"]))
            receipt = guest.status()["resources"][0]["receipt"]
            expect(receipt and receipt["token"] >= used, f"token {used} was in use, but the receipt is {receipt}")
            start_member(guest)
            expect(not re.search("damaged|corrupt|older than", guest.console(), re.I), "the power cut damaged stored state")
            guest.run("sitegate revoke db --timeout 60s && sitegate grant db --site paris --timeout 60s")
            wait_for("paris to write", lambda: guest.activity("write"))
            expect(min(guest.activity("write")) > used, "a token was used again")
        return f"{POWER_CUTS} cuts: state intact, every used token receipted, and later tokens larger"


STORIES: dict[str, Callable[[Guest], str]] = {"paused": paused, "power-cut": power_cut}
