"""The part of `--suite workloads` in which adoptions fail, are interrupted, or meet customised hosts (docs/adoption.md).

Each scenario needs fresh hosts from `--host-root`.
"""

import re
import shlex
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from lab.rig import packages
from lab.rig.bare_hosts import DESK
from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.rig.network import Network
from lab.suites.workloads import layouts, prepared
from lab.suites.workloads.mariadb import MariadbLab
from lab.suites.workloads.postgres.lab import PostgresLab
from lab.suites.workloads.prepared import MEMBERS, NOTE, NOTES, expect_pair, reboot

Lab = PostgresLab | MariadbLab
CREATE = f"sitegate create acme {MEMBERS} --ssh"
WEB = "--ticket web --unit shop --with db"
UNITS = "/etc/systemd/system"
UNDONE = "all changes are undone"
SHOP = "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target shop.target\n"
ACCOUNT = "CREATE DATABASE app; CREATE USER app@localhost; GRANT ALL ON app.* TO app@localhost"
STATE = r"""cd /; places="etc/systemd etc/sitegate etc/postgresql etc/mysql etc/ssh root/.ssh srv/files"
    find $places -printf '%p %y %m %u %g %l\n'; find $places var/lib/sitegate* -type f -exec md5sum {} +
    systemctl list-units --plain --no-legend --state=active,failed 'sitegate*.service' 'postgresql*' 'mariadb*' 'shop*' | tr -s ' '
    ss -Htln | awk '{ print $4 }'
    runuser -u postgres -- psql -Atc 'SELECT rolname FROM pg_roles' -c 'TABLE pg_replication_slots' -c 'TABLE pg_file_settings'
    mariadb -Ne 'SELECT user, host, @@read_only, @@log_bin, @@strict_password_validation FROM mysql.user'"""
# What a formation without tickets has on a host.
OF_FORMATION = r"etc/sitegate/(pki|\.?\w+\.toml)|var/lib/sitegate(-fenced)?/|sitegate(d|-fenced|-guard|-handover)\.service|:9929"


def shell(host: Host, script: str) -> None:
    host.run("sh", "-ec", f"cd /; {script}")


def ask(lab: Lab, host: Host, statement: str) -> str | None:
    """As the application. None if the statement fails."""
    client = "runuser -u postgres -- psql -Atqc" if isinstance(lab, PostgresLab) else "mariadb --user=app app -Ne"
    done = host.run(*client.split(), statement, check=False)
    return None if done.returncode else str(done.stdout.strip())


def install_shop(lab: Lab, *with_data: Host) -> str:
    """Returns the database's options for `create`."""
    for host in lab.sites:
        lab.write(host.name, "/usr/lib/systemd/system/shop.service", SHOP)
        shell(host, "systemctl enable --now shop")
    for host in with_data:
        if isinstance(lab, MariadbLab):
            host.run("mariadb", "-e", ACCOUNT)
        ask(lab, host, NOTES)
    return f"--ticket db --postgres {lab.data}" if isinstance(lab, PostgresLab) else "--ticket db --mariadb"


def state(*hosts: Host) -> set[str]:
    return {f"{host.name}: {line}" for host in hosts for line in host.run("sh", "-c", STATE, check=False).stdout.splitlines()}


def expect_state(before: set[str], *hosts: Host, but: str = "^$") -> None:
    changed = sorted(line for line in before ^ state(*hosts) if not re.search(but, line))
    expect(not changed, f"the hosts are as they were: {changed}")


def expect_serving(lab: Lab, host: Host) -> None:
    def serves() -> bool:
        is_settled = host.run("test", "-e", f"{UNITS}/sitegate-take-over.service", check=False).returncode
        return bool(is_settled and host.is_active("shop") and ask(lab, host, NOTE) is not None)

    until(f"{host.name} serves", serves, PATIENCE_S)


def drop_in(unit: str, text: str) -> tuple[str, str]:
    """The scripts that add and remove it."""
    folder, reload = f"{UNITS}/{unit}.d", "systemctl daemon-reload"
    add = f"mkdir -p {folder}; printf {shlex.quote(text)} >{folder}/lab.conf; {reload}"
    return add, f"rm {folder}/lab.conf; rmdir --ignore-fail-on-non-empty {folder}; {reload}"


def obstruction(lab: Lab, step: str) -> tuple[str, str]:
    """The scripts that make a step of the dry run fail, and work again. A file is written through NAME.new."""
    verb, *_, last = step.split()
    if verb == "stop":
        unit = f"postgresql@{lab.version}-main.service" if isinstance(lab, PostgresLab) and "PostgreSQL" in step else last
        return drop_in(unit, "[Unit]\nRefuseManualStop=yes\n")
    if verb == "restart":
        return drop_in("mariadb.service", "[Service]\nExecStartPre=test ! -e /etc/mysql/mariadb.conf.d/60-sitegate.cnf\n")
    if verb == "start":
        return drop_in(last, "[Service]\nExecStartPre=test ! -e /run/sitegate/tickets/web.env\n")
    if verb == "create":
        return f"ln -s nowhere {last}", f"rm {last}"
    if last == "shop.service":
        wants = f"{UNITS}/shop.target.wants"
        return f"mount -o bind,ro {wants} {wants}", f"umount {wants}"
    expect(last.startswith("/"), f"the lab knows how to obstruct the step to {step}")
    return f"mkdir -p {last}.new", f"rm -rf {last}.new"


def harden_sshd(lab: Lab) -> None:
    """sshd gets another port, and refuses root. Only paris has a directory of settings."""
    paris, lyon = lab.sites
    shell(lyon, "sed -i /^Include/d /etc/ssh/sshd_config")
    for host, file in ((paris, "/etc/ssh/sshd_config.d/own.conf"), (lyon, "/etc/ssh/sshd_config")):
        shell(host, r"printf 'Port 2222\nAuthorizedKeysFile .ssh/keys\nPermitRootLogin no\nAllowUsers ann\n' >>" + file)
        shell(host, "useradd -m -p '*' ann; mkdir ~ann/.ssh; echo 'ann ALL=NOPASSWD: ALL' >/etc/sudoers.d/ann")
        shell(host, "mv /root/.ssh/authorized_keys ~ann/.ssh/keys; systemctl restart ssh")
    shell(lab.desk, r"sed -i '1i Host paris* lyon*\nPort 2222\nUser ann\nHost *' /root/.ssh/config")


def steps_of(lab: Lab, host: Host, command: str) -> list[str]:
    listed = lab.do("$", f"{command} --adopt --dry-run", says="exists at neither site")
    # A key of fenced.toml is part of the step that gates the service.
    return [step for step in re.findall(f"(?m)^{host.name}: would (.*)", listed) if not step.endswith(" in fenced.toml")]


def customise_primary(lab: PostgresLab, command: str) -> None:
    """paris gets rules and a setting for lyon to copy. lyon gets all other settings, whose step would fail first."""
    paris, lyon = lab.sites
    enter = f"cd /etc/postgresql/{lab.version}/main"
    usual = re.findall(r"\w+ = '[^']*'", "".join(steps_of(lab, lyon, command)))
    shell(lyon, rf"{enter}; printf '%s\n' {shlex.join(usual)} >>postgresql.conf; systemctl restart postgresql")
    shell(paris, f"{enter}; echo 'host shop shop samenet md5' >>pg_hba.conf; echo 'shop ann shop' >>pg_ident.conf")
    shell(paris, f"{enter}; echo 'lock_timeout = 9s' >>postgresql.conf; systemctl restart postgresql")


def failing_steps(lab: Lab) -> None:
    """Each step fails in turn at the site with the data. At the other site, its own steps fail, and the last ones of `--prepare`."""
    paris, lyon = lab.sites
    command = f"{CREATE} {install_shop(lab, paris)} --ticket files --files /srv/files --with db {WEB}"
    harden_sshd(lab)
    if isinstance(lab, PostgresLab):
        customise_primary(lab, command)
    listed = steps_of(lab, paris, command)
    at_lyon = [(lyon, "--adopt", step) for step in steps_of(lab, lyon, command) if re.search("sshd|rules of paris|as at paris", step)]
    expect(len(at_lyon) == (4 if isinstance(lab, PostgresLab) else 1), f"lyon has steps of its own: {at_lyon}")
    flag = f"postgres{lab.data}" if isinstance(lab, PostgresLab) else "replica/var/lib/mysql"
    unlisted = [f"mark /var/lib/sitegate-{flag}/original", "gate /etc/sitegate/fenced.toml.old"]
    at_paris = [(paris, "--adopt", step) for step in (*listed, *unlisted, "start shop.service")]
    hosts = (*lab.sites, lab.tiebreak)
    for host, option, step in (*at_lyon, *at_paris, (lyon, "--prepare", listed[-1]), (lyon, "--prepare", unlisted[-1])):
        lab.say(f"{host.name} fails to {step[:80]}")
        obstruct, repair = obstruction(lab, step)
        shell(host, obstruct)
        before = state(*hosts)
        lab.do("$", f"! {command} {option} && test ! -e pki", says=UNDONE)
        expect_state(before, *hosts)
        expect_serving(lab, paris)
        shell(host, repair)
    lab.do("$", f"{command} --adopt", says="SITEGATE OK")


def interruptions(lab: Lab) -> None:
    """While the service is down, its site loses the network, and then its power."""
    paris, lyon = lab.sites
    command = f"{CREATE} {install_shop(lab, paris)} {WEB} --adopt"
    hang = "[ -e /run/sitegate/tickets/web.env ] || exit 0; touch /run/starting; until [ -e /run/fail ]; do sleep 0.1; done; false"
    obstruct, repair = drop_in("shop.service", f"[Service]\nExecStartPre=sh -c '{hang}'\n")
    shell(paris, obstruct)
    before = state(paris)
    for loses_power in (False, True):
        with ThreadPoolExecutor() as pool:
            running = pool.submit(lab.do, "$", f"! {command}", says="not undone at paris")
            until("the shop is starting", lambda: not paris.run("rm", "/run/starting", check=False).returncode, PATIENCE_S)
            lab.network.drop("paris", Network.cut_in(paris.place) + Network.cut_out(paris.place))
            if loses_power:
                paris.end()
                paris.boot()
            paris.run("touch", "/run/fail")
            expect_serving(lab, paris)
            running.result()
        expect_state(before, paris, but=OF_FORMATION)
        lab.network.heal("paris")
        shell(paris, "rm -f /run/fail /run/starting")
        lab.do("$", "! sitegate move db --to lyon --force --timeout 10s")
        expect(ask(lab, lyon, NOTE) is None and lab.tiebreak.ticket("db")["holder"] != "lyon", "lyon has not taken over")
    shell(paris, repair)
    lab.do("$", command, says="SITEGATE OK")


def customised_postgres(lab: PostgresLab) -> None:
    """The data is at the second site, on a volume. Paths have special characters. sshd has another port, and refuses root."""
    paris, lyon = lab.sites
    data, files = "/srv/volume", shlex.quote("/srv/files/it's 100%d")
    install_shop(lab)
    harden_sshd(lab)
    for host in lab.sites:
        shell(host, f"pg_dropcluster --stop {lab.version} main; mkdir -p {data} {files}; mount -t tmpfs -o mode=700 none {data}")
        shell(host, f"pg_createcluster {lab.version} main --locale=C.UTF-8 -d {data} -o wal_level=minimal -o max_wal_senders=0 --start")
        shell(host, f"hostname >{files}/upload")
    ask(lab, lyon, NOTES)
    ask(lab, lyon, "CREATE UNLOGGED TABLE carts AS SELECT 7")
    before = state(lyon)
    command = f"{CREATE} --ticket db --postgres {data} --ticket files --files {files} --with db {WEB}"
    expect("postgres.carts" in lab.do("$", f"{command} --prepare", says="grant db files web --site lyon"), "the unlogged table is named")
    lab.do("$", "sitegate grant db --site paris", 1, "postgres force db --to paris")
    lab.do("$", f"{command} --adopt", says="2 of 2 standbys in sync")
    expect(ask(lab, lyon, "TABLE carts") == "7", "the first grant keeps unlogged tables")
    versions = paris.out("sh", "-c", f"cat {files}/upload {files}/.sitegate/diverged-*/other/upload")
    expect(versions.split() == ["lyon", "paris"], "both are kept")
    shell(paris, f"rm -r {files}/.sitegate/diverged-*")
    for site in ("paris", "lyon"):
        lab.expect_healthy()
        lab.do("$", f"sitegate move db --to {site}")
    lab.do("$", "for ticket in web files db; do sitegate ticket remove $ticket --hand-back --ssh; done", says="load balancer")
    expect_serving(lab, lyon)
    expect_state(before, lyon, but=OF_FORMATION)


def customised_mariadb(lab: MariadbLab) -> None:
    """A password policy, another port, a certificate for another name, a unit without MYSQLD_OPTS, and data at both sites."""
    paris, lyon = lab.sites
    command = f"{CREATE} {install_shop(lab, paris, lyon)} {WEB} --adopt"
    own = "/etc/mysql/mariadb.conf.d/90-own.cnf"
    policy = "plugin_load_add = simple_password_check\nsimple_password_check_minimal_length = 60\n"
    for host in lab.sites:
        lab.write(host.name, own, f"[mariadbd]\n{policy}port = 3307\nsync_binlog = 0\nserver_id = 77\nbinlog_do_db = app\n")
        shell(host, r"sed -i 's/ \$MYSQLD_OPTS//' /usr/lib/systemd/system/mariadb.service; systemctl daemon-reload")
    certify = "cd /etc/mysql; openssl req -x509 -newkey rsa:2048 -nodes -keyout own.key -out own.pem -subj /CN="
    shell(paris, f"{certify}localhost")
    shell(paris, rf"chown mysql /etc/mysql/own.*; printf 'ssl_cert = /etc/mysql/own.pem\nssl_key = /etc/mysql/own.key\n' >>{own}")
    expect(lab.do("$", f"{command} --dry-run", 1, "--data-from").count("remove binlog_do_db") == 2, "one list has all obstacles")
    lab.on_each(lab.sites, lambda host: shell(host, f"sed -i /binlog_do_db/d {own}; systemctl restart mariadb"))
    lab.do("$", f"{command} --data-from paris", 1, "could not verify that server")
    shell(paris, f"{certify}paris.example.net; systemctl restart mariadb")
    before = state(paris)
    lab.do("$", f"{command} --data-from paris", says="lyon standby (in sync)")
    shell(lyon, "rm -r /var/lib/mysql/.sitegate/diverged-*")
    expect(ask(lab, paris, "SELECT @@ssl_cert") == "/etc/mysql/own.pem", "the server keeps its certificate")
    trigger = "CREATE OR REPLACE TRIGGER same BEFORE INSERT ON notes FOR EACH ROW SET NEW.note = NEW.note"
    for primary, standby in ((paris, lyon), (lyon, paris)):
        expect_pair(lab, primary.name, standby.name)
        expect(ask(lab, primary, trigger) is not None, f"the application creates a trigger at {primary.name}")
        lab.do("$", f"sitegate move db --to {standby.name}")
    expect_pair(lab, "paris", "lyon")
    shell(lyon, "systemctl stop sitegate-replica; systemctl restart mariadb")
    expect(ask(lab, lyon, "SELECT @@server_id") == "2", "a restart gives the server its own id")
    shell(lyon, "systemctl start sitegate-replica")
    lab.do("$", "for ticket in web db; do sitegate ticket remove $ticket --hand-back --ssh; done")
    expect_state(before, paris, but=OF_FORMATION)
    shell(lyon, "systemctl unmask mariadb; systemctl start mariadb")
    expect("sitegate" not in lyon.out("mariadb", "-e", "SELECT user FROM mysql.user; SHOW SLAVE STATUS"), "lyon has none of our accounts")
    shell(lyon, "systemctl mask --now mariadb")

    obstruct, repair = obstruction(lab, "start shop.service")
    lab.do("$", "sitegate ticket add db --mariadb --adopt", says="paris primary, lyon standby (in sync)")
    shell(paris, obstruct)
    lab.do("$", "! sitegate ticket add web --unit shop --with db --adopt && ! grep ticket.web formation.toml hosts/*/*.toml", says=UNDONE)
    expect_serving(lab, paris)
    shell(paris, repair)
    lab.do("$", "sitegate ticket add web --unit shop --with db --adopt", says="web runs at paris")


def clone(lab: PostgresLab) -> None:
    """lyon is a clone of paris, with RHEL's layout. The user chooses paris at the prompt, and then insists on lyon."""
    paris, lyon = lab.sites
    layout = layouts.RHEL.of(lab.version)
    lab.on_each(lab.sites, lambda host: layouts.lay_out_postgres(host, layout, lab.bin, host is paris))
    lab.on_each(lab.sites, lambda host: host.run("ln", "-sf", f"{layout.programs}/psql", "/usr/bin/psql"))
    install_shop(lab, paris)
    shell(paris, f"systemctl stop {layout.unit}; tar cf {DESK}/clone.tar {layout.data}")
    shell(lyon, f"tar xf {DESK}/clone.tar")
    for host in lab.sites:
        shell(host, drop_in("shop.service", f"[Unit]\nRequires={layout.unit}\nAfter={layout.unit}\n")[0] + "; systemctl restart shop")
        ask(lab, host, f"CREATE TABLE origin AS SELECT '{host.name}' AS site")
    command = f"{CREATE} --ticket db --postgres {layout.data} {WEB} --prepare"
    lab.do("$", command, 1, "--data-from")
    lab.do("$", rf"printf 'paris\nyes\n' | script -qec '{command}' /dev/null", says="--site paris")
    lab.do("$", "sitegate postgres force db --to lyon --yes-lose-commits; sitegate grant web --site lyon --wait-started")
    until("paris follows lyon", lambda: ask(lab, paris, "TABLE origin") == "lyon", PATIENCE_S)
    shell(paris, f"test -e {layout.data}.diverged-*/PG_VERSION")
    # The unit now needs its ticket's environment, and has no [Install] section.
    lab.write("lyon", f"{UNITS}/shop.service", "[Service]\nEnvironmentFile=/run/sitegate/tickets/web.env\nExecStart=/bin/sleep infinity\n")
    lab.do("$", "for ticket in web db; do sitegate ticket remove $ticket --hand-back --ssh; done")
    reboot(lyon)
    expect_serving(lab, lyon)


def lost_standby(lab: Lab) -> None:
    """paris has died, so lyon leaves sitegate alone. It keeps the settings that it has got from paris."""
    paris, lyon = lab.sites
    if isinstance(lab, PostgresLab):
        change, question = "pg_conftool set lock_timeout 9999; systemctl restart postgresql", "SHOW lock_timeout"
    else:
        change, question = (
            r"printf '[mariadbd]\nwait_timeout=9999\n' >/etc/mysql/conf.d/own.cnf; systemctl restart mariadb",
            "SELECT @@wait_timeout",
        )
    shell(paris, change)
    lab.do("$", f"{CREATE} {install_shop(lab, paris)} {WEB} --adopt; sitegate move db --to lyon")
    lab.do("$", "sitegate member add nice --role site --address 127.0.0.1 --dry-run", 1, "exactly two sites")
    paris.end()
    leave = "for ticket in web db; do sitegate ticket remove $ticket --hand-back=lyon --ssh; done"
    lab.do("$", leave, says="it starts nothing")
    expect_serving(lab, lyon)
    expect("9999" in (ask(lab, lyon, question) or ""), "lyon has the setting of paris")
    paris.boot()
    until(
        "paris knows of the removal",
        lambda: paris.status().get("standing") == "voting" and "[ticket.db]" not in paris.out("sitegate", "config", "show"),
        PATIENCE_S,
    )
    expect(not paris.is_active("shop") and ask(lab, paris, NOTE) is None, "paris serves nothing")
    lab.do("$", leave)
    expect(paris.run("pgrep", "^postgres|mariadbd", check=False).returncode, "paris runs no server")
    expect_serving(lab, lyon)


def mixed_releases(old: tuple[str, ...], lab: Lab) -> None:
    """The `old` hosts have the last release."""
    paris, lyon = lab.sites
    package = packages.of_last_release(lab.shared / "last")
    for name in old:
        lab.hosts[name].run("dpkg", "--install", f"/srv/lab/last/{package.name}")
    shell(paris, "mkdir /srv/files; touch /srv/files/upload")
    lab.do("$", f"{CREATE} {install_shop(lab, paris)} {WEB} --prepare; sitegate grant db web --site paris")
    lab.do("$", "sitegate ticket add files --files /srv/files --with db --ssh --prepare; sitegate grant files --site paris")
    until("both are in sync", lambda: "2 of 2 standbys" in lab.tiebreak.out("sitegate", "health", check=False), PATIENCE_S)
    lab.do("$", "sitegate ticket hand-back db && sitegate ticket adopt db")
    lab.do("$", "sitegate move db --to lyon")
    expect_serving(lab, lyon)
    shell(lyon, "test -e /srv/files/upload")


SCENARIOS: prepared.Scenarios = {
    "adoption-failures-postgres": (PostgresLab, failing_steps),
    "adoption-failures-mariadb": (MariadbLab, failing_steps),
    "adoption-interrupted-postgres": (PostgresLab, interruptions),
    "adoption-interrupted-mariadb": (MariadbLab, interruptions),
    "adoption-customised-postgres": (PostgresLab, customised_postgres),
    "adoption-customised-mariadb": (MariadbLab, customised_mariadb),
    "adoption-lost-standby-postgres": (PostgresLab, lost_standby),
    "adoption-lost-standby-mariadb": (MariadbLab, lost_standby),
    "adoption-clone": (PostgresLab, clone),
    "adoption-old-workstation": (PostgresLab, partial(mixed_releases, ("desk", "lyon"))),
    "adoption-old-holder": (PostgresLab, partial(mixed_releases, ("paris",))),
    "adoption-old-mariadb": (MariadbLab, partial(mixed_releases, ("desk", "paris"))),
}
ON_REQUEST = list(SCENARIOS)
inside = partial(prepared.play, SCENARIOS)
