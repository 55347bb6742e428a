#!/bin/sh
# ocf:lab:Writer: what a ticket gates, as a resource of Pacemaker: writer.py, under the token that sitegate has left in the CIB.
# Its parameters are ticket, site, writer and writes, and database for one that writes into PostgreSQL as well. /run/writers/NAME.MISBEHAVIOUR has it fail: stop-fails, stop-hangs, and start-slow and stop-slow with the seconds that it takes.
# In a promotable clone, only who is promoted writes.
: "${OCF_FUNCTIONS_DIR=${OCF_ROOT=/usr/lib/ocf}/lib/heartbeat}"
. "$OCF_FUNCTIONS_DIR/ocf-shellfuncs"
name=${OCF_RESOURCE_INSTANCE%%:*}
file=/run/writers/$name.pid

started=/run/writers/$name.started

runs() {
    [ -s "$file" ] && kill -0 "$(cat "$file")" 2>/dev/null
}

write() {
    runs && return "$OCF_SUCCESS"
    if [ -e "/run/writers/$name.start-slow" ]; then sleep "$(cat "/run/writers/$name.start-slow")"; fi
    if [ -e "/run/writers/$name.by-time" ]; then
        # Booth leaves no token: each start is a tenure of its own.
        token=$(date +%s)
    else
        # Before an adoption, there is no token.
        token=$(crm_ticket --ticket "$OCF_RESKEY_ticket" --get-attr sitegate-token --quiet) ||
            token=$(cat /etc/writer-token) || return "$OCF_ERR_GENERIC"
    fi
    setsid python3 -SEsB "$OCF_RESKEY_writer" "$OCF_RESKEY_writes" "$OCF_RESKEY_ticket" "$OCF_RESKEY_site" "$token" $OCF_RESKEY_database \
        </dev/null >/dev/null 2>&1 &
    echo $! >"$file"
}

end() {
    runs || return "$OCF_SUCCESS"
    [ -e "/run/writers/$name.stop-hangs" ] && sleep 1000
    if [ -e "/run/writers/$name.stop-slow" ]; then sleep "$(cat "/run/writers/$name.stop-slow")"; fi
    [ -e "/run/writers/$name.stop-fails" ] && return "$OCF_ERR_GENERIC"
    kill -KILL "$(cat "$file")"
    while runs; do sleep 0.01; done
    rm -f "$file"
}

case $1 in
meta-data)
    cat <<END
<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="Writer" version="1.0">
<version>1.0</version><longdesc lang="en">Writes to the lab's file.</longdesc><shortdesc lang="en">Writer</shortdesc>
<parameters>
$(for parameter in ticket site writer writes database; do
    echo "<parameter name=\"$parameter\"><longdesc lang=\"en\">$parameter</longdesc><shortdesc lang=\"en\">$parameter</shortdesc><content type=\"string\"/></parameter>"
done)
</parameters>
<actions>
<action name="start" timeout="20s"/><action name="stop" timeout="20s"/><action name="promote" timeout="20s"/><action name="demote" timeout="20s"/><action name="monitor" timeout="20s" interval="10s"/>
<action name="meta-data" timeout="5s"/><action name="validate-all" timeout="5s"/>
</actions>
</resource-agent>
END
    ;;
start)
    if ocf_is_ms; then
        touch "$started"
        ocf_promotion_score -v 10
    else
        write
    fi
    ;;
promote) write ;;
demote) end ;;
stop) end && rm -f "$started" ;;
monitor)
    if runs; then
        if ocf_is_ms; then exit 8; fi
    elif ! ocf_is_ms || [ ! -e "$started" ]; then
        exit "$OCF_NOT_RUNNING"
    fi
    ;;
validate-all) ;;
*)
    exit "$OCF_ERR_UNIMPLEMENTED"
    ;;
esac
