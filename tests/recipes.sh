#!/usr/bin/env bash
# Tests the built-in recipes, one of 0.3.0 without optional verbs, and two with a planted mistake, which must fail:
# tests/recipes.sh PROGRAMS [OPTION…]
#
# Needs root, MariaDB with mariadb-backup, rsync, setfacl, btrfs-progs, zstd and socat.
# The options are those of `sitegate recipe test`, such as --story.
set -euo pipefail
sitegate=${1:?usage: tests/recipes.sh PROGRAMS [OPTION...]}/sitegate
shift
root=$(realpath "$(dirname "$0")/..")
for module in files_recipe files_exact snapshots_recipe; do
    env --chdir="$root" SITEGATE_REPLICA="$(realpath "$sitegate-replica")" python3 -B -m "tests.$module"
done
# CI, which picks stories, has the lab's suite of that name instead.
[ "$#" != 0 ] || "$sitegate" recipe test snapshots
"$sitegate" recipe test files "$@"
"$sitegate" recipe test mariadb "$@"
"$sitegate" recipe test "$root/tests/recipe-files-0.3.0" --max-lag 5s "$@"

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
# finds RECIPE EDIT COMPLAINT OPTION…: the test has to fail the recipe after this edit.
finds() {
    sed "$2" "$root/conf/recipes/$1" >"$scratch/$1"
    chmod +x "$scratch/$1"
    if "$sitegate" recipe test "$scratch/$1" "${@:4}" >"$scratch/output" 2>&1 || ! grep "FAILED: $3" "$scratch/output"; then
        cat "$scratch/output"
        echo "error: the test has not found the planted mistake" >&2
        exit 1
    fi
}
# Like MariaDB by default, this primary stops waiting for its standby by itself.
finds mariadb 's/^NEVER_MS=.*/NEVER_MS=500/' 'acknowledged writes were lost' --story holder-isolated
finds files 's/^up)$/keep) ;;\n&/' '.keep. has not saved' --story standby-forced --max-lag 5s
echo "the planted mistakes were found"
