"""The part of `--suite workloads` in which `--prepare` takes running servers over, they are updated, and sitegate leaves again.

Each scenario needs fresh hosts from `--host-root`.
"""

import re
import subprocess
from argparse import Namespace
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from lab.rig import systemd
from lab.rig.bare_hosts import InstallLab
from lab.rig.hosts import PATIENCE_S, Host, Say, expect
from lab.rig.machine import until
from lab.rig.network import address
from lab.suites.workloads import layouts
from lab.suites.workloads.mariadb import MariadbLab
from lab.suites.workloads.postgres.lab import PostgresLab

MEMBERS = "--site paris=paris.example.net --site lyon=lyon.example.net --arbitrator tiebreak=tiebreak.example.net"
NOTES = "CREATE TABLE notes AS SELECT 1 AS note"
NOTE = "INSERT INTO notes VALUES (2)"


def expect_pair(lab: InstallLab, primary: str, standby: str) -> None:
    def is_whole() -> bool:
        health = lab.tiebreak.run("sitegate", "health", check=False)
        return not health.returncode and f"{primary} primary" in health.stdout and f"{standby} standby (in sync)" in health.stdout

    until(f"{primary} is primary, and {standby} in sync", is_whole, PATIENCE_S)


def protect(lab: InstallLab, workload: str) -> str:
    """Ends with the primary at lyon. Returns what `create` has said."""
    said = lab.do("$", f"sitegate create acme {MEMBERS} --ticket db {workload} --ssh --prepare")
    lab.do("$", "sitegate grant db --site paris")
    expect_pair(lab, "paris", "lyon")
    lab.do("$", "sitegate move db --to lyon")
    expect_pair(lab, "lyon", "paris")
    return said


def uninstall(lab: InstallLab) -> list[str]:
    """Without a hand-back. Returns the numbered steps that the package prints at lyon."""
    lab.do("$", "sitegate revoke '*'")
    for site in ("paris", "lyon"):
        said = lab.do(f"root@{site}#", "systemctl disable --now sitegated sitegate-fenced; dpkg --purge sitegate; rm -r /etc/sitegate")
    return re.findall(r"^  \d\. (.*)", said, re.MULTILINE)


def reboot(host: Host) -> None:
    host.shut_down()
    until(f"{host.name} is off", lambda: not host.is_running(), PATIENCE_S)
    host.end()
    host.boot()


def expect_ordinary_postgres(lab: PostgresLab) -> None:
    paris, lyon = lab.sites
    lab.on_each(lab.sites, reboot)
    until("lyon accepts writes", lambda: not lab.psql(lyon, NOTE).returncode, PATIENCE_S)
    expect(lab.sql(lyon, "SELECT sum(note) FROM notes", "TABLE pg_replication_slots") == "3", "lyon has all rows, and no slot")
    expect(not lab.pids(paris, "postgres"), "no server starts at paris")


def other_layout(layout: layouts.Layout, has_second_cluster: bool, lab: PostgresLab) -> None:
    layout, paris = layout.of(lab.version), lab.sites[0]
    lab.on_each(lab.sites, lambda host: layouts.lay_out_postgres(host, layout, lab.bin, host is paris or has_second_cluster))
    lab.bin = layout.programs
    lab.sql(paris, NOTES)
    protect(lab, f"--postgres {layout.data}")
    lab.do("$", "sitegate ticket remove db --hand-back --ssh")
    expect_ordinary_postgres(lab)


def existing_standby(lab: PostgresLab) -> None:
    """The standby follows through a role and a slot of the user's. In the end, the package's steps are typed."""
    paris, lyon = lab.sites
    lab.sql(paris, NOTES, "CREATE ROLE copier LOGIN REPLICATION PASSWORD 'copier'", "ALTER SYSTEM SET listen_addresses = '*'")
    lab.do("root@paris#", f"echo host replication copier {address(lyon.place)}/32 scram-sha-256 >>{lab.etc}/pg_hba.conf")
    paris.run("systemctl", "restart", f"postgresql@{lab.version}-main")
    backup = f"pg_basebackup -d 'host=paris user=copier password=copier' -D {lab.data} -R --checkpoint=fast --create-slot --slot=lyon"
    cluster = f"pg_ctlcluster {lab.version} main"
    lab.do("root@lyon#", f"cd /; {cluster} stop; rm -r {lab.data}; runuser -u postgres -- {backup} && {cluster} start")
    identity = ("stat", "--format=%i %w", f"{lab.data}/base")
    before = lyon.out(*identity)
    said = protect(lab, f"--postgres {lab.data}")
    expect("unused" not in said and lyon.out(*identity) == before, "the standby's data is kept")
    lab.say(lab.sql(paris, "SELECT slot_name, active, restart_lsn FROM pg_replication_slots"))
    expect_needrestart_to_spare(lyon, f"{lab.bin}/postgres", "sitegate-")

    start, settings, restart, promote = uninstall(lab)
    lab.do("root@lyon#", start.replace("VERSION", lab.version))
    for name in re.findall(r"\w+_[\w*]+", settings):
        lyon.run("sed", "-i", f"/^{name.removesuffix('*')}/d", f"{lab.data}/postgresql.auto.conf")
    lab.do("root@lyon#", restart)
    until("lyon answers", lambda: not lab.psql(lyon, "TABLE notes").returncode, PATIENCE_S)
    lab.sql(lyon, promote.removeprefix("In psql: "))
    expect_ordinary_postgres(lab)


def expect_needrestart_to_spare(host: Host, program: str, unit: str) -> None:
    """Replaces the file of `program`, which runs in `unit`."""
    host.run("sh", "-ec", 'cp -p "$0" "$0.new"; mv "$0.new" "$0"', program)
    needrestart = "needrestart -b -l -r l"
    without = host.out("unshare", "--mount", "sh", "-ec", f"mount -t tmpfs tmpfs /etc/needrestart/conf.d; {needrestart}")
    expect(unit in without, f"without our file, needrestart would restart {unit}: {without}")
    said = host.out(*needrestart.split())
    expect(unit not in said, f"needrestart spares {unit}: {said}")


def update_mariadb(host: Host) -> None:
    """Installs the server's package again, and holds dpkg up between the unpacking and the configuration."""
    host.run("sh", "-ec", "cd /root; dpkg-repack mariadb-server")
    refusals = "journalctl --quiet --unit=sitegate-replica --grep='package is being installed'"
    pause = f'timeout {PATIENCE_S} sh -c "until {refusals}; do sleep 1; done" && ! pidof mariadbd'
    with ThreadPoolExecutor() as pool:
        update = "dpkg --post-invoke='touch /run/unpacked; until [ -e /run/go ]; do sleep 1; done' --unpack /root/mariadb-server_*.deb"
        unpacking = pool.submit(host.run, "sh", "-ec", update, timeout=2 * PATIENCE_S)
        until("the package is unpacked", lambda: not host.run("test", "-e", "/run/unpacked", check=False).returncode, PATIENCE_S)
        paused = host.run("sh", "-c", pause, check=False, timeout=2 * PATIENCE_S)
        host.run("touch", "/run/go")
        unpacking.result()
    expect(not paused.returncode, f"the agent leaves the server stopped meanwhile: {paused.stdout}")
    host.run("env", "DEBIAN_FRONTEND=noninteractive", "dpkg", "--configure", "mariadb-server", timeout=PATIENCE_S)


def mariadb_update(lab: MariadbLab) -> None:
    """At the standby, and then at the primary."""
    paris, lyon = lab.sites
    paris.run("mariadb", "-e", f"CREATE DATABASE app; USE app; {NOTES}")
    protect(lab, "--mariadb")
    for host in (paris, lyon):
        expect_needrestart_to_spare(host, "/usr/sbin/mariadbd", "mariadb.service")
        update_mariadb(host)
        until("the pair is in sync", lambda: "standby (in sync)" in lab.tiebreak.out("sitegate", "health", check=False), PATIENCE_S)
        lab.expect_healthy()
    lab.hosts[lab.tiebreak.ticket("db")["holder"]].run("mariadb", "app", "-e", NOTE)


def mariadb_layout(lab: MariadbLab) -> None:
    """In the end, the package's steps are typed."""
    paris, lyon = lab.sites
    lab.on_each(lab.sites, layouts.lay_out_mariadb)
    paris.run("mariadb", "-e", f"CREATE DATABASE app; USE app; {NOTES}; CREATE USER app@localhost; GRANT ALL ON app.* TO app@localhost")
    expect("/etc/my.cnf.d/sitegate.cnf" in protect(lab, "--mariadb"), "the settings go to /etc/my.cnf.d")
    writable, detach = uninstall(lab)
    lyon.edit("/etc/my.cnf.d/sitegate.cnf", "^read_only\n", "")
    lab.do("root@lyon#", writable.partition("run: ")[2])
    lyon.run("mariadb", "-e", detach.removeprefix("In mariadb: "))
    lab.on_each(lab.sites, reboot)
    write = ("mariadb", "--user=app", "app", "-e", NOTE)
    until("lyon accepts writes", lambda: not lyon.run(*write, check=False).returncode, PATIENCE_S)
    expect(paris.run(*write, check=False).returncode, "paris accepts none")


Scenarios = dict[str, tuple[type[PostgresLab] | type[MariadbLab], Callable[[Any], None]]]
SCENARIOS: Scenarios = {
    "prepared-standby": (PostgresLab, existing_standby),
    "prepared-rhel": (PostgresLab, partial(other_layout, layouts.RHEL, False)),
    "prepared-suse": (PostgresLab, partial(other_layout, layouts.SUSE, True)),
    "prepared-mariadb-layout": (MariadbLab, mariadb_layout),
    "prepared-mariadb-update": (MariadbLab, mariadb_update),
}
ON_REQUEST = list(SCENARIOS)


def play(scenarios: Scenarios, options: Namespace, ground: Path, say: Say) -> dict[str, Any]:
    make, scenario = scenarios[options.scenarios]
    lab, why = make(options, ground, say), []
    try:
        lab.boot()
        lab.install_servers()
        scenario(lab)
    except (RuntimeError, TimeoutError, subprocess.SubprocessError, systemd.Failed) as error:
        why = [str(error)]
        say(lab.tiebreak.out("sitegate", "status", check=False))
    lab.save_logs()
    return {"ok": not why, "why": why}


inside = partial(play, SCENARIOS)
