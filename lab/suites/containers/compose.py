"""A project under `--compose`."""

import subprocess

from lab import GUEST
from lab.rig.hosts import PATIENCE_S, expect
from lab.rig.machine import until
from lab.suites.containers.engines import DIRECTORY, MANUAL, Engines

FILE = f"{DIRECTORY}/compose.yaml"
# Each site's image has the site's name.
ACCEPT = "--accept /srv/lab --accept 'volume migrate:/kept' --accept='image of '{migrate,web,worker,deaf,extra}"


def protect(lab: Engines) -> None:
    lab.in_project(lab.sites[0], "docker compose up -d")
    said = lab.follow(MANUAL, "sitegate create", {"--adopt": f"--adopt {ACCEPT}"})
    expect("SITEGATE OK" in said and "warning" not in said, f"the running project is adopted: {said}")
    lab.expect_only_at(lab.sites[0])


def move(lab: Engines) -> None:
    holder, standby = lab.holder_and_standby()
    runs = lab.shared / f"{holder.name}.runs"
    before = runs.read_text()
    for host in (standby, holder):
        lab.do("$", f"sitegate move shop --to {host.name}")
        lab.expect_only_at(host)
    expect(runs.read_text() == f"{before}run\n", "the anonymous volume is kept")


def cut(lab: Engines) -> None:
    holder, standby = lab.holder_and_standby()
    with lab.cut_off(holder):
        lab.expect_only_at(standby)


def slow_exit(lab: Engines) -> None:
    """A killed process outlasts the level. The ticket comes back at once."""
    holder, _ = lab.holder_and_standby()
    subprocess.run(["gcc", "-static", "-o", lab.shared / "large", GUEST / "large.c"], check=True)
    holder.run("docker", "exec", "--detach", "shop-worker-1", "/shared/large", "1500", "/shared/is-large")
    until("the process is large", (lab.shared / "is-large").exists, 10 * PATIENCE_S)
    cut(lab)
    proof = holder.out("sitegate", "fence", "history", "shop")
    expect("killed and exiting" in proof, f"the fence has not waited for the kernel: {proof}")
    lab.expect_healthy()
    lab.do("$", f"sitegate move shop --to {holder.name}")
    lab.expect_only_at(holder)


def cut_power(lab: Engines) -> None:
    holder, standby = lab.holder_and_standby()
    holder.end()
    lab.expect_only_at(standby)
    lab.boot_again(holder)


def shut_down(lab: Engines) -> None:
    holder, standby = lab.holder_and_standby()
    holder.shut_down()
    holder.expect_off()
    lab.expect_only_at(standby)
    lab.boot_again(holder)


def restart_docker(lab: Engines) -> None:
    lab.on_each(lab.sites, lambda host: host.run("systemctl", "restart", "docker"))


def deploy(lab: Engines) -> None:
    """It changes a service and adds one, and later removes that again."""
    holder, _ = lab.holder_and_standby()
    add = "sed -i s/VERSION=/VERSION=1/ compose.yaml && echo '  extra: {<<: *all, command: [/app, shop]}' >>compose.yaml"
    for edit, count in ((add, "1"), ("sed -i /extra:/d compose.yaml", "0")):
        for host in lab.sites:
            lab.in_project(host, edit)
        grep = ("grep", "-c", '"extra": {', f"{DIRECTORY}/compose.override.yaml")
        until("the override follows", lambda count=count, grep=grep: holder.out(*grep, check=False).strip() == count, PATIENCE_S)
        lab.in_project(holder, "docker compose up -d --remove-orphans")
        lab.expect_only_at(holder)


def up_at_standby(lab: Engines) -> None:
    lab.in_project(lab.holder_and_standby()[1], "docker compose up -d", 1, "/run/sitegate/compose/")


def crash_in_loop(lab: Engines) -> None:
    """Docker restarts the container at once, so it is nearly always running."""
    holder, _ = lab.holder_and_standby()
    lab.in_project(holder, "echo '  extra: {<<: *all, command: [sh, -c, sleep 11; exit 1]}' >>compose.yaml")
    until("the override follows", lambda: '"extra"' in holder.out("cat", f"{DIRECTORY}/compose.override.yaml"), PATIENCE_S)
    lab.in_project(holder, "docker compose up -d")
    lab.expect_problem("shop-extra-1")
    lab.in_project(holder, "sed -i /extra:/d compose.yaml; docker rm -f shop-extra-1")
    lab.expect_only_at(holder)


def kill_container(lab: Engines) -> None:
    holder, standby = lab.holder_and_standby()
    holder.run("docker", "kill", "shop-worker-1")
    lab.expect_problem("the container shop-worker-1 has exited with 137")
    lab.expect_only_at(standby)


def bypass_override(lab: Engines) -> None:
    holder, standby = lab.holder_and_standby()
    lab.in_project(holder, "docker compose -f compose.yaml up -d --no-deps worker")
    lab.expect_problem(f"shop-worker-1 without it: run `docker compose up -d` in {DIRECTORY}")
    lab.in_project(holder, "docker compose up -d")
    lab.in_project(standby, "docker compose -f compose.yaml run -d --name stray worker /app stray")
    lab.expect_problem("run `docker rm -f stray`")
    until("the stray container is stopped", lambda: not standby.out("docker", "ps", "-q").strip(), 2 * PATIENCE_S)
    standby.run("docker", "rm", "stray")
    # A restart brings the next `status` forward, which ends `runs-without-ticket`.
    standby.run("systemctl", "restart", "sitegate-fenced")


def break_files(lab: Engines) -> None:
    """The standby is not ready, and the holder still gives the ticket up."""
    holder, standby = lab.holder_and_standby()
    lab.in_project(standby, "sed -i s,localhost/app,localhost/lost, compose.yaml")
    lab.expect_problem("localhost/lost")
    lab.in_project(standby, "sed -i s,localhost/lost,localhost/app, compose.yaml")
    lab.expect_healthy()
    holder.run("sed", "-i", "1i [", FILE)
    lab.do("$", f"sitegate move shop --to {standby.name}")
    lab.expect_only_at(standby)
    holder.run("sed", "-i", "1d", FILE)


def remove(lab: Engines) -> None:
    holder, _ = lab.holder_and_standby()
    lab.do("$", "sitegate ticket remove shop --hand-back --ssh")
    lab.expect_only_at(holder)
    lab.in_project(holder, "test ! -e compose.override.yaml && docker compose up -d")
    lab.expect_only_at(holder)
    add = f"sitegate ticket add shop --compose {FILE} --ssh {ACCEPT}"
    lab.do("$", add, 1, "run `docker compose stop`")
    # Now with an override of the user's own.
    lab.in_project(holder, "docker compose stop -t 0")
    for host in lab.sites:
        lab.write(host.name, f"{DIRECTORY}/compose.override.yaml", "services: {web: {environment: [OWN=1]}}\n")
    lab.do("$", f"{add} && sitegate grant shop --site {holder.name} --wait-started", says="write COMPOSE_FILE=")
    expect("OWN=1" in holder.out("docker", "inspect", "shop-web-1"), "the user's override is passed too")


SCENARIOS = {
    "move": move,
    "up-at-standby": up_at_standby,
    "cut": cut,
    "slow-exit": slow_exit,
    "power-cut": cut_power,
    "shutdown": shut_down,
    "docker-restart": restart_docker,
    "deploy": deploy,
    "dead-container": kill_container,
    "crash-loop": crash_in_loop,
    "without-override": bypass_override,
    "broken-files": break_files,
    "remove": remove,
}
