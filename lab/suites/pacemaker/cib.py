"""Scenarios of `--suite pacemaker` about what an administrator may write into the CIB. Each begins and ends with the ticket at paris.

Most are played at lyon with a ticket of their own, which `sitegate-fenced prove` takes away. Its answer is compared with the processes
that really run. No container is booted: in `probe-bundle`, Pacemaker's real agent calls a stand-in for podman.
"""

import json
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from lab import GUEST
from lab.rig.call import calling
from lab.rig.cib import delay, when_ready
from lab.rig.machine import until
from lab.rig.pacemaker_node import PacemakerNode
from lab.suites.pacemaker import probe
from lab.suites.pacemaker.lab import COMMAND_S_MAX, SPARE, TICKET, PacemakerLab
from lab.suites.pacemaker.scenarios import moved

TRIAL = "trial"
# Long enough for a proof on a busy machine, and for one that must not come.
PROOF_S, REFUSAL_S = 30, 3
# A container is a process with the container's name as its argument.
PODMAN = '#!/bin/sh\n[ "$1" = exec ] && pgrep -f "^container-$2 " >/dev/null || exit 125\n'


def expect(truth: object, otherwise: str) -> None:
    if not truth:
        raise RuntimeError(otherwise)


def settle(node: PacemakerNode) -> None:
    node.must("crm_resource", "--wait", "--timeout", "30s")


@contextmanager
def configured(node: PacemakerNode, xml: str) -> Iterator[None]:
    """Adds `xml` to the cluster's configuration for the duration of the block."""
    before = node.must("cibadmin", "--query", "--scope", "configuration")
    node.must("cibadmin", "--modify", "--allow-create", "--scope", "configuration", "--xml-text", f"<configuration>{xml}</configuration>")
    settle(node)
    yield
    node.must("cibadmin", "--replace", "--scope", "configuration", "--xml-pipe", feed=before)
    node.run("crm_ticket", "--ticket", TRIAL, "--cleanup", "--force")
    settle(node)


def prove(lab: PacemakerLab, seconds: int, *options: str) -> Any:
    return json.loads(
        lab.seat("lyon").run(lab.program("sitegate-fenced"), "prove", *options, TRIAL, time.time_ns() // 10**6, seconds).stdout
    )


def warnings(lab: PacemakerLab) -> str:
    done = lab.seat("lyon").run(lab.program("sitegate-fenced"), "--check", "--config", "/etc/sitegate/fenced.toml")
    return str(done.stdout + done.stderr)


def writer(name: str) -> str:
    """A resource whose writes go to a file of its own, where they do not count for the lab's ticket."""
    parameters = {"ticket": TRIAL, "site": "lyon", "writer": GUEST / "writer.py", "writes": f"/run/{name}.writes"}
    pairs = "".join(f'<nvpair id="{name}-{key}" name="{key}" value="{value}"/>' for key, value in parameters.items())
    return (
        f'<primitive id="{name}" class="ocf" provider="lab" type="Writer">'
        f'<instance_attributes id="{name}-p">{pairs}</instance_attributes></primitive>'
    )


def writes(node: PacemakerNode, name: str) -> bool:
    return bool(node.run("pgrep", "--full", f"/run/{name}.writes").returncode == 0)


@contextmanager
def running(
    lab: PacemakerLab, constraints: str = f'<rsc_ticket id="t" ticket="{TRIAL}" rsc="w"/>', more: str = ""
) -> Iterator[PacemakerNode]:
    """The resource `w` runs at lyon, and the ticket is granted."""
    node: PacemakerNode = lab.seat("lyon")
    node.must("touch", "/run/writers/w.by-time", "/run/w.writes")
    node.must("crm_ticket", "--ticket", TRIAL, "--grant", "--force")
    with configured(node, f"<resources>{writer('w')}{more}</resources><constraints>{constraints}</constraints>"):
        until("w runs", lambda: writes(node, "w"), COMMAND_S_MAX)
        yield node


def expect_stopped(lab: PacemakerLab, node: PacemakerNode) -> None:
    answer = prove(lab, PROOF_S)
    expect(not writes(node, "w"), f"w still runs: {answer}")
    expect(answer["proven"], f"no proof although w has stopped: {answer}")


def expect_no_proof(lab: PacemakerLab, runs: Callable[[], bool]) -> None:
    answer = prove(lab, REFUSAL_S)
    expect(runs(), "the scenario's resource has stopped")
    expect(not answer["proven"], f"a proof while the resource runs: {answer}")
    lab.log("no proof", why=answer["why"])


def set_by_reference(lab: PacemakerLab) -> None:
    """The constraint includes its resources with id-ref, and the stop fails."""
    constraints = (
        '<rsc_order id="o"><resource_set id="shared"><resource_ref id="w"/></resource_set></rsc_order>'
        f'<rsc_ticket id="t" ticket="{TRIAL}"><resource_set id-ref="shared"/></rsc_ticket>'
    )
    with running(lab, constraints) as node:
        node.must("touch", "/run/writers/w.stop-fails")
        expect_no_proof(lab, lambda: writes(node, "w"))
        node.must("rm", "/run/writers/w.stop-fails")
        node.must("crm_resource", "--cleanup", "--resource", "w")
        expect_stopped(lab, node)


def empty_constraint(lab: PacemakerLab) -> None:
    """The constraint names a template that the resource was meant to use, and does not."""
    constraints = "".join(f'<rsc_ticket id="t-{ticket}" ticket="{ticket}" rsc="unused"/>' for ticket in (TRIAL, f"ticket-{SPARE}"))
    with running(lab, constraints, '<template id="unused" class="ocf" provider="lab" type="Writer"/>') as node:
        expect_no_proof(lab, lambda: writes(node, "w"))
        expect("unused matches no resource" in warnings(lab), "--check does not warn of the constraint")


def no_constraint(lab: PacemakerLab) -> None:
    """The constraint misspells the ticket, so the ticket gates nothing."""
    lab.seat("lyon").must("crm_ticket", "--ticket", "trail", "--grant", "--force")
    with running(lab, '<rsc_ticket id="t" ticket="trail" rsc="w"/>') as node:
        expect_no_proof(lab, lambda: writes(node, "w"))
        expect(prove(lab, PROOF_S, "--allow-empty")["proven"], "no proof although an empty set is allowed")
        expect(f"ticket-{SPARE} gates nothing" in warnings(lab), "--check does not warn of a ticket without a constraint")
    node.run("crm_ticket", "--ticket", "trail", "--cleanup", "--force")


def slow_planned_stop(lab: PacemakerLab) -> None:
    """A planned stop takes longer than the level allows, which is a warning."""

    def warns() -> bool:
        return "its last planned stop took" in lab.ask("lyon", "status", "--all").stdout

    gate = f'<rsc_ticket id="t" ticket="ticket-{TICKET}" rsc="slow" loss-policy="stop"/>'
    paris, slow = lab.seat("paris"), delay("slow", 0, int(lab.level_s) + 2)
    with configured(paris, f"<resources>{slow}</resources><constraints>{gate}{when_ready('slow')}</constraints>"):
        lab.wish("paris", "move", TICKET, "--to", "lyon")
        until("status names the slow stop", warns, COMMAND_S_MAX)
    lab.wish("paris", "move", TICKET, "--to", "paris")
    lab.expect_at("paris")


def high_epoch(lab: PacemakerLab) -> None:
    """Each revoke raises the epoch, at 1 000 000 and above."""
    for site in lab.clusters:
        epoch = max(1_000_000, int(lab.seat(site).cib().get("epoch")) + 100)
        lab.seat(site).must("cibadmin", "--modify", "--xml-text", f'<cib epoch="{epoch}"/>')
    with running(lab) as node:
        before = int(node.cib().get("epoch"))
        expect_stopped(lab, node)
        expect(int(node.cib().get("epoch")) > before, "the revoke has not raised the epoch")
    moved(lab)


def comments(lab: PacemakerLab) -> None:
    """Comments that look like elements are added while the ticket is granted."""
    with running(lab) as node:
        notes = "".join(f"<!--# changed by Ann <ann@example.com>, request {number} -->" for number in range(40))
        resources = node.must("cibadmin", "--query", "--scope", "resources")
        node.must(
            "cibadmin", "--replace", "--scope", "resources", "--xml-pipe", feed=resources.replace("<primitive", f"{notes}<primitive", 1)
        )
        node.must("crm_attribute", "--type", "crm_config", "--name", "lab", "--update", "comments")
        expect(node.must("cibadmin", "--query").count("<ann@") == 40, "Pacemaker has dropped the comments")
        expect_stopped(lab, node)


def node_in_maintenance(lab: PacemakerLab) -> None:
    """A stopped resource is started by hand on a node in maintenance, where Pacemaker still shows it as managed."""
    with running(lab) as node:
        expect_stopped(lab, node)
        node.must("crm_attribute", "--node", node.name, "--name", "maintenance", "--update", "true")
        node.must("crm_resource", "--force-start", "--force", "--resource", "w")
        expect_no_proof(lab, lambda: writes(node, "w"))
        node.must("crm_resource", "--force-stop", "--force", "--resource", "w")
        expect_stopped(lab, node)


def probe_bundle(lab: PacemakerLab) -> None:
    """A stopped bundle is proven in maintenance mode, and one whose container was started by hand is not."""
    node = lab.seat("lyon")
    node.write("/usr/bin/podman", PODMAN, "755")
    bundle = (
        '<resources><bundle id="b"><podman image="lab"/><network ip-range-start="192.0.2.77" host-interface="eth0"/>'
        '<primitive id="inner" class="ocf" provider="pacemaker" type="Dummy"/></bundle></resources>'
        f'<constraints><rsc_ticket id="t" ticket="{TRIAL}" rsc="b"/></constraints>'
    )
    with configured(node, bundle):
        node.must("crm_attribute", "--type", "crm_config", "--name", "maintenance-mode", "--update", "true")
        expect((answer := prove(lab, PROOF_S))["proven"], f"no proof for a stopped bundle: {answer}")
        node.must("setsid", "--fork", "bash", "-c", "exec -a container-b-podman-0 sleep 600 >/dev/null 2>&1")
        expect_no_proof(lab, lambda: node.answers("podman", "exec", "b-podman-0"))
        node.must("pkill", "--full", "^container-b-podman-0 ")
        node.must("ip", "address", "add", "192.0.2.77/32", "dev", "eth0")
        expect_no_proof(lab, lambda: "192.0.2.77" in node.must("ip", "address"))
        node.must("ip", "address", "delete", "192.0.2.77/32", "dev", "eth0")
        expect((answer := prove(lab, PROOF_S, "--probe"))["proven"], f"no proof after the container has ended: {answer}")


def probe_systemd(lab: PacemakerLab) -> None:
    """See probe.py."""
    command = ["unshare", "--net", "--mount", *calling(probe.apart, lab.options.programs)]
    expect(subprocess.call(command) == 0, "a resource of class systemd is not probed correctly")


def slow_stops(lab: PacemakerLab) -> None:
    """`--check` warns of a stop that outlasts the level, however the timeouts are written."""
    node, dummy = lab.seat("lyon"), 'class="ocf" provider="pacemaker" type="Stateful"'
    operations = (
        '<operations><op id="x-s" name="stop" interval="0" timeout="{}"/>'
        '<op id="x-d" name="demote" interval="0" timeout="50"/></operations>'
    ).format
    promotable = '<meta_attributes id="x-m"><nvpair id="x-p" name="promotable" value="true"/></meta_attributes>'
    defaults = '<op_defaults><meta_attributes id="x-o"><nvpair id="x-t" name="timeout" value="600"/></meta_attributes></op_defaults>'
    for resources, more, seconds in (
        (f'<primitive id="x" {dummy}/>', defaults, 600),
        (f'<template id="y" {dummy}>{operations("5min")}</template><primitive id="x" template="y"/>', "", 300),
        (f'<primitive id="x" {dummy}>{operations("PT10M")}</primitive>', "", 20),
        (f'<clone id="x">{promotable}<primitive id="y" {dummy}>{operations(4)}</primitive></clone>', "", 54),
        (f'<group id="x"><primitive id="y" {dummy}>{operations(4)}</primitive><primitive id="z" {dummy}/></group>', "", 24),
    ):
        with configured(
            node, f'<resources>{resources}</resources><constraints><rsc_ticket id="t" ticket="ticket-{SPARE}" rsc="x"/></constraints>{more}'
        ):
            found = warnings(lab)
            expect(f"may take {seconds} s to stop" in found, f"--check does not warn of {seconds} s: {found}")


def runnable(lab: PacemakerLab) -> None:
    """`sitegate-runnable` follows the cluster's state, whether the ticket is unknown or on standby, and starts nothing."""
    node = lab.seat("lyon")

    def answer(resource: str = "w") -> tuple[int, str]:
        done = node.run(lab.program("sitegate-runnable"), resource)
        return done.returncode, done.stdout.strip()

    with configured(node, f'<resources>{writer("w")}</resources><constraints><rsc_ticket id="t" ticket="{TRIAL}" rsc="w"/></constraints>'):
        expect((found := answer()) == (0, ""), f"a healthy resource is not runnable: {found}")
        node.must("crm_ticket", "--ticket", TRIAL, "--standby")
        expect((found := answer()) == (0, ""), f"a ticket on standby hides a healthy resource: {found}")
        expect(not node.granted(TRIAL) and not writes(node, "w"), "the simulation has changed the cluster")
        expect((found := answer("absent")) == (1, "the cluster has no resource absent"), f"an unknown resource: {found}")
        node.must("crm_resource", "--ban", "--resource", "w", "--node", node.name)
        expect((found := answer())[0] == 1 and "could not run on any node" in found[1], f"a banned resource: {found}")


def supported_version(lab: PacemakerLab) -> None:
    """`--check` accepts the Pacemaker under test, and warns when its tools report an older or a later series."""
    node = lab.seat("lyon")
    expect("sitegate supports" not in (found := warnings(lab)), f"--check warns of this Pacemaker: {found}")
    node.must("cp", "/usr/sbin/cibadmin", "/usr/sbin/cibadmin.real")
    for version, warning in (("2.0.5", "is too old"), ("3.1.0", "is untested")):
        script = f'#!/bin/sh\n[ "$1" != --version ] || exec echo Pacemaker {version}\nexec /usr/sbin/cibadmin.real "$@"\n'
        node.write("/usr/sbin/cibadmin.new", script, "755")
        node.must("mv", "/usr/sbin/cibadmin.new", "/usr/sbin/cibadmin")
        expect(f"Pacemaker {version} {warning}" in (found := warnings(lab)), f"--check does not warn of {version}: {found}")
    node.must("mv", "/usr/sbin/cibadmin.real", "/usr/sbin/cibadmin")


SCENARIOS = {
    function.__name__.replace("_", "-"): function
    for function in (
        runnable,
        supported_version,
        set_by_reference,
        empty_constraint,
        no_constraint,
        high_epoch,
        slow_planned_stop,
        comments,
        node_in_maintenance,
        probe_bundle,
        probe_systemd,
        slow_stops,
    )
}
