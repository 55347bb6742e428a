"""The part of `--suite workloads` that plants differences on a running pair (docs/standby.md).

Each scenario needs fresh hosts from `--host-root`.
"""

import time
from functools import partial
from typing import NamedTuple

from lab import ROOT
from lab.rig.hosts import PATIENCE_S, expect
from lab.rig.machine import until
from lab.rig.page import Page
from lab.suites.workloads import prepared
from lab.suites.workloads.adoption import CREATE, UNITS, WEB, Lab, ask, install_shop, shell
from lab.suites.workloads.mariadb import MariadbLab
from lab.suites.workloads.postgres.lab import PostgresLab

MANUAL = Page(ROOT / "docs/standby.md")
SECRET = "hunter2"
URGENT_S, DEPLOY_S, LASTING_S = 60, 180, 300
SHOP = "[Service]\nUser=shop\nWorkingDirectory=/opt/shop\nEnvironmentFile=/etc/shop.env\nExecStart=/usr/local/bin/shop\nRestart=always\n"
# It ends after a few seconds if /etc/exit has a code for that.
PROGRAM = "#!/bin/sh\n[ -e /etc/exit ] || exec python3 -m http.server 8080\ntimeout 3 python3 -m http.server 8080\nexit $(cat /etc/exit)\n"
# Its start creates an environment file and its program, it writes a log, and it asks for a restart with the code 75.
PREPARED = """[Unit]
Requires=shop-env.service cache.service
After=shop-env.service
[Service]
Group=shoppers
EnvironmentFile=/etc/shop.env
ReadWritePaths=/opt/spool
ExecStartPre=/usr/local/bin/build
ExecStart=/opt/built/shop /opt/shop/app.py --log=/opt/shop/log
RestartForceExitStatus=75
"""
UNITS_OF_START = {
    "shop": PREPARED,
    "shop-env": "[Service]\nType=oneshot\nExecStart=/usr/local/bin/generate\n",
    "cache": "[Service]\nExecStart=/bin/sleep 1d\n",
}


class Difference(NamedTuple):
    says: str
    # The scripts for the standby.
    plant: str
    cure: str


def hidden(path: str, says: str = "") -> Difference:
    return Difference(says or path, f"mv {path} {path}.gone", f"mv {path}.gone {path}")


def with_key(line: str) -> str:
    return rf"sed -i '/^\[resource.web\]/a {line}' /etc/sitegate/fenced.toml; sitegate reload"


def problems(lab: Lab) -> str:
    time.sleep(1)
    texts = "\n".join(it["text"] for it in lab.tiebreak.status().get("problems", []))
    expect(SECRET not in texts, f"no problem has a secret: {texts}")
    return texts


def plant(lab: Lab, differences: list[Difference], within_s: int, blocks: bool = False) -> None:
    """At most six at once, because further ones share a problem."""
    lyon, began = lab.sites[1], time.monotonic()
    shell(lyon, "; ".join(it.plant for it in differences))
    until("a difference shows", lambda: "accept = " in problems(lab), within_s)
    expect(within_s == URGENT_S or time.monotonic() - began > DEPLOY_S, "a rolling deploy raises nothing")
    for says, *_ in differences:
        until(f"a problem says: {says}", lambda text=says: text in problems(lab), began + within_s - time.monotonic())
    lab.say(f"shown after {time.monotonic() - began:.0f} s:\n{problems(lab)}")
    lab.do("$", "sitegate move db --to lyon --dry-run", int(blocks), "" if blocks else differences[0].says)
    lab.do("$", "sitegate drill db --ssh </dev/null", 1 if blocks else 2, "accept = ")
    shell(lyon, "; ".join(it.cure for it in differences))
    began = time.monotonic()
    until("the problems end", lambda: not problems(lab), URGENT_S)
    lab.say(f"ended after {time.monotonic() - began:.0f} s")


def postgres(lab: PostgresLab) -> None:
    paris, lyon = lab.sites
    etc, reload = f"/etc/postgresql/{lab.version}/main", "sitegate postgres reload db"
    own = f"timezone = 'UTC-9'\nstatement_timeout = 1min\nmax_connections = 300\nshop.key = '{SECRET}'\nshared_buffers = 256MB\n"
    archive = f"archive_mode = on\narchive_command = 'true {SECRET}'\nshared_preload_libraries = pg_stat_statements\n"
    lab.write("paris", f"{etc}/conf.d/own.conf", own + archive)
    rule = f"echo 'host shop shop samenet scram-sha-256' >>{etc}/pg_hba.conf"
    shell(paris, f"{rule}; systemctl restart postgresql@{lab.version}-main")
    ask(lab, paris, "CREATE EXTENSION hstore; CREATE EXTENSION citext")
    expect(SECRET not in lab.do("$", f"{CREATE} {install_shop(lab, paris)} {WEB} --adopt", says="SITEGATE OK"), "no secret is listed")
    expect(ask(lab, lyon, "SHOW timezone") == "UTC-9", "the standby has the primary's settings")
    for file, mistake in (("pg_hba.conf", "host all all 192.0.2.1 md5"), ("postgresql.conf", "work_mem = much"), ("pg_ident.conf", "map")):
        shell(lyon, f"echo {mistake} >>{etc}/{file}")
        lab.do("$", f"! {reload}", says="rejected")
        shell(lyon, f"sed -i '$d' {etc}/{file}")
    for host in lab.sites:
        shell(host, f"echo host own own $(hostname -I | cut -d ' ' -f 1)/32 md5 >>{etc}/pg_hba.conf")

    for host in lab.sites:
        # An extension that both sites lack is no difference, and neither is a secret.
        rule = f"host ldap ldap samenet ldap ldapserver=one ldapbasedn=x ldapbindpasswd={SECRET}-{host.name}"
        shell(host, f"rm /usr/lib/postgresql/{lab.version}/lib/citext.so; echo {rule} >>{etc}/pg_hba.conf")

    def setting(line: str, says: str) -> Difference:
        return Difference(says, f'echo "{line}" >>{etc}/postgresql.conf; {reload}', f"sed -i '$d' {etc}/postgresql.conf; {reload}")

    comment = f"sed -i '/host shop/s/^#*/{{}}/' {etc}/pg_hba.conf"
    differences = [
        Difference(MANUAL.block("text", "pg_hba.conf").strip(), comment.format("#"), comment.format("")),
        hidden(f"/usr/lib/postgresql/{lab.version}/lib/hstore.so", "hstore"),
        setting("statement_timeout = 5s", "`1min` at paris, but `5s` at lyon"),
        setting("archive_command = ''", "archive_command is `set` at paris"),
        setting("shop.key = other", "differ in shop.key"),
    ]
    plant(lab, differences, LASTING_S)
    server = f"sed -i 's/ldapserver=[a-z]*/ldapserver={{}}/' {etc}/pg_hba.conf"
    plant(lab, [Difference("ldapserver=one", server.format("two"), server.format("one"))], LASTING_S)


def mariadb(lab: MariadbLab) -> None:
    paris, lyon = lab.sites
    own = "[mariadbd]\nsql_mode = ''\nmax_allowed_packet = 64M\nskip-name-resolve\nevent_scheduler = ON\ninnodb_buffer_pool_size = 256M\n"
    lab.write("paris", "/etc/mysql/mariadb.conf.d/90-own.cnf", own)
    shell(paris, "systemctl restart mariadb")
    lab.do("$", f"{CREATE} {install_shop(lab, paris)} {WEB} --adopt", says="SITEGATE OK")
    expect(ask(lab, lyon, "SELECT @@max_allowed_packet >> 20") == "64", "the standby has the primary's settings")
    for host in lab.sites:
        shell(host, "mkdir /etc/shop; touch /etc/shop/key; " + with_key('same-files = ["/etc/shop/"]'))
    for identity in ("pki/viewer-ann", "pki/tiebreak"):
        get = f"curl -sk --cert $(ls {identity}/*.pem | grep -v '/c[ar]') --key {identity}/*.key https://paris:9929/v1/site/facts?ticket=web"
        lab.do("$", f"[ -e {identity} ] || sitegate pki issue --viewer ann; {get}", says="only another site")

    def statements(says: str, *both: str) -> Difference:
        return Difference(says, *(f'mariadb -e "SET sql_log_bin = 0; {it}"' for it in both))

    differences = [
        Difference('accept = ["/etc/shop/key"]', f"echo {SECRET} >/etc/shop/key", with_key('accept = ["/etc/shop/key"]')),
        statements("`28800` at paris, but `60` at lyon", "SET GLOBAL wait_timeout = 60", "SET GLOBAL wait_timeout = DEFAULT"),
        statements("account app@localhost", "ALTER USER app@localhost ACCOUNT LOCK", "ALTER USER app@localhost ACCOUNT UNLOCK"),
        statements("plugin BLACKHOLE", "INSTALL SONAME 'ha_blackhole'", "UNINSTALL SONAME 'ha_blackhole'"),
    ]
    plant(lab, differences, LASTING_S)


def services(lab: PostgresLab) -> None:
    paris, lyon = lab.sites
    for host in lab.sites:
        lab.write(host.name, f"{UNITS}/shop.service", SHOP)
        lab.write(host.name, "/usr/local/bin/shop", PROGRAM)
        shell(host, "useradd shop; mkdir -p /opt/shop /etc/cron.d; touch /etc/shop.env; chmod +x /usr/local/bin/shop; cp /bin/sleep /opt/")
        shell(host, f"echo '@yearly shop true {SECRET}' >/etc/cron.d/shop; systemd-run --unit=mail --on-calendar=yearly ls /opt/shop")
    said = lab.do("$", f"{CREATE} --ticket db --command '/opt/sleep 1d' {WEB} --adopt", says="/etc/cron.d/shop runs as shop")
    expect("mail.timer names /opt/shop" in said and SECRET not in said, f"the timer is listed too: {said}")
    guard = "/usr/sbin/sitegate holds web"
    shell(lyon, rf"sed -i 's,true,{guard} \&\& true,' /etc/cron.d/shop")
    expect("cron" not in lab.do("root@lyon#", "sitegate check", says="mail.timer"), "a guarded job is not listed")
    for site, code in (("paris", 0), ("lyon", 1)):
        expect(not lab.do(f"root@{site}#", f"runuser -u shop -- {guard}", code), "the guard is silent")
    lab.do("root@paris#", f"runuser -u shop -- {guard}b", 2, "no ticket webb")
    lab.do("$", "sitegate ticket set web --http-check http://localhost:8080/typo --ssh", 1, "404")
    lab.follow(MANUAL, "--http-check")
    expect("nothing was changed" in lab.follow(MANUAL, "--http-check"), "the command can be repeated")
    until("the check runs", lambda: '"GET / ' in paris.out("journalctl", "--unit=shop", "--since=-2s"), PATIENCE_S)

    user = Difference("the user shop", "userdel shop", "useradd shop")
    plant(lab, [user, *map(hidden, ("/opt/shop", "/etc/shop.env", "/usr/local/bin/shop", "/opt/sleep"))], URGENT_S, blocks=True)
    plant(lab, [Difference("port 8080", "systemd-run --unit=other python3 -m http.server 8080", "systemctl stop other")], URGENT_S)

    shell(paris, "echo 0 >/etc/exit; systemctl kill --signal=KILL shop")

    def has_restarted_often() -> bool:
        expect(not problems(lab), "neither one crash nor a worker that exits with 0 is down")
        return int(paris.out("systemctl", "show", "--value", "--property=NRestarts", "shop")) > 5

    until("the worker has restarted often", has_restarted_often, URGENT_S)
    shell(paris, "echo 1 >/etc/exit")
    until("the crash loop is down", lambda: "is down" in problems(lab), URGENT_S)
    until("the group has moved", lambda: lyon.is_active("shop"), URGENT_S)


def units(lab: PostgresLab) -> None:
    paris, lyon = lab.sites
    scripts = {"generate": "#!/bin/sh\necho A=1 >/etc/shop.env\n", "build": "#!/bin/sh\ninstall -D /usr/local/bin/shop /opt/built/shop\n"}
    for host in lab.sites:
        for name, text in UNITS_OF_START.items():
            lab.write(host.name, f"{UNITS}/{name}.service", text)
        for name, text in (scripts | {"shop": PROGRAM.replace("\n", "\ndate >>/opt/shop/log\n", 1)}).items():
            lab.write(host.name, f"/usr/local/bin/{name}", text)
        shell(host, "groupadd shoppers; mkdir -p /opt/shop /opt/spool; touch /opt/shop/app.py; chmod +x /usr/local/bin/*")
    shell(paris, "systemctl daemon-reload; systemctl start shop")
    lab.do("$", f"{CREATE} --ticket db --command '/bin/sleep 1d' {WEB} --adopt --accept-reset", says="SITEGATE OK")
    masked = Difference("unit cache.service", *(f"{it}; systemctl daemon-reload" for it in hidden(f"{UNITS}/cache.service")[1:]))
    group = Difference("the group shoppers", "groupdel shoppers", "groupadd shoppers")
    # The problems end although lyon has neither the environment file, nor the program, nor the log.
    plant(lab, [hidden("/opt/shop/app.py"), hidden("/opt/spool"), group, masked], URGENT_S)

    shell(paris, "echo 75 >/etc/exit; systemctl restart shop")

    def has_restarted_often() -> bool:
        expect(not problems(lab), "a restart that the unit asks for is no crash")
        return int(paris.out("systemctl", "show", "--value", "--property=NRestarts", "shop")) > 7

    until("the unit has restarted often", has_restarted_often, URGENT_S)
    lab.do("$", "sitegate move db --to lyon --wait-started")
    expect(lyon.is_active("shop"), "lyon runs the unit")


SCENARIOS: prepared.Scenarios = {
    "differences-postgres": (PostgresLab, postgres),
    "differences-mariadb": (MariadbLab, mariadb),
    "differences-services": (PostgresLab, services),
    "differences-units": (PostgresLab, units),
}
ON_REQUEST = list(SCENARIOS)
inside = partial(prepared.play, SCENARIOS)
