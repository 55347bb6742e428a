"""The cases of the suite `systemd`: units of every kind under one ticket, and what is done to them before the ticket is lost.

In every text, {name} is the case's name, {target} its ticket's target, {add} and {delete} put its address on the loopback device and
take it off again, and {daemon} is a process that ignores SIGTERM. A case is judged by that address, that process, and its own `left`.
"""

from dataclasses import dataclass, replace


@dataclass(frozen=True)
class Case:
    """One ticket with its units."""

    name: str
    # Unit files by name. Those with [Install] are enabled.
    units: dict[str, str]
    # What the level must say as it fails; without it, the level must succeed.
    fails: str = ""
    # What `check` must say beforehand; without it, nothing.
    warns: str = ""
    # Shell commands: before the ticket is granted, to start what the ticket does not, once all runs, and after the level has failed once.
    before: str = ""
    by_hand: str = ""
    held: str = ""
    between: str = ""
    # A shell command that succeeds while anything else of the case is left.
    left: str = "false"
    # What an administrator runs after the level has failed, before the commands that its message names.
    repair: str = "{delete}"
    unit: str = "{target}"
    level: str = ""
    within_s: int = 4
    # The ticket is given up in order, with `stop` first, and not lost at its deadline.
    orderly: bool = False
    # `start` does not succeed, or is not waited for.
    starts: bool = True
    # Nothing of it ever runs.
    runs: bool = True
    # Shell commands right before the start, and after the receipt.
    first: str = ""
    last: str = ""
    # The Debian package whose unit it uses.
    package: str = ""
    # The first try of the plan runs out of time, and a later one succeeds.
    slow: bool = False
    # Whether the receipt comes while killed processes are still exiting.
    exits: bool = False
    # Shell commands while the ticket is held, each with how the monitor must then describe the outage; with nothing, it must end.
    monitored: tuple[tuple[str, str], ...] = ()


JOIN = "[Install]\nWantedBy={target}\n"
BOUND = "[Unit]\nBindsTo={target}\nAfter={target}\n[Service]\nEnvironmentFile=/run/sitegate/tickets/{name}.env\n"
AT_BOOT = "systemctl add-wants multi-user.target "
# The pause is what a real cleanup takes: without it the command may win the race against a kill.
SLOWLY = "/bin/sh -c 'sleep 0.4; {delete}'"
ONESHOT = "Type=oneshot\nRemainAfterExit=yes\nExecStart={add}\n"
FORKING = "Type=forking\nExecStart=/bin/sh -c '{add}; {daemon} &'\nExecStop=/bin/sh -c 'sleep 0.4; kill -9 $MAINPID; {delete}'\n"
PRIVATE_TMP = "PrivateTmp=yes\nExecStartPre={add}\nExecStart={daemon}\n"
PLAIN = "[Service]\nExecStart={daemon}\n"
FAILED = "until systemctl is-failed {name}; do sleep 0.05; done"
CRASH = "systemctl kill --kill-who=main -s KILL {name}; " + FAILED
DISK = "[Mount]\nWhat=/run/{name}.img\nOptions=loop\nWhere=/{name}\n"
MAKE_DISK = "truncate -s 8M /run/{name}.img; mkfs.ext4 -q /run/{name}.img"
USES_DISK = {"{name}.service": "[Unit]\nRequiresMountsFor=/{name}\n[Service]\nExecStart={daemon}\n"}
IS_LARGE = "until test -e /run/{name}.large; do sleep 0.1; done"
FORGET = "systemctl reset-failed {name}; systemctl daemon-reload"
MOUNT = "[Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/{name}\n"
WRITER = "cd /{name} && (setsid sleep 100000 >/dev/null 2>&1 & echo $! >/run/{name}.pid)"
HAS_WRITER = "kill -0 $(cat /run/{name}.pid)"
END_WRITER = "kill $(cat /run/{name}.pid); rm /run/{name}.pid"


def service(settings: str) -> dict[str, str]:
    """A service that joins the ticket as the manual says."""
    return {"{name}.service": BOUND + settings + JOIN}


ADDRESS = service(ONESHOT + f"ExecStop={SLOWLY}\n")
# Keeps the target from being empty.
OTHER = {"{name}-other.service": "[Service]\nExecStart=/bin/sleep 100000\n" + JOIN}
BROKEN_STOP = service(ONESHOT + "ExecStop=/bin/false\n")

PROVEN = [
    Case("exec-stop", ADDRESS),
    Case("exec-stop-orderly", ADDRESS, orderly=True),
    Case("exec-stop-post", service(f"ExecStartPre={{add}}\nExecStart={{daemon}}\nExecStopPost={SLOWLY}\n")),
    Case(
        "monitored",
        service("ExecStartPre=/bin/sleep 0.7\nExecStart={daemon}\nExecReload=/bin/sleep 0.7\nKillSignal=SIGHUP\n")
        | {
            "{name}-job.service": "[Service]\nType=oneshot\nExecStart=/bin/true\n" + JOIN,
            "{name}-skipped.service": "[Unit]\nConditionPathExists=/nowhere\n" + PLAIN + JOIN,
        },
        monitored=(
            ("systemctl reload {name}; systemctl restart {name}; systemctl kill -s KILL {name}",
             "monitored.service is failed (failed), killed with KILL; see `journalctl -u monitored.service`"),
            ("systemctl start {name}", ""),
            ("systemctl stop {name}", "monitored.service is inactive (dead)"),
            ("systemctl start {name}", ""),
        ),
    ),
    Case("forking", service(FORKING), warns="if forking.service crashes"),
    Case("stop-waits-for-daemon", warns="crashes", units=service(
        "ExecStartPre={add}\nExecStart={daemon}\nExecStop=/bin/sh -c 'while kill -0 $MAINPID; do sleep 0.05; done; {delete}'\n")),
    Case("stop-after-daemon", {**ADDRESS, "{name}-db.service": "[Unit]\nAfter={name}.service\n" + BOUND + PLAIN + JOIN}),
    Case("stop-may-fail", service(ONESHOT + f"ExecStop=-/bin/false\nExecStop={SLOWLY}\n")),
    Case("slow-stop", service(ONESHOT + "ExecStop=/bin/sh -c 'sleep 4.5; {delete}'\n"), slow=True),
    Case("exiting", service("ExecStart=/usr/sbin/lab-large {name} /dev/null\n"), held=IS_LARGE, within_s=1, exits=True),
    Case("exiting-device", service("ExecStart=/usr/sbin/lab-large {name} /dev/loop-control\n"), held=IS_LARGE, within_s=1, slow=True),
    Case("starting", service(ONESHOT + f"ExecStart=/bin/sleep 1\nExecStop={SLOWLY}\n"), starts=False),
    Case("reloading", service(ONESHOT + f"ExecReload=/bin/sleep 1\nExecStop={SLOWLY}\n"), held="systemctl reload --no-block {name}"),
    Case("socket", {
        "{name}.socket": f"[Socket]\nListenStream=/run/{{name}}.sock\nExecStartPost={{add}}\nExecStopPost={SLOWLY}\n" + JOIN,
        "{name}.service": PLAIN}),
    Case("connection", {"{name}.socket": "[Socket]\nListenStream=/run/{name}.sock\nAccept=yes\n" + JOIN, "{name}@.service": PLAIN},
         by_hand="python3 -c 'import socket; socket.socket(socket.AF_UNIX).connect(\"/run/{name}.sock\")'"),
    Case("only-bound", {"{name}.service": BOUND + ONESHOT + f"ExecStop={SLOWLY}\n"}, by_hand="systemctl start {name}", orderly=True,
         warns="no unit belongs"),
    Case("timer", {"{name}.timer": "[Timer]\nOnActiveSec=0\nAccuracySec=1ms\n" + JOIN, "{name}.service": PLAIN},
         before=AT_BOOT + "{name}.service", warns="started by multi-user.target too"),
    Case("path", {"{name}.path": "[Path]\nPathExists=/run\n" + JOIN, "{name}.service": BOUND + ONESHOT + f"ExecStop={SLOWLY}\n"}),
    Case("mount", {"mount.mount": MOUNT + JOIN}, left="mountpoint /{name}"),
    Case("kill-mode-none", service("KillMode=none\nExecStart={daemon}\n"), warns="KillMode=none"),
    Case("nspawn", {"systemd-nspawn@{name}.service": PLAIN + JOIN}),
    Case("systemd-name", {"systemd-{name}.service": PLAIN + JOIN}),
    Case("nested-target", {"{name}.target": "[Unit]\nWants={name}.service\n" + JOIN, "{name}.service": PLAIN},
         before=AT_BOOT + "{name}.service", warns="started by multi-user.target too"),
    Case("unlinked", {"{name}.service": PLAIN + JOIN}, held="systemctl disable {name}"),
    Case("stopped-by-hand", {"{name}.service": "[Service]\n" + ONESHOT + "ExecStop={delete}\n"}, unit="{name}.service",
         held="systemctl stop {name}; systemctl daemon-reload"),
    Case("crash-cleaned-up", service("ExecStartPre={add}\nExecStart={daemon}\nExecStopPost={delete}\n"), held=CRASH, orderly=True),
    Case("crashed", service(FORKING), held=CRASH, warns="resets this host"),
    Case("crashed-orderly", service(FORKING), held=CRASH, orderly=True, warns="crashes"),
    Case("crashed-forgotten", service(FORKING), held=f"{CRASH}; systemctl daemon-reload", warns="crashes"),
    Case("crashed-kill-first", held=CRASH, warns="crashes",
         units=service("ExecStartPre={add}\nExecStart={daemon}\nExecStop=/bin/kill $MAINPID\nExecStop={delete}\n")),
    Case("crashed-as-user", warns="crashes", held=CRASH, units=service(
        "User=nobody\nWorkingDirectory=-/usr\nEnvironment=WHO=nobody\nExecStartPre=+{add}\nExecStart={daemon}\n"
        "ExecStop=/bin/sh -c 'test $(id -un)$PWD$SITEGATE_TOKEN = $WHO/usr1'\nExecStop=+{delete}\n")),
    Case("crashed-directories", warns="crashes", held=CRASH, units=service(
        "CacheDirectory={name}\nRuntimeDirectory={name}\nRuntimeDirectoryPreserve=yes\nUMask=027\nProtectSystem=strict\nProtectHome=yes\n"
        "ExecStartPre=/bin/sh -c '{add}; echo $INVOCATION_ID >$RUNTIME_DIRECTORY/run'\nExecStart={daemon}\n"
        "ExecStop=/bin/sh -ec 'test $CACHE_DIRECTORY$(umask)$EXIT_STATUS = /var/cache/{name}0027KILL; test ! -w /etc; "
        "grep -qx $INVOCATION_ID $RUNTIME_DIRECTORY/run; {delete}'\n")),
    Case("crashed-privileged", warns="crashes", held=CRASH, units=service(
        "User=nobody\nPermissionsStartOnly=yes\nExecStartPre={add}\nExecStart={daemon}\nExecStop=-{delete}\n")),
    Case("private-tmp", service(PRIVATE_TMP + "ExecStop={delete}\n"), warns="cannot reproduce PrivateTmp="),
    Case("crashed-private-tmp", service(PRIVATE_TMP + "ExecStopPost={delete}\n"), held=CRASH),
    Case("start-failed", service(ONESHOT + "ExecStart=/bin/false\nExecStop={delete}\n"), starts=False, held=FAILED),
    Case("start-hangs", service(ONESHOT + "ExecStart=-/bin/sleep 100\nExecStop={delete}\n"), starts=False, slow=True),
    Case("check-failed", service("ExecStartPre=/bin/false\n" + ONESHOT + "ExecStop={delete}\n"), starts=False, runs=False),
    Case("disk", {"disk.mount": DISK + "[Unit]\nPartOf={name}.service\n", **USES_DISK}, unit="{name}.service", first=MAKE_DISK,
         left="mountpoint /disk"),
    Case("local", {"local.mount": DISK, **USES_DISK}, unit="{name}.service", first=MAKE_DISK, last="systemctl stop local.mount",
         warns="local.mount, which stays mounted"),
    Case("kill-is-enough", service("ExecStart={daemon}\nExecStop=/bin/false\n"), held=CRASH,
         level=', kill-is-enough = ["{name}.service"]'),
]

UNPROVEN = [
    Case("stop-fails", BROKEN_STOP, fails="ExecStop=/bin/false exited with code 1", between=FORGET + "; systemctl restart sitegate-fenced"),
    Case("stop-fails-orderly", BROKEN_STOP, fails="exited with code 1", orderly=True),
    Case("stop-failed-by-hand", BROKEN_STOP, fails="exited with code 1", held="systemctl stop {name}; systemctl reset-failed {name}"),
    Case("stop-times-out", service(ONESHOT + "TimeoutStopSec=300ms\nExecStop=-/bin/sh -c 'sleep 100; {delete}'\n"),
         fails="did not stop cleanly"),
    Case("crashed-stop-fails", held=CRASH, fails="/bin/sh exited with code", warns="crashes",
         units=service("ExecStartPre={add}\nExecStart={daemon}\nExecStop=/bin/sh -c 'kill $MAINPID && {delete}'\n")),
    Case("crashed-tmp-is-gone", service(PRIVATE_TMP + "ExecStop={delete}\n"), held=CRASH,
         fails="cannot reproduce PrivateTmp=", warns="cannot reproduce PrivateTmp="),
    Case("crashed-unknown", service("StandardInputText=x\nExecStartPre={add}\nExecStart={daemon}\nExecStop={delete}\n"), held=CRASH,
         fails="cannot reproduce StandardInputText=", warns="cannot reproduce StandardInputText="),
    Case("second-check-failed", service("ExecStartPre={add}\nExecStartPre=/bin/false\nExecStart={daemon}\nExecStop=/bin/false\n"),
         starts=False, held=FAILED, fails="/bin/false exited with code 1", warns="crashes"),
    Case("collected", {"{name}.service": "[Unit]\nCollectMode=inactive-or-failed\n[Service]\n" + ONESHOT + "ExecStop=/bin/false\n"},
         unit="{name}.service", held="systemctl stop {name}", fails="has forgotten", warns="CollectMode="),
    Case("masked", {**ADDRESS, **OTHER}, held="systemctl mask --runtime --now {name}", fails="lost its stop commands"),
    Case("removed", {"{name}.service": "[Service]\n" + ONESHOT + "ExecStop={delete}\n" + JOIN, **OTHER}, fails="lost its stop commands",
         held="systemctl disable {name}; rm /lib/systemd/system/{name}.service; systemctl daemon-reload"),
    Case("lazy", {"lazy.mount": MOUNT + "LazyUnmount=yes\n" + JOIN}, by_hand=WRITER, left=HAS_WRITER, repair=END_WRITER,
         fails="unmounted lazily", warns="unmounted lazily"),
    Case("shared-target", {"{name}.target": "[Unit]\nWants={name}.service\n" + JOIN, "{name}.service": PLAIN},
         before=AT_BOOT + "{name}.target", fails="shared with the rest", warns="shared with the rest",
         repair="systemctl kill -s KILL {name}; systemctl stop {name}.target; systemctl add-wants {target} {name}.service"),
    Case("empty-target", {"{name}.service": PLAIN}, by_hand="systemctl start {name}", fails="no unit belongs", warns="no unit belongs",
         repair="systemctl add-wants {target} {name}.service"),
    Case("misspelt", {"{name}.service": PLAIN, **OTHER},
         before="ln -s /lib/systemd/system/mispelt.service /etc/systemd/system/{target}.wants/", by_hand="systemctl start {name}",
         fails="cannot load", warns="cannot load",
         repair="rm /etc/systemd/system/{target}.wants/mispelt.service; systemctl add-wants {target} {name}.service"),
]


@dataclass(frozen=True)
class Server:
    """A server as Debian ships it. Its unit is named like its package."""

    package: str
    process: str
    configuration: str

    @property
    def crash(self) -> str:
        return f"systemctl kill --kill-who=main -s KILL {self.package}"

    @property
    def spoil(self) -> str:
        return f"echo 'no such [thing' >>{self.configuration}"

    @property
    def mend(self) -> str:
        return f"sed -i '$d' {self.configuration}"


SERVERS = [
    Server("nginx", "nginx", "/etc/nginx/nginx.conf"),
    Server("apache2", "apache2", "/etc/apache2/apache2.conf"),
    Server("haproxy", "haproxy", "/etc/haproxy/haproxy.cfg"),
    Server("redis-server", "redis-server", "/etc/redis/redis.conf"),
    Server("mariadb", "mariadbd", "/etc/mysql/mariadb.conf.d/50-server.cnf"),
]


def packaged(server: Server) -> list[Case]:
    """It crashes, starts with a mistake in its configuration, and is stopped with one."""
    package = server.package
    whole = Case(package, {}, package=package, unit=f"{package}.service", left=f"pgrep -x {server.process}", orderly=True)
    return [
        replace(whole, name=f"{package}-crashed", held=server.crash),
        replace(whole, name=f"{package}-misconfigured", first=server.spoil, last=server.mend, starts=False, runs=False),
        replace(whole, name=f"{package}-edited", held=server.spoil, last=server.mend),
    ]


PACKAGED = [case for server in SERVERS for case in packaged(server)]

CASES = PROVEN + UNPROVEN + PACKAGED
