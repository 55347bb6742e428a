#!/usr/bin/env bash
# Fills a directory for `python3 -m lab --suite kubernetes --kubernetes DIRECTORY`: Kubernetes and Helm from conda-forge, and etcd,
# containerd, runc, the CNI plugins and BusyBox from Debian. Nothing is installed. Needs micromamba.
#
#   get_kubernetes.sh DIRECTORY
set -euo pipefail

tools=$(realpath -m "${1:?usage: get_kubernetes.sh DIRECTORY}")
if [ -n "$(ls -A "$tools" 2>/dev/null)" ]; then
    echo "error: $tools is not empty" >&2
    exit 2
fi
# Later versions refuse a kernel whose controllers are in cgroup v1.
micromamba create --quiet --yes --prefix "$tools" --channel conda-forge kubernetes-{server,client}=1.34.3 kubernetes-helm

downloads=$(mktemp -d)
trap 'rm -rf "$downloads"' EXIT
cd "$downloads"
apt-get --quiet=2 --option "APT::Sandbox::User=$(id -un)" download etcd-server containerd runc containernetworking-plugins busybox-static
for package in *.deb; do
    dpkg-deb --extract "$package" root
done
find root/bin root/usr/bin root/usr/sbin -type f -exec mv --target-directory="$tools/bin" {} +
mv root/usr/lib/cni "$tools/cni"
