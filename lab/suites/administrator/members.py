"""Changes of the members. A formation goes through one of them."""

from lab.rig.network import address
from lab.rig.text import replaced
from lab.suites.administrator import edits
from lab.suites.administrator.desk import Desk, Violation
from lab.suites.administrator.judges import WAY_OUT, kept


def forget(desk: Desk, host: str) -> None:
    desk.collect_receipts()
    for machine in desk.formation.site(host):
        if machine.init:
            machine.power_off()
    del desk.machines[host]
    for names in (desk.hosts, desk.sites):
        if host in names:
            names.remove(host)


def add(desk: Desk) -> None:
    before = desk.settled()
    desk.add("bern", desk.dice.choice(("site", "arbitrator")))
    kept(desk, before, desk.settled(), (), "adding a member")


def remove(desk: Desk) -> None:
    """A site that holds nothing, where two others are left."""
    before = desk.settled()
    idle = [site for site in desk.site_names() if site not in {site for site, _ in before.values()}]
    if len(desk.site_names()) < 3 or not idle:
        return add(desk)
    desk.remove(site := desk.dice.choice(idle), "")
    kept(desk, before, desk.settled(), (), "removing a member")
    forget(desk, site)


def replace(desk: Desk) -> None:
    before = desk.settled()
    desk.tell("# tiebreak is dead for good")
    desk.machines["tiebreak"].power_off()
    desk.replace("tiebreak", "tiebreak2", "")
    kept(desk, before, desk.settled(), (), "replacing the arbitrator")
    forget(desk, "tiebreak")


def reinstall(desk: Desk) -> None:
    """The remedies readmit it."""
    host = desk.dice.choice(desk.hosts)
    desk.collect_receipts()
    desk.tell(f"# {host} is reinstalled")
    for machine in desk.formation.site(host):
        machine.power_off()
        machine.format()
        machine.orders = {}
    desk.formation.start_one(host, desk.offsets())
    # Its manual tickets are lost with its store.
    desk.granted = {name: since for name, since in desk.granted.items() if not desk.drawn[name].is_manual}


def readdress(desk: Desk) -> None:
    before, machine = desk.settled(), desk.machines["tiebreak"]
    old, new = address(machine.node), address(machine.node + 100)
    desk.tell(f"# tiebreak gets the address {new}")
    machine.run("ip", "address", "add", f"{new}/24", "dev", "eth0")
    edits.apply(desk, lambda text: replaced(text, f'"{old}', f'"{new}'), f"{old} becomes {new}")
    kept(desk, before, desk.settled(), (), "a new address")


def recover(desk: Desk) -> None:
    """A majority is lost for good. Two sites are left, if there were four."""
    alive = desk.dice.sample(desk.site_names(), (len(desk.hosts) - 1) // 2)
    dead = [host for host in desk.hosts if host not in alive]
    desk.tell(f"# {', '.join(dead)} are dead for good")
    for host in dead:
        forget(desk, host)
    desk.granted.clear()
    command = ["recover", "--dead", ",".join(dead), "--reason", "fire", "--yes-they-are-gone-for-good"]
    desk.expect_lost(dead)
    # It waits out the longest lease, which may outlast one attempt.
    if desk.type(alive[0], *command, "--timeout", f"{desk.failover_s + 10:.0f}s").returncode != 0:
        raise Violation(WAY_OUT, "`recover` does not succeed")


CHANGES = (add, remove, replace, reinstall, readdress, recover)
