#!/bin/sh
# The hook `status`: status.sh DIRECTORY
#
# Exits with 0 if a writer of the ticket runs, and with 3 if none does. hook.sh describes DIRECTORY.
for file in "$1/$SITEGATE_TICKET".*.pid; do
    [ -e "$file" ] && read -r pid <"$file" && kill -0 "$pid" 2>/dev/null && exit 0
done
exit 3
