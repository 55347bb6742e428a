#!/bin/bash
# The `systemctl` of a deputy on a node without systemd (node.sh). It knows only sitegated.service, and restarts the daemon as that unit does.
#
#   systemctl show|start|stop …
set -u
wanted=/run/sitegated.wanted lock=/run/sitegated.lock
is_active() { ! flock --nonblock "$lock" true; }
case $1 in
show) if is_active; then echo active; else echo inactive; fi ;;
start)
    touch "$wanted"
    is_active || setsid --fork flock --close "$lock" "$0" supervise </dev/null >>"$LAB_SITEGATED_LOG" 2>&1
    for _ in {1..100}; do
        ! ss --no-header --unix --listening src /run/sitegate/member.sock | grep -q . || exit 0
        sleep 0.05
    done
    echo "sitegated has not started" >&2
    exit 1
    ;;
stop)
    rm -f "$wanted"
    pkill --exact sitegated
    flock "$lock" true
    ;;
supervise)
    while [ -e "$wanted" ]; do
        "$LAB_SITEGATED" --config /etc/sitegate
        case $? in 2 | 3) exit ;; esac
        sleep 0.1
    done
    ;;
esac
