"""Installs the wiki at paris, and then protects it as the manual says, with all of the defaults of `create`."""

from lab import ROOT
from lab.rig.bare_hosts import DESK, SITES
from lab.rig.page import Page
from lab.rig.text import replaced
from lab.suites.application.databases import DATABASES
from lab.suites.application.known import MAX_LAG_AT_REAL_SIZE
from lab.suites.application.wiki import UPLOADS, Wiki
from lab.suites.workloads import files
from lab.suites.workloads.tutorial import TUTORIAL

MANUAL = Page(ROOT / "docs/application.md")
SETTINGS_FILE = "/etc/mediawiki/LocalSettings.php"
SETTINGS = """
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
"""
ADD_FILES = "for n in $(seq 100); do mkdir -p old/$n; head -c 2000000 /dev/urandom | split -a 3 -b 2000 - old/$n/; done"
ROUND_TRIP_MS = 30


def install(wiki: Wiki) -> None:
    lab, (paris, lyon) = wiki.lab, wiki.lab.sites
    lab.boot()
    lab.install_servers()
    for host in (paris, lyon):
        wiki.shell(host, wiki.database.enlarge_buffers)
    wiki.shell(paris, wiki.database.create)
    database = f"--dbtype={wiki.database.driver} --dbserver=127.0.0.1 --dbname=wiki --dbuser=wiki --dbpass=wiki"
    site = "--server=http://127.0.0.1 --scriptpath=/mediawiki --confpath=/etc/mediawiki --skins=Vector --pass=a-wiki-in-the-lab"
    wiki.shell(paris, f"php /var/lib/mediawiki/maintenance/run.php install {database} {site} Lab Admin")
    settings = paris.out("cat", SETTINGS_FILE) + SETTINGS
    for host in (paris, lyon):
        lab.write(host.name, SETTINGS_FILE, settings)
    if lab.options.real_size:
        wiki.shell(paris, wiki.database.add_gigabyte)
        wiki.shell(paris, f"cd {UPLOADS}; {ADD_FILES}; chown -R www-data: old")


def protect(wiki: Wiki) -> None:
    lab = wiki.lab
    lab.prepare_replication()
    lab.do("$", replaced("\n".join(command for _, command in files.MANUAL.commands("ssh-keygen")), "/srv/app", UPLOADS, 2))
    create, grant = (command for _, command in MANUAL.commands("sitegate create"))
    lab.do("$", lab.adapted(replaced(create, DATABASES["postgresql"].option, wiki.database.option)))
    for site in SITES if lab.options.real_size else ():
        lab.hosts[site].edit("/etc/sitegate/fenced.toml", 'max-lag = "30s"', f'max-lag = "{MAX_LAG_AT_REAL_SIZE}"')
        lab.do(f"root@{site}#", "sitegate reload")
    lab.do("$", grant)
    # On the clients' host, so that a reboot of the arbitrator does not take it down.
    balancer = replaced(replaced(TUTORIAL.block("haproxy", "httpchk"), ":8080", ":80", 2), "/tickets/app", "/tickets/web")
    (lab.shared / "desk/wiki.cfg").write_text(balancer)
    wiki.shell(lab.desk, f"cat {DESK}/wiki.cfg >>/etc/haproxy/haproxy.cfg; systemctl restart haproxy")
    wiki.restore_standby()
    if lab.options.real_size:
        # The relay that adds the delay would make the first copy slow.
        lab.network.delay(lab.hosts["lyon"].place, ROUND_TRIP_MS / 2, 0, lab.options.seed)
