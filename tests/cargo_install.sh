#!/usr/bin/env bash
# Installs the last commit with `cargo install --git`, and runs the playground outside any checkout: tests/cargo_install.sh
#
# It takes as long as a cold release build, so CI does not run it. tests/package_files.py checks the same without the build.
set -euo pipefail
repository=$(cd "$(dirname "$0")/.." && pwd)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"

commit=$(git -C "$repository" rev-parse HEAD)
cargo install --locked --root "$scratch" --git "file://$repository" --rev "$commit" sitegate
diff <(printf '%s\n' sitegate sitegate-{arbitrator,deputy,fenced,postgres,replica,runnable} sitegated) <(LC_ALL=C ls bin)
bin/sitegate --version | grep -F "(${commit:0:12})"
bin/sitegate playground --scenario all
