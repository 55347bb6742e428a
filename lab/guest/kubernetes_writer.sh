# shellcheck shell=dash
# The pod of `--suite kubernetes`, for BusyBox. It appends `TICKET SITE TOKEN NODE NANOSECONDS` to the shared file, where NODE is
# the last byte of the node's address. The time is CLOCK_BOOTTIME, rounded down to 10 ms.
set -eu
trap exit TERM
read -r ticket </run/ticket/ticket
read -r token </run/ticket/token
[ "${SITEGATE_TOKEN:-$token}" = "$token" ]
while :; do
    read -r uptime _ </proc/uptime
    echo "$ticket $SITE $token ${NODE##*.} ${uptime%.*}${uptime#*.}0000000" >>/writes
    usleep 40000
done
