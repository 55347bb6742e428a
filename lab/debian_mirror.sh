#!/usr/bin/env bash
# Prints the Debian mirror that this machine's apt is configured with.
set -euo pipefail
codename=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
# shellcheck disable=SC2016 # apt expands the variable.
mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' "Release: $codename" "Component: main" | sed -n 1p)
if [ -z "$mirror" ]; then
    echo "error: apt has no Debian mirror for $codename" >&2
    exit 2
fi
echo "$mirror"
