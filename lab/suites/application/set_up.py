"""Installs the wiki at paris, and then protects it as the manual says, with all of the defaults of `create`."""

import itertools
import time

from lab import ROOT
from lab.rig import systemd
from lab.rig.bare_hosts import DESK
from lab.rig.hosts import PATIENCE_S, expect
from lab.rig.machine import until
from lab.rig.page import Page
from lab.rig.text import replaced
from lab.suites.application.databases import DATABASES
from lab.suites.application.events import ROUTINE
from lab.suites.application.judge import SLOW_S
from lab.suites.application.procedures import begin_with_old_postgres
from lab.suites.application.wiki import PAGE, UPLOADS, Wiki
from lab.suites.workloads.adoption import UNDONE, obstruction
from lab.suites.workloads.postgres.lab import PostgresLab
from lab.suites.workloads.prepared import reboot
from lab.suites.workloads.tutorial import TUTORIAL

MANUAL, README = Page(ROOT / "docs/application.md"), Page(ROOT / "README.md")
SETTINGS_FILE = "/etc/mediawiki/LocalSettings.php"
SETTINGS = f"""
# Anonymous users upload text files, as fast as they like.
$wgEnableUploads = true;
$wgGroupPermissions['*']['upload'] = true;
$wgGroupPermissions['*']['noratelimit'] = true;
$wgFileExtensions = ['txt'];
# The wiki calls no other host.
$wgPingback = false;
$wgEnableEmail = false;
# As in production, requests use caches and run no jobs.
$wgMainCacheType = CACHE_ACCEL;
$wgCacheDirectory = '/var/lib/mediawiki/cache';
$wgJobRunRate = 0;
$wgShowExceptionDetails = true;
# Stands in for a search or an export.
if (isset($_POST['slow'])) time_sleep_until(microtime(true) + {SLOW_S});
"""
# Part of a deployment at each host. Otherwise the first requests after the first move build this cache, all at once.
BUILD_CACHE = "rebuildLocalisationCache.php --lang en --no-database --skip-message-purge"
ADD_FILES = "for n in $(seq 100); do mkdir -p old/$n; head -c 2000000 /dev/urandom | split -a 3 -b 2000 - old/$n/; done"
ROUND_TRIP_MS = 30
VOLUME = "/srv/uploads"
API = "http://127.0.0.1/mediawiki/api.php"
EDIT = "action=edit&format=json&title=Adoption&token=%2B%5C&text="
LEFT = """exec 2>/dev/null; grep -rl sitegate /etc/postgresql /etc/mysql /root/.ssh
    ls /etc/mysql/sitegate* /etc/sitegate/*.key /etc/sitegate/*.password"""
# The times at which the wiki has answered during the set-up.
ANSWERS = "/root/answers"


def install(wiki: Wiki) -> None:
    lab, (paris, lyon) = wiki.lab, wiki.lab.sites
    lab.boot()
    if "major-upgrade" in lab.options.events and isinstance(lab, PostgresLab):
        begin_with_old_postgres(lab)
    lab.install_servers()
    for host in (paris, lyon):
        wiki.shell(host, wiki.enlarge_buffers(host))
        # The journal is kept, and shows why a stop was slow or a request was dropped.
        lab.write(host.name, "/etc/apache2/conf-enabled/journal.conf", "ErrorLog syslog\nLogLevel notice\n")
        lab.write(host.name, "/etc/apache2/conf-enabled/stop.conf", MANUAL.block("apache", "GracefulShutdownTimeout"))
        host.run("mkdir", "/etc/systemd/system/apache2.service.d")
        lab.write(host.name, "/etc/systemd/system/apache2.service.d/graceful.conf", MANUAL.block("ini", "KillSignal"))
        host.run("systemctl", "daemon-reload")
    wiki.shell(paris, wiki.database.create)
    database = f"--dbtype={wiki.database.driver} --dbserver=127.0.0.1 --dbname=wiki --dbuser=wiki --dbpass=wiki"
    site = "--server=http://127.0.0.1 --scriptpath=/mediawiki --confpath=/etc/mediawiki --skins=Vector --pass=a-wiki-in-the-lab"
    wiki.shell(paris, f"php /var/lib/mediawiki/maintenance/install.php {database} {site} Lab Admin")
    wiki.shell(paris, wiki.database.adapt_schema)
    settings = paris.out("cat", SETTINGS_FILE) + SETTINGS
    for host in (paris, lyon):
        lab.write(host.name, SETTINGS_FILE, settings)
        wiki.shell(host, f"runuser -u www-data -- php /var/lib/mediawiki/maintenance/{BUILD_CACHE}")
    if lab.options.real_size:
        wiki.shell(paris, wiki.database.add_gigabyte)
        wiki.shell(paris, f"cd {UPLOADS}; {ADD_FILES}; chown -R www-data: old")
    if lab.options.snapshots:
        for host in (paris, lyon):
            wiki.disks[host].add_btrfs(VOLUME, "3G")
        lab.follow(MANUAL, "btrfs subvolume create")


def expect_editable(wiki: Wiki) -> None:
    """At paris, now and after a reboot."""
    paris = wiki.lab.sites[0]

    def is_editable() -> bool:
        is_settled = not paris.is_active("sitegate-take-over")
        return is_settled and "Success" in paris.out("curl", "-s", "--data", f"{EDIT}{time.time()}", API, check=False)

    until("the wiki is editable", is_editable, PATIENCE_S)
    reboot(paris)
    until("the wiki is editable after a reboot", is_editable, PATIENCE_S)


def fail_to_adopt(wiki: Wiki, create: str) -> None:
    """Apache does not start under its ticket. Then the command is killed while the wiki is down, with and without that fault."""
    lab, paris = wiki.lab, wiki.lab.sites[0]
    obstruct, repair = obstruction(lab, "start apache2.service")
    wiki.shell(paris, obstruct)
    lab.do("$", create, 7, UNDONE)
    expect_editable(wiki)
    for before in ("true", repair):
        wiki.shell(paris, before)
        lab.desk.run("systemd-run", "--unit=create", "--collect", f"--working-directory={DESK}", "--setenv=HOME=/root", "sh", "-c", create)
        until("the wiki is down", lambda: not paris.is_active("apache2"), PATIENCE_S)
        lab.desk.run("systemctl", "kill", "--signal=KILL", "create")
        expect_editable(wiki)
    expect(lab.tiebreak.run("sitegate", "health", check=False).returncode, "`health` is not OK while lyon lacks its plans")


def adopt(wiki: Wiki, create: str) -> None:
    lab, paris = wiki.lab, wiki.lab.sites[0]
    lab.do("$", f"{create} --dry-run", says="would stop apache2.service")
    expect(wiki.answers_at(paris), "the wiki runs before sitegate takes it over, also after a dry run")
    if lab.options.failed_adoptions:
        fail_to_adopt(wiki, create)
    watch = f"for n in $(seq 9000); do curl -fso /dev/null '{PAGE}' && date +%s.%N; sleep 0.5; done >{ANSWERS}"
    paris.run("systemd-run", "--unit=watch-wiki", "sh", "-c", watch)
    said = lab.do("$", create, says=MANUAL.block("console", "sitegate create").splitlines()[-1], within_s=2 * wiki.patience_s)
    if isinstance(lab, PostgresLab) and not lab.options.failed_adoptions and not lab.options.snapshots:
        for page in (README, MANUAL, Page(ROOT / "docs/adoption.md")):
            page.expect_shown("paris: serves", said)
    expect(wiki.answers_at(paris), "the wiki answers")
    paris.run("systemctl", "stop", "watch-wiki")
    answered = [*map(float, paris.out("cat", ANSWERS).split()), time.time()]
    lab.say(f"protected with one command; down for {max(b - a for a, b in itertools.pairwise(answered)):.1f} s")
    expect(" will " not in lab.do("$", create, says="Nothing was changed"), "a repeated `create` prepares nothing")


def protect(wiki: Wiki) -> None:
    lab = wiki.lab
    expect(MANUAL.commands("sitegate create") == README.commands("--postgres"), "the README shows the same command")
    [(_, create)] = MANUAL.commands("sitegate create")
    create = lab.adapted(replaced(create, DATABASES["postgresql"].option, wiki.database.option))
    if (systemd.host_root() / "var/lib/mariadb").is_dir():
        create = create.replace("--mariadb", "--mariadb /var/lib/mariadb")
    if lab.options.snapshots:
        create = replaced(create, f"--files {UPLOADS}", f"--snapshots {VOLUME}")
    for host in lab.sites:
        host.run("systemctl", "enable", "--now", "apache2")
    if "upgrade" in lab.options.events:
        # The last release has no `--adopt`, and leaves no record for the hand-back.
        lab.do("$", replaced(create, "--adopt", "--ssh --prepare") + "; sitegate grant db files web --site paris")
    else:
        adopt(wiki, create)
    # On the clients' host, so that a reboot of the arbitrator does not take it down.
    balancer = replaced(replaced(TUTORIAL.block("haproxy", "httpchk"), ":8080", ":80", 2), "/tickets/app", "/tickets/web")
    (lab.shared / "desk/wiki.cfg").write_text(balancer)
    wiki.shell(lab.desk, f"cat {DESK}/wiki.cfg >>/etc/haproxy/haproxy.cfg; systemctl restart haproxy")
    wiki.restore_standby()
    if lab.options.real_size:
        # The relay that adds the delay would make the first copy slow.
        lab.network.delay(lab.hosts["lyon"].place, ROUND_TRIP_MS / 2, 0, lab.options.seed)


def leave(wiki: Wiki) -> None:
    """The wiki is handed back, and outlives sitegate and a reboot."""
    lab, (holder, other) = wiki.lab, wiki.holder_and_standby()
    lab.follow(ROUTINE.with_holder(holder.name), "--hand-back")
    for host in (holder, other):
        left = host.out("sh", "-c", LEFT, check=False)
        expect(not left, f"no setting, key or password is left at {host.name}: {left}")
        said = host.out("dpkg", "--purge", "sitegate")
        expect("is left" not in said, f"nothing is left to do: {said}")
    for host in (holder, other):
        with wiki.off(host, is_orderly=True):
            pass
    # Without the health check, the load balancer has to be told.
    direct = f"listen wiki\n bind :80\n timeout connect 5s\n timeout client 1m\n timeout server 1m\n server wiki {holder.name}:80\n"
    lab.desk.run("sh", "-ec", 'printf %s "$0" >/etc/haproxy/haproxy.cfg; systemctl restart haproxy', direct)
    wiki.expect_served(PATIENCE_S)
    expect(not wiki.newly_lost(), "the hand-back has lost nothing")
    running = other.out("pgrep", "-l", "apache2|postgres|mariadbd", check=False)
    expect(not running, f"nothing starts at {other.name}: {running}")
