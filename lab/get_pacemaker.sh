#!/usr/bin/env bash
# Unpacks Debian 13's Pacemaker 3.0, corosync, pcs 0.12 and crmsh into a directory, for `python3 -m lab --cluster-stack DIRECTORY`.
# Nothing is installed. The packages come from the Debian mirror that this machine's apt is configured with.
#
#   get_pacemaker.sh DIRECTORY
set -euo pipefail
stack=$(realpath -m "${1:?usage: get_pacemaker.sh DIRECTORY}")
if [ -n "$(ls -A "$stack" 2>/dev/null)" ]; then
    echo "error: $stack is not empty" >&2
    exit 2
fi
mirror=$("$(dirname "$0")/debian_mirror.sh")

state=$(mktemp -d)
trap 'rm -rf "$state"' EXIT
mkdir -p "$state/lists/partial" "$state/archives/partial" "$stack"
touch "$state/status"
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" >"$state/sources.list"
# With an empty status file, apt downloads every dependency, including the C library.
trixie() {
    apt-get --quiet=2 --no-install-recommends --option "Dir::State=$state" --option "Dir::State::status=$state/status" \
        --option "Dir::Cache=$state" --option "Dir::Etc::SourceList=$state/sources.list" --option Dir::Etc::SourceParts=- \
        --option "APT::Sandbox::User=$(id -un)" "$@"
}
trixie update --error-on=any
trixie install --download-only pacemaker pacemaker-cli-utils pacemaker-resource-agents resource-agents corosync pcs crmsh libc-bin >/dev/null
for package in "$state"/archives/*.deb; do
    dpkg-deb --extract "$package" "$state/root"
done
rm -rf "$state"/root/usr/share/{doc,info,locale,man}
mv "$state/root/usr" "$stack"
chmod 755 "$stack"
# shellcheck disable=SC2016 # dpkg-deb expands the variables.
for package in "$state"/archives/{pacemaker,corosync,pcs,crmsh}_*.deb; do
    dpkg-deb --show --showformat '${Package} ${Version}\n' "$package"
done
