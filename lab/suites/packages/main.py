"""`--suite packages`: a formation that runs the package of 3b42b4c is upgraded, rolled back, removed and purged.

The hosts and tickets are those of `lifecycle`. `upgrade` always comes first, and each scenario ends with this tree's .deb on all hosts.
"""

import shutil
import subprocess
from argparse import Namespace
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from lab.rig import packages
from lab.rig.hosts import PATIENCE_S, Host, HostsLab, Say, chosen, start
from lab.rig.machine import until
from lab.suites.lifecycle import main as lifecycle
from lab.suites.lifecycle.main import DAEMONS, WRITTEN, paris

ARBITRATOR = "sitegate-arbitrator"
# Where the hosts find the packages.
SHELF = Path("/srv/lab/packages")
# Debian's rpm knows nothing of the packages that dpkg has installed.
RPM = ("rpm", "--nodeps", "--force-debian")


def expect(condition: object, otherwise: str) -> None:
    if not condition:
        raise RuntimeError(otherwise)


def package_of_release(programs: Path, work: Path) -> Path:
    """Built by that release's own script."""
    work.mkdir()
    subprocess.run(["git", "-C", packages.ROOT, "archive", f"--output={work}/source.tar", "3b42b4c"], check=True)
    shutil.unpack_archive(work / "source.tar", work)
    subprocess.run([work / "conf/debian/build.sh", programs, work], check=True, stdout=subprocess.DEVNULL)
    return next(work.glob("sitegate_*.deb"))


def set_up(lab: HostsLab) -> None:
    packages.build(lab.options.programs, lab.shared / SHELF.name, formats="deb,rpm" if "rpm" in lab.options.scenarios else "deb")
    lab.options.package = lab.options.package or package_of_release(lab.options.release, lab.disks / "release")
    lifecycle.set_up(lab)
    for host in lab.hosts.values():
        host.run("cp", shelved(lab, "sitegate_*.deb"), "/opt/sitegate.deb")


def shelved(lab: HostsLab, pattern: str) -> str:
    return str(SHELF / next((lab.shared / SHELF.name).glob(pattern)).name)


def apt(host: Host, *words: str) -> str:
    done = host.run("apt-get", "--yes", "-qq", "-oDpkg::Use-Pty=0", *words)
    return str(done.stdout + done.stderr)


def daemons(host: Host) -> tuple[str, ...]:
    return (ARBITRATOR,) if host is host.lab.tiebreak else DAEMONS


def pids(host: Host) -> list[int]:
    return [host.main_pid(unit) for unit in daemons(host)]


def runs_installed_program(host: Host, unit: str) -> bool:
    """The kernel appends "(deleted)" to the path of a program that has been replaced."""
    program = host.out("readlink", f"/proc/{host.main_pid(unit)}/exe", check=False)
    return bool(program.startswith("/usr/sbin/sitegate") and not program.endswith("(deleted)"))


def expect_restarted(host: Host, said: str) -> None:
    order = [line.split()[1] for line in said.splitlines() if line.startswith("restarted ")]
    expect(order == list(daemons(host)), f"{host.name} restarted {order}:\n{said}")
    for unit in daemons(host) if host is host.lab.tiebreak else (*DAEMONS, "sitegate-guard"):
        until(f"{unit} at {host.name} runs the new program", lambda unit=unit: runs_installed_program(host, unit), PATIENCE_S)  # type: ignore[misc]
    expect_voting(host)


def expect_voting(host: Host) -> None:
    def is_voting() -> bool:
        status = host.status()
        return status.get("standing") == "voting" and all(member["reachable"] for member in status["members"])

    until(f"{host.name} votes", is_voting, PATIENCE_S)


def expect_arbitrator_is(lab: HostsLab, user: str) -> None:
    expect_voting(lab.tiebreak)
    found = lab.tiebreak.out("stat", "--format=%U", f"/proc/{lab.tiebreak.main_pid(ARBITRATOR)}")
    expect(found == user, f"the arbitrator runs as {found}, not as {user}")


@contextmanager
def undisturbed(lab: HostsLab) -> Iterator[None]:
    """The service keeps its process and the tickets their tokens, also for a whole lease afterwards."""

    def what_runs() -> tuple[int, list[int]]:
        return paris(lab).main_pid("mydb"), [lab.expect_at("paris", ticket) for ticket in WRITTEN]

    before = what_runs()
    yield
    lab.outlast_lease()
    expect(what_runs() == before, "the service was restarted, or a ticket has a new token")


def upgrade(lab: HostsLab) -> None:
    """One host after the other, by a plain `apt-get install`. The upgraded formation then fails over."""
    expect_arbitrator_is(lab, "root")
    with undisturbed(lab):
        for host in (lab.tiebreak, paris(lab), lab.hosts["lyon"]):
            expect_restarted(host, apt(host, "install", "/opt/sitegate.deb"))
    expect_arbitrator_is(lab, "sitegate")
    paris(lab).end()
    lifecycle.expect_all_at(lab, "lyon")
    paris(lab).boot()
    lifecycle.back(lab)


def held_back(lab: HostsLab) -> None:
    """Nothing is restarted on request, against the host's policy, or into a configuration that is rejected."""
    host, install = paris(lab), "dpkg --install /opt/sitegate.deb"
    with undisturbed(lab):
        before = pids(host)
        for line, reason in (
            (f"SITEGATE_NO_RESTART=1 {install}", "SITEGATE_NO_RESTART is set"),
            (f"echo exit 101 >>/usr/sbin/policy-rc.d; {install}; sed -i '$d' /usr/sbin/policy-rc.d", "policy-rc.d forbids"),
            (f"sed -i '1i wrong = 1' /etc/sitegate/fenced.toml; {install}", "the new version rejects /etc/sitegate"),
        ):
            said = host.out("sh", "-ec", f"exec 2>&1; {line}")
            expect(reason in said and pids(host) == before, f"after `{line}`:\n{said}")
        host.run("sed", "-i", "1d", "/etc/sitegate/fenced.toml")
        expect_restarted(host, host.out("/usr/lib/sitegate/services", "restart"))


def new_key(lab: HostsLab) -> None:
    """Root installs a key that only root can read, and either way to reload takes it."""
    host = lab.tiebreak
    before = pids(host)
    renew = [lab.options.programs / "sitegate", "pki", "renew", "--pki", lab.disks / "pki", lab.disks / "pki/tiebreak"]
    for reload in (("sitegate", "reload"), ("systemctl", "reload", ARBITRATOR)):
        subprocess.run(renew, check=True, capture_output=True)
        shutil.copytree(lab.disks / "pki/tiebreak", lab.shared / "renewed", dirs_exist_ok=True)
        host.run("sh", "-c", "install -m 600 /srv/lab/renewed/* /etc/sitegate/pki")
        host.run(*reload)
        host.run("setpriv", "--reuid=sitegate", "--regid=sitegate", "--clear-groups", ARBITRATOR, "check")
        access = host.out("stat", "--format=%U:%G %a", "/etc/sitegate/pki/tiebreak.key")
        expect(access == "root:sitegate 640", f"the key is {access}")
    expect_voting(host)
    expect(pids(host) == before, "the arbitrator was restarted")


def roll_back(lab: HostsLab) -> None:
    """The arbitrator of 3b42b4c runs as root, on the store that the user sitegate has written."""
    host = lab.tiebreak
    with undisturbed(lab):
        host.run("dpkg", "--install", "/opt/previous.deb")
        host.run("systemctl", "restart", ARBITRATOR)
        expect_arbitrator_is(lab, "root")
        expect_restarted(host, apt(host, "install", "/opt/sitegate.deb"))
        expect_arbitrator_is(lab, "sitegate")


def arbitrator_alone(lab: HostsLab) -> None:
    """The small package replaces the full one. Purging what is left of the other package does not touch the store."""
    host = lab.tiebreak
    for package, other in ((shelved(lab, f"{ARBITRATOR}_*.deb"), "sitegate"), ("/opt/sitegate.deb", ARBITRATOR)):
        apt(host, "install", package)
        apt(host, "purge", other)
        has_site = host.run("test", "-e", "/usr/sbin/sitegated", check=False).returncode == 0
        expect(has_site == (other == ARBITRATOR), f"{package} has the wrong programs")
        host.run("systemctl", "is-enabled", ARBITRATOR)
        host.run("systemctl", "start", ARBITRATOR)
        expect_arbitrator_is(lab, "sitegate")


def purge(lab: HostsLab) -> None:
    """Of the holder. Only the administrator's files are left, and the host comes back as one that has lost its disk."""
    host = paris(lab)
    apt(host, "purge", "sitegate")
    lab.expect_handed_over("lyon")
    places = ("/etc", "/run", "/usr/lib", "/usr/sbin", "/usr/share", "/var/lib")
    # systemd keeps notes on units that have run, and on the slices of templates.
    left = host.out("find", *places, "-maxdepth", "4", "-path", "/run/systemd", "-prune", "-o", "-name", "sitegate*", "-print", check=False)
    expect(left == "/etc/sitegate", f"the purge has left:\n{left}")
    lifecycle.reinstall(lab, has_lost_store=True)


def rpm(lab: HostsLab) -> None:
    """The scriptlets of the .rpm do what those of the .deb do."""
    host = paris(lab)
    later = packages.build(lab.options.programs, lab.shared / SHELF.name / "later", "99", "rpm")
    apt(host, "remove", "sitegate")
    host.run(*RPM, "--install", shelved(lab, "sitegate-[0-9]*.rpm"))
    lifecycle.back(lab)
    with undisturbed(lab):
        expect_restarted(host, host.out(*RPM, "--upgrade", str(SHELF / "later" / later.name)))
    host.run("sitegate", "grant", "hand", "--site", "paris")
    expect(host.run(*RPM, "--erase", "sitegate", check=False).returncode != 0, "rpm removed the holder of a manual ticket")
    host.run("sitegate", "revoke", "hand")
    host.run(*RPM, "--erase", "sitegate")
    lab.expect_handed_over("lyon")
    lifecycle.reinstall(lab)


SCENARIOS: dict[str, Callable[[HostsLab], None]] = {
    "upgrade": upgrade,
    "held-back": held_back,
    "new-key": new_key,
    "roll-back": roll_back,
    "arbitrator-alone": arbitrator_alone,
    "remove": lifecycle.removed,
    "purge": purge,
    "rpm": rpm,
}


def inside(options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    return HostsLab(options, ground, say, ["paris", "lyon"]).play(set_up, SCENARIOS, WRITTEN)


def run(options: Namespace, directory: Path, spawn: Callable[..., Any], wait: Callable[..., Any], say: Say) -> int:
    if not (names := chosen(options, list(SCENARIOS), say)):
        return 2
    if not options.release and not options.package:
        say(
            "error: name the programs of 3b42b4c with --release (RELEASE=3b42b4c python3 tests/release --build-only), "
            "or its .deb with --package"
        )
        return 2
    names, options.runs = list(dict.fromkeys(["upgrade", *names])), 1
    say(f"{', '.join(names)}, in {directory}")
    return start(options, directory / "packages", spawn, wait, names)
