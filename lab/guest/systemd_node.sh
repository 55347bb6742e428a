#!/bin/bash
# A machine with a real systemd, from inside its namespaces (manual.py): on a copy-on-write view of this one's root, whose changes outlive a power
# cut in DIRECTORY. What all machines share is at /srv/lab.
#
#   systemd_node.sh NAME DIRECTORY SHARED
set -euo pipefail
name=$1 disk=$2 shared=$3
root=$disk/root
mount --make-rprivate /
hostname "$name"
mkdir -p "$disk"/{new,work,root}
first=$([ -e "$disk/new/etc/hostname" ] || echo yes)
mount -t overlay overlay -o "lowerdir=${LAB_CLUSTER_STACK:+$LAB_CLUSTER_STACK:}/,upperdir=$disk/new,workdir=$disk/work" "$root"
mount -t proc proc "$root/proc"
for part in dev sys; do mount --rbind "/$part" "$root/$part"; done
for part in run tmp var/tmp dev/shm; do mount -t tmpfs tmpfs "$root/$part"; done
mkdir -p "$root/srv/lab" "$root/run/writers"
mount --bind "$shared" "$root/srv/lab"
cp /proc/sys/kernel/random/uuid "$root/run/boot_id"
mount --bind "$root/run/boot_id" "$root/proc/sys/kernel/random/boot_id"
if [ "$first" ]; then
    echo "$name" >"$root/etc/hostname"
    cp "$shared/hosts" "$root/etc/hosts"
    # Without an id, systemd would enable every service that is installed here.
    tr -d - </proc/sys/kernel/random/uuid >"$root/etc/machine-id"
    rm -rf "$root/etc/corosync/corosync.conf" "$root"/var/lib/{pcsd,pacemaker/cib}/* "$root/root/.ssh"
    cp -r "$shared/ssh" "$root/root/.ssh"
    # What is installed here besides, and what waits for hardware that is not there.
    find "$root/etc/systemd/system" -name '*.wants' -exec rm -r {} +
    for unit in systemd-networkd-wait-online.service console-getty.service getty.target; do
        ln -sf /dev/null "$root/etc/systemd/system/$unit"
    done
    mkdir -p "$root/etc/systemd/system/multi-user.target.wants" "$root/usr/lib/ocf/resource.d/lab"
    for unit in ssh pcsd pcsd-ruby; do
        ln -s "/lib/systemd/system/$unit.service" "$root/etc/systemd/system/multi-user.target.wants/"
    done
    install -D -m 644 "${0%/*}/pcsd.conf" "$root/etc/systemd/system/pcsd.service.d/lab.conf"
    install -m 755 "$shared/ocf_writer.sh" "$root/usr/lib/ocf/resource.d/lab/Writer"
    install -m 755 "$shared/fence_lab.sh" "$root/usr/sbin/fence_lab"
fi
cd "$root"
mkdir -p mnt
pivot_root . mnt
umount -l /mnt
container=lab exec /lib/systemd/systemd --system --unit=multi-user.target
