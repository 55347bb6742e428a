#!/usr/bin/env bash
# Tests both built-in recipes, one of 0.3.0 without optional verbs, and one with a planted mistake, which must fail:
# tests/recipes.sh PROGRAMS [OPTION…]
#
# Needs root, MariaDB and rsync. The options are those of `sitegate recipe test`, such as --story.
set -euo pipefail
sitegate=${1:?usage: tests/recipes.sh PROGRAMS [OPTION...]}/sitegate
shift
"$sitegate" recipe test files "$@"
"$sitegate" recipe test mariadb "$@"
"$sitegate" recipe test "$(realpath "$(dirname "$0")/recipe-files-0.3.0")" --max-lag 5s "$@"

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
# Like MariaDB by default, this primary stops waiting for its standby by itself.
sed 's/^NEVER_MS=.*/NEVER_MS=500/' "$(dirname "$0")/../conf/recipes/mariadb" >"$scratch/impatient"
chmod +x "$scratch/impatient"
if "$sitegate" recipe test "$scratch/impatient" --story holder-isolated >"$scratch/output" 2>&1 ||
    ! grep 'FAILED: acknowledged writes were lost' "$scratch/output"; then
    cat "$scratch/output"
    echo "error: the test has not found the planted mistake" >&2
    exit 1
fi
echo "the planted mistake was found"
