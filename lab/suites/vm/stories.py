"""Stories of the fence daemon alone, with real watchdog drivers and real resets. Each returns what it has observed."""

import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from lab.suites.vm.guest import Guest, Reset, expect, wait_for

TIMEOUT_S = 8
TOKEN = 257
FAR_S = 1000
SUCCEEDS = '{ driver = "command", command = ["/bin/true"], within = "5s" }'
FAILS = '{ driver = "command", command = ["/bin/false"], within = "2s" }'
HANGS = '{ driver = "command", command = ["/bin/sleep", "1000"], within = "5s" }'
WATCHDOG = '{ driver = "watchdog" }'
NOWAYOUT = "i6300esb.ko nowayout=1"


def configure(guest: Guest, *levels: str, watchdog: bool = True) -> None:
    section = f'[watchdog]\ntimeout = "{TIMEOUT_S}s"\n' if watchdog else ""
    guest.write("/etc/sitegate/fenced.toml", f"{section}[resource.db]\nlast-level-may-fail = true\nfence = [{', '.join(levels)}]")


def boot(guest: Guest, *levels: str, module: str | None = "i6300esb.ko") -> None:
    guest.boot()
    if module:
        guest.run(f"insmod /modules/{module}")
    configure(guest, *levels, watchdog=bool(module))


def arm(guest: Guest, seconds: float = FAR_S, token: int = TOKEN) -> float:
    """Arms db, or sets its deadline. Returns the deadline as the guest's uptime."""
    # On a busy host a short deadline can pass before the request arrives.
    for ahead in (seconds, 2 * seconds, 4 * seconds):
        deadline = {clock: now + int(ahead * 1e9) for clock, now in guest.status()["now"].items()}
        reply = guest.request(op="arm", resource="db", token=token, deadline=deadline)
        if reply.get("code") != "deadline-past":
            break
    expect(reply["reply"] == "armed", f"db was not armed: {reply}")
    return float(deadline["boot_ns"] / 1e9)


def armed(guest: Guest, *levels: str, module: str | None = "i6300esb.ko") -> None:
    boot(guest, *levels, module=module)
    guest.start_fenced()
    arm(guest)


def fence(guest: Guest) -> Any:
    return guest.request(op="fence", resource="db", token=TOKEN, reason="revoked")


def promised_s(guest: Guest) -> float:
    """How long fencing takes at most, according to --check."""
    return int(re.findall(r"all at once: fenced within (\d+) ms", guest.run("sitegate-fenced --check"))[0]) / 1000


def survives(guest: Guest) -> str:
    expect(guest.outlives(guest.uptime() + TIMEOUT_S + 3), "a healthy machine was reset")
    return f"still runs {TIMEOUT_S + 3} s later"


def is_reset(guest: Guest, since: float, within_s: float) -> str:
    expect(not guest.outlives(since + within_s), f"the machine still ran after the promised {within_s:.1f} s")
    return f"reset after {guest.uptime() - since:.1f} s of at most {within_s:.1f} s"


def receipt_after_boot(guest: Guest, *levels: str, module: str | None) -> str:
    boot(guest, *levels, module=module)
    guest.start_fenced()
    wait_for("the receipt", lambda: guest.status()["resources"][0]["receipt"])
    receipt = guest.status()["resources"][0]["receipt"]
    expect(receipt["token"] == TOKEN and "has rebooted" in receipt["proof"]["what"], f"wrong receipt: {receipt}")
    return "receipt after the boot"


# A healthy machine must stay up.

def clean(guest: Guest) -> str:
    armed(guest, SUCCEEDS, WATCHDOG)
    survives(guest)
    fence(guest)
    wait_for("the watchdog to stop", lambda: guest.run("cat /sys/class/watchdog/watchdog0/state") == "inactive")
    guest.stop_fenced("KILL")
    return survives(guest)


def restart(guest: Guest) -> str:
    armed(guest, SUCCEEDS, WATCHDOG)
    guest.stop_fenced()
    guest.start_fenced()
    expect(guest.status()["resources"][0]["receipt"] is None, "the restart fenced db")
    return survives(guest)


def nowayout(guest: Guest, then: Callable[[Guest], object] | None = None, sysfs: bool = True) -> str:
    """The device cannot be stopped. `then` runs between two daemons, with nothing armed."""
    boot(guest, SUCCEEDS, WATCHDOG, module=NOWAYOUT)
    if not sysfs:
        guest.run("mount -t tmpfs hidden /sys/class/watchdog")
    guest.start_fenced()
    arm(guest)
    fence(guest)
    if then:
        guest.stop_fenced()
        then(guest)
        guest.start_fenced()
    return survives(guest)


def unfit(guest: Guest, module: str, cause: str) -> str:
    boot(guest, SUCCEEDS, WATCHDOG, module=module)
    code, text = guest.attempt("timeout 15 sitegate-fenced")
    expect(code == 1 and cause in text, f"the device was not refused (exit code {code})")
    return f"refused: {cause}"


def missing(guest: Guest) -> str:
    guest.boot()
    configure(guest, WATCHDOG)
    code, text = guest.attempt("sitegate-fenced --check")
    expect(code == 3 and "there is no watchdog" in text, f"--check exited with {code} although there is no device")
    return "--check reports the missing device"


# A machine that cannot fence must be reset in time.

def is_reset_after_kill(guest: Guest) -> str:
    guest.stop_fenced("KILL")
    return is_reset(guest, float(guest.run("cat /proc/uptime").split()[0]), TIMEOUT_S + 1)


def killed(guest: Guest, module: str) -> str:
    armed(guest, SUCCEEDS, WATCHDOG, module=module)
    return is_reset_after_kill(guest)


def ipmi(guest: Guest) -> str:
    """A legacy driver: it has no sysfs directory, and does not report its magic close."""
    guest.boot("ipmi-bmc-sim,id=bmc", "isa-ipmi-kcs,bmc=bmc")
    guest.run("for module in msghandler si watchdog; do insmod /modules/ipmi_$module.ko; done")
    configure(guest, SUCCEEDS, WATCHDOG)
    guest.start_fenced()
    arm(guest)
    fence(guest)
    guest.stop_fenced()
    survives(guest)
    guest.start_fenced()
    arm(guest, token=TOKEN + 1)
    return "stopped when idle; " + is_reset_after_kill(guest)


def level(guest: Guest) -> str:
    armed(guest, FAILS, WATCHDOG)
    within_s = promised_s(guest)
    reset = is_reset(guest, arm(guest, 4), within_s)
    return f"{reset}; {receipt_after_boot(guest, FAILS, WATCHDOG, module='i6300esb.ko')}"


def restart_loop(guest: Guest) -> str:
    """Each daemon dies before its plan reaches the level `watchdog`."""
    armed(guest, HANGS, WATCHDOG)
    # The orphans of the killed daemons end while commands arrive.
    guest.check_shell()
    within_s = promised_s(guest)
    deadline, restarts = arm(guest, 4), 0
    with suppress(Reset):
        while guest.uptime() <= deadline + within_s and restarts < 1000:
            guest.stop_fenced("KILL")
            guest.start_fenced()
            restarts += 1
    expect(restarts >= 3, f"only {restarts} restarts")
    return f"{restarts} restarts; {is_reset(guest, deadline, within_s)}"


def hang(guest: Guest) -> str:
    """The daemon hangs near the end of its plan, and is killed just before the timeout. That closes the device, which pets it."""
    armed(guest, HANGS)
    within_s = promised_s(guest)
    deadline = arm(guest, 4)
    expect(guest.outlives(deadline + within_s - TIMEOUT_S - 2), "the machine was reset before its plan was over")
    guest.send(f"kill -STOP $fenced; sleep {TIMEOUT_S - 3}; kill -KILL $fenced")
    return is_reset(guest, deadline, within_s)


def failing_plan(guest: Guest) -> str:
    """A plan that never succeeds resets the machine once, not at every boot."""
    armed(guest, FAILS)
    within_s = promised_s(guest)
    reset = is_reset(guest, arm(guest, 4), within_s)
    boot(guest, FAILS)
    guest.start_fenced()
    expect(guest.outlives(guest.uptime() + within_s + 2), "the machine was reset again after its boot")
    return f"{reset}; no second reset"


def panic(guest: Guest) -> str:
    armed(guest, FAILS, WATCHDOG)
    guest.send("echo c >/proc/sysrq-trigger")
    wait_for("the reset", guest.is_down)
    expect("Kernel panic" in guest.console() and "Rebooting in" not in guest.console(), "the kernel did not stay in its panic")
    return f"the watchdog reset the panicked kernel; {receipt_after_boot(guest, FAILS, WATCHDOG, module='i6300esb.ko')}"


# The driver `reboot`.

def reboot(guest: Guest, method: str, message: str, before: str = "true") -> str:
    plan = f'{{ driver = "reboot"{method} }}'
    armed(guest, plan, module=None)
    guest.run(before)
    within_s = promised_s(guest)
    reset = is_reset(guest, arm(guest, 4), within_s)
    expect(message in guest.console(), f"the kernel did not log `{message}`")
    return f"`{message}`, {reset}; {receipt_after_boot(guest, plan, module=None)}"


def quick_reboot(guest: Guest, disk: str = "") -> str:
    """The limits that `create` writes. The state directory is on the `disk`, which may be `frozen` or `hung`."""
    plan = '{ driver = "reboot", within = "1s" }'
    guest.boot()
    guest.write("/etc/sitegate/fenced.toml", f'kill-within = "200ms"\n[resource.db]\nfence = [{plan}]')
    guest.start_fenced()
    arm(guest)
    within_s = promised_s(guest)
    guest.run("dd if=/dev/zero of=/var/lib/dirty bs=1M count=32")
    deadline = arm(guest, 4)
    if disk == "frozen":
        guest.run("fsfreeze --freeze /var/lib")
    elif disk == "hung":
        # A byte a second, so that no request of the guest completes.
        guest.control("block_set_io_throttle virtio0 1 0 0 0 0 0")
        guest.send("sync &")
    reset = is_reset(guest, deadline, within_s)
    expect("sysrq: Resetting" in guest.console(), "the kernel did not log the reset")
    return reset


def contained(guest: Guest) -> str:
    """The default method never resets the host from a container, although root can write to the trigger there."""
    boot(guest, '{ driver = "reboot" }', module=None)
    unshare = "/usr/bin/unshare --pid --fork"
    # The last one stands for a container that shares the host's processes.
    for wrapper in (f"{unshare} --mount-proc", unshare, f"{unshare} --user --map-root-user", "/usr/bin/setpriv --bounding-set -sys_boot"):
        guest.run(f"rm -rf /var/lib/sitegate-fenced /run/sitegate-fenced; {wrapper} test -w /proc/sysrq-trigger")
        guest.start_fenced(wrapper)
        arm(guest, 4)
        if wrapper.startswith(unshare):
            code, _ = guest.attempt("wait $fenced")
            expect(code == 129, f"reboot(2) did not end the namespace of `{wrapper}` (exit code {code})")
        else:
            wait_for("the level to fail", lambda: "needs CAP_SYS_BOOT" in guest.console())
    expect("sysrq" not in guest.console().replace("sysrq-trigger", ""), "the kernel received a sysrq")
    expect("ends only the container" in guest.run(f"{unshare} sitegate-fenced --check"), "--check does not warn in a container")
    return "4 kinds of container; the host still runs"


STORIES: dict[str, Callable[[Guest], str]] = {
    "contained": contained,
    "reboot": partial(reboot, method="", message="sysrq: Resetting"),
    "reboot-quick": quick_reboot,
    "reboot-quick-frozen": partial(quick_reboot, disk="frozen"),
    "reboot-quick-hung": partial(quick_reboot, disk="hung"),
    "reboot-sysrq": partial(reboot, method=', method = "sysrq"', message="sysrq: Resetting"),
    "reboot-syscall": partial(reboot, method=', method = "syscall"', message="reboot: Restarting system"),
    "reboot-fallback": partial(reboot, method="", message="reboot: Restarting system", before="mount --bind /dev/full /proc/sysrq-trigger"),
    "clean": clean,
    "restart": restart,
    "nowayout": nowayout,
    "nowayout-restart": partial(nowayout, then=lambda _: None),
    "nowayout-unknown": partial(nowayout, then=lambda _: None, sysfs=False),
    "nowayout-removed": partial(nowayout, then=lambda guest: configure(guest, SUCCEEDS, watchdog=False)),
    "nowayout-typo": partial(nowayout, then=lambda guest: guest.run("echo typo >>/etc/sitegate/fenced.toml")),
    "no-magic-close": partial(unfit, module="no_magic_close.ko", cause="no magic close"),
    "alarm-only": partial(unfit, module="alarm_only.ko", cause="only raises an alarm"),
    "missing": missing,
    "killed": partial(killed, module="i6300esb.ko"),
    "soft-killed": partial(killed, module="softdog.ko"),
    "ipmi": ipmi,
    "level": level,
    "restart-loop": restart_loop,
    "hang": hang,
    "failing-plan": failing_plan,
    "panic": panic,
}
