#!/bin/sh
# In the place of `cibadmin` on a node (pacemaker.py, `grant-late`): when a ticket is granted, the node's CIB manager and fence daemon freeze
# before the request is sent.
#
#   frozen_cibadmin.sh ARGUMENT…
case " $* " in
*" -M "*)
    request=$(mktemp /run/request.XXXXXX)
    cat >"$request"
    if grep -q 'granted="true"' "$request"; then
        pkill -STOP -x pacemaker-based
        pkill -STOP -x sitegate-fenced
        touch /run/frozen
    fi
    exec /usr/sbin/cibadmin.real "$@" <"$request"
    ;;
esac
exec /usr/sbin/cibadmin.real "$@"
