"""A cluster as users have them.

The ticket gates the group `shop` and the promotion of `ledger`, and both write to the shared file. `mydb` starts slowly, and `web` stops
slowly. `report` starts more slowly still, and no ticket gates it.
"""

from collections.abc import Mapping


def pairs(element: str, owner: str, values: Mapping[str, object]) -> str:
    listed = "".join(f'<nvpair id="{owner}-{name}" name="{name}" value="{value}"/>' for name, value in values.items())
    return f'<{element} id="{owner}-{element}">{listed}</{element}>'


def primitive(name: str, agent: str, parameters: Mapping[str, object], roles: tuple[str, ...] = ("Started",), timeout_s: int = 180) -> str:
    provider, kind = agent.split(":")
    slow = "".join(f'<op id="{name}-{action}" name="{action}" interval="0" timeout="{timeout_s}s"/>' for action in ("start", "stop"))
    monitors = "".join(f'<op id="{name}-{role}" name="monitor" interval="{10 + n}s" role="{role}"/>' for n, role in enumerate(roles))
    return (
        f'<primitive id="{name}" class="ocf" provider="{provider}" type="{kind}">'
        f"{pairs('instance_attributes', name, parameters)}<operations>{slow}{monitors}</operations></primitive>"
    )


def delay(name: str, start_s: int, stop_s: int) -> str:
    return primitive(name, "heartbeat:Delay", {"startdelay": start_s, "stopdelay": stop_s, "mondelay": 0})


def when_ready(resource: str) -> str:
    """The resource starts only on nodes that keep the deadlines."""
    return (
        f'<rsc_location id="{resource}-ready" rsc="{resource}"><rule id="{resource}-unready" score="-INFINITY">'
        f'<expression id="{resource}-unset" attribute="sitegate-ready" operation="not_defined"/></rule></rsc_location>'
    )


def constraints(resource: str, role: str, policy: str) -> str:
    gate = f'<rsc_ticket id="{resource}-needs-db" ticket="db" rsc="{resource}" rsc-role="{role}" loss-policy="{policy}"/>'
    return gate + when_ready(resource)


def fence_device(name: str, parameters: Mapping[str, object]) -> str:
    return f'<primitive id="{name}" class="stonith" type="fence_lab">{pairs("instance_attributes", name, parameters)}</primitive>'


def writer(name: str, ticket: str, site: str, roles: tuple[str, ...] = ("Started",), timeout_s: int = 180) -> str:
    parameters = {"ticket": ticket, "site": site, "writer": "/srv/lab/writer.py", "writes": "/srv/lab/writes"}
    return primitive(name, "lab:Writer", parameters, roles, timeout_s)


def ledger(ticket: str, site: str, timeout_s: int = 180, role: str = "Started") -> str:
    meta = pairs("meta_attributes", "ledger-clone", {"promotable": "true", "target-role": role})
    return f'<clone id="ledger-clone">{meta}{writer("ledger", ticket, site, ("Promoted", "Unpromoted"), timeout_s)}</clone>'


def shop(site: str, slow_s: int, role: str = "Started") -> str:
    """With `report`, which is disabled, so that the set-up need not wait for it."""
    report = delay("report", slow_s * 8 // 5, 0).replace("<operations>", f"{pairs('meta_attributes', 'report', DISABLED)}<operations>")
    meta = pairs("meta_attributes", "shop", {"target-role": role})
    return f'<group id="shop">{meta}{writer("mydb", "db", site)}{delay("web", 0, 0)}</group>{report}'


def on_disk(ticket: str, site: str, is_drbd: bool = False) -> tuple[str, str]:
    """The resources and constraints of a geo cluster as the guides build it. Only the promotion of the disk needs the ticket."""
    agent, parameters = ("linbit:drbd", {"drbd_resource": "r0"}) if is_drbd else ("pacemaker:Stateful", {})
    disk = primitive("disk", agent, parameters, ("Promoted", "Unpromoted"), 240)
    disk = disk.replace("<operations>", '<operations><op id="disk-demote" name="demote" interval="0" timeout="90s"/>')
    resources = (
        f'<clone id="disk-clone">{pairs("meta_attributes", "disk-clone", {"promotable": "true"})}{disk}</clone>'
        f'<group id="served">{primitive("fs", "pacemaker:Dummy", {}, timeout_s=90)}{writer("mydb", ticket, site, timeout_s=120)}</group>'
    )
    return resources, (
        f'<rsc_ticket id="disk-needs-{ticket}" ticket="{ticket}" rsc="disk-clone" rsc-role="Promoted" loss-policy="demote"/>'
        '<rsc_order id="served-after-disk" first="disk-clone" first-action="promote" then="served" then-action="start"/>'
        '<rsc_colocation id="served-with-disk" rsc="served" with-rsc="disk-clone" with-rsc-role="Promoted" score="INFINITY"/>'
    )


def cib(site: str, slow_s: int) -> str:
    gates = constraints("shop", "Started", "stop") + constraints("ledger-clone", "Promoted", "demote")
    return with_stonith(shop(site, slow_s) + ledger("db", site), gates)


def with_stonith(resources: str, gates: str) -> str:
    device = fence_device("fence", {"pcmk_host_check": "none"})
    # On a busy machine, Pacemaker would run one action at a time.
    properties = pairs("cluster_property_set", "options", {"dc-deadtime": "5s", "load-threshold": "10000%"})
    return (
        '<cib validate-with="pacemaker-3.7" admin_epoch="0" epoch="1" num_updates="0"><configuration>'
        f"<crm_config>{properties}</crm_config><nodes/><resources>{device}{resources}</resources><constraints>{gates}</constraints>"
        f"<rsc_defaults>{pairs('meta_attributes', 'defaults', {'resource-stickiness': 100})}</rsc_defaults></configuration><status/></cib>"
    )


DISABLED = {"target-role": "Stopped"}
