#!/usr/bin/env bash
# Installs Debian into a directory, for `python3 -m lab --host-root DIRECTORY`. Needs root and mmdebstrap.
#
#   get_debian.sh [--release 12|13|unstable] DIRECTORY [PACKAGE…]
set -euo pipefail
release=13
if [ "${1:-}" = --release ]; then
    release=${2:-}
    shift 2 || true
fi
containers=(docker.io docker-cli docker-compose podman crun busybox-static btrfs-progs zstd git)
case $release in
12) suite=bookworm containers=("${containers[@]/docker-cli/}") ;;
13) suite=trixie ;;
unstable) suite=sid ;;
*) echo "error: choose the release 12, 13 or unstable" >&2 && exit 2 ;;
esac
root=$(realpath -m "${1:?usage: get_debian.sh [--release 12|13|unstable] DIRECTORY [PACKAGE…]}")
if [ -n "$(ls -A "$root" 2>/dev/null)" ]; then
    echo "error: $root is not empty" >&2
    exit 2
fi
mirror=$("$(dirname "$0")/debian_mirror.sh")
host=(systemd-sysv dbus libpam-systemd mount openssh-client openssh-server python3 procps iproute2 sudo curl needrestart dpkg-repack)
workloads=(postgresql mariadb-server mariadb-backup rsync haproxy mediawiki apache2 libapache2-mod-php php-pgsql php-mysql php-apcu)
# A mirror may be a snapshot, whose lists have expired.
# The lab creates PostgreSQL's clusters itself. The masked units would configure the kernel, which the hosts share with this machine.
# shellcheck disable=SC2016 # mmdebstrap passes the directory to each hook.
unshare --mount --pid --uts --ipc --fork --kill-child --mount-proc mmdebstrap --quiet --mode=root --variant=apt \
    --include="${host[*]} ${workloads[*]} ${containers[*]} ${*:2}" --dpkgopt=force-unsafe-io \
    --setup-hook='echo "create_main_cluster = false" | install -D -m 644 /dev/stdin "$1/etc/postgresql-common/createcluster.d/lab.conf"' \
    --customize-hook='chroot "$1" systemctl mask systemd-sysctl systemd-binfmt systemd-modules-load' \
    "$suite" "$root" "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg check-valid-until=no] $mirror $suite main"
