"""docs/team.md: two administrators with sudo passwords, who reach the members only through a bastion."""

import shlex
import shutil
import time

from lab import GUEST, ROOT
from lab.judge.history import read_writes
from lab.rig.bare_hosts import DESK, SITES, SSH_CONFIG
from lab.rig.hosts import PATIENCE_S, WRITER, expect
from lab.rig.machine import until
from lab.rig.network import Network, address
from lab.rig.page import Page
from lab.rig.text import replaced
from lab.suites.workloads.postgres.lab import PostgresLab

TEAM, CLIENTS = (Page(ROOT / "docs" / name) for name in ("team.md", "clients.md"))
MEMBERS = (*SITES, "tiebreak")
PASSWORDS = {"ann": "ann's secret", "bob": "hunter 2"}
# It answers HTTP, and writes a line only after the local database has committed it.
APP = f"""[Service]
EnvironmentFile=/run/sitegate/tickets/app.env
ExecStart=/bin/sh -c 'python3 -m http.server 8080 --directory /etc & exec {WRITER} database'
"""


class Team:
    def __init__(self, lab: PostgresLab) -> None:
        self.lab, self.bastion = lab, lab.hosts["bastion"]

    def type(self, user: str, command: str, *answers: str, exit_code: int = 0, says: str = "") -> str:
        """On a terminal of `user`, with Debian's PATH for ordinary users."""
        terminal = shlex.join(["python3", "/srv/lab/terminal.py", f"cd; mkdir -p acme; cd acme; {command}", *answers])
        return self.lab.do("$", f"runuser -u {user} -- env HOME=/home/{user} PATH=/usr/bin:/bin {terminal}", exit_code, says)

    def with_sudo(self, user: str, command: str, exit_code: int = 0, says: str = "") -> str:
        """One password is asked for, however many hosts there are."""
        return self.type(user, command, PASSWORDS[user], exit_code=exit_code, says=says)

    def prepare(self) -> None:
        lab = self.lab
        lab.prepare_servers()
        shutil.copy(GUEST / "terminal.py", lab.shared)
        for name, host in lab.hosts.items():
            for user, password in PASSWORDS.items():
                script = f"useradd --create-home {user}; echo {shlex.quote(f'{user}:{password}')} | chpasswd"
                script += f"; cp -r /root/.ssh /home/{user}; chown -R {user} /home/{user}/.ssh"
                host.run("sh", "-ec", f"{script}; echo '{user} ALL=(ALL) ALL' >/etc/sudoers.d/{user}")
            if host is not lab.desk:
                # Hardened hosts print a banner, and only the bastion forwards ports.
                settings = "Banner /etc/issue.net\n" + "AllowTcpForwarding no\n" * (name in MEMBERS)
                host.run("sh", "-ec", 'printf %s "$0" >/etc/ssh/sshd_config.d/team.conf; systemctl restart ssh', settings)
        for site in SITES:
            lab.write(site, "/etc/systemd/system/app.service", APP)
        config = replaced(SSH_CONFIG, "LogLevel ERROR\n", "") + TEAM.block("text", "ProxyJump")
        for user in PASSWORDS:
            lab.desk.run("sh", "-c", f'printf %s "$0" >/home/{user}/.ssh/config', config)
        lab.network.drop("firewall", [rule for name in MEMBERS for rule in Network.one_way(lab.desk.place, lab.hosts[name].place)])

    def set_up(self) -> None:
        commands = [command for _, command in TEAM.commands("sitegate create")]
        expect(len(commands) <= 5, "the set-up takes at most five commands")
        create = replaced(self.lab.adapted(commands[0]), "/health", "/hostname")
        self.type("ann", create, "^C", exit_code=130)
        self.type("ann", create + " --dry-run", "wrong", PASSWORDS["ann"], says="sudo has refused")
        self.with_sudo("ann", create, says="gets only what another ticket replicates")
        for command in commands[1:]:
            self.type("ann", command)
        self.lab.expect_at("paris", "app")
        balancer = replaced(replaced(CLIENTS.block("haproxy", "httpchk"), "5432", "8080", 3), "/db", "/app")
        for example, site in (("192.0.2.1", "paris"), ("198.51.100.1", "lyon")):
            balancer = replaced(balancer, example, address(self.lab.hosts[site].place))
        self.bastion.run("sh", "-ec", 'printf %s "$0" >/run/balancer.cfg; systemd-run haproxy -f /run/balancer.cfg', balancer)
        self.expect_served_by("paris")

    def expect_served_by(self, site: str) -> None:
        ask = ["curl", "--silent", "--max-time", "2", "--noproxy", "*", "http://bastion:8080/hostname"]
        until(f"HAProxy sends clients to {site}", lambda: self.lab.desk.out(*ask, check=False).strip() == site, PATIENCE_S)

    def share_the_work(self) -> None:
        """bob has only his certificate and the CA. Neither repeats a command of the other's, and neither undoes one."""
        self.type("ann", "for user in bob carol dave; do sitegate pki issue --operator $user; done")
        handed = "mkdir -p /home/bob/acme/pki; cp -a /home/ann/acme/pki/{ca,operator-bob} /home/bob/acme/pki; chown -R bob /home/bob"
        self.lab.do("$", f"{handed}; cp -a /home/ann/acme/pki {DESK}/issued")
        for _, command in TEAM.commands("operator-bob"):
            self.type("bob", command)
        self.with_sudo("ann", "sitegate ticket add mail --command 'sleep 1000' --after db --ssh")
        self.with_sudo("bob", "sitegate ticket add jobs --command 'sleep 2000' --with db --health-listen 127.0.0.1:9931 --ssh")
        self.type("bob", "sitegate grant mail jobs --site paris --wait-started")
        self.lab.hosts["paris"].run("curl", "--fail", "--noproxy", "*", "http://127.0.0.1:9931/tickets/jobs")
        self.with_sudo("ann", "sitegate pki revoke pki/operator-carol --ssh")
        self.with_sudo("bob", "sitegate pki revoke --operator dave --ssh")

        self.with_sudo("bob", "sed -i 's/\"30s\"/\"25s\"/' hosts/*/fenced.toml; sitegate bundle --ssh", says='+failover-after = "25s"')
        self.with_sudo("ann", "sed -i 's/\"30s\"/\"20s\"/' hosts/lyon/fenced.toml; sitegate bundle --ssh", 1, "they disagree on")
        self.with_sudo("ann", "rm hosts/lyon/fenced.toml; sitegate bundle --ssh")
        self.with_sudo("bob", "sitegate pki renew pki/lyon --ssh", says="lyon: reloaded")
        self.with_sudo("ann", "sitegate bundle --ssh")
        for site in SITES:
            fenced = self.lab.hosts[site].out("cat", "/etc/sitegate/fenced.toml")
            expect(all(words in fenced for words in ("resource.mail", "resource.jobs", '"25s"')), f"{site} has the changes of both")
        for name in MEMBERS:
            expect(self.lab.hosts[name].out("cat", "/etc/sitegate/pki/crl.pem").count("BEGIN") == 1, f"{name} has one list")
            for user, exit_code in (("bob", 0), ("carol", 6), ("dave", 6)):
                certificate = f"{DESK}/issued/operator-{user}/{user}.pem"
                status = self.lab.tiebreak.run("sitegate", "status", "--member", name, "--cert", certificate, check=False)
                expect(status.returncode == exit_code, f"{name} answers {user} with {exit_code}, not {status.returncode}")

    def lose_the_holder(self) -> None:
        lab = self.lab
        until("the formation is healthy", lambda: lab.tiebreak.run("sitegate", "health", check=False).returncode == 0, PATIENCE_S)
        self.with_sudo("bob", "sitegate drill db --yes", says="PASSED")
        lab.expect_at("paris", "app")
        until("lyon is in sync again", lambda: "lyon standby (in sync)" in lab.tiebreak.out("sitegate", "health", check=False), PATIENCE_S)
        lab.hosts["paris"].end()
        lost_at = time.monotonic()
        self.expect_served_by("lyon")
        lab.say(f"  HAProxy served from lyon {time.monotonic() - lost_at:.1f} s after paris had died")
        lab.expect_at("lyon", "app")
        acknowledged = sum(write.site == "paris" for write in read_writes(lab.writes))
        kept = int(lab.sql(lab.hosts["lyon"], "SELECT count(*) FROM writes WHERE line LIKE 'app paris %'"))
        expect(kept >= acknowledged > 0, f"lyon has {kept} of the {acknowledged} commits at paris")
        self.type("bob", "sitegate status", says="lyon")
        self.with_sudo("ann", "sitegate pki revoke --operator bob --ssh", 4, "may still accept the certificate:\n  paris: ")
        self.type("bob", "sitegate status", exit_code=6)


def team(lab: PostgresLab) -> None:
    scene = Team(lab)
    scene.prepare()
    scene.set_up()
    scene.share_the_work()
    scene.lose_the_holder()
