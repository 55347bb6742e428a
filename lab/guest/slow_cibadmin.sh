#!/bin/sh
# In the place of `cibadmin` on a node (pacemaker_scenarios.py): each call takes SECONDS more, and those writes fail whose number N, from 1, makes
# FAILS true. /run/slow-cibadmin has the line "SECONDS FAILS".
#
#   slow_cibadmin.sh ARGUMENT…
read -r seconds fails </run/slow-cibadmin
sleep "$seconds"
case " $* " in
*" -M "*)
    echo >>/run/writes-to-cib
    N=$(wc -l </run/writes-to-cib)
    if [ $(($fails)) = 1 ]; then
        echo "cibadmin: Call failed: Timer expired" >&2
        exit 124
    fi
    ;;
esac
exec /usr/sbin/cibadmin.real "$@"
