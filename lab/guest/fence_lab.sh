#!/bin/sh
# A fence agent: has the lab cut the power of a machine, and boot it again. Options come on standard input (see FenceAgentAPI).
directory=/srv/lab/fence
while IFS== read -r name value; do
    case $name in
    action) action=$value ;;
    port | plug | nodename) plug=$value ;;
    directory) directory=$value ;;
    esac
done
case ${action:=reboot} in
metadata)
    cat <<END
<?xml version="1.0" ?>
<resource-agent name="fence_lab" shortdesc="Fence agent for the lab">
<longdesc>Has the lab cut the power of a machine.</longdesc>
<vendor-url></vendor-url>
<parameters>
<parameter name="action" required="1"><getopt mixed="-o"/><content type="string" default="reboot"/><shortdesc lang="en">What to do</shortdesc></parameter>
<parameter name="directory"><getopt mixed="-d"/><content type="string" default="/srv/lab/fence"/><shortdesc lang="en">Where the lab is asked</shortdesc></parameter>
<parameter name="port"><getopt mixed="-n"/><content type="string"/><shortdesc lang="en">To which machine</shortdesc></parameter>
</parameters>
<actions><action name="off"/><action name="reboot"/><action name="monitor"/><action name="list"/><action name="metadata"/></actions>
</resource-agent>
END
    ;;
off | reboot)
    asked=$directory/$plug
    echo "$action" >"$asked"
    for _ in $(seq 200); do
        [ -e "$asked" ] || exit 0
        sleep 0.1
    done
    exit 1
    ;;
esac
