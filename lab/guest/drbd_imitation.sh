#!/bin/sh
# DRBD 9 with the resource r0 on all nodes, as `drbdsetup` and as the agent ocf:linbit:drbd. It has no data.
# /srv/lab/drbd/NODE has a node's role while it runs. With the file `cut` there, the sites are not connected. With the directory
# `stalled`, they have not noticed that yet, and see each other's roles as they are in it.
# As with the real agent, a secondary that is cut off stays up to date, and keeps a promotion score. The real score then falls
# to 1000, but sitegate only asks whether there is one.
state=/srv/lab/drbd
me=$(cat /etc/drbd-node)

events() {
    [ -e "$state/$me" ] || return 0
    echo "exists resource name:r0 role:$(cat "$state/$me") suspended:no"
    echo "exists device name:r0 volume:0 minor:0 disk:UpToDate"
    for peer in paris1 paris2 lyon1 lyon2; do
        [ "$peer" != "$me" ] || continue
        seen=$state/$peer
        if [ "${peer%?}" != "${me%?}" ]; then
            [ ! -d $state/stalled ] || seen=$state/stalled/$peer
            [ ! -e $state/cut ] || seen=
        fi
        if role=$(cat "$seen" 2>/dev/null); then set -- Connected "$role" Established UpToDate; else set -- Connecting Unknown Off DUnknown; fi
        echo "exists connection name:r0 conn-name:$peer connection:$1 role:$2"
        echo "exists peer-device name:r0 conn-name:$peer volume:0 replication:$3 peer-disk:$4 resync-suspended:no"
    done
}

become() {
    echo "$1" >"$state/$me.new" && mv "$state/$me.new" "$state/$me"
}

case $1 in
events2) events ;;
show) printf 'ping-int\t10; # seconds, default\nping-timeout\t5; # 1/10 seconds, default\n' ;;
start) become Secondary && crm_attribute --promotion --update 10000 ;;
promote) become Primary ;;
demote) become Secondary ;;
stop) rm -f "$state/$me" ;;
monitor)
    [ -e "$state/$me" ] || exit 7
    ! grep -q Primary "$state/$me" || exit 8
    ;;
meta-data)
    /usr/lib/ocf/resource.d/pacemaker/Stateful meta-data | sed 's/name="state"/name="drbd_resource"/'
    ;;
esac
