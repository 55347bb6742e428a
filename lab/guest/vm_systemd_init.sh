#!/bin/busybox sh
# shellcheck shell=dash disable=SC2154
# PID 1 of a virtual host, until systemd takes over. Its root is the lab's view of the host, with all changes on its own disk.
# The kernel's command line sets $address.
/bin/busybox --install -s /bin
set -e
mount -t devtmpfs dev /dev
while read -r module; do insmod "/modules/$module.ko"; done </modules/at-boot
ip link set lo up
ip address add "$address/24" dev eth0
ip link set eth0 up
mkdir /lower /disk /host
mount -t 9p -o trans=virtio,version=9p2000.L,msize=512000,cache=loose,ro root /lower
mount -t ext4 /dev/vda /disk
mkdir -p /disk/upper /disk/work
mount -t overlay -o lowerdir=/lower,upperdir=/disk/upper,workdir=/disk/work overlay /host
mount -t 9p -o trans=virtio,version=9p2000.L shared /host/srv/lab
mount --move /dev /host/dev
exec switch_root /host /lib/systemd/systemd --unit=multi-user.target
