#!/bin/sh
# A service for `sitegate create --command`: service.sh GROUND WRITER…
#
# It does not start while its host has the file `broken`. hook.sh describes that directory.
writers=$1/$SITEGATE_SITE/writers
shift
[ ! -e "$writers/broken" ] || exit 1
rm -f "$writers/$SITEGATE_TICKET".*.pid
echo $$ >"$writers/$SITEGATE_TICKET.$SITEGATE_TOKEN.pid"
exec "$@" "$SITEGATE_TICKET" "$SITEGATE_SITE" "$SITEGATE_TOKEN"
