"""What happens to the project. Unless a scenario allows for a loss, it must lose nothing."""

import contextlib
import fcntl
import functools
import itertools
import os
import random
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator

from lab.rig.disks import cut_power
from lab.rig.docker import expect_problem
from lab.rig.hosts import PATIENCE_S, Host, expect
from lab.rig.machine import until
from lab.suites.snapshots.shop import MANUAL, OWN, SLOW_S, VOLUME, Shop, inside, shell
from lab.suites.workloads.adoption import UNDONE

MAX_LAG_S = 30
STEADY_S = 25 * 60
MB = 10**6
FITHAW = 0xC0045878
# Even the small project has 20 MB that cannot be compressed.
FULL_COPY_BYTES = 20 * MB


def refusals(shop: Shop) -> None:
    paris, lyon, data = shop.holder, shop.standby, f"{VOLUME}/data"
    other = "docker run -d --name other --network none -v /usr:/usr:ro -v git:/git localhost/shop sleep 999"
    started = "docker inspect --format '{{.State.StartedAt}}' shop-web-1"
    before = shell(paris, started)
    for host, fault, cause, cure in (
        (lyon, f"umount {VOLUME}", "mount a btrfs file system", f"mount {VOLUME}"),
        (paris, f"mount -o remount,noflushoncommit {VOLUME}", "remount,flushoncommit", f"mount -o remount,flushoncommit {VOLUME}"),
        (paris, f"mkdir {data}", "is no subvolume", f"rmdir {data}"),
        (paris, f"touch {VOLUME}/app.db", "app.db is not replicated", f"rm {VOLUME}/app.db"),
        (lyon, leave(100 * MB, f"{VOLUME}/.sitegate-filler"), "free some space", f"rm {VOLUME}/.sitegate-filler; sync -f {VOLUME}"),
        (lyon, "docker rmi localhost/shop", "lacks the image localhost/shop", "docker load </srv/lab/image.tar"),
        (paris, other, "the container other uses", "docker rm -f other"),
        (paris, "ln -s ../../etc /opt/shop/up", "would break", "rm /opt/shop/up"),
        (paris, "mount -m -t tmpfs disk /opt/shop/disk", "the mount /opt/shop/disk", "umount /opt/shop/disk"),
    ):
        shell(host, fault)
        shop.do("$", shop.create, 1, cause)
        shell(host, cure)
    shop.do("$", f"{shop.create} --dry-run", says="would copy /opt/shop to")
    expect(shell(paris, started) == before, "nothing was stopped")


def failed_adoption(shop: Shop) -> None:
    """The project writes to the copy until the start of a follower fails, and the undo must keep that."""
    fails_once = "if [ -e /run/fails ]; then rm /run/fails; sleep 15; exit 1; fi"
    unit = f"[Service]\nExecStartPre=/bin/sh -c '{fails_once}'\nExecStart=/bin/sleep infinity\n"
    for host in shop.disk:
        host.write("/etc/systemd/system/last.service", unit)
        shell(host, "systemctl daemon-reload")
    shell(shop.holder, "systemctl start last; touch /run/fails")
    shop.do("$", f"{shop.create} --ticket last --unit last --with shop", 7, UNDONE, within_s=SLOW_S)
    traces = f"find {VOLUME} -mindepth 1; find /opt /var/lib/docker/volumes -maxdepth 2 -type l -o -name '*sitegate*' -o -name '*override*'"
    for host in shop.disk:
        expect(not (left := shell(host, traces)), f"nothing is left at {host.name}: {left}")


def received(shop: Shop, host: Host) -> int:
    line = [*shop.network.enter(host.place), "awk", "/eth0/ { print $2 }", "/proc/net/dev"]
    return int(subprocess.check_output(line))


@contextlib.contextmanager
def way_back(shop: Shop, host: Host) -> Iterator[None]:
    before = received(shop, host)
    yield
    shop.expect_marks("yes", "yes")
    count = received(shop, host) - before
    shop.say(f"  the way back sent {count / MB:.1f} MB")
    expect(count < FULL_COPY_BYTES, "only the difference is sent")


def move(shop: Shop) -> None:
    shop.do(f"root@{shop.standby.name}#", "docker container prune -f; docker volume prune -af")
    with way_back(shop, shop.holder):
        shop.swap()
        shop.do("$", MANUAL.commands("sitegate move")[0][1].replace("lyon", shop.holder.name))
    shop.do(f"root@{shop.standby.name}#", "docker compose --project-directory /opt/shop up -d", 1, "/run/sitegate/compose")


def at_any_moment(_: Shop) -> None:
    time.sleep(random.uniform(4, 8))


def in_receive(shop: Shop) -> None:
    scratch, name = inside(shop.standby, f"{OWN}/scratch"), f"large-{time.time():.0f}"
    shell(shop.holder, f"rm -f /opt/shop/large-*; head -c 100M /dev/urandom >{OWN}/large; mv {OWN}/large /opt/shop/{name}")
    end = time.monotonic() + PATIENCE_S
    while time.monotonic() < end:
        with contextlib.suppress(OSError):
            if any(0 < path.stat().st_size < 70 * MB for path in scratch.glob(f"*/opt/shop/{name}")):
                return
        time.sleep(0.005)
    raise TimeoutError("no receive was seen")


def delete_any_kept(shop: Shop) -> None:
    """The former holder has nothing of its own if the fault came just after a snapshot."""
    if any(inside(shop.standby, OWN).glob("diverged-*")):
        shop.delete_kept()


def uploads(host: Host) -> set[str]:
    return {path.name for path in inside(host, f"{VOLUME}/data/opt/shop/uploads").iterdir() if path.is_file() and path.stat().st_size}


def power_cut(shop: Shop, wait: Callable[[Shop], None] = at_any_moment, hits_both: bool = False) -> None:
    wait(shop)
    shop.swap()
    cut_power([shop.disk[shop.standby]] + [shop.disk[shop.holder]] * hits_both)
    if hits_both:
        shop.holder.boot()
    shop.judge(MAX_LAG_S)
    with way_back(shop, shop.standby):
        shop.standby.boot()
    delete_any_kept(shop)


def reset_holder(shop: Shop) -> None:
    """It boots again within its lease. It has the newest data, so it goes first, and its crash destroys nothing that the standby had."""
    (shop.holder.cgroup / "cgroup.freeze").write_text("1")
    written = uploads(shop.holder)
    cut_power([shop.disk[shop.holder]])
    copied = uploads(shop.standby)
    shop.unsynced |= written - copied
    shop.holder.boot()
    shop.judge(MAX_LAG_S)
    shop.expect_marks("yes", "yes")
    for host in shop.disk:
        lacking = sorted(copied - uploads(host))
        expect(bool(copied) and not lacking, f"{host.name} has every upload that the standby had, but lacks {lacking[:5]}")
    delete_any_kept(shop)


def hung_holder(shop: Shop) -> None:
    """The volume stops completing writes. Nothing can stop a process that waits for it, so the host is reset."""
    shop.swap()
    volume = os.open(inside(shop.standby, VOLUME), os.O_RDONLY)
    try:
        shell(shop.standby, f"fsfreeze --freeze {VOLUME}")
        expect_problem(shop, "disk")
        shop.judge(MAX_LAG_S)
    finally:
        fcntl.ioctl(volume, FITHAW)
        os.close(volume)
    until("the reset has ended", lambda: not shop.standby.is_running(), PATIENCE_S)
    shop.standby.end()
    shop.standby.boot()
    until("the host is up", shop.standby.is_well, PATIENCE_S)
    shop.do(f"root@{shop.standby.name}#", "sitegate fence test shop")
    shop.expect_marks("yes", "yes")
    delete_any_kept(shop)


def shut_down(shop: Shop) -> None:
    shop.swap()
    shop.standby.shut_down()
    shop.standby.expect_off()
    shop.standby.boot()


def typed(shop: Shop, has: str, changes: dict[str, str] | None = None) -> None:
    shop.follow(MANUAL.with_holder(shop.holder.name), has, changes)


def restore(shop: Shop) -> None:
    """The project loses exactly what it has written since the backup."""
    before = {name for name, _ in shop.acknowledged()}
    typed(shop, "subvolume snapshot")
    shop.await_writes()
    later = {name for name, _ in shop.acknowledged()[-2:]}
    typed(shop, "tar -C /srv/shop/data")
    shop.await_writes()
    found = set(shop.check()["names"])
    expect(before - shop.lost <= found and not later & found, "the project serves the backup")
    shop.judge(PATIENCE_S)
    shop.delete_kept()


def cold_backup(shop: Shop) -> None:
    """It outlasts `failover-after`."""
    slow = "--network none -v /usr:/usr:ro localhost/shop sh -c 'sleep 50; exec \"$0\" \"$@\"' tar"
    typed(shop, "busybox", {"busybox tar": slow})
    shell(shop.holder, "tar -tf /srv/pg.tar | grep -q PG_VERSION")


def major_upgrade(shop: Shop) -> None:
    typed(shop, "pg_dumpall")
    shop.delete_kept()


def sidecar(shop: Shop) -> None:
    """A permanent container that uses a volume does not delay a move, and none of its later writes vanishes."""
    old = shop.holder
    shell(old, "docker run -d --name sidecar --restart always --network none -v /usr:/usr:ro -v git:/git localhost/shop sleep 999")
    shop.swap()
    shop.do("$", f"sitegate move data --to {shop.holder.name}")
    shop.do(f"root@{old.name}#", "docker exec sidecar touch /git/late", 1, "Read-only")
    expect_problem(shop, "sleep (PID")
    shell(old, "docker rm -f sidecar")
    shop.delete_kept()


def reinit(shop: Shop) -> None:
    before = received(shop, shop.standby)
    shop.do("$", f"sitegate replica reinit data --site {shop.standby.name}")
    shop.delete_kept()
    expect(received(shop, shop.standby) - before > FULL_COPY_BYTES, "everything is sent")


def leave(count: int, path: str) -> str:
    return f"fallocate -l $(($(df -B1 --output=avail {VOLUME} | tail -n 1) - {count})) {path}; sync -f {VOLUME}"


def full_standby(shop: Shop) -> None:
    shell(shop.standby, leave(5 * MB, f"{OWN}/filler"))
    shell(shop.holder, "head -c 200M /dev/zero >/opt/shop/large-0")
    shop.expect_marks("no", "yes")
    expect_problem(shop, "free some space")
    shell(shop.standby, f"rm {OWN}/filler")
    shop.expect_marks("yes", "yes")
    shell(shop.holder, "rm /opt/shop/large-0")


def full_holder(shop: Shop) -> None:
    """Like a growing log, the filler also takes whatever becomes free."""
    shop.swap()
    shell(shop.standby, leave(5 * MB, f"{OWN}/filler"))
    shell(shop.standby, f"systemd-run -u filler timeout 300 sh -c 'until cat /dev/zero >>{OWN}/filler; do sleep 0.2; done 2>/dev/null'")
    shop.judge(MAX_LAG_S)
    shell(shop.standby, f"systemctl stop filler; rm {OWN}/filler")
    shop.expect_marks("yes", "yes")
    delete_any_kept(shop)


def new_volume(shop: Shop) -> None:
    """An update adds a volume, and the manual's commands bring it onto the snapshots."""
    edit = "sed -i \"s|'git:/git'|&, 'more:/more'|; s|pg: {}|&, more: {}|\" compose.yaml"
    shell(shop.holder, f"cd /opt/shop; {edit}; docker compose up -d; docker exec shop-web-1 touch /more/file")
    expect_problem(shop, "no ticket replicates the volume more")
    shop.follow(MANUAL, "ticket hand-back")
    shop.delete_kept()
    shop.settle()
    move(shop)
    shell(shop.holder, "docker exec shop-web-1 ls /more/file")


def second_project(shop: Shop) -> None:
    """It joins the running snapshots, and the standby has a folder and a volume of its own."""
    service = "{image: localhost/shop, network_mode: none, init: true, command: sleep 9999, volumes: ['/usr:/usr:ro', 'notes:/notes']}"
    for host in shop.disk:
        shell(host, f'mkdir /opt/blog; cd /opt/blog; echo "{{services: {{web: {service}}}, volumes: {{notes: }}}}" >compose.yaml')
        shell(host, f"cd /opt/blog; docker compose up -d; docker exec blog-web-1 touch /notes/{host.name}")
    add = "sitegate ticket add blog --compose /opt/blog/compose.yaml --with data --adopt"
    shop.do("$", add, 1, "--data-from")
    for _ in range(2):
        shop.do("$", f"{add} --data-from {shop.holder.name}", says="SITEGATE OK")
    shop.swap()
    shop.do("$", f"sitegate move data --to {shop.holder.name}")
    notes = shell(shop.holder, "docker exec blog-web-1 ls /notes; ls /var/lib/docker/volumes/blog_notes/_data.before-sitegate")
    expect(notes.split() == [shop.standby.name, shop.holder.name], f"it has the holder's data, and the other is kept: {notes}")
    shop.do("$", "sitegate revoke blog; sitegate ticket remove blog --ssh")


def unit(shop: Shop) -> None:
    """Its directory is a folder of a mounted subvolume, and it is idle after its start."""
    directory = "/srv/pool/notes"
    for host in shop.disk:
        shell(host, f"btrfs subvolume create {OWN}-pool; mount -m --bind {OWN}-pool /srv/pool; mkdir {directory}")
        text = f"[Service]\nUser=daemon\nWorkingDirectory={directory}/data\nExecStartPre=touch {host.name}\nExecStart=sleep 9999\n"
        shop.write(host.name, "/etc/systemd/system/notes.service", text)
    shell(shop.holder, f"cd {directory}; btrfs subvolume create data; chown daemon data; systemctl start notes")
    for flags in (f"notes-data --snapshots {directory}", "notes --unit notes --with notes-data"):
        shop.do("$", f"sitegate ticket add {flags} --adopt", says="SITEGATE OK")
    before = shell(shop.standby, f"sleep 10; readlink {directory}/data")
    expect(shell(shop.standby, f"sleep {MAX_LAG_S + 5}; readlink {directory}/data") == before, "idle data causes no snapshot")
    shop.do("$", f"sitegate health; sitegate move notes-data --to {shop.standby.name}")
    expect(shell(shop.standby, f"ls {directory}/data").split() == ["lyon", "paris"], "the unit has written at both sites")
    shop.do("$", "for ticket in notes notes-data; do sitegate revoke $ticket; sitegate ticket remove $ticket --ssh; done")


def steady(shop: Shop) -> None:
    """pgbench updates rows in place, which fragments their files. A pass lasts from the primary's snapshot to the standby's report."""
    shell(shop.holder, f"docker exec shop-db-1 pgbench -iqs 4; docker exec -d shop-db-1 pgbench -n -R 30 -T {STEADY_S}")
    (report,) = inside(shop.standby, "/run/sitegate-replica").rglob("copied")
    medians = []
    for _ in range(5):
        passes: dict[int, float] = {}
        most, end = 0, time.monotonic() + STEADY_S / 5
        while time.monotonic() < end:
            position = int(report.read_text().split()[-1])
            passes.setdefault(position, time.clock_gettime(time.CLOCK_BOOTTIME) - position / 100)
            most = max(most, *(len(list(inside(host, f"{OWN}/snapshots").iterdir())) for host in shop.disk))
            time.sleep(0.02)
        medians.append(statistics.median(itertools.islice(passes.values(), 1, None)))
        files = shell(shop.holder, f"du -sBMB {VOLUME}/data | cut -f 1")
        used = [shell(host, f"df -BMB --output=used {VOLUME} | tail -n 1") for host in (shop.holder, shop.standby)]
        shop.say(f"  {len(passes)} passes of {medians[-1]:.2f} s, at most {most} snapshots; files of {files} use {' and '.join(used)}")
        expect(most <= 2, "no site has more than two snapshots")
    expect(medians[-1] < 2 * medians[0], "the passes do not get longer")


def remove(shop: Shop) -> None:
    shop.follow(MANUAL, "ticket remove")
    shop.is_adopted = False
    expect(shell(shop.holder, f"ls -A {VOLUME}; readlink /opt/shop").split() == ["data", f"{VOLUME}/data/opt/shop"], "the data stays")
    for host in shop.disk:
        host.shut_down()
        host.expect_off()
        host.boot()


BEFORE_ADOPTION: dict[str, Callable[[Shop], None]] = {"refusals": refusals, "failed-adoption": failed_adoption}
SCENARIOS: dict[str, Callable[[Shop], None]] = {
    **BEFORE_ADOPTION,
    "move": move,
    "power-cut": power_cut,
    "power-cut-in-receive": functools.partial(power_cut, wait=in_receive),
    "both-cut-in-receive": functools.partial(power_cut, wait=in_receive, hits_both=True),
    "reset-holder": reset_holder,
    "hung-holder": hung_holder,
    "shutdown": shut_down,
    "restore": restore,
    "cold-backup": cold_backup,
    "major-upgrade": major_upgrade,
    "sidecar": sidecar,
    "reinit": reinit,
    "full-standby": full_standby,
    "full-holder": full_holder,
    "new-volume": new_volume,
    "second-project": second_project,
    "unit": unit,
    "steady": steady,
    "remove": remove,
}
