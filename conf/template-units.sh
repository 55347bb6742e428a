#!/bin/sh
# Writes the template units for named instances into a directory: conf/template-units.sh OUT [UNIT…]
#
# sitegated@NAME.service is sitegated.service for /etc/sitegate/instances/NAME, and so on (docs/operations.md, "Several formations on one
# host"). They are derived from the plain units so that the two never differ in anything else.
set -eu
out=${1:?usage: template-units.sh OUT [UNIT...]}
shift
[ $# != 0 ] || set -- sitegate-arbitrator sitegated sitegate-fenced sitegate-guard sitegate-handover sitegate-postgres sitegate-replica
directory=/etc/sitegate/instances/%i
mkdir -p "$out"
for unit in "$@"; do
    # A template's own slice would be stopped at shutdown, and the guard with it.
    sed -E "/^#/b
        s|^Description=.*|& (%i)|
        s|/etc/sitegate|$directory|
        s|^Exec.*/sitegate site .*|& --config $directory|
        s/^(State|Runtime)Directory=.*/&@%i/
        s/\\b(sitegate[a-z-]*)\\.service/\\1@%i.service/g
        s/^\\[Service\\]/&\\nSlice=system.slice/" "$(dirname "$0")/systemd/$unit.service" >"$out/$unit@.service"
    chmod 644 "$out/$unit@.service"
done
