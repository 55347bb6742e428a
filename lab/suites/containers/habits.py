"""Projects with the habits of published applications. Each scenario has its own, under the ticket `app`."""

import contextlib
from collections.abc import Iterator

from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.suites.containers.engines import MANUAL, Engines
from lab.suites.workloads.adoption import UNDONE

ADOPT = "sitegate ticket add app --compose /opt/app/compose.yaml --adopt"
# No registry answers at that port of the host.
IMAGE = "localhost:1/same"
IDLE = "trap exit TERM; sleep 9999 & wait"
COMMON = f"x-all: &all {{image: '{IMAGE}', network_mode: none, command: [sh, -c, '{IDLE}']}}\nservices:\n"
LOAD = "docker load </srv/lab/same.tar"


def shell(host: Host, line: str) -> str:
    return str(host.out("sh", "-ec", f"mkdir -p /opt/app; cd /opt/app; {line}", timeout=2 * PATIENCE_S))


def both(lab: Engines, line: str) -> None:
    lab.on_each(lab.sites, lambda host: shell(host, line))


def running(host: Host) -> list[str]:
    listed = "docker ps -f label=com.docker.compose.project.working_dir=/opt/app -f status=running"
    return sorted(shell(host, listed + """ --format '{{.Label "com.docker.compose.service"}}'""").split())


@contextlib.contextmanager
def project(lab: Engines, services: str) -> Iterator[list[Host]]:
    shell(lab.sites[0], f"docker tag localhost/app {IMAGE}; docker save {IMAGE} >/srv/lab/same.tar")
    both(lab, LOAD)
    for host in lab.sites:
        lab.write(host.name, "/opt/app/compose.yaml", COMMON + services)
    yield lab.sites
    lab.do("$", "sitegate revoke app || true; sitegate ticket remove app --ssh")
    both(lab, "docker compose down --volumes -t 0; rm -r /opt/app")


def volumes(lab: Engines) -> None:
    mounts = "cache:/cache, ./link:/uploads, bound:/bound, /var/run/docker.sock:/socket, {type: tmpfs, target: /tmp}"
    declared = "cache: {}, boxes: {}, bound: {driver_opts: {type: none, o: bind, device: /srv/up}}"
    proxy = "  proxy: {<<: *all, volumes: ['/var/run/docker.sock:/socket']}\n"
    with project(lab, f"  web: {{<<: *all, volumes: [{mounts}]}}\n{proxy}volumes: {{{declared}}}\n") as (paris, _):
        both(lab, "mkdir /srv/up; ln -s /srv/up link")
        lab.do("$", "sitegate ticket add up --files /srv/up --adopt")
        said = lab.do("$", f"{ADOPT} --with up", 1, "--accept 'volume cache'")
        expect(said.count("no ticket replicates") == 1, f"only the cache stays behind: {said}")
        said = lab.do("$", f"{ADOPT} --with up --accept 'volume cache' --accept 'socket proxy'", says="SITEGATE OK")
        expect("note: web mounts Docker's socket" in said and "proxy mounts" not in said, f"only web's socket is pointed out: {said}")
        shell(paris, "sed -i 's|cache:/cache|&, boxes:/boxes|' compose.yaml")
        lab.expect_problem('accept = ["volume boxes"]')
        lab.expect_problem('accept = ["socket web"]')
        expect(len(lab.tiebreak.status()["problems"]) == 2, "no other volume or socket is reported")
    lab.do("$", "sitegate revoke up; sitegate ticket remove up --ssh")


def adoption(lab: Engines) -> None:
    web = "restart: always, environment: ['KEY=${SECRET:-}'], volumes: ['${TOP:-/usr}/lib:/top:ro']"
    with project(lab, f"  web: {{<<: *all, {web}}}\n  tool: {{<<: *all, profiles: [tools]}}\n") as (paris, lyon):
        both(lab, "echo 'services: {web: {hostname: more}}' >more.yaml")
        shell(paris, "SECRET=hidden TOP=/var docker compose -p store -f compose.yaml -f more.yaml --profile tools up -d")
        files = "COMPOSE_FILE=/opt/app/compose.yaml:/opt/app/more.yaml"
        for line in (files, "COMPOSE_PROJECT_NAME=store", "COMPOSE_PROFILES=tools", "TOP=/var", "SECRET=VALUE"):
            expect("hidden" not in lab.do("$", ADOPT, 1, f"write {line} into /opt/app/.env"), "no secret is shown")
            both(lab, f"echo {line.replace('VALUE', 'hidden')} >>.env")
        lab.do("$", f"{ADOPT} --http-check http://localhost:1/", 7, UNDONE)
        expect(running(paris) == ["tool", "web"], "the undo starts the project")
        for command in (ADOPT, "sitegate ticket hand-back app", "sitegate ticket adopt app"):
            lab.do("$", command)
            expect((running(paris), running(lyon)) == (["tool", "web"], []), f"the project runs after `{command}`")


def slow_start(lab: Engines) -> None:
    services = f"""  db: {{<<: *all, volumes: [/run/app:/app-run], command: [sh, -c, 'sleep 8; echo >/app-run/up; {IDLE}']}}
  web: {{<<: *all, restart: always, volumes: [/run/app:/app-run], command: [sh, -ec, 'cat /app-run/up; {IDLE}'],
        healthcheck: {{test: [CMD, cat, /site], interval: 2s}}}}
  report: {{<<: *all, command: [sh, -c, 'exit 3']}}
"""
    with project(lab, services) as (paris, _):
        lab.do("$", ADOPT)
        lab.expect_problem("the job report has failed")
        expect(running(paris) == ["db", "web"], "the services run")


def stopped_service(lab: Engines) -> None:
    with project(lab, "  web: {<<: *all}\n  init: {<<: *all, command: [sleep, '2']}\n") as (paris, _):
        lab.do("$", f"{ADOPT}; sitegate pause app --unmanaged")
        for stop in ("docker stop app-web-1", "systemctl restart docker"):
            shell(paris, stop)
            lab.expect_problem("app, but its service is down")
            shell(paris, "docker start app-web-1")
            until(
                "the finished job is fine", lambda: all(it["id"] != "service-down" for it in lab.tiebreak.status()["problems"]), PATIENCE_S
            )


def standby_needs(lab: Engines) -> None:
    services = """  web: {<<: *all, pull_policy: always, profiles: [used], volumes: ['outer:/outer:ro']}
  unused: {image: localhost/lost, profiles: [unused]}
volumes: {outer: {external: true}}
"""
    with project(lab, services) as (paris, lyon):
        both(lab, "echo COMPOSE_PROFILES=used >.env; docker volume create outer")
        lab.do("$", ADOPT)
        for fault, problem, cure in (
            (f"docker rmi {IMAGE}", f"lacks the image {IMAGE}", LOAD),
            ("docker volume prune -af", "lacks the volume outer", "docker volume create outer"),
            (f"docker tag localhost/app {IMAGE}", "the image of web at lyon differs", LOAD),
        ):
            shell(lyon, fault)
            lab.expect_problem(problem)
            shell(lyon, cure)
            lab.expect_healthy()
        lab.do("$", "sitegate move app --to lyon")
        expect((running(paris), running(lyon)) == ([], ["web"]), "the project starts without its registry")
        shell(paris, f"docker commit --change 'ENV NEW=1' $(docker create {IMAGE} sh) {IMAGE}")
        lab.expect_problem("the image of web at paris differs")
        shell(paris, LOAD)
        lab.expect_healthy()


def image_stores(lab: Engines) -> None:
    """lyon keeps its images in containerd, where the same image has another id."""
    paris, lyon = lab.sites
    if lab.holder_and_standby()[0] is lyon:
        lab.do("$", "sitegate move shop --to paris")
        lab.expect_only_at(paris)
    classic, containerd = '"vfs"', '"native", "features": {"containerd-snapshotter": true}'
    switch = "docker ps -aq | xargs -r docker rm; sed -i 's/{}/{}/' /etc/docker/daemon.json; systemctl restart docker"
    shell(lyon, switch.format(classic, containerd) + "; docker import /root/image.tar localhost/app")
    standby_needs(lab)
    ids = {shell(host, f"docker image inspect --format '{{{{.Id}}}}' {IMAGE}") for host in lab.sites}
    expect(len(ids) == 2, "the two stores name the same image differently")
    shell(lyon, switch.format(containerd, classic))


def podman_as_docker(lab: Engines) -> None:
    with project(lab, "  web: {<<: *all}\n"):
        standby = lab.holder_and_standby()[1]
        shell(standby, r"""printf '#!/bin/sh\nexec podman "$@"\n' | install /dev/stdin /usr/local/bin/docker""")
        lab.do("$", ADOPT, 1, "is not Docker")
        shell(standby, "rm /usr/local/bin/docker")


def features(lab: Engines) -> None:
    """The features that makers use, their update script, and a restart of Docker with live-restore."""
    services = f"""  db: {{<<: *all, command: [sh, -c, 'sleep 3; echo >/up; {IDLE}'],
       healthcheck: {{test: [CMD, cat, /up], interval: 1s, start_interval: 1s, retries: 1, start_period: 600s}}}}
  web: {{extends: {{file: part.yaml, service: part}}, env_file: web.env, depends_on: {{db: {{condition: service_healthy}}}}}}
  none: {{<<: *all, deploy: {{replicas: 0}}}}
include: [part.yaml]
"""
    with project(lab, services) as (paris, lyon):
        for host in lab.sites:
            lab.write(host.name, "/opt/app/part.yaml", COMMON + "  part: {<<: *all}\n")
            lab.write(host.name, "/opt/app/web.env", "PRICE='$5'\n")
        shell(paris, "echo 'docker compose down; sleep 35; docker compose up -d' | install /dev/stdin update.sh; docker compose up -d")
        lab.do("$", ADOPT)
        token = lab.tiebreak.ticket("app")["token"]
        shell(paris, "docker compose run --no-deps web sh -c 'exit 1' || true; docker compose down; docker compose up -d")
        edit = "sed -i '{}' /etc/docker/daemon.json; systemctl reload docker"
        shell(paris, edit.format('s/^{/{"live-restore": true, /'))
        for prompt, command in MANUAL.commands("update.sh"):
            lab.do(prompt, command.replace("shop", "app"))
        shell(paris, "systemctl restart docker; " + edit.format("s/true/false/"))
        lab.expect_healthy()
        expect(lab.tiebreak.ticket("app")["token"] == token and running(paris) == ["db", "part", "web"], "nothing has moved")
        lab.do("$", "sitegate move app --to lyon")
        expect(running(lyon) == ["db", "part", "web"], "the project runs at the other site")


SCENARIOS = {
    "volumes": volumes,
    "adoption": adoption,
    "slow-start": slow_start,
    "stopped-service": stopped_service,
    "standby-needs": standby_needs,
    "image-stores": image_stores,
    "podman-as-docker": podman_as_docker,
    "features": features,
}
