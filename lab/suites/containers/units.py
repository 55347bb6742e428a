"""Units that run containers."""

from lab.rig.hosts import expect
from lab.rig.text import replaced
from lab.suites.containers.engines import MANUAL, Engines

WORKER = replaced(MANUAL.block("ini", "ExecStopPost"), "localhost/app", "--network none -v /srv/lab:/shared localhost/app /app worker deaf")
QUADLET = "[Container]\nImage=localhost/app\nExec=/app quadlet deaf\nNetwork=none\nVolume=/srv/lab:/shared\n"
# The first unit only wants the one that works.
WRAPPER = "[Unit]\nWants=worker.service\n[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\nExecStop=/bin/true\nTypo=1\n"


def install(lab: Engines, path: str, text: str) -> None:
    for host in lab.sites:
        lab.write(host.name, path, text)
        host.run("systemctl", "daemon-reload")


def working_forms(lab: Engines) -> None:
    holder, standby = lab.holder_and_standby()
    for host in lab.sites:
        host.run("podman", "import", "/root/image.tar", "localhost/app")
    install(lab, "/etc/containers/systemd/quadlet.container", QUADLET)
    install(lab, "/etc/systemd/system/worker.service", WORKER)
    install(lab, "/etc/systemd/system/wrapper.service", WRAPPER)
    standby.run("systemctl", "add-wants", "multi-user.target", "wrapper.service")
    for ticket, unit in (("quadlet", "quadlet"), ("worker", "wrapper")):
        said = lab.do("$", f"sitegate ticket add {ticket} --unit {unit} --ssh --prepare && sitegate grant {ticket} --site {holder.name}")
        expect("warning" not in said, f"{unit} raises nothing: {said}")
        lab.expect_only_at(holder, ticket)
    standby.run("systemctl", "restart", "wrapper")
    lab.expect_healthy()
    with lab.cut_off(holder):
        for ticket in ("shop", "quadlet", "worker"):
            lab.expect_only_at(standby, ticket)


def unproven_forms(lab: Engines) -> None:
    install(lab, "/etc/systemd/system/usual.service", "[Service]\nExecStart=/usr/bin/docker compose up\n")
    for options, cure in (("--unit usual", "--compose FILE"), ("--command /root/start", "ExecStopPost=docker rm -f")):
        install(lab, "/root/start", "#!/bin/sh\nexec docker run localhost/app\n")
        add = f"sitegate ticket add usual {options} --ssh"
        expect("--accept-split-brain" in lab.do("$", add, 1, cure), "the refusal names the cure and the option")
        lab.do("$", f"{add} --accept-split-brain")
        lab.do("root@paris#", "sitegate check", says=cure)
        lab.expect_problem(cure)
        lab.do("$", "sitegate drill shop --ssh --yes", 1, "without its ticket")
        lab.do("$", "sitegate ticket remove usual --ssh")
        lab.expect_healthy()


SCENARIOS = {"unproven-forms": unproven_forms, "working-forms": working_forms}
