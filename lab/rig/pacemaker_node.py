"""A machine that is a node of a real Pacemaker cluster (node.sh), with whatever daemons of sitegate run on it."""

import os
import shutil
import signal
import subprocess
import time
import xml.etree.ElementTree as ElementTree

from lab import GUEST
from lab.rig.cluster import corosync_conf, files
from lab.rig.machine import until

BOOT_S_MAX = 90
ANSWER_S_MAX = 10
# What Pacemaker's tools exit with then (CRM_EX_DISCONNECT).
NOT_CONNECTED = 102


class PacemakerNode:
    def __init__(self, name, site, place, network, directory):
        self.name, self.site, self.place, self.network = name, site, place, network
        self.directory = directory / name
        self.outer = self.init = None
        # (program, arguments) of daemons that start with it.
        self.daemons, self.running = {}, {}

    def boot(self, cluster):
        """`cluster`: all nodes of its site, itself among them."""
        shutil.rmtree(self.directory, ignore_errors=True)
        self.directory.mkdir(parents=True)
        if cluster:
            logging = f"logging {{\nto_logfile: yes\nlogfile: {self.directory}/corosync.log\nto_syslog: no\n}}\n"
            for file in files(corosync_conf(self.site, cluster, 1000, waits_for_all=False, more=logging)):
                path = self.directory / f"files{file.path}"
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(file.text)
                path.chmod(file.mode)
        with open(self.directory / "node.log", "ab") as log:
            self.outer = subprocess.Popen(
                [*self.network.enter(self.place), "unshare", "--mount", "--ipc", "--uts", "--pid", "--fork", "--kill-child",
                 "--mount-proc", str(GUEST / "node.sh"), self.name, str(self.directory)],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def up(self):
        until(f"{self.name} is up", self.is_up, BOOT_S_MAX)
        for name in self.daemons:
            self.start(name)

    def is_up(self):
        if self.outer.poll() is not None:
            raise RuntimeError(f"{self.name} does not boot: {(self.directory / 'node.log').read_text()[-800:]}")
        with open(f"/proc/{self.outer.pid}/task/{self.outer.pid}/children") as file:
            children = file.read().split()
        self.init = int(children[0]) if children else None
        return (self.directory / "ready").exists()

    def power_off(self):
        os.kill(self.init, signal.SIGKILL)
        for outer in self.running.values():
            # Where its daemon was stopped it has stopped as well, and would not reap it.
            outer.send_signal(signal.SIGCONT)
        self.outer.wait(BOOT_S_MAX)
        self.running, self.init = {}, None

    def enter(self):
        return ["nsenter", "-t", str(self.init), "-m", "-i", "-u", "-p", "-n"]

    def run(self, *argv, timeout=60, feed=None):
        return subprocess.run([*self.enter(), *map(str, argv)], capture_output=True, text=True, timeout=timeout, input=feed)

    def answers(self, *argv):
        """For tools of Pacemaker that wait for ever if a node joins at that moment."""
        try:
            return self.run(*argv, timeout=ANSWER_S_MAX).returncode == 0
        except subprocess.TimeoutExpired:
            return False

    def must(self, *argv, feed=None):
        """A controller that has just joined may start over, and its tools are not answered for a moment."""
        done, until_s = self.run(*argv, feed=feed), time.monotonic() + BOOT_S_MAX
        while done.returncode == NOT_CONNECTED and time.monotonic() < until_s:
            time.sleep(0.2)
            done = self.run(*argv, feed=feed)
        if done.returncode != 0:
            raise RuntimeError(f"{self.name}: {argv[0]}: exit {done.returncode}: {done.stderr.strip()[-400:]}")
        return done.stdout

    def write(self, path, text, mode="644"):
        self.must("tee", path, feed=text)
        self.must("chmod", mode, path)

    # Daemons.

    def order(self, name, argv):
        """A daemon of this machine, started now and at each boot."""
        self.daemons[name] = [str(argument) for argument in argv]
        self.start(name)

    def start(self, name):
        with open(self.directory.parent / f"{self.name}.{name}.log", "ab") as log:
            self.running[name] = subprocess.Popen(
                [*self.enter(), *self.daemons[name]], stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def signal(self, name, number):
        """nsenter has a child: the daemon."""
        outer = self.running[name].pid
        with open(f"/proc/{outer}/task/{outer}/children") as file:
            for child in file.read().split():
                os.kill(int(child), number)
        if number == signal.SIGCONT:
            # It stops with its child, and would not reap it.
            os.kill(outer, number)

    def has(self, program):
        return self.run("pgrep", "--exact", program).returncode == 0

    def signal_all(self, program, number):
        """All processes of this name on the node, of which the kernel keeps 15 characters."""
        self.run("pkill", f"-{int(number)}", "--exact", program[:15])

    # What its cluster says.

    def cib(self):
        return ElementTree.fromstring(self.must("cibadmin", "-Q"))

    def granted(self, ticket):
        state = self.cib().find(f"status/tickets/ticket_state[@id='{ticket}']")
        return state is not None and state.get("granted") == "true"
