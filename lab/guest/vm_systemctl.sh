#!/bin/sh
# Stands in for systemctl in the virtual machines of the suite `clusters`, which have no systemd. Its one unit is corosync with
# dlm_controld or pacemakerd, whichever the machine has.
set -e
state=/run/cluster.active
daemon=dlm_controld
[ ! -e /usr/bin/pacemakerd ] || daemon=pacemakerd
case $1 in
start)
    [ ! -e $state ] || exit 0
    : >$state
    corosync
    until corosync-cfgtool -s >/dev/null 2>&1; do sleep 1; done
    if [ $daemon = pacemakerd ]; then
        PCMK_logfile=/run/cluster.log PCMK_logfacility=none nice pacemakerd >/dev/console 2>&1 &
    else
        dlm_controld -D >/run/cluster.log 2>&1 &
        until dlm_tool status >/dev/null 2>&1; do sleep 1; done
    fi
    ;;
stop)
    # Corosync is stopped separately, after Pacemaker.
    [ -e $state ] || exit 0
    if [ $daemon = dlm_controld ]; then
        killall dlm_lock || true
        until [ -z "$(ls /sys/kernel/dlm)" ]; do dlm_tool leave lab || sleep 1; done
    fi
    for name in $daemon corosync; do
        killall "$name"
        while pidof "$name" >/dev/null; do sleep 0.2; done
    done
    rm $state
    ;;
show) if [ -e $state ]; then echo active; else echo inactive; fi ;;
is-active) pidof $daemon >/dev/null || exit 3 ;;
esac
