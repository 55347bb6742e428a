"""A typo in `ExecStart=` is deployed to all of three sites, beside a healthy ticket."""

import json

from lab.rig.bare_hosts import INSTALL, InstallLab
from lab.rig.hosts import PATIENCE_S, expect
from lab.rig.machine import until

SITES = ("paris", "lyon", "rome")
GOOD, TYPO = "/bin/sleep infinity", "/bin/slep infinity"


def deploy(lab: InstallLab, unit: str, start: str, stop: str) -> None:
    """Writes the unit at every site."""
    for site in SITES:
        lab.write(site, f"/etc/systemd/system/{unit}.service", f"[Service]\nExecStart={start}\nExecStop={stop}\n")
        lab.do(f"root@{site}#", "systemctl daemon-reload")


def active_at(lab: InstallLab, unit: str) -> list[str]:
    return [site for site in SITES if lab.hosts[site].run("systemctl", "is-active", unit, check=False).returncode == 0]


def problems(lab: InstallLab) -> str:
    return json.dumps(lab.tiebreak.status().get("problems", []))


def reset(lab: InstallLab) -> list[str]:
    return [site for site in SITES if not lab.hosts[site].is_running()]


def with_kill(lab: InstallLab) -> None:
    stop = "/bin/kill -s TERM $MAINPID"
    deploy(lab, "app", GOOD, stop)
    added = lab.do("$", "sitegate ticket add app --unit app --ssh && sitegate grant app --site lyon --wait-started")
    expect("--accept-reset" not in added, "a stop command that only signals leaves no choice to make")
    for site in SITES:
        lab.do(f"root@{site}#", "systemctl restart app")
    expect(active_at(lab, "app") == ["lyon"], "only the holder starts the unit")

    lab.do("root@lyon#", "sitegate pause app --unmanaged && systemctl kill --signal=KILL app")
    until("the dead service is left alone", lambda: "nothing restarts it" in problems(lab), PATIENCE_S)
    lab.do("root@lyon#", "systemctl start app && sitegate resume app")
    lab.expect_healthy()
    expect(active_at(lab, "app") == ["lyon"], "the service has stayed where it was started")

    deploy(lab, "app", TYPO, stop)
    lab.do("root@lyon#", "systemctl restart app || true")

    def has_failed_everywhere() -> bool:
        # Not by unit: journald may find a process that ends at once too late to tell its unit.
        logs = [lab.hosts[site].out("journalctl", "--identifier", "(slep)", check=False) for site in SITES]
        return all("/bin/slep" in log for log in logs)

    until("every site has tried the typo", has_failed_everywhere, 2 * PATIENCE_S)
    deploy(lab, "app", GOOD, stop)
    until("the service runs again", lambda: lab.tiebreak.ticket("app").get("service") == "running", PATIENCE_S)
    for site in SITES:
        lab.do(f"root@{site}#", "sitegate fence test app")
    lab.expect_healthy()
    expect(not reset(lab), "no host was reset")
    lab.do("$", "sitegate revoke app && sitegate ticket remove app --ssh")
    lab.do("root@rome#", "test ! -e /etc/systemd/system/app.service.d && systemctl start app && systemctl is-active app")


def with_failing_stop(lab: InstallLab) -> None:
    deploy(lab, "job", GOOD, "/bin/false")
    add = "sitegate ticket add job --unit job --ssh"
    lab.do("$", add, 1, "--kill-is-enough job.service")
    expect("job" not in lab.hosts["lyon"].out("cat", "/etc/sitegate/fenced.toml"), "the choice comes before any change")
    lab.do("$", f"{add} --accept-reset && sitegate grant job --site lyon --wait-started")

    # Otherwise a reset of paris would buy a failover too.
    lab.do("$", "sitegate standby rome")
    deploy(lab, "job", TYPO, "/bin/false")
    lab.do("root@lyon#", "systemctl restart job || true")
    until("the next site keeps the ticket", lambda: "stop-fails" in problems(lab), 2 * PATIENCE_S)
    expect(reset(lab) == ["lyon"], "one host was reset")
    lyon = lab.hosts["lyon"]
    lyon.end()
    lyon.boot()
    lyon.run("systemctl", "start", "ssh")
    until("lyon reports its reset", lambda: "lyon was reset by a failed stop" in problems(lab), PATIENCE_S)
    expect(not reset(lab), "no other host was reset")

    lab.say("  the operator declares the stop command unimportant")
    for site in SITES:
        lab.hosts[site].edit("/etc/sitegate/fenced.toml", 'unit = "job.service", within = "8s"', r'\g<0>, kill-is-enough = ["job.service"]')
        lab.do(f"root@{site}#", "sitegate reload")
    deploy(lab, "job", GOOD, "/bin/false")
    until("the service runs again", lambda: len(active_at(lab, "job")) == 1, PATIENCE_S)
    lab.do("$", "sitegate revoke job && sitegate ticket remove job --ssh && sitegate online rome")
    lab.expect_healthy()


def bad_deploy(lab: InstallLab) -> None:
    lab.follow(INSTALL, "dpkg --install")
    lab.do("$", "scp packages/sitegate_*.deb root@rome:sitegate.deb && ssh root@rome dpkg --install sitegate.deb")
    lab.follow(INSTALL, "sitegate create acme", {" --ssh": " --site rome=rome --ssh"})
    lab.follow(INSTALL, "grant db")
    token = lab.expect_at("paris")
    with_kill(lab)
    with_failing_stop(lab)
    expect(lab.expect_at("paris") == token, "db has kept its token")
    lab.do("root@rome#", "dpkg --remove sitegate && test ! -e /etc/systemd/system/mydb.service.d && dpkg --install sitegate.deb")
