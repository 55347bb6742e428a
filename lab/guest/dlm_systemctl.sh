#!/bin/sh
# Stands in for systemctl in the virtual machines of the suite `dlm`, which have no systemd. Its one unit is corosync with dlm_controld.
set -e
state=/run/dlm.active
case $1 in
start)
    [ ! -e $state ] || exit 0
    : >$state
    corosync
    until corosync-cfgtool -s >/dev/null 2>&1; do sleep 1; done
    dlm_controld -D >/run/dlm.log 2>&1 &
    until dlm_tool status >/dev/null 2>&1; do sleep 1; done
    ;;
stop)
    killall dlm_lock || true
    until [ -z "$(ls /sys/kernel/dlm)" ]; do dlm_tool leave lab || sleep 1; done
    for daemon in dlm_controld corosync; do
        killall $daemon
        while pidof $daemon >/dev/null; do sleep 0.2; done
    done
    rm $state
    ;;
show) if [ -e $state ]; then echo active; else echo inactive; fi ;;
is-active) pidof dlm_controld >/dev/null || exit 3 ;;
esac
